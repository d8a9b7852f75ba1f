//! Once a declare, bind or unbind has been answered, it applies to all later operations on every node that
//! routes. A request sees the earlier publishes of its connection.

use super::{Checked, demand};
use crate::cluster::model::{Bound, CopyId, Model, NUMBERING, queue_named};

/// A process has had `applied` entries, while the first `known` may have been answered.
pub(crate) fn routing(node: usize, applied: u64, known: u64, routes: impl FnOnce() -> bool) -> Checked {
    demand(
        "visible",
        known <= applied || !routes(),
        format_args!("node {node} routes with {applied} of {known} entries"),
    )
}

/// A message has found no queue.
pub(crate) fn returned(model: &Model, message: u64) -> Checked {
    let targets = model.lasting_targets(message);
    demand("visible", targets.is_empty(), format_args!("message {message} does not find queues {targets:?}"))
}

/// A node does not find a queue that it had to know when it was asked.
pub(crate) fn not_found(model: &Model, node: usize, queue: Option<usize>) -> Checked {
    let Some(queue) = queue else { return Ok(()) };
    demand(
        "visible",
        !model.queues[queue].is_there(),
        format_args!("node {node} does not find queue {queue}"),
    )
}

/// A message comes out of a queue, so there must have been a way into it.
pub(crate) fn delivered(model: &Model, id: CopyId) -> Checked {
    let key = &model.published(id.message).message.key;
    let routed = match (id.died_in, model.bindings.get(&(id.queue, key.clone()))) {
        (Some(queue), _) => {
            let original = model.copies.get(&CopyId { queue, died_in: None, ..id });
            model.queues[queue].dead_letters_to == Some(id.queue)
                && (model.queues[queue].time_to_live.is_some() || original.is_some_and(|copy| copy.rejected))
        }
        (None, Some(Bound::Perhaps | Bound::Yes)) => true,
        (None, Some(Bound::Until(end))) => id.message < *end,
        (None, None) => queue_named(key) == Some(id.queue),
    };
    demand("visible", routed, format_args!("nothing led {id:?} into its queue"))
}

/// A message is delivered for the first time, because of that request. No consumer can have held it before,
/// so its publisher cannot have found the queue empty in the meantime.
pub(crate) fn first_delivery(model: &Model, id: CopyId, request: u64) -> Checked {
    let (queue, published) = (&model.queues[id.queue], model.published(id.message));
    // The sequencer node and a commit may still pass a message on after its publisher has given up.
    let is_direct =
        id.died_in.is_none() && published.message.exchange != NUMBERING && published.transaction.is_empty();
    let was_missed = queue.found_empty.iter().any(|(client, next, before)| {
        *client == published.message.producer && id.message < *next && *before < request
    });
    demand(
        "visible",
        !(is_direct && was_missed && queue.is_there()),
        format_args!("a get has missed {id:?}, which its own client had published"),
    )
}
