//! The interface between the engine and the cluster layer.
//!
//! The cluster layer knows nodes, the Raft log and links, and nothing of queues. The engine knows nothing of
//! consensus or sockets. The layer holds none of its locks while it calls the engine.

pub mod replication;

use bytes::Bytes;
use replication::Replication;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

/// Part of the reason with which a node stops because a majority has started on old copies of its data directories.
pub const DIVERGED: &str = "the leader lacks entries that are committed on this node";

/// A node, for as long as it has its disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeId(pub u64);

/// One life of one node. The log gives the numbers: they begin at 1, rise, and stay below 2^23.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RunId(pub u32);

impl RunId {
    /// Stands for no run, and sorts before every run. This is the default.
    pub const NONE: RunId = RunId(0);

    /// The first number that this run gives to a queue, a connection or a transaction.
    #[must_use]
    pub fn first_number(self) -> u64 {
        u64::from(self.0) << 40
    }

    /// The run that has given a number.
    #[must_use]
    pub fn of_number(number: u64) -> RunId {
        RunId((number >> 40) as u32)
    }
}

/// Something that all nodes have agreed on.
#[derive(Clone, Copy, Debug)]
pub enum Agreed<'a> {
    /// A run of the node with that name has begun. The node's earlier run has ended before.
    RunBegan(RunId, NodeId, &'a str),
    /// A run has ended.
    RunEnded(RunId),
    /// A node will never come back. Its run has ended before.
    NodeForgotten(NodeId),
    /// A run has proposed a change under that number.
    Change(RunId, u64, &'a [u8]),
    /// Every member understands this cluster format, so its records may be used from now on.
    FormatRaised(u32),
}

/// Bytes of another node that cannot be understood.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Unreadable(pub String);

/// The engine, as the cluster layer sees it. Calls come one at a time.
pub trait Application: Send + Sync {
    /// Checks that the application's stored data belongs to this node. `is_member` is false for a node that has never
    /// joined a cluster. This is the first call.
    ///
    /// # Errors
    /// The data belongs to another node or to a single broker. The node must not start.
    fn check_identity(&self, _node: NodeId, _is_member: bool) -> Result<(), String> {
        Ok(())
    }

    /// Whether the application has the data of a single broker, and the log does not have it yet. Such a node
    /// bootstraps a cluster alone and joins no other, and its cluster admits no node. This may be called at any time,
    /// even under the layer's locks.
    fn is_adopting(&self) -> bool {
        false
    }

    /// Provides the means to run replicas of queue groups. This is the second call.
    fn set_replication(&self, _replication: Arc<dyn Replication>) {}

    /// A number that grows with everything that the application has on disk. If it is lower after a restart, the node
    /// runs on an old copy of its data directory. This may be called at any time, and takes no lock.
    fn durable_position(&self) -> u64 {
        0
    }

    /// The time since 1970 by the application's clock. `None` if that is the system clock. This may be called at any
    /// time.
    fn time(&self) -> Option<Duration> {
        None
    }

    /// From the first call on, the application's clock steps forward only to the times that it is given here. This is
    /// called several times per second, and at any time.
    fn follow_time(&self, _time: Option<Duration>) {}

    /// Checks that removing a node leaves every queue group with a majority.
    ///
    /// # Errors
    /// It does not. The text names the affected queues.
    fn check_removal(&self, _node: NodeId) -> Result<(), String> {
        Ok(())
    }

    /// Apply an entry of the log. Indexes never fall. Each process begins with an empty state, and gets the newest
    /// snapshot and all entries behind it.
    ///
    /// # Errors
    /// The entry is unknown. The node has to stop, and must not skip it.
    fn apply(&self, index: u64, agreed: Agreed<'_>) -> Result<(), Unreadable>;
    /// The state after the last applied entry.
    fn snapshot(&self) -> Vec<u8>;
    /// Replace the state.
    ///
    /// # Errors
    /// The snapshot is unknown. The node has to stop.
    fn restore(&self, snapshot: &[u8]) -> Result<(), Unreadable>;
    /// This process is that run from now on. Its beginning is applied, and links to all other runs are open. When a
    /// run ends while its process lives, the layer closes all links and begins another run.
    fn begin(&self, run: RunId, log: Arc<dyn AgreedLog>);
    /// Every node that may route has applied the log up to this index.
    fn known_everywhere(&self, index: u64);
    /// Open the link to another run. That happens as soon as the run is applied, before the peer is reached. After a
    /// link was lost, another one is opened when the peer is reached again.
    fn open_link(&self, peer: RunId) -> Arc<dyn Link>;
}

/// The cluster layer, as one run of the engine sees it. These calls are quick, and never call the engine.
pub trait AgreedLog: Send + Sync {
    /// Propose a change. Numbers begin at 1 and rise by one. Each change is applied once and in this order, however
    /// long that takes, unless the run ends first.
    fn propose(&self, number: u64, change: Bytes);
    /// Whether others may have agreed on changes that this node does not know: its lease is over by the clock, and
    /// the voters that it cannot see could be a majority.
    fn is_cut_off(&self) -> bool;
    /// Whether this node sees a majority of the voters, itself included.
    fn has_majority(&self) -> bool;
    /// How badly a node is connected, by its own last report. `None` if this node does not hear it.
    fn isolation(&self, node: NodeId) -> Option<Isolation>;
}

/// What separates a node from the others. A lower value is better, and all nodes that hear the node get the same value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Isolation {
    /// Whether its application's clock is ahead of the cluster's time.
    pub is_ahead: bool,
    /// Whether it hears no leader of the cluster metadata. If there is one, that leader will end the node's run.
    pub lacks_leader: bool,
    /// The number of running members that it does not hear.
    pub unheard: usize,
}

/// The engine's end of a link between two runs.
///
/// Frames arrive once and in order, however often connections break. A frame is handed over only after
/// [`Application::begin`], and when the receiver has applied every entry that the sender had begun to apply when the
/// frame was taken. If one end closes the link, the other one is closed before it gets a frame of a new link.
pub trait Link: Send + Sync {
    /// The next frame to send. Most have less than 1 MiB; one with a long message is as long as that.
    fn poll_frame(&self, context: &mut Context<'_>) -> Poll<Bytes>;
    /// Take a frame of the peer.
    ///
    /// # Errors
    /// The frame is not understood. The layer closes the link.
    fn receive(&self, frame: &[u8]) -> Result<(), Unreadable>;
    /// Takes a long frame that has its own buffer, so that its messages need not be copied.
    ///
    /// # Errors
    /// As for [`Link::receive`].
    fn receive_shared(&self, frame: &Bytes) -> Result<(), Unreadable> {
        self.receive(frame)
    }
    /// End the link. Frames under way are lost.
    fn close(&self, end: LinkEnd);
}

/// Why a link ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkEnd {
    /// The peer's run has ended, or will as soon as there is a majority: it has said goodbye, its machine refuses
    /// connections, or a later process of the node answers. No link to that run is opened again.
    PeerEnded,
    /// The peer may live on: it was silent for too long, has closed its end, or has sent what is not understood.
    Lost,
}
