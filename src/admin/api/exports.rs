//! The response of `GET /api/journal/exports`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The broker or cluster that a backup reads.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ExportSource {
    /// The name of this broker, or of this node in its cluster.
    pub name: String,
    /// The version of this broker.
    pub version: String,
    /// The identity of the cluster. It is null for a single broker, and for a node that has not joined.
    pub cluster: Option<String>,
    /// The identity of the data, which changes when the data is lost or restored. It is null for a node that has not joined.
    pub data_id: Option<String>,
    /// All members of the cluster. The list is empty for a single broker.
    pub members: Vec<ExportMember>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ExportMember {
    pub name: String,
    /// The address of the node's cluster port.
    pub address: String,
    pub up: bool,
}
