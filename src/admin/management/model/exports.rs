//! The responses about exports.

use fairlead_cluster::{NodeState, Status};
use schemars::JsonSchema;
use serde::Serialize;

/// The broker or cluster that a backup reads.
#[derive(Serialize, JsonSchema)]
pub(crate) struct ExportSource {
    /// The name of this broker, or of this node in its cluster.
    name: String,
    /// The version of this broker.
    version: &'static str,
    /// The identity of the cluster. It is null for a single broker, and for a node that has not joined.
    cluster: Option<String>,
    /// The identity of the data, which changes when the data is lost or restored. It is null for a node that has not joined.
    data_id: Option<String>,
    /// All members of the cluster. The list is empty for a single broker.
    members: Vec<ExportMember>,
}

#[derive(Serialize, JsonSchema)]
struct ExportMember {
    name: String,
    /// The address of the node's cluster port.
    address: String,
    up: bool,
}

impl ExportSource {
    pub(crate) fn new(broker: &str, data_id: Option<String>, status: Option<Status>) -> ExportSource {
        let version = env!("CARGO_PKG_VERSION");
        let Some(Status { name, cluster, nodes, .. }) = status else {
            return ExportSource {
                name: broker.to_owned(),
                version,
                cluster: None,
                data_id,
                members: Vec::new(),
            };
        };
        let members = nodes.into_iter().filter(|node| node.id.is_some() || node.name == name).map(|node| {
            ExportMember { up: node.state == NodeState::Up, name: node.name, address: node.address }
        });
        ExportSource { members: members.collect(), name, version, cluster, data_id }
    }
}

/// A file of an export.
#[derive(Serialize, JsonSchema)]
pub(crate) struct ExportFile {
    /// The relative path of the file in a snapshot, or in the backup of a cluster.
    pub(crate) path: String,
    /// The number of bytes that can be read.
    pub(crate) length: u64,
    /// The size that a copy of the file must have. The bytes after `length` are zeros.
    pub(crate) size: u64,
}
