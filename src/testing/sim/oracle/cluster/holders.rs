//! A held or settled message is not delivered to another consumer, unless its node has lost a link or its
//! process. In that case it is flagged as redelivered. A message that a commit has accepted is never
//! redelivered.
//!
//! A delivery from a replicated queue outlives a failover. It goes to another consumer only after its group
//! has logged the holder's node as detached. A planned handover flags no message.

use super::{Checked, demand};
use crate::cluster::model::{CopyId, Loss, Model};

/// A client of that node gets a message because of that request. It may have been on its way for long, so deliveries are not
/// always seen in the order in which they were made.
pub(crate) fn delivered(model: &Model, id: CopyId, flagged: bool, (node, request): (usize, u64)) -> Checked {
    let Some(copy) = model.copies.get(&id).filter(|_| !model.may_be_doubled(id)) else { return Ok(()) };
    demand("holders", flagged || !copy.seen_unflagged, format_args!("{id:?} comes twice without the flag"))?;
    let committed = copy.committed.is_some_and(|before| before < request);
    demand("holders", !committed, format_args!("{id:?} comes back after its commit"))?;
    let is_free = copy.holder.is_none() && !copy.accepted && !copy.rejected;
    let was_lost = if model.queues[id.queue].replicated {
        model.all_losses_since(id.message).any(|(lost, loss)| match loss {
            Loss::Claims => lost == node || copy.receivers.contains(&lost),
            // A rejected message that has not reached its dead-letter queue becomes ready again.
            Loss::Leader => copy.rejected && model.queues[id.queue].dead_letters_to.is_some(),
            Loss::Link | Loss::Run | Loss::Process | Loss::Disk | Loss::Reads => false,
        })
    } else {
        model.losses_since(id.queue, id.message).any(Loss::disconnects)
    };
    demand("holders", is_free || was_lost, format_args!("{id:?} comes again without a reason: {copy:?}"))
}

/// A client gets a flagged message in a seed in which leaders change only by handovers.
pub(crate) fn flagged_without_failover(model: &Model, id: CopyId) -> Checked {
    // An expired message is sent as a dead letter, but the next leader's clock may be behind.
    let may_have_expired = model.queues[id.queue].time_to_live.is_some();
    let was_sent = model.copies.contains_key(&id) || model.may_be_abandoned(id) || may_have_expired;
    demand(
        "holders",
        was_sent || !model.queues[id.queue].replicated,
        format_args!("{id:?} is flagged although it was never delivered"),
    )
}
