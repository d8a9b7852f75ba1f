//! The cluster layer: bootstrap, the Raft log, leases and links.
//!
//! [`start`] runs a node on a [`Runtime`] and a [`Transport`], for an [`Application`].
//! docs/internals/cluster-layer.md explains the protocols.
//!
//! - `state`: the state shared by a node's tasks, which wait for conditions on it.
//! - `founding`: bootstrap and joining.
//! - `format`: upgrades of the cluster format.
//! - `ids`: the encoding of node and run ids.
//! - `rollback`: detects a node that runs on an old copy of its data directory.
//! - `newer_data`: remembers a node that has committed data which the others lack.
//! - `driver`, `lease`: heartbeats and leases.
//! - `clocks`: the time on which a majority agrees.
//! - `reach`: tells a cut link from an absent node.
//! - `log`: proposes and applies Raft log entries.
//! - `groups`: connects the replicas of queue groups to the other nodes.
//! - `net`: handshakes, and control, log and snapshot connections.
//! - `link`: the frames of the application.

mod clocks;
mod driver;
mod format;
mod founding;
mod groups;
mod lease;
mod link;
mod log;
mod net;
mod newer_data;
mod node;
mod options;
mod problem;
mod reach;
mod rollback;
mod state;
mod status;
#[cfg(test)]
mod tests;
mod transport;

pub use clocks::{CLOCK_TOLERANCE, ClockReport, NodeClock};
pub use fairlead_cluster_api::*;
pub use fairlead_consensus::{Boxed, Fatal, Runtime, TokioRuntime};
pub use log::forget::Removal;
pub use net::other_cluster::{BOOTSTRAP_DELAY, OtherCluster};
pub use node::{Node, Started, start};
pub use options::{FORMAT, MAX_NAME, MAX_NODES, OLDEST_FORMAT, Options, Parts, Secrets};
pub use problem::ProblemCode;
pub use reach::unreachable_leaders;
pub use status::{CommitTimes, NodeState, NodeStatus, Phase, Status};
pub use transport::{DialError, Incoming, Stream, Transport};

/// Why a node did not start, or did not do what an operator asked.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The options are wrong.
    #[error("{0}")]
    Options(String),
    /// The folder cannot be used.
    #[error(
        "cannot open the Raft log: {0}; no message was changed: if `fairlead journal verify` finds damage, copy \
         the local queues with `fairlead journal salvage`, and replace this node as after a lost disk"
    )]
    Storage(String),
    /// No node has this name.
    #[error("the cluster has no node {0:?}")]
    UnknownNode(String),
    /// It would not be safe.
    #[error("{0}")]
    Refused(String),
    /// The others have not agreed in time. They still may.
    #[error("{0}")]
    TimedOut(String),
}

/// The entry point of the fuzz target: decodes bytes as a handshake and as a control message.
/// Returns the control message, encoded again, if the bytes are one.
#[cfg(feature = "fuzzing")]
#[must_use]
pub fn decode_control(bytes: &[u8]) -> Option<bytes::Bytes> {
    use fairlead_consensus::codec::Codec;

    let bytes = bytes::Bytes::copy_from_slice(bytes);
    let _ = net::handshake::Hello::decode(bytes.clone());
    net::messages::Message::decode(bytes).ok().map(|message| message.encode())
}
