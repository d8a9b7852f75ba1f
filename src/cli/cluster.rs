//! `fairlead ctl cluster`: shows the nodes of a cluster, removes nodes, and bootstraps without some peers.

use super::api::{Api, CtlError};
use super::table;
use clap::Subcommand;
use serde_json::{Value, json};

const SUMMARY: [&str; 7] = ["name", "cluster", "phase", "leader", "has_majority", "cut_off", "waiting_for"];
const NODES: [&str; 8] = ["name", "state", "address", "voter", "run", "applied", "format", "problem"];
const QUEUES: [&str; 6] = ["vhost", "name", "messages", "bindings", "redeclared", "error"];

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
    Some(format!("{}\n{nodes}{upgrade}", table::render(&SUMMARY, std::slice::from_ref(status))))
}
