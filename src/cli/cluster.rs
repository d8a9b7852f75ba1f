//! `fairlead ctl cluster`: shows the nodes of a cluster, removes nodes, and bootstraps without some peers.

use super::api::{Api, CtlError};
use super::table;
use clap::Subcommand;
use serde_json::{Value, json};

const SUMMARY: [&str; 7] = ["name", "cluster", "phase", "leader", "has_majority", "cut_off", "waiting_for"];
const NODES: [&str; 8] = ["name", "state", "address", "voter", "run", "applied", "format", "problem"];
const QUEUES: [&str; 6] = ["vhost", "name", "messages", "bindings", "redeclared", "error"];
const GROUPS: [&str; 5] = ["group", "leader", "queues", "replicas", "behind_bytes"];

/// A cluster command.
#[derive(Debug, Subcommand)]
pub enum Cluster {
    /// Show the cluster as seen by the node at --url
    Status,
    /// Remove a stopped node permanently; its queues and their messages are lost
    Forget {
        /// The node's name
        node: String,
        /// Remove the node even without a majority. Use only if the node will never start from its data
        /// directory again
        #[arg(long)]
        lost: bool,
        /// Declare the node's durable queues again, empty and with their bindings
        #[arg(long)]
        redeclare: bool,
    },
    /// Bootstrap the cluster without waiting for peers that were never started
    Found {
        /// A peer to leave out; may be repeated
        #[arg(long, required = true, value_name = "NODE")]
        without: Vec<String>,
    },
}

impl Cluster {
    /// Runs the command.
    ///
    /// # Errors
    /// The broker does not answer or refuses.
    pub fn run(&self, api: &Api, as_json: bool) -> Result<String, CtlError> {
        let (answer, text) = match self {
            Cluster::Status => {
                let status = api.get("cluster")?;
                let text = tables(&status).ok_or_else(|| api.unexpected("a list of nodes was expected"))?;
                (status, text)
            }
            Cluster::Forget { node, lost, redeclare } => {
                return forget(api, node, (*lost, *redeclare), as_json);
            }
            Cluster::Found { without } => (
                api.post("cluster/found", &json!({ "without": without }))?,
                format!("cluster bootstrap no longer waits for {}\n", without.join(", ")),
            ),
        };
        Ok(if as_json { format!("{answer:#}\n") } else { text })
    }
}

fn forget(api: &Api, node: &str, (lost, redeclare): (bool, bool), as_json: bool) -> Result<String, CtlError> {
    let path = if redeclare { "cluster/forget/redeclare" } else { "cluster/forget" };
    let answer = api.post(path, &json!({ "name": node, "lost": lost }))?;
    let queues = answer["queues"].as_array().map_or(&[][..], Vec::as_slice);
    let text = match queues {
        _ if as_json => format!("{answer:#}\n"),
        [] => format!("removed node {node:?}\n"),
        _ => format!("removed node {node:?} and deleted its queues:\n{}", table::render(&QUEUES, queues)),
    };
    if queues.iter().any(|queue| queue["error"].is_string()) {
        return Err(CtlError::NotRedeclared(text));
    }
    Ok(text)
}

fn tables(status: &Value) -> Option<String> {
    let nodes = table::render(&NODES, status["nodes"].as_array()?);
    let older: Vec<_> =
        status["format_waits_for"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    let upgrade = match &older[..] {
        [] => String::new(),
        older => format!(
            "\nThe cluster keeps format {} until these nodes run the new version: {}\n",
            status["cluster_format"],
            older.join(", ")
        ),
    };
    let (summary, groups) = (table::render(&SUMMARY, std::slice::from_ref(status)), groups(status));
    Some(format!("{summary}\n{nodes}{groups}{upgrade}"))
}

/// The table of the groups, or an empty string if the cluster has none.
fn groups(status: &Value) -> String {
    let rows: Vec<_> = status["groups"].as_array().into_iter().flatten().map(group_row).collect();
    if rows.is_empty() {
        return String::new();
    }
    let local = &status["local_durable_queues"];
    format!("\n{}\nDurable queues that are not replicated: {local}\n", table::render(&GROUPS, &rows))
}

fn group_row(group: &Value) -> Value {
    let replicas = || group["replicas"].as_array().into_iter().flatten();
    json!({
        "group": group["id"],
        "leader": group["leader"],
        "queues": group["queues"],
        "replicas": replicas().map(replica_name).collect::<Vec<_>>().join(","),
        "behind_bytes": replicas().filter_map(|replica| replica["behind_bytes"].as_u64()).max(),
    })
}

/// The node of a replica, with the reason why the replica is not current.
fn replica_name(replica: &Value) -> String {
    let node = replica["node"].as_str().unwrap_or_default();
    let notes = [
        (replica["online"] == false, "offline"),
        (replica["damaged"] == true, "damaged"),
        (replica["needs_snapshot"] == true, "snapshot"),
        (replica["voter"] == false, "joining"),
        (replica["current"] == false && !replica["behind_bytes"].is_null(), "behind"),
    ];
    notes.iter().find(|(applies, _)| *applies).map_or(node.to_owned(), |(_, note)| format!("{node}({note})"))
}
