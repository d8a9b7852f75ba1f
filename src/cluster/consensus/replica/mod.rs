//! Raft for the groups that store queues. The engine keeps each group's log and state, and the cluster layer carries
//! the messages. docs/internals/group-consensus.md explains the design.
//!
//! - `registry`: the replicas of a node, and the routing of requests to them.
//! - `instance`: the state and the startup of one replica.
//! - `commands`: the requests of the engine.
//! - `view`, `election`: who leads, and fast failover.
//! - `storage`, `convert`: openraft's log and state machine, on the engine's host.
//! - `network`, `pipeline`: outgoing requests.
//! - `answer`: incoming requests.
//! - `snapshot`: both ends of a snapshot transfer.
//! - `messages`: the wire format and its validation.

mod answer;
mod commands;
mod convert;
mod election;
mod instance;
mod messages;
mod network;
mod pipeline;
mod registry;
mod snapshot;
mod storage;
#[cfg(test)]
mod tests;
mod view;

use bytes::Bytes;
use fairlead_cluster_api::NodeId;

use crate::Boxed;
pub(crate) use network::{Client, Network};
pub use registry::{Replicas, Session};
pub(crate) use storage::Storage;

/// The maximum size of a request or reply: an entry of 3 GiB, and the shorter entries in front of it.
pub const MAX_GROUP_MESSAGE: usize = (3 << 30) + (4 << 20);

/// The connections that carry the requests of queue groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    /// Heartbeats, votes and leadership transfers, which are short and must not wait.
    Control,
    /// The log entries of all groups.
    Log,
    /// One snapshot.
    Snapshot,
}

/// A process of another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sender {
    /// The node.
    pub node: NodeId,
    /// A number that differs on every startup of the node.
    pub process: u64,
}

/// A connection to a [`Session`] of another node.
pub trait Connection: Send + Sync {
    /// Sends the concatenation of these parts. Requests are sent in the order of the calls, even if their results are
    /// not polled. There is no timeout: the result is `None` when the connection breaks or falls silent.
    fn call(&self, request: Vec<Bytes>) -> Boxed<Option<Bytes>>;
    /// Whether the connection has broken.
    fn is_closed(&self) -> bool;
}

/// The other nodes, as the replicas see them.
pub trait Peers: Send + Sync {
    /// Sends a request on the control lane. The result is `None` if there is no connection, or if it breaks.
    fn call(&self, node: NodeId, request: Bytes) -> Boxed<Option<Bytes>>;
    /// The lasting log connection to a node, or `None` if the node is unreachable.
    fn log_connection(&self, node: NodeId) -> Option<Box<dyn Connection>>;
    /// A new connection for one snapshot, or `None` if the node is unreachable. Dropping it closes it.
    fn snapshot_connection(&self, node: NodeId) -> Option<Box<dyn Connection>>;
    /// Whether this process is still its node's newest, and has sent a heartbeat recently.
    fn is_alive(&self, sender: Sender) -> bool;
}
