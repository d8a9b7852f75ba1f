//! Messages enter a queue.

use crate::command::{Command, CommandLog, NewEntry};
use crate::effect::DeadLetter;
use crate::ids::{Sequence, Time};
use crate::message::DeathReason;
use crate::queue::entries::entry::earlier;
use crate::queue::{DiscardReason, Queue, QueueGone, SharedWindows, StepSettings, Turn};
use crate::settings::{Limits, Overflow};

impl StepSettings {
    /// Lower the entries' expiry to the queue's time to live, and their priority to its levels.
    pub(crate) fn lower_expiry_and_priority(&self, limits: &Limits, entries: &mut [NewEntry<'_>], now: Time) {
        if let Some(ttl) = limits.message_ttl {
            let end = now.after_milliseconds(ttl);
            // A delayed entry gets the queue's time to live when it is due.
            for entry in entries.iter_mut().filter(|entry| !entry.is_delayed()) {
                entry.expires = earlier(entry.expires, end);
            }
        }
        if self.levels == 1 {
            return entries.iter_mut().for_each(|entry| entry.priority = 0);
        }
        let highest = u8::try_from(self.levels.saturating_sub(1)).unwrap_or(u8::MAX);
        for entry in entries {
            entry.priority = entry.priority.saturating_sub(self.lowest).min(highest);
        }
    }
}

impl Queue {
    /// Enqueue a batch, and serve consumers. The queue may lower the expiry and priority of the entries.
    /// Entries that its limit refuses are listed in [`crate::effect::Effects::refused`] by their index.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted. Route the messages again.
    pub fn publish<L: CommandLog, W: SharedWindows>(
        &mut self,
        entries: &mut [NewEntry<'_>],
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(), QueueGone> {
        self.check_usable()?;
        turn.effects.refused.clear();
        let is_plain = |entry: &NewEntry<'_>| !entry.is_delayed() && entry.message.overlay.is_none();
        if self.extended.0.is_none() && self.discipline.stream().is_none() && entries.iter().all(is_plain) {
            self.publish_all(entries, turn);
            return Ok(());
        }
        self.set_own_times(entries, turn.now);
        if self.append_copies(entries, turn) {
            return Ok(());
        }
        if entries.iter().any(|entry| entry.message.origin_id().is_some()) {
            self.publish_once(entries, turn);
        } else {
            self.publish_new(entries, turn);
        }
        Ok(())
    }

    /// Publishes entries that are not duplicates.
    pub(crate) fn publish_new<L: CommandLog, W: SharedWindows>(
        &mut self,
        entries: &mut [NewEntry<'_>],
        turn: &mut Turn<'_, L, W>,
    ) {
        if entries.iter().any(NewEntry::is_delayed) {
            self.publish_with_delays(entries, turn);
        } else {
            self.publish_extended(entries, turn);
        }
    }

    /// Publish to a queue that may not want all entries, or whose publishers may have to wait.
    #[inline(never)]
    fn publish_extended<L: CommandLog, W: SharedWindows>(
        &mut self,
        entries: &mut [NewEntry<'_>],
        turn: &mut Turn<'_, L, W>,
    ) {
        match self.extended.wanted_entries(&self.consumers, &self.settings.readers, entries) {
            None => self.publish_wanted(entries, turn),
            Some(wanted) => {
                let mut some: Vec<_> = wanted.iter().map(|at| entries[*at]).collect();
                self.publish_wanted(&mut some, turn);
                let index =
                    |at: u32| wanted.get(at as usize).map_or(at, |at| u32::try_from(*at).unwrap_or(u32::MAX));
                let effects = &mut turn.effects;
                effects.refused.iter_mut().for_each(|at| *at = index(*at));
                effects.withheld = effects.withheld.map(index);
                effects.ignored = u32::try_from(entries.len() - wanted.len()).unwrap_or(u32::MAX);
                effects.discard(DiscardReason::Filtered, effects.ignored.into());
            }
        }
    }

    pub(crate) fn publish_wanted<L: CommandLog, W: SharedWindows>(
        &mut self,
        entries: &mut [NewEntry<'_>],
        turn: &mut Turn<'_, L, W>,
    ) {
        let stopped = self.is_stopped();
        self.publish_all(entries, turn);
        // The refused entries are the last ones. With fair keys or duplicates, this only shifts which confirms wait.
        let let_in = &entries[..entries.len() - turn.effects.refused.len()];
        turn.effects.withheld = self
            .extended
            .first_withheld(&self.state.contents, let_in, stopped)
            .map(|at| u32::try_from(at).unwrap_or(u32::MAX));
    }

    fn publish_all<L: CommandLog, W: SharedWindows>(
        &mut self,
        entries: &mut [NewEntry<'_>],
        turn: &mut Turn<'_, L, W>,
    ) {
        self.settings.lower_expiry_and_priority(&self.state.limits, entries, turn.now);
        if self.state.refuses_when_full() {
            self.publish_within_limit(entries, turn);
        } else {
            let passed = self.deliver_directly(entries, turn);
            if passed < entries.len() {
                self.enqueue(&entries[passed..], turn);
                self.dispatch(turn);
            }
        }
        self.finish(turn);
    }

    /// Propose to enqueue entries, except duplicates if the step checks ids.
    #[inline]
    pub(crate) fn enqueue<L: CommandLog, W>(&mut self, entries: &[NewEntry<'_>], turn: &mut Turn<'_, L, W>) {
        match turn.effects.scratch.duplicates {
            None => self.enqueue_all(entries, turn),
            Some(_) => self.enqueue_new(entries, turn),
        }
    }

    #[inline]
    pub(crate) fn enqueue_all<L: CommandLog, W>(
        &mut self,
        entries: &[NewEntry<'_>],
        turn: &mut Turn<'_, L, W>,
    ) {
        if entries.is_empty() {
            return;
        }
        let first = self.state.proposed;
        self.state.proposed = Sequence(first.0 + entries.len() as u64);
        self.counters.published += entries.len() as u64;
        self.commit(&Command::Enqueue { first, entries }, turn);
    }

    /// Deliver what consumers can take at once, then enqueue what there is room for. Go on as long as
    /// consumers make more room.
    fn publish_within_limit<L: CommandLog, W: SharedWindows>(
        &mut self,
        entries: &[NewEntry<'_>],
        turn: &mut Turn<'_, L, W>,
    ) {
        let fitting = self.room_for_direct_delivery(entries);
        let mut done = self.deliver_directly(&entries[..fitting], turn);
        while done < entries.len() {
            let room = self.room(&entries[done..]);
            if room > 0 {
                self.enqueue(&entries[done..done + room], turn);
                self.dispatch(turn);
                done += room;
                continue;
            }
            // The next entry may have a key that is below its share, or may replace another entry.
            let end = if self.discipline.is_fair() || self.discipline.keeps_routing_keys() {
                done + 1
            } else {
                entries.len()
            };
            (done..end).for_each(|index| self.refuse(index, &entries[index], turn));
            done = end;
        }
    }

    fn refuse<L: CommandLog, W>(&mut self, index: usize, entry: &NewEntry<'_>, turn: &mut Turn<'_, L, W>) {
        if self.drop_if_duplicate(entry, turn) {
            return;
        }
        self.counters.refused += 1;
        turn.effects.refused.push(u32::try_from(index).unwrap_or(u32::MAX));
        if self.state.limits.overflow == Some(Overflow::RejectDeadLetter)
            && self.state.limits.dead_letter_exchange.is_some()
        {
            let message = self.settings.dead_message(
                &self.state.limits,
                &entry.message,
                DeathReason::Displaced,
                turn.now,
            );
            self.counters.dead_lettered += 1;
            turn.effects.dead_letters.push(DeadLetter {
                queue: self.state.id,
                sequence: None,
                reason: DeathReason::Displaced,
                alternate: None,
                message,
                expires: Time(0),
                taken_by: None,
            });
        }
    }
}
