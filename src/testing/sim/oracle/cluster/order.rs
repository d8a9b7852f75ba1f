//! A consumer gets the messages of each publisher in their order, except for redeliveries and dead letters.
//! Messages from an exchange that numbers them have their own order: their numbers increase, unless the
//! sequencer node changes. A transaction that groups take part in gets its numbers before its commit, so later
//! numbers may overtake them.

use super::{Checked, demand};
use crate::cluster::model::{CopyId, Model, NUMBERING};
use fairlead_kernel::ConsumerId;
use std::collections::BTreeMap;

/// A queue, and its consumer unless the client gets from it.
type Source = (usize, Option<ConsumerId>);

/// What a client has had last.
#[derive(Default)]
pub(crate) struct Order {
    /// The message, by publisher and whether it is numbered.
    messages: BTreeMap<(Source, u64, bool), u64>,
    /// The exchange's number, with its message.
    numbers: BTreeMap<Source, (Option<u64>, u64)>,
}

impl Order {
    pub fn delivered(
        &mut self,
        model: &Model,
        id: CopyId,
        consumer: Option<ConsumerId>,
        number: Option<u64>,
        has_groups: bool,
    ) -> Checked {
        if id.died_in.is_some() {
            return Ok(());
        }
        let (source, sent) = ((id.queue, consumer), &model.published(id.message).message);
        let numbered = sent.exchange == NUMBERING;
        let is_in_line = numbered && (model.published(id.message).transaction.is_empty() || !has_groups);
        if is_in_line && let Some((last, message)) = self.numbers.insert(source, (number, id.message)) {
            let rises = last < number || model.run_ended_since(message);
            demand("order", rises, format_args!("{id:?} has number {number:?} after {last:?}"))?;
        }
        let last = self.messages.insert((source, sent.producer, numbered), id.message);
        demand("order", last < Some(id.message), format_args!("{id:?} comes after message {last:?}"))
    }
}
