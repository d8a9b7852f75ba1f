//! The tables of `fairlead ctl cluster status`.

use crate::table;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const SUMMARY: [&str; 7] = ["name", "cluster", "phase", "leader", "has_majority", "cut_off", "waiting_for"];
const NODES: [&str; 8] = ["name", "state", "address", "voter", "run", "applied", "format", "problem"];
const GROUPS: [&str; 5] = ["group", "leader", "queues", "replicas", "behind_bytes"];
const MOVES: [&str; 6] = ["vhost", "name", "node", "phase", "copied", "problem"];
const SHARES: [&str; 7] =
    ["name", "zone", "duty", "replicas", "leaderships", "local_durable_queues", "can_stop"];

pub(super) fn tables(status: &Value) -> Option<String> {
    let nodes = status["nodes"].as_array()?;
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
    let differences: String = nodes.iter().filter_map(difference).collect();
    let (nodes, shares) = (table::render(&NODES, nodes), table::render(&SHARES, nodes));
    let peers = missing_peers(status).unwrap_or_default();
    Some(format!("{summary}\n{nodes}\n{shares}{differences}{groups}{upgrade}{peers}"))
}

/// A warning about the members that the asked node's configuration lacks, if there are any.
fn missing_peers(status: &Value) -> Option<String> {
    let missing: Vec<_> = status["missing_peers"].as_array()?.iter().filter_map(Value::as_str).collect();
    let nodes = status["nodes"].as_array()?.iter();
    let peers: BTreeMap<_, _> =
        nodes.filter_map(|it| it["name"].as_str().zip(it["address"].as_str())).collect();
    (!missing.is_empty()).then(|| {
        format!(
            "\nWarning: this node's cluster.peers lacks {}. With an empty data directory, it could bootstrap a second \
             cluster or fail to join.\nSet cluster.peers on all nodes to {peers:?}\n",
            missing.join(", ")
        )
    })
}

/// A paragraph about a node whose configuration differs from that of the asked node.
fn difference(node: &Value) -> Option<String> {
    let sections: Vec<_> =
        node["configuration_differs"].as_array()?.iter().filter_map(Value::as_str).collect();
    let (name, sections) = (node["name"].as_str()?, sections.join(" and "));
    (!sections.is_empty()).then(|| format!("\nNode {name} has other configured {sections} than this node.\n"))
}

/// The table of the groups, or an empty string if the cluster has none.
fn groups(status: &Value) -> String {
    let rows: Vec<_> = status["groups"].as_array().into_iter().flatten().map(group_row).collect();
    if rows.is_empty() {
        return String::new();
    }
    let local = &status["local_durable_queues"];
    let moves = status["moves"].as_array().filter(|moves| !moves.is_empty()).map(|moves| {
        format!(
            "Of these, {} are moving into groups:\n{}",
            status["moving_queues"],
            table::render(&MOVES, moves)
        )
    });
    let groups = table::render(&GROUPS, &rows);
    format!("\n{groups}\nDurable queues that are not replicated: {local}\n{}", moves.unwrap_or_default())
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
