//! Decides which messages enter a queue's schedule, and when they leave it. The schedule itself is in
//! `entries/schedule.rs`.
//!
//! Only these decisions depend on the time. Their commands name each entry, so that a replica or a recovery
//! gets the same result without a clock, even if it lacks the transient messages.

use crate::command::{Activation, Command, CommandLog, DropReason, SequenceRange, count_of, push_sequence};
use crate::delivery::Outcome;
use crate::ids::{Sequence, Time};
use crate::queue::allowance::STEP_LIMIT;
use crate::queue::entries::contents::EntryIndex;
use crate::queue::{DelayAdmission, DiscardReason, Queue, QueueGone, SharedWindows, State, Turn, Volume};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// What an operator does with a delayed message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum DelayEnd {
    /// Drops it, as a purge does.
    Cancel,
    /// Makes it ready now.
    Deliver,
}

impl State {
    /// The outcome that a consumer's outcome amounts to in this queue.
    pub(crate) fn effective_outcome(&self, outcome: Outcome) -> Outcome {
        let counts_releases = self.limits.delays.as_ref().and_then(|delays| delays.counts_releases);
        if outcome == Outcome::Requeued && counts_releases == Some(true) { Outcome::Nacked } else { outcome }
    }

    /// Whether this effective outcome takes an entry with so many earlier failures beyond the delivery limit.
    #[inline]
    pub(crate) fn exceeds_delivery_limit(&self, outcome: Outcome, failures: u16) -> bool {
        outcome.is_failure() && self.limits.delivery_limit.is_some_and(|limit| u32::from(failures) >= limit)
    }

    /// When the queue's settings offer a message again that has just come back. `None` if it does not wait.
    fn retry_time(&self, entry_index: EntryIndex, outcome: Outcome, now: Time) -> Option<Time> {
        let settings = self.limits.delays.as_ref()?;
        let entry = self.contents.at(entry_index);
        let random = xxh3_64_with_seed(&entry.sequence.0.to_le_bytes(), now.0 ^ self.id.0);
        let failures = u32::from(entry.delivery_count) + u32::from(outcome.is_failure());
        Some(now.after_milliseconds(settings.retry_delay(outcome, failures.max(1), random)?))
    }
}

impl Queue {
    /// Messages that wait for their due time.
    #[must_use]
    #[inline]
    pub fn delayed(&self) -> Volume {
        self.state.contents.delayed_volume()
    }

    /// Whether the broker has no memory for further delayed publishes, so that this step refuses them all.
    #[must_use]
    pub fn lacks_memory_for_delays(&self) -> bool {
        self.state.delay_admission != DelayAdmission::All
    }

    /// Sets which messages the next steps may delay.
    #[inline]
    pub fn set_delay_admission(&mut self, admission: DelayAdmission) {
        self.state.delay_admission = admission;
    }

    /// Delays a failed or requeued delivery until `due`, or else as the queue is configured, and returns whether it
    /// waits. Nothing waits in a queue that [keeps its order](Queue::keeps_order).
    /// [`Queue::flush_retries`] records the decision.
    pub(crate) fn retry_later<L, W>(
        &mut self,
        entry_index: EntryIndex,
        outcome: Outcome,
        due: Option<Time>,
        turn: &mut Turn<'_, L, W>,
    ) -> bool {
        let is_retry = outcome.is_failure() || outcome == Outcome::Requeued;
        if !is_retry
            || self.discipline.keeps_order(&self.state)
            || self.state.delay_admission == DelayAdmission::Nothing
        {
            return false;
        }
        let Some(due) = due.or_else(|| self.state.retry_time(entry_index, outcome, turn.now)) else {
            return false;
        };
        turn.effects.scratch.retries.push((due, self.state.contents.at(entry_index).sequence));
        self.state.contents.mark_leaving(entry_index);
        true
    }

    #[cold]
    pub(crate) fn flush_retries<L: CommandLog, W>(&mut self, outcome: Outcome, turn: &mut Turn<'_, L, W>) {
        for batch in
            std::mem::take(&mut turn.effects.scratch.retries).chunk_by(|left, right| left.0 == right.0)
        {
            let (mut ids, mut counts) = (Vec::new(), Vec::new());
            for &(_, sequence) in batch {
                push_sequence(&mut ids, sequence);
                if !outcome.is_failure()
                    && let Some(entry_index) = self.state.contents.find(sequence)
                {
                    counts.push((sequence, self.state.contents.at(entry_index).delivery_count));
                }
            }
            self.commit(&Command::Retry { ids: &ids, due: batch[0].0 }, turn);
            // That command always counts a failure, so deliveries that have not failed get their count back.
            for (sequence, failures) in counts {
                self.commit(&Command::Redeliver { sequence, failures }, turn);
            }
        }
    }

    /// Moves the next due entries to the end of the queue.
    ///
    /// A deleted queue that hands its messages to an alternate exchange cannot wait. It activates its retries
    /// now, and drops the messages that must not be delivered yet.
    pub(crate) fn activate_due<L: CommandLog, W>(&mut self, turn: &mut Turn<'_, L, W>) {
        let Some(schedule) = &mut self.state.contents.schedule else { return };
        let until = if self.state.emptying { Time(u64::MAX) } else { turn.now };
        let (mut ids, mut dropped) = (Vec::new(), Vec::new());
        for _ in 0..STEP_LIMIT {
            let Some(entry) = schedule.reserve_next(until) else { break };
            if entry.due <= turn.now || entry.redelivered {
                push_sequence(&mut ids, entry.sequence);
                turn.effects.activated += 1;
                turn.effects.lateness += turn.now.since(entry.due);
            } else {
                push_sequence(&mut dropped, entry.sequence);
            }
        }
        self.state.contents.fetch_delayed_page(until, &mut turn.effects.delayed_page);
        turn.effects.more |= self.state.contents.activation_deadline().is_some_and(|due| due <= until);
        if !dropped.is_empty() {
            turn.effects.discard(DiscardReason::QueueDeleted, count_of(&dropped));
            self.commit(&Command::Unschedule { ids: &dropped }, turn);
        }
        self.activate(&ids, turn);
    }

    /// Moves reserved entries to the end of the queue.
    fn activate<L: CommandLog, W>(&mut self, ids: &[SequenceRange], turn: &mut Turn<'_, L, W>) {
        if ids.is_empty() {
            return;
        }
        let expires = self.state.limits.message_ttl.map_or(Time(0), |ttl| turn.now.after_milliseconds(ttl));
        let activation = Activation { first: self.state.proposed, at: turn.now, expires };
        self.renumber(ids);
        let needs_offer = self.state.needs_offer(ids, activation);
        self.commit(&Command::Activate { ids, activation }, turn);
        if needs_offer {
            self.state.begin_offer(activation.first, activation.at);
        }
    }

    /// Ends the wait of those of these messages that are still delayed, and returns their number. The caller first
    /// calls [`Contents::load_delayed_pages`].
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn end_delays<L: CommandLog, W: SharedWindows>(
        &mut self,
        sequences: &[Sequence],
        end: DelayEnd,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<u64, QueueGone> {
        self.check_usable()?;
        let mut ids = Vec::new();
        if let Some(schedule) = &mut self.state.contents.schedule {
            sequences.iter().filter(|it| schedule.reserve(**it)).for_each(|it| push_sequence(&mut ids, *it));
        }
        let count = count_of(&ids);
        if end == DelayEnd::Deliver {
            self.activate(&ids, turn);
            self.dispatch(turn);
        } else if count > 0 {
            self.commit(&Command::Unschedule { ids: &ids }, turn);
            self.counters.purged += count;
            turn.effects.discard(DiscardReason::Purged, count);
        }
        self.finish(turn);
        Ok(count)
    }

    /// Drops all delayed messages, and returns their number. This takes a single step, because a message that
    /// became due between two steps would escape.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn purge_delayed<L: CommandLog, W>(&mut self, turn: &mut Turn<'_, L, W>) -> Result<u64, QueueGone> {
        self.check_usable()?;
        let (activating, will_delay) =
            (self.state.take_proposed_activations(), self.state.proposed_delayed() > 0);
        let waiting = self.state.contents.schedule.as_mut().map_or(0, |schedule| schedule.reserve_all());
        if waiting > 0 || will_delay {
            let all = SequenceRange { first: Sequence(0), last: Sequence(self.state.proposed.0 - 1) };
            self.commit(&Command::Unschedule { ids: &[all] }, turn);
        }
        if !activating.is_empty() {
            self.commit(&Command::Drop { ids: &activating, reason: DropReason::Purged }, turn);
        }
        let purged = waiting + self.state.take_proposed_delays() + count_of(&activating);
        self.counters.purged += purged;
        turn.effects.discard(DiscardReason::Purged, purged);
        Ok(purged)
    }
}
