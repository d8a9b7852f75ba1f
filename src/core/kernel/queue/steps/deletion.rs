//! A deleted queue sends its letters, and hands its other messages on to its alternate exchange, in steps of limited size.
//!
//! 1. [`Queue::delete`] makes further operations fail with [`QueueGone`]. Unsettled messages become ready
//!    again.
//! 2. Each step adds the next entries to the outbound list, or drops them if there is no alternate exchange.
//! 3. They are removed when the target queues have them.
//! 4. When nothing is left, the deletion is recorded.
//!
//! So every message is in the log of this queue or of a target queue, whenever the process ends. After a
//! restart, [`Queue::resume_emptying`] continues.

use crate::command::{Command, CommandLog, push_sequence};
use crate::ids::Sequence;
use crate::message::DeathReason;
use crate::queue::entries::entry::ACQUIRED;
use crate::queue::entries::priority_level::PriorityLevel;
use crate::queue::{Cause, DiscardReason, Queue, QueueGone, Turn};

impl Queue {
    /// Whether the queue was deleted, and still hands its messages on to other queues.
    #[must_use]
    pub fn is_emptying(&self) -> bool {
        self.state.emptying && !self.is_gone()
    }

    /// Continue to hand on the messages of a queue that was deleted before the broker started.
    ///
    /// # Errors
    /// [`QueueGone`] if nothing is left of the queue.
    pub fn resume_emptying<L: CommandLog, W>(&mut self, turn: &mut Turn<'_, L, W>) -> Result<(), QueueGone> {
        self.check_exists()?;
        self.begin_emptying(turn);
        self.finish(turn);
        Ok(())
    }

    /// Make everything ready again that consumers held. The queue has no users from now on.
    pub(crate) fn begin_emptying<L, W>(&mut self, turn: &mut Turn<'_, L, W>) {
        self.state.emptying = true;
        let keys = self.discipline.drop_indexes();
        let contents = &self.state.contents;
        let most = usize::try_from(contents.unsettled.messages).unwrap_or(usize::MAX);
        let entries =
            contents.levels.iter().flat_map(PriorityLevel::iter).filter(|entry| entry.has(ACQUIRED));
        // Entries that a prepared transaction will settle wait for its end.
        let reserved = |sequence: &Sequence| self.state.will_accept(*sequence);
        let held: Vec<Sequence> =
            entries.map(|entry| entry.sequence).take(most).filter(|sequence| !reserved(sequence)).collect();
        let contents = &mut self.state.contents;
        for sequence in held {
            let Some(entry_index) = contents.find(sequence) else { continue };
            if keys.as_ref().is_some_and(|keys| keys.is_replaced(sequence)) {
                push_sequence(&mut turn.effects.scratch.replaced, sequence);
                contents.mark_leaving(entry_index);
            } else {
                contents.return_to_ready(entry_index, ACQUIRED);
            }
        }
    }

    /// Send the next entries to the alternate exchange, in delivery order. When nothing is left, delete the
    /// queue.
    pub(crate) fn continue_emptying<L: CommandLog, W>(&mut self, turn: &mut Turn<'_, L, W>) {
        self.activate_due(turn);
        self.discard_refused_letters(turn);
        let has_alternate = self.alternate_exchange().is_some();
        if !has_alternate {
            let dropped = self.drop_ready(Sequence(u64::MAX), turn);
            turn.effects.discard(DiscardReason::QueueDeleted, dropped);
        }
        while has_alternate && self.state.may_send_more(1) {
            let Some(entry_index) = self.state.contents.next_ready() else { break };
            let entry = self.state.contents.at(entry_index);
            if entry.expired_before(self.state.expiry_check(turn.now)) {
                if !self.expire(entry_index, turn) {
                    break;
                }
            } else {
                self.send_entry(entry_index, Cause::Alternate(DeathReason::Rejected), turn);
            }
        }
        let was_full = !self.state.may_send_more(1);
        self.flush_drops(turn);
        // If all entries of a step had expired, no departure will cause the next step.
        turn.effects.more |= was_full && self.state.may_send_more(1);
        if !self.state.holds_anything() && self.letters() == 0 {
            self.state.deleting = true;
            self.commit(&Command::Delete, turn);
            turn.effects.emptied = true;
        }
    }
}
