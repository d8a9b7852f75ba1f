//! The storage of a queue group's replica. docs/internals/replication.md explains the design.
//!
//! A group's Raft log is one stream of the journal. The messages of an entry are records of their own, which
//! the queues take over when the entry is applied, so a body is written once. The streams of the queues hold
//! only pages, copies and their parts of checkpoints.
//!
//! - `entry`: the contents of a log entry
//! - `open_entry`: collects a leader's commands for the next entry
//! - `log`: the log in memory and in the journal
//! - `state`, `transactions`: what the log has built besides the queues, and how an entry is applied
//! - `recovery`: rebuilds a replica at startup
//! - `describe`: the records in words, for `fairlead journal dump`
//! - `capture`, `transfer`: copy the queues of a replica to another one
//! - `copied_bodies`: shares the bodies that copied queues have in common
//! - `source_queue`: a captured queue, and the other copies of its messages
//! - `merging`: copies captured queues into the journal of a single broker

mod capture;
mod copied_bodies;
mod describe;
mod entry;
#[cfg(test)]
mod golden;
mod log;
mod merging;
mod open_entry;
mod recovery;
mod source_queue;
mod state;
mod transactions;
mod transfer;

pub(crate) use capture::QueueCapture;
pub(super) use describe::GroupDescriber;
pub(crate) use entry::{Conversation, Header, Item, QueueCommand, QueueHead};
pub(super) use entry::{put_with_length, take_message};
pub(crate) use log::{GroupLog, StoredMessages};
pub use merging::Skipped;
pub(crate) use merging::{CopyError, MergedJournal};
pub(crate) use open_entry::{OpenEntry, SHARED_IN_LONG_ENTRIES, Waiters};
pub(crate) use recovery::RecoveredGroup;
pub(super) use recovery::RecoveredGroups;
pub(crate) use source_queue::SourceQueue;
pub(crate) use state::{GroupState, QueueState, ReplicaQueues};
pub(crate) use transactions::{BranchRecord, Decision, GroupTransactions, TransactionItem, Verdict};
pub(crate) use transfer::{SnapshotReader, SnapshotWriter, TransferError};

use crate::model::MAX_GROUPS;
use fairlead_cluster_api::replication::GroupId;
use fairlead_journal::StreamId;

/// No replicated queue has such an id, because incarnations are numbered from 1.
const FIRST_STREAM: u64 = 1 << 63;

pub(super) fn stream_of(group: GroupId) -> StreamId {
    StreamId(FIRST_STREAM | u64::from(group.0))
}

/// The group whose log is in this stream.
pub(super) fn group_of_stream(stream: StreamId) -> Option<GroupId> {
    stream
        .0
        .checked_sub(FIRST_STREAM)
        .filter(|number| *number < MAX_GROUPS as u64)
        .map(|number| GroupId(number as u8))
}

/// The kinds of records in a group's stream. A number never gets another meaning.
pub(super) mod kind {
    use fairlead_journal::Kind;

    /// A message of the next entry. Live.
    pub(in crate::store) const MESSAGE: Kind = Kind(1);
    /// A part of the body of a message that follows. Live.
    pub(in crate::store) const BODY: Kind = Kind(2);
    /// A part of the next entry, if that is too long for one record.
    pub(in crate::store) const PIECE: Kind = Kind(3);
    /// An entry without its messages. It replaces an earlier copy of the same entry.
    pub(in crate::store) const ENTRY: Kind = Kind(4);
    /// Any other change of the log, as MessagePack.
    pub(in crate::store) const CHANGE: Kind = Kind(5);
}
