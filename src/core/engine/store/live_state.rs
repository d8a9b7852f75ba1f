//! The interface through which checkpoints, compaction and repairs reach the running broker.

use crate::model::AdministeredState;
use crate::store::Store;
use crate::store::damage::RepairOutcome;
use crate::store::group::{GroupLog, GroupState};
use crate::store::queue_log::Log;
use crate::store::records::catalogue::CatalogueItem;
use fairlead_kernel::queue::Queue;
use fairlead_kernel::{QueueId, Sequence, Time};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) type ReplicaVisitor<'a, Q> = dyn FnMut(&mut GroupLog, &GroupState, &BTreeMap<QueueId, Q>) + 'a;

/// The state that a checkpoint saves, and the queues whose records compaction moves.
pub(crate) trait LiveState {
    /// A handle that stays valid after its queue is deleted.
    type Queue;

    /// The local queues and those of replicas, in a fixed order.
    fn queues(&self) -> Vec<(QueueId, Self::Queue)>;

    /// Passes each replica with its queues to `visit`. The replica applies no entry meanwhile.
    fn visit_replicas(&self, visit: &mut ReplicaVisitor<'_, Self::Queue>);

    /// Locks a queue to read it, or to change only its log.
    fn with_log<R>(&self, queue: &Self::Queue, access: impl FnOnce(&mut Queue, &mut Log) -> R) -> R;

    /// Locks a queue to change it, and updates its statistics afterwards.
    fn step(&self, queue: &Self::Queue, now: Time, step: impl FnOnce(&mut Queue, &mut Log));

    /// Blocks while too much waits for the disk. No queue may be locked.
    fn keep_pace_with_disk(&self) {}

    /// Repeats the reads whose repairs have ended. This blocks.
    fn resume_reads(&self, _store: &Store) {}

    /// Tells operators what has become of damaged messages of a queue, from this sequence on.
    fn report_repair(&self, _queue: QueueId, _first: Sequence, _messages: u64, _outcome: RepairOutcome) {}

    /// A queue id and a transaction number. The journal has recorded no higher ones.
    fn next_numbers(&self) -> (u64, u64);

    /// The durable objects of each virtual host, including every change that the journal already has.
    fn catalogue(&self) -> Vec<(Arc<str>, Vec<CatalogueItem>)>;

    /// Users, permissions and policies, including every change that the journal already has.
    fn administered(&self) -> Arc<AdministeredState>;
}
