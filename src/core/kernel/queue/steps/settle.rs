//! Deliveries are settled: accepted, rejected or returned.

use crate::command::{
    Attempt, Command, CommandLog, DropReason, NewEntry, SequenceRange, Settled, count_of, push_sequence,
};
use crate::delivery::Outcome;
use crate::ids::{Sequence, Time};
use crate::message::{DeathReason, Message};
use crate::queue::delivery_batch::BROWSED;
use crate::queue::entries::contents::EntryIndex;
use crate::queue::entries::entry::{ACQUIRED, add_failures};
use crate::queue::steps::pending::late::Claimed;
use crate::queue::{Delivered, DiscardReason, Queue, QueueGone, SharedWindows, Turn};

impl Queue {
    /// Settle deliveries, and give window credit back to their consumers. Deliveries that were settled before
    /// are ignored.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted. There is nothing left to settle.
    pub fn settle<L: CommandLog, W: SharedWindows>(
        &mut self,
        deliveries: &[Delivered],
        outcome: Outcome,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(), QueueGone> {
        self.check_usable()?;
        self.settle_without_dispatch(deliveries, outcome, None, turn);
        self.continue_succession(turn.now);
        self.dispatch(turn);
        self.finish(turn);
        Ok(())
    }

    /// Settle deliveries without serving consumers. Messages that are requeued wait until `due`, if it is given.
    pub(super) fn settle_without_dispatch<L: CommandLog, W>(
        &mut self,
        deliveries: &[Delivered],
        mut outcome: Outcome,
        due: Option<Time>,
        turn: &mut Turn<'_, L, W>,
    ) {
        self.consumers.retry_parked = true;
        if outcome == Outcome::TimedOut {
            self.time_out(deliveries, turn);
            outcome = Outcome::Released { delivered: true };
        } else {
            self.consumers.return_credit(deliveries);
        }
        if let Some(stream) = self.discipline.stream_mut() {
            return stream.settle(deliveries, outcome);
        }
        if outcome == Outcome::Accepted {
            self.accept(deliveries, turn);
        } else {
            outcome = self.state.effective_outcome(outcome);
            for &(sequence, _) in deliveries.iter().filter(|(sequence, _)| sequence.0 & BROWSED == 0) {
                self.settle_entry(sequence, outcome, due, turn);
            }
        }
        self.flush_accepted(turn);
        if !turn.effects.scratch.retries.is_empty() {
            self.flush_retries(outcome, turn);
        }
        let mut rejected = std::mem::take(&mut turn.effects.scratch.rejected);
        if !rejected.is_empty() {
            turn.effects.discard(DiscardReason::Rejected, count_of(&rejected));
            self.commit(&Command::Settle { ids: &rejected, outcome: Settled::Rejected }, turn);
        }
        rejected.clear();
        turn.effects.scratch.rejected = rejected;
        let mut returned = std::mem::take(&mut turn.effects.scratch.returned);
        if !returned.is_empty() {
            let attempt = match outcome {
                Outcome::Released { delivered: true } | Outcome::Nacked | Outcome::TimedOut => {
                    Attempt::Failed
                }
                Outcome::Returned | Outcome::Requeued => Attempt::Open,
                Outcome::Released { delivered: false } | Outcome::Accepted | Outcome::Rejected => {
                    Attempt::None
                }
            };
            self.commit(&Command::Requeue { ids: &returned, attempt }, turn);
        }
        returned.clear();
        turn.effects.scratch.returned = returned;
    }

    /// Settle accepted deliveries. Their sequences mostly rise, so they are checked in ranges.
    fn accept<L: CommandLog, W>(&mut self, deliveries: &[Delivered], turn: &mut Turn<'_, L, W>) {
        for &(sequence, _) in deliveries {
            if sequence.0 & BROWSED == 0 {
                push_sequence(&mut turn.effects.scratch.accepted, sequence);
            } else if let Some(entry) = sequence.revoked_entry() {
                self.accept_late(entry, turn);
            }
        }
        if !turn.log.records() && self.discipline.keys().is_none() && !self.ids.is_used() {
            // The log does not need the sequences, so one pass removes the entries.
            let ids = &mut turn.effects.scratch.accepted;
            self.counters.accepted += self.state.contents.remove(ids, ACQUIRED);
            if let Some(groups) = self.discipline.groups_mut() {
                groups.release(ids);
            }
            ids.clear();
            return;
        }
        let claimed = std::mem::take(&mut turn.effects.scratch.accepted);
        if claimed.iter().all(|range| self.state.contents.all_acquired(*range)) {
            turn.effects.scratch.accepted = claimed;
        } else {
            for sequence in claimed.iter().flat_map(|range| range.first.0..=range.last.0) {
                self.settle_entry(Sequence(sequence), Outcome::Accepted, None, turn);
            }
        }
        let accepted = &turn.effects.scratch.accepted;
        self.counters.accepted += count_of(accepted);
    }

    /// Notes deliveries that have timed out, before they are requeued.
    #[cold]
    fn time_out<L, W>(&mut self, deliveries: &[Delivered], turn: &mut Turn<'_, L, W>) {
        self.seldom_counters.get_or_insert_default().timed_out += deliveries.len() as u64;
        for &(sequence, slot) in deliveries {
            let sequence = match sequence.revoked_entry() {
                // The consumer is about to be cancelled, which requeues the message.
                Some(entry) => entry,
                None if sequence.0 & BROWSED != 0 => continue,
                None => {
                    slot.into_iter().for_each(|slot| self.consumers.add_revoked(slot));
                    sequence
                }
            };
            if self.pending.change(|lists| lists.late.time_out(sequence, &mut self.state.contents)) {
                push_sequence(&mut turn.effects.scratch.accepted, sequence);
                self.counters.accepted += 1;
            }
        }
    }

    /// Accepts a delivery that has timed out.
    #[cold]
    fn accept_late<L: CommandLog, W>(&mut self, sequence: Sequence, turn: &mut Turn<'_, L, W>) {
        match self.pending.change(|lists| lists.late.claim(sequence, &mut self.state.contents)) {
            Some(Claimed::Acquired(sequence)) => push_sequence(&mut turn.effects.scratch.accepted, sequence),
            Some(Claimed::Delayed(sequence)) => {
                self.counters.accepted += 1;
                self.commit(&Command::Unschedule { ids: &[SequenceRange::one(sequence)] }, turn);
            }
            None => self.seldom_counters.get_or_insert_default().ignored_acknowledgements += 1,
        }
    }

    /// Decide what the outcome of a delivery means for its entry.
    #[inline]
    fn settle_entry<L: CommandLog, W>(
        &mut self,
        sequence: Sequence,
        outcome: Outcome,
        due: Option<Time>,
        turn: &mut Turn<'_, L, W>,
    ) {
        let Some(entry_index) = self.state.contents.find(sequence) else { return };
        let entry = self.state.contents.at(entry_index);
        if !entry.has(ACQUIRED) {
            return;
        }
        let dead_letter = self.state.limits.dead_letter_exchange.is_some();
        match outcome {
            Outcome::Accepted => push_sequence(&mut turn.effects.scratch.accepted, sequence),
            Outcome::Rejected => {
                self.counters.rejected += 1;
                if dead_letter || self.alternate_exchange().is_some() {
                    self.dead_letter(entry_index, DeathReason::Rejected, turn);
                } else {
                    push_sequence(&mut turn.effects.scratch.rejected, sequence);
                }
            }
            Outcome::Released { .. }
            | Outcome::Returned
            | Outcome::Nacked
            | Outcome::Requeued
            | Outcome::TimedOut => {
                let failures = entry.delivery_count;
                self.counters.returned += 1;
                if self.discipline.keys().is_some_and(|keys| keys.is_replaced(sequence)) {
                    push_sequence(&mut turn.effects.scratch.replaced, sequence);
                    self.state.contents.mark_leaving(entry_index);
                } else if !self.state.exceeds_delivery_limit(outcome, failures) {
                    if self.retry_later(entry_index, outcome, due, turn) {
                        return;
                    }
                    if outcome.is_failure()
                        && self.state.limits.requeue_at_tail == Some(true)
                        && !self.discipline.keeps_order(&self.state)
                    {
                        self.requeue_at_tail_when_read(entry_index, turn);
                    } else {
                        push_sequence(&mut turn.effects.scratch.returned, sequence);
                    }
                } else {
                    self.counters.exhausted += 1;
                    if dead_letter {
                        self.dead_letter(entry_index, DeathReason::DeliveryLimit, turn);
                    } else {
                        push_sequence(&mut turn.effects.scratch.exhausted, sequence);
                        self.state.contents.mark_leaving(entry_index);
                    }
                }
            }
        }
    }

    /// Replaces a failed delivery by a copy at the tail. Its message is in memory.
    pub(super) fn requeue_at_tail<L: CommandLog, W>(
        &mut self,
        entry_index: EntryIndex,
        turn: &mut Turn<'_, L, W>,
    ) {
        let contents = &mut self.state.contents;
        let Some(message) = contents.message(entry_index).map(|message| message.to_shared()) else { return };
        let entry = contents.at(entry_index);
        let (old, failures) = (SequenceRange::one(entry.sequence), add_failures(entry.delivery_count, 1));
        let priority = contents.levels[entry_index.level_index].number;
        let copy =
            NewEntry { message: Message::view(&message), expires: entry.expires, due: Time(0), priority };
        contents.mark_leaving(entry_index);
        self.ids.hand_on(old.first, &mut self.state, turn);
        let sequence = self.state.proposed;
        self.renumber(&[old]);
        // The copy is recorded first, so a crash in between duplicates the message and does not lose it.
        self.commit(&Command::Enqueue { first: sequence, entries: &[copy] }, turn);
        self.commit(&Command::Redeliver { sequence, failures }, turn);
        self.commit(&Command::Drop { ids: &[old], reason: DropReason::Moved }, turn);
    }

    /// Reserves the next sequences for entries that move to the tail, and updates the lists that name these entries.
    pub(in crate::queue) fn renumber(&mut self, ids: &[SequenceRange]) {
        let first = self.state.proposed;
        self.consumers.renumber_declined(ids, first);
        self.pending.renumber(ids, first);
        self.state.proposed.0 += count_of(ids);
    }
}
