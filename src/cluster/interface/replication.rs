//! The interface for replicated queues. The cluster layer runs Raft for each group, and the engine stores the group's
//! log and applies it.

use crate::NodeId;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

/// A boxed future.
pub type Boxed<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Called once when a write is on disk, possibly on the journal's thread or within the call that was given it.
pub type OnDisk = Box<dyn FnOnce() + Send>;

/// A Raft group that stores queues.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct GroupId(pub u8);

/// One copy of a group. An id is never used again, because Raft assumes that a known id has kept its log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ReplicaId(pub u64);

/// Identifies an entry of a group's log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EntryId {
    /// The term of the leader that created the entry.
    pub term: u64,
    /// The entry's position in the log. The first index is 0.
    pub index: u64,
}

/// A replica's Raft vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vote {
    /// The term of the vote.
    pub term: u64,
    /// The candidate or leader.
    pub voted_for: ReplicaId,
    /// Whether a majority is known to have granted the vote.
    pub committed: bool,
}

/// The replicas of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    /// One set of voters, or two during a change. A decision needs a majority of each.
    pub voters: Vec<BTreeSet<ReplicaId>>,
    /// Voters and learners.
    pub replicas: BTreeSet<ReplicaId>,
}

/// The contents of a log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Payload {
    /// The first entry of a Raft leader.
    Blank,
    /// What the engine has proposed.
    Data(Bytes),
    /// A change of the replicas.
    Membership(Membership),
}

/// An entry of a group's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The entry's term and index.
    pub id: EntryId,
    /// The entry's contents.
    pub payload: Payload,
}

/// How far a state has applied the log. This also describes a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applied {
    /// The last applied entry.
    pub last: Option<EntryId>,
    /// The last applied entry that changed the replicas.
    pub membership_entry: Option<EntryId>,
    /// The replicas that this entry names.
    pub membership: Membership,
}

/// What a replica has stored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredLog {
    /// The last vote. A new replica has none.
    pub vote: Option<Vote>,
    /// The last entry that is no longer in the log. After a restart, this is the last applied entry.
    pub purged: Option<EntryId>,
    /// The last entry of the log, or `purged` if the log is empty.
    pub last: Option<EntryId>,
    /// How far the log is applied.
    pub applied: Applied,
}

/// What a replica knows about its group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupView {
    /// The current term.
    pub term: u64,
    /// The leader. A leader that no majority has answered for 2 s reports `None`.
    pub leader: Option<ReplicaId>,
    /// The newest replicas in the log, whether that entry is committed or not.
    pub membership: Membership,
}

/// The engine's side of one replica: its log and its state. No call waits for the disk. Writes reach the disk in the
/// order of their calls.
pub trait ReplicaHost: Send + Sync {
    /// The present state of the log.
    fn stored(&self) -> StoredLog;
    /// Stores a vote.
    fn save_vote(&self, vote: Vote, on_disk: OnDisk);
    /// Reserves disk space for a leader's entries of this size, until the result is dropped. `None` means that they do not
    /// fit now, and must be refused.
    fn reserve(&self, _bytes: usize) -> Option<Box<dyn Send>> {
        Some(Box::new(()))
    }
    /// Adds entries after the last one. They can be read as soon as this returns.
    ///
    /// # Errors
    /// An entry is malformed. That is fatal.
    fn append(&self, entries: Vec<Entry>, on_disk: OnDisk) -> Result<(), String>;
    /// Removes the entries from this index on. None of them is applied.
    fn truncate(&self, from: u64);
    /// Removes the entries up to and including this one. Entries that are not applied yet stay, because the snapshot
    /// that replaces them may not be installed yet.
    fn purge(&self, last: EntryId);
    /// The entries of a range that the log has. No entry is added once the result has `max_bytes`.
    fn entries(&self, range: Range<u64>, max_bytes: usize) -> Vec<Entry>;
    /// Applies the log up to and including this index.
    ///
    /// # Errors
    /// An entry is not understood. That is fatal.
    fn apply(&self, through: u64) -> Result<(), String>;
    /// Reports a change of the term, the leader or the replicas.
    fn set_view(&self, view: GroupView);
    /// Reports that a proposal was refused, or that its outcome is unknown.
    fn proposal_failed(&self);
    /// The node of a replica. `None` if the replica or its node was removed.
    fn node_of(&self, replica: ReplicaId) -> Option<NodeId>;
    /// Begins to receive a snapshot. The present state stays in use until the snapshot is installed.
    fn receive_snapshot(&self) -> Box<dyn SnapshotSink>;
    /// Captures the applied state for the replica that has sent this inventory.
    ///
    /// # Errors
    /// The inventory is malformed, or this replica cannot send a snapshot now.
    fn send_snapshot(&self, inventory: Bytes) -> Result<(Applied, Box<dyn SnapshotSource>), String>;
}

/// A snapshot that is being sent. Dropping it cancels the transfer.
pub trait SnapshotSource: Send {
    /// The next chunk, or `None` after the last. A chunk has about 1 MiB, unless it holds a longer message. Await each
    /// result before the next call.
    fn next_chunk(&mut self) -> Boxed<Result<Option<Bytes>, String>>;
}

/// A snapshot that is being received. Dropping it cancels the transfer.
pub trait SnapshotSink: Send {
    /// Describes what this replica has already, so that the leader can omit it.
    fn inventory(&self) -> Bytes;
    /// Stores the next chunk. Await each result before the next call. An error cancels the transfer.
    fn receive(&mut self, chunk: Bytes) -> Boxed<Result<(), String>>;
    /// Replaces the replica's state, and purges its log up to the snapshot. The result comes when that is on disk.
    /// Nothing may be appended or applied meanwhile. An error is fatal.
    fn install(self: Box<Self>, applied: Applied) -> Boxed<Result<(), String>>;
}

/// The cluster layer's side of one replica. These calls are quick, and never call the host before they return. Requests
/// that cannot be carried out are ignored, so the engine repeats them.
pub trait Replica: Send + Sync {
    /// As the leader, adds an entry. Entries are added in the order of the calls. A failure is reported by
    /// [`ReplicaHost::proposal_failed`].
    fn propose(&self, data: Bytes);
    /// Waits by the node's clock.
    fn sleep(&self, time: Duration) -> Boxed<()>;
    /// Asks for votes now. A leader that a majority follows is not disturbed.
    fn campaign(&self);
    /// As the leader, makes another voter the leader.
    fn transfer_leadership(&self, to: ReplicaId);
    /// As the leader, takes one step towards these replicas: it adds learners, changes the voters, or removes learners.
    fn change_membership(&self, voters: BTreeSet<ReplicaId>, replicas: BTreeSet<ReplicaId>);
    /// Removes replicas without a majority. They must never return, and only one survivor may call this.
    fn remove_lost(&self, lost: BTreeSet<ReplicaId>);
    /// Lets Raft purge the applied entries up to and including this index. A replica that lacks them gets a snapshot.
    fn purge(&self, through: u64);
    /// As the leader: the last index that each replica is known to have on disk. Replicas without any are omitted.
    fn matched(&self) -> BTreeMap<ReplicaId, u64>;
    /// Ends the replica's tasks. A call of the host that has already begun may still finish.
    fn stop(&self);
}

/// What a replica is started with.
#[derive(Clone, Debug)]
pub struct ReplicaOptions {
    /// The group.
    pub group: GroupId,
    /// This replica.
    pub id: ReplicaId,
    /// The group's first voters. They are the same for every replica, also for one that is added later.
    pub founders: BTreeSet<ReplicaId>,
}

/// Runs the replicas of a node. These calls are quick, and never call the engine before they return.
pub trait Replication: Send + Sync {
    /// Starts a replica. A node has at most one running replica of each group.
    fn start(&self, options: ReplicaOptions, host: Arc<dyn ReplicaHost>) -> Arc<dyn Replica>;
    /// Runs a task until it ends or the node stops.
    fn spawn(&self, task: Boxed<()>);
}
