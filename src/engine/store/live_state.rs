//! The interface through which checkpoints and compaction reach the running broker.

use crate::model::AdministeredState;
use crate::store::queue_log::Log;
use crate::store::records::catalogue::CatalogueItem;
use fairlead_kernel::queue::Queue;
use fairlead_kernel::{QueueId, Time};
use std::sync::Arc;

/// The state that a checkpoint saves, and the queues whose records compaction moves.
pub(crate) trait LiveState {
    /// A handle that stays valid after its queue is deleted.
    type Queue;

    /// All queues, sorted by id.
    fn queues(&self) -> Vec<(QueueId, Self::Queue)>;

    /// Locks a queue to read it, or to change only its log.
    fn with_log<R>(&self, queue: &Self::Queue, access: impl FnOnce(&mut Queue, &mut Log) -> R) -> R;

    /// Locks a queue to change it, and updates its statistics afterwards.
    fn step(&self, queue: &Self::Queue, now: Time, step: impl FnOnce(&mut Queue, &mut Log));

    /// An unused queue id and an unused transaction number. All later ones are higher.
    fn next_numbers(&self) -> (u64, u64);

    /// The durable objects of each virtual host, including every change that the journal already has.
    fn catalogue(&self) -> Vec<(Arc<str>, Vec<CatalogueItem>)>;

    /// Users, permissions and policies, including every change that the journal already has.
    fn administered(&self) -> Arc<AdministeredState>;
}
