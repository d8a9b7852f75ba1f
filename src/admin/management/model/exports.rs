//! The responses about exports.

use fairlead_api::exports::{ExportMember, ExportSource};
use fairlead_cluster::{NodeState, Status};
use schemars::JsonSchema;
use serde::Serialize;

pub(crate) fn export_source(broker: &str, data_id: Option<String>, status: Option<Status>) -> ExportSource {
    let version = env!("CARGO_PKG_VERSION").to_owned();
    let Some(Status { name, cluster, nodes, .. }) = status else {
        return ExportSource {
            name: broker.to_owned(),
            version,
            cluster: None,
            data_id,
            members: Vec::new(),
        };
    };
    let members = nodes
        .into_iter()
        .filter(|node| node.id.is_some() || node.name == name)
        .map(|node| ExportMember { up: node.state == NodeState::Up, name: node.name, address: node.address });
    ExportSource { members: members.collect(), name, version, cluster, data_id }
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
