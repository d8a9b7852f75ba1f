//! `fairlead ctl cluster`: shows the cluster, and changes its members.
//!
//! - `status`: the tables of the status.
//! - `operations`: the commands that wait for the cluster to finish.
//! - `backup`: the command that has all nodes copy their data.

mod backup;
mod operations;
mod status;

use super::api::{Api, CtlError};
use super::table;
use clap::Subcommand;
use fairlead_engine::cluster::member_name;
use operations::Wait;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::PathBuf;

const QUEUES: [&str; 6] = ["vhost", "name", "messages", "bindings", "redeclared", "error"];

/// A cluster command.
#[derive(Debug, Subcommand)]
pub enum Cluster {
    /// Show the cluster as seen by the node at --url
    Status,
    /// Take a node out of service: close its connections, refuse new ones, and move its leaderships away
    Drain {
        /// The node's name
        #[arg(value_parser = node_name)]
        node: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Put a drained node back into service, or cancel its removal
    Resume {
        /// The node's name
        #[arg(value_parser = node_name)]
        node: String,
    },
    /// Remove a node without loss: drain it, move its queues and replicas, wait until it is stopped, and forget it
    Remove {
        /// The node's name
        #[arg(value_parser = node_name)]
        node: String,
        /// Continue even if replicated queues are left with two replicas
        #[arg(long)]
        shrink: bool,
        #[command(flatten)]
        wait: Wait,
    },
    /// Turn durable local queues into replicated ones, while their clients work
    Replicate {
        /// The queues; by default all that were not declared with x-quorum-initial-group-size 1
        #[arg(value_name = "QUEUE")]
        queues: Vec<String>,
        /// The virtual host; by default "/" for named queues, and otherwise all
        #[arg(long)]
        vhost: Option<String>,
        #[command(flatten)]
        wait: Wait,
    },
    /// Return leadership to the preferred nodes now, and wait until all replicas are in place
    Rebalance {
        #[command(flatten)]
        wait: Wait,
    },
    /// Remove a stopped node permanently; its local queues and their messages are lost
    Forget {
        /// The node's name
        #[arg(value_parser = node_name)]
        node: String,
        /// Remove the node even without a majority. Use only if the node will never start from its data
        /// directory again
        #[arg(long)]
        lost: bool,
        /// Declare the node's durable queues again, empty and with their bindings
        #[arg(long)]
        redeclare: bool,
        /// Remove the node even if its local queues had messages (as --lost and --redeclare do), or it has newer data than the others
        #[arg(long)]
        discard_messages: bool,
    },
    /// Have all nodes copy their data consistently; `fairlead journal merge` restores the copies
    Backup {
        /// A new or empty directory, on the machine of every node
        directory: PathBuf,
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
                let text =
                    status::tables(&status).ok_or_else(|| api.unexpected("a list of nodes was expected"))?;
                (status, text)
            }
            Cluster::Drain { node, wait } => {
                (operations::drain(api, node, *wait)?, format!("drained node {node:?}\n"))
            }
            Cluster::Resume { node } => (
                api.post("cluster/resume", &json!({ "name": node }))?,
                format!("node {node:?} is no longer drained\n"),
            ),
            Cluster::Remove { node, shrink, wait } => {
                operations::evacuate(api, node, *shrink, *wait)?;
                return forget(api, node, (json!({ "name": node }), false), as_json);
            }
            Cluster::Replicate { queues, vhost, wait } => {
                let answer = operations::replicate(api, vhost.as_deref(), queues, *wait)?;
                let mut text = format!("replicated {} queues\n", answer["queues"]);
                if queues.is_empty()
                    && vhost.is_none()
                    && let Some(left @ 1..) = api.get("cluster")?["local_durable_queues"].as_u64()
                {
                    text.push_str(&format!("{left} queues stay local; those with x-quorum-initial-group-size 1 move only if you name them\n"));
                }
                (answer, text)
            }
            Cluster::Rebalance { wait } => {
                (operations::rebalance(api, *wait)?, "the cluster is balanced\n".to_owned())
            }
            Cluster::Forget { node, lost, redeclare, discard_messages } => {
                let request = json!({ "name": node, "lost": lost, "discard_messages": discard_messages });
                return forget(api, node, (request, *redeclare), as_json);
            }
            Cluster::Backup { directory } => backup::run(api, directory)?,
            Cluster::Found { without } => (
                api.post("cluster/found", &json!({ "without": without }))?,
                format!("cluster bootstrap no longer waits for {}\n", without.join(", ")),
            ),
        };
        Ok(if as_json { format!("{answer:#}\n") } else { text })
    }
}

/// Also accepts a name as the lists of queues show it.
fn node_name(name: &str) -> Result<String, String> {
    Some(member_name(name))
        .filter(|name| !name.is_empty())
        .map(str::to_owned)
        .ok_or_else(|| "expected the name of a node".to_owned())
}

fn forget(
    api: &Api,
    node: &str,
    (request, redeclare): (Value, bool),
    as_json: bool,
) -> Result<String, CtlError> {
    let path = if redeclare { "cluster/forget/redeclare" } else { "cluster/forget" };
    let answer = api.post(path, &request)?;
    let queues = answer["queues"].as_array().map_or(&[][..], Vec::as_slice);
    let nodes: Vec<_> = answer["nodes"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    let (removed, their) = match nodes[..] {
        [] | [_] => (format!("node {node:?}"), "its"),
        _ => (format!("nodes {nodes:?}"), "their"),
    };
    let text = match queues {
        _ if as_json => format!("{answer:#}\n"),
        [] => format!("removed {removed}\n"),
        _ => format!("removed {removed} and deleted {their} queues:\n{}", table::render(&QUEUES, queues)),
    };
    print_advice(&answer, &nodes);
    if queues.iter().any(|queue| queue["error"].is_string()) {
        return Err(CtlError::NotRedeclared(text));
    }
    Ok(text)
}

/// Prints what is left to do after a removal. It goes to standard error, because scripts read the table.
fn print_advice(answer: &Value, removed: &[&str]) {
    if answer["without_majority"] == true {
        eprintln!(
            "warning: the cluster had no majority, so changes that only the removed nodes had are undone; check the \
             users, permissions, policies and queues, because deleted ones may be back and new ones may be gone"
        );
        eprintln!("warning: replicated queues have fewer replicas until you add nodes");
    }
    let Some(peers) = answer["peers"].as_object() else { return };
    let mut peers: BTreeMap<_, _> =
        peers.iter().filter_map(|(name, it)| Some((name, it.as_str()?))).collect();
    eprintln!(
        "note: before you start a replacement, set cluster.peers on all nodes to {peers:?}; with fewer peers, it could \
         bootstrap a second cluster or fail to join"
    );
    peers.retain(|name, _| !removed.contains(&name.as_str()));
    eprintln!("note: without a replacement, set cluster.peers to {peers:?}");
}
