//! The `modified` outcome of AMQP 1.0: a consumer returns a message, and may annotate or decline it.

use crate::command::{Command, CommandLog, NewEntry};
use crate::delivery::Outcome;
use crate::ids::Time;
use crate::message::{Annotations, Message};
use crate::queue::entries::contents::EntryIndex;
use crate::queue::entries::entry::ACQUIRED;
use crate::queue::{Delivered, Queue, QueueGone, SharedWindows, Turn};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The most bytes of keys and values that consumers can add to a message. A change that exceeds this is not applied.
pub const MAX_ANNOTATION_BYTES: usize = 4096;

/// The fields of [`Request::Modify`](crate::session::Request::Modify) that apply to each delivery.
#[derive(Clone, Copy, Debug)]
pub struct Modification<'a> {
    /// Whether the deliveries count as failed.
    pub failed: bool,
    /// Whether the consumer must not receive the messages again.
    pub undeliverable_here: bool,
    /// The annotations to merge into each message.
    pub annotations: &'a Annotations,
    /// The earliest time of the next delivery. It replaces the queue's retry delay.
    pub due: Option<Time>,
}

impl Queue {
    /// Settles deliveries as modified. Returns the ordinary outcome that this amounts to.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn modify<L: CommandLog, W: SharedWindows>(
        &mut self,
        deliveries: &[Delivered],
        modification: Modification<'_>,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<Outcome, QueueGone> {
        self.check_usable()?;
        let Modification { failed, undeliverable_here, annotations, due } = modification;
        let is_rejected = undeliverable_here && self.state.limits.dead_letter_exchange.is_some();
        let outcome = if is_rejected { Outcome::Rejected } else { Outcome::requeued(failed) };
        let annotates = !annotations.is_empty() && fits(annotations);
        for &(sequence, slot) in deliveries {
            let contents = &mut self.state.contents;
            let held = contents.find(sequence).filter(|index| contents.at(*index).has(ACQUIRED));
            if let Some(entry_index) = held.filter(|_| annotates) {
                self.annotate(entry_index, annotations, turn);
            }
            let tail = self.state.proposed;
            self.settle_without_dispatch(&[(sequence, slot)], outcome, due, turn);
            if let Some(slot) = slot.filter(|_| held.is_some() && undeliverable_here && !is_rejected) {
                // A message that is requeued at the tail has a new sequence.
                let sequence = if self.state.proposed == tail { sequence } else { tail };
                self.consumers.decline(&mut self.state, slot, sequence);
            }
        }
        self.continue_succession(turn.now);
        self.dispatch(turn);
        self.finish(turn);
        Ok(outcome)
    }

    fn annotate<L: CommandLog, W>(
        &mut self,
        entry_index: EntryIndex,
        annotations: &Annotations,
        turn: &mut Turn<'_, L, W>,
    ) {
        let contents = &mut self.state.contents;
        let Some(message) = contents.message(entry_index) else { return };
        let present = message.overlay.map_or(&[][..], |overlay| &overlay.annotations);
        let by_key: BTreeMap<_, _> = present.iter().chain(annotations).cloned().collect();
        let merged = Annotations::from_iter(by_key);
        if merged == present || !fits(&merged) {
            return;
        }
        let mut message = Arc::unwrap_or_clone(message.to_shared());
        message.overlay.get_or_insert_default().annotations = merged;
        let (message, old) = (Arc::new(message), contents.at(entry_index));
        let sequence = old.sequence;
        let entry = NewEntry {
            message: Message::view(&message),
            expires: old.expires,
            priority: old.priority,
            due: Time(0),
        };
        // A replicated queue applies the command later, but this step may already build a dead letter from the message.
        contents.replace_message(sequence, &entry.message, 0);
        self.commit(&Command::Annotate { sequence, entry: &entry }, turn);
    }
}

fn fits(annotations: &Annotations) -> bool {
    annotations.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>() <= MAX_ANNOTATION_BYTES
}
