//! An operator's action on one queue, which runs on the node that owns or leads the queue.
//!
//! A new action implements [`Action`], becomes a bound of `RemoteOperations`, and gets a row in `wire::actions`.

use crate::queue::{Owner, QueueCell};
use crate::runtime::{BoxFuture, run_blocking};
use crate::services::Services;
use crate::store::{PendingWrite, with_recorded_position};
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::{QueueId, Refusal};
use std::sync::Arc;

/// Yields the result of an action when its changes are on disk.
pub(crate) type Completion<T> = BoxFuture<'static, Result<T, Refusal>>;

pub(crate) trait Action: Send + 'static {
    type Output;

    /// Makes all changes before it returns, so that they keep their order with the other records of a link.
    fn run(self, services: &Arc<Services>) -> Result<Completion<Self::Output>, Refusal>;
}

/// Runs an action on another node, or in a group.
pub(crate) trait Forward<A: Action> {
    fn forward(&self, owner: Owner, action: A) -> BoxFuture<'_, Result<A::Output, Refusal>>;
}

pub(super) fn immediately<T: Send + 'static>(result: T) -> Completion<T> {
    Box::pin(std::future::ready(Ok(result)))
}

pub(crate) fn when_written(write: PendingWrite<u64>) -> Completion<u64> {
    Box::pin(async { write.on_disk().await.map_err(|_| Refusal::ShuttingDown) })
}

/// The queue with this id, if this node owns or leads it.
pub(super) fn served_queue(services: &Services, id: QueueId) -> Result<Arc<QueueCell>, Refusal> {
    Ok(services.queues().serving(id).filter(|cell| cell.is_local()).ok_or(Unavailable::Leader)?)
}

/// Changes a queue of this node, unless it is moving into a group. The change may block.
pub(super) fn change_queue(
    services: &Services,
    queue: QueueId,
    change: impl FnOnce(&Arc<QueueCell>) -> Result<u64, Refusal>,
) -> Result<Completion<u64>, Refusal> {
    let closing = services.queues().closing().enter();
    if closing.contains(&queue) {
        return Err(Unavailable::Moving.into());
    }
    let cell = served_queue(services, queue)?;
    let (count, recorded) = run_blocking(|| with_recorded_position(|| change(&cell)));
    Ok(when_written(PendingWrite::new(count?, services.store(), recorded)))
}
