//! Leadership changes of a queue replica. Only the leader takes steps; the other replicas apply commands.

use crate::command::{Command, CommandLog};
use crate::ids::Sequence;
use crate::queue::delivery_batch::BROWSED;
use crate::queue::state::EVERYTHING;
use crate::queue::state::Usage;
use crate::queue::{Queue, QueueGone, Slot, Turn};
use crate::settings::QueueSettings;

impl Queue {
    /// Stop leading: forget consumers, proposed commands and requests to the store, and make all entries ready.
    /// The log may still apply some of those commands. The caller must drop settlements and departures that
    /// were under way, because an entry does not know who holds it.
    pub fn resign(&mut self) {
        let slots: Vec<Slot> = self.consumers.iter().map(|(slot, _)| slot).collect();
        for slot in slots {
            self.consumers.remove(slot);
        }
        (self.pending, self.state.deleting) = Default::default();
        self.outbound.clear();
        self.state.resign();
        self.state.usage = Usage::Known;
        self.discipline.wake_all(&mut self.state.contents);
        self.discipline.resign();
        self.extended.resign();
        self.ids.resign();
        self.origins.resign();
    }

    /// Undoes the beginning of a deletion that the log has not kept. Call this after [`Queue::resign`].
    pub fn abandon_emptying(&mut self, settings: &QueueSettings) {
        if !std::mem::take(&mut self.state.emptying) {
            return;
        }
        self.discipline.rebuild_indexes(settings, &mut self.state.contents, &self.settings.readers);
    }

    /// Begins to lead, after all commands of earlier leaders are applied. They may have delivered the
    /// messages below `suspect_below`, so serve consumers only when the command of this step is applied.
    ///
    /// # Errors
    /// [`QueueGone`] if nothing is left of the queue.
    pub fn take_over<L: CommandLog, W>(
        &mut self,
        suspect_below: Sequence,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(), QueueGone> {
        self.check_exists()?;
        self.mark_used(turn.now);
        let open: Vec<u64> = self.state.open_transactions().map(|(transaction, _)| transaction).collect();
        open.into_iter().for_each(|transaction| self.state.hold_for_transaction(transaction));
        if let Some(keys) = self.discipline.keys_mut() {
            keys.find_replaced(&EVERYTHING);
        }
        self.resume_letters();
        if suspect_below.0 > 0 && self.state.holds_anything() {
            self.commit(&Command::Suspect { below: suspect_below.min(self.state.proposed) }, turn);
        }
        self.finish(turn);
        Ok(())
    }

    /// Gives deliveries of an earlier leader back to their holder, and charges them to its window. If the queue
    /// [has groups](Discipline::has_groups), their messages must be in memory. Returns the deliveries that
    /// have another holder, which the claimant must not settle.
    pub fn reclaim(&mut self, holder: Option<Slot>, deliveries: &[Sequence]) -> Vec<Sequence> {
        if let Some((stream, slot)) = self.discipline.stream_mut().zip(holder) {
            stream.reclaim(slot, deliveries);
        }
        let mut refused = Vec::new();
        for &sequence in deliveries.iter().filter(|sequence| sequence.0 & BROWSED == 0) {
            let Some(entry_index) = self.state.contents.find(sequence) else { continue };
            let group = self
                .state
                .contents
                .message(entry_index)
                .map(|message| self.discipline.group_of(&self.settings.readers, &message));
            if !self.state.contents.at(entry_index).is_ready()
                || (self.discipline.has_groups() && group.is_none())
            {
                refused.push(sequence);
                continue;
            }
            self.state.contents.acquire(entry_index);
            if let (Some(groups), Some(group), Some(slot)) =
                (self.discipline.groups_mut(), group.flatten(), holder)
            {
                groups.claim(group.into(), slot, sequence);
            }
        }
        if let Some(slot) =
            holder.filter(|slot| self.consumers.get(*slot).is_some_and(|consumer| consumer.windowed))
        {
            let held = u32::try_from(deliveries.len() - refused.len()).unwrap_or(u32::MAX);
            if let Some(consumer) = self.consumers.get_mut(slot) {
                consumer.excess += held.saturating_sub(consumer.credit);
            }
            self.consumers.change_credit(slot, |credit, _| *credit = credit.saturating_sub(held));
            if self.consumers.get(slot).is_some_and(|consumer| !consumer.has_credit()) {
                self.consumers.end_turn(slot.index);
            }
        } else if let Some(slot) = holder {
            self.consumers
                .adjust_window(slot, -i32::try_from(deliveries.len() - refused.len()).unwrap_or(i32::MAX));
        }
        refused
    }

    /// Whether proposed commands hold up deliveries, or keep settled messages counting against the length limit.
    #[must_use]
    pub fn awaits_commit(&self) -> bool {
        self.state.delivery_waits() || (self.keeps_dead_letters() && self.leaving().messages > 0)
    }

    /// Lets a browser continue after the last message that an earlier leader has shown it. A browser of a
    /// priority queue starts again, because one sequence does not say what it has seen.
    pub fn resume_browsing(&mut self, slot: Slot, seen: Sequence) {
        if let Some(stream) = self.discipline.stream_mut() {
            return stream.resume_reader(&self.state, &self.consumers, slot, seen);
        }
        if let Some(consumer) =
            self.consumers.get_mut(slot).filter(|consumer| consumer.browse && self.settings.levels <= 1)
        {
            consumer.mark_seen(0, Sequence(seen.0 & !BROWSED));
        }
    }

    /// The state hash: the same log gives the same digest. It leaves out consumers and what they hold, and the limits,
    /// which only the leader of a replicated queue has. Messages count only by the lengths of their bodies, because their
    /// bytes need not be in memory. Sizes of whole messages are left out, because two versions may count them differently.
    #[must_use]
    pub fn replica_hash(&self) -> u64 {
        self.state.hash() ^ self.discipline.hash()
    }
}
