//! Every confirmed message can be consumed from each of its queues, or from their dead-letter queues.
//! A replicated queue keeps all its messages if one disk is lost or unreadable.

use super::{Checked, demand};
use crate::cluster::model::{CopyId, Loss, Model, Queue};

/// Whether a client has taken a message for good, or nobody has promised to keep it.
fn is_done(model: &Model, id: CopyId, checked: fn(&Queue) -> bool) -> bool {
    let queue = &model.queues[id.queue];
    let in_memory = !model.published(id.message).message.persistent && !queue.quorum;
    // A replicated queue has no node whose losses would count.
    let forgotten = model
        .losses_since(id.queue, id.message)
        .any(|loss| loss == Loss::Reads || (in_memory && loss == Loss::Process));
    if !checked(queue) || !queue.is_there() || queue.lossy || forgotten {
        return true;
    }
    let letter_is_done = |queue| is_done(model, CopyId { queue, died_in: Some(id.queue), ..id }, checked);
    if queue.time_to_live.is_some() && queue.dead_letters_to.is_some_and(letter_is_done) {
        return true;
    }
    model.copies.get(&id).is_some_and(|copy| {
        copy.accepted
            || copy.dropped
            || copy.in_commits > 0
            || (copy.rejected && queue.dead_letters_to.is_some_and(letter_is_done))
    })
}

/// Clients have taken all that they could get from the `checked` queues.
pub(crate) fn consumed(model: &Model, checked: fn(&Queue) -> bool) -> Checked {
    for published in model.messages.iter().filter(|published| published.confirmed) {
        for &queue in &published.targets {
            let id = CopyId { queue, message: published.message.id, died_in: None };
            demand(
                if published.is_inferred { "tokens" } else { "kept" },
                is_done(model, id, checked),
                format_args!("{id:?} is lost: {:?}", model.copies.get(&id)),
            )?;
        }
    }
    Ok(())
}
