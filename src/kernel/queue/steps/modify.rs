//! The `modified` outcome of AMQP 1.0: a consumer returns a message, and may annotate or decline it.

use crate::command::CommandLog;
use crate::ids::Sequence;
use crate::message::Annotations;
use crate::queue::entries::entry::ACQUIRED;
use crate::queue::{Delivered, Queue, QueueGone, SharedWindows, Slot, Turn};
use crate::session::Outcome;

/// The most declined entries that a consumer remembers. It may receive older ones again.
const MAX_DECLINED: usize = 1024;

/// The fields of [`Request::Modify`](crate::session::Request::Modify) that apply to each delivery.
#[derive(Clone, Copy, Debug)]
pub struct Modification<'a> {
    /// Whether the deliveries count as failed.
    pub failed: bool,
    /// Whether the consumer must not receive the messages again.
    pub undeliverable_here: bool,
    /// The annotations to merge into each message.
    pub annotations: &'a Annotations,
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
        let Modification { failed, undeliverable_here, .. } = modification;
        let is_rejected = undeliverable_here && self.state.limits.dead_letter_exchange.is_some();
        let outcome = if is_rejected { Outcome::Rejected } else { Outcome::requeued(failed) };
        for &(sequence, slot) in deliveries {
            let contents = &mut self.state.contents;
            let held = contents.find(sequence).filter(|index| contents.at(*index).has(ACQUIRED));
            let tail = self.proposed;
            self.settle_without_dispatch(&[(sequence, slot)], outcome, turn);
            if let Some(slot) = slot.filter(|_| held.is_some() && undeliverable_here && !is_rejected) {
                // A message that is requeued at the tail has a new sequence.
                self.decline(slot, if self.proposed == tail { sequence } else { tail });
            }
        }
        self.continue_succession(turn.now);
        self.dispatch(turn);
        self.finish(turn);
        Ok(outcome)
    }

    /// Keeps an entry from a consumer, as if the consumer's selector did not match it.
    fn decline(&mut self, slot: Slot, sequence: Sequence) {
        let Some(consumer) = self.consumers.get_mut(slot).filter(|consumer| !consumer.browse) else { return };
        let was_selecting = consumer.is_selecting();
        if consumer.declined.len() == MAX_DECLINED {
            consumer.declined.retain(|it| *it >= self.state.next || self.state.contents.find(*it).is_some());
        }
        if consumer.declined.len() == MAX_DECLINED {
            consumer.declined.pop_first();
        }
        consumer.declined.insert(sequence);
        if !was_selecting {
            self.consumers.begin_selecting();
        }
    }
}
