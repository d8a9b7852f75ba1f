//! A publish is in each of its queues once and unchanged, however often connections break. A refused publish
//! is in no queue. Only a dead letter may be there twice, and only after its node has lost a link or its
//! process, or a group has changed its leader.

use super::{Checked, demand, violated};
use crate::cluster::model::{CopyId, Loss, Model};
use crate::message::id_of;
use fairlead_kernel::{MessageView, Sequence};

/// The frames that one end of a link has had.
#[derive(Default)]
pub(crate) struct Frames {
    sender: Option<u64>,
    count: u64,
}

impl Frames {
    /// Frames have to come from one other end, and in their order.
    pub fn received(&mut self, node: usize, sender: u64, number: u64) -> Checked {
        let expected = (*self.sender.get_or_insert(sender), self.count);
        self.count += 1;
        demand(
            "once",
            (sender, number) == expected,
            format_args!("node {node} gets frame {:?}; expected {expected:?}", (sender, number)),
        )
    }
}

/// The number of the message that this is, byte for byte.
pub(crate) fn identify(model: &Model, view: &MessageView<'_>) -> Checked<u64> {
    let id = id_of(view.head);
    let sent = id.and_then(|id| model.messages.get(id as usize)).map(|published| &published.message);
    sent.filter(|sent| {
        sent.head() == view.head && sent.has_body(view.body) && sent.persistent == view.persistent
    })
    .filter(|sent| view.overlay.is_some() || (sent.exchange == view.exchange && sent.key == view.routing_key))
    .map(|sent| sent.id)
    .ok_or_else(|| violated("once", format!("message {id:?} was not published like this")))
}

pub(crate) fn delivered(model: &Model, id: CopyId, sequence: Sequence) -> Checked {
    demand("once", !model.published(id.message).refused, format_args!("{id:?} was refused"))?;
    let before = model.copies.get(&id).and_then(|copy| copy.sequence).unwrap_or(sequence);
    // A local queue numbers a transaction's messages at the commit, which it repeats if a crash has lost that record.
    let may_be_renumbered = !model.queues[id.queue].replicated
        && !model.published(id.message).transaction.is_empty()
        && model.losses_since(id.queue, id.message).any(|loss| loss == Loss::Process);
    demand(
        "once",
        before == sequence || may_be_renumbered || model.may_be_doubled(id),
        format_args!("{id:?} is at {before:?} and at {sequence:?}"),
    )
}

/// A publisher is told that no queue has taken a message.
pub(crate) fn refused(model: &mut Model, message: u64) -> Checked {
    model.messages[message as usize].refused = true;
    let unseen = model.copies.keys().all(|id| id.message != message);
    demand("once", unseen, format_args!("message {message} is refused after it was delivered"))
}
