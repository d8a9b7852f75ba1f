//! Leadership changes of a queue replica. Only the leader takes steps; the other replicas apply commands.

use crate::command::{Command, CommandLog, SequenceRange};
use crate::effect::Fetch;
use crate::ids::Sequence;
use crate::queue::BROWSED;
use crate::queue::entries::entry::MessageLocation;
use crate::queue::entries::entry::{ACQUIRED, FETCHING, LEAVING};
use crate::queue::features::groups::Groups;
use crate::queue::features::last_value::Keys;
use crate::queue::{Queue, QueueGone, Slot, Turn};
use crate::settings::{Limits, Order, QueueSettings};

const EVERYTHING: [SequenceRange; 1] = [SequenceRange { first: Sequence(0), last: Sequence(u64::MAX) }];

impl Queue {
    /// Stop leading: forget consumers, proposed commands and requests to the store, and make all entries ready.
    /// The log may still apply some of those commands. The caller must drop settlements and departures that
    /// were under way, because an entry does not know who holds it.
    pub fn resign(&mut self) {
        let slots: Vec<Slot> = self.consumers.iter().map(|(slot, _)| slot).collect();
        for slot in slots {
            self.consumers.remove(slot);
        }
        self.proposed = self.state.next;
        self.proposals = None;
        self.pending = Default::default();
        self.kept_letters = None;
        self.deleting = false;
        self.state.contents.page_wanted = false;
        self.state.contents.schedule.iter_mut().for_each(|schedule| schedule.cancel_reservations());
        self.state.for_each(&EVERYTHING, |contents, entry_index| {
            contents.return_to_ready(entry_index, ACQUIRED);
            contents.return_to_ready(entry_index, LEAVING);
            contents.at_mut(entry_index).flags &= !FETCHING;
        });
        self.wake_all();
        self.stream.iter_mut().for_each(|stream| stream.resign());
        if let Some(groups) = &mut self.groups {
            **groups = Groups::new(&groups.header);
        }
        if let Some(extended) = &mut self.extended {
            extended.resign(self.state.next);
        }
    }

    /// Undoes the beginning of a deletion that the log has not kept. Call this after [`Queue::resign`].
    pub fn abandon_emptying(&mut self, settings: &QueueSettings) {
        if !std::mem::take(&mut self.emptying) {
            return;
        }
        self.groups = settings.group_header.as_deref().map(|header| Box::new(Groups::new(header)));
        if let Order::LastValue { key } = &settings.order {
            self.keys = Some(Box::new(Keys::new(key)));
            let sequences: Vec<Sequence> =
                self.state.contents.in_order().iter().map(|entry| entry.sequence).collect();
            self.index_keys(sequences.into_iter());
        }
        if self.needs_messages() {
            self.state.contents.budget = None;
        }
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
        let open: Vec<u64> = self.open_transactions().map(|(transaction, _)| transaction).collect();
        open.into_iter().for_each(|transaction| self.hold_for_transaction(transaction));
        if let Some(keys) = &mut self.keys {
            keys.find_replaced(&EVERYTHING);
        }
        self.keep_exhausted(&EVERYTHING, turn.now);
        if suspect_below.0 > 0 && self.holds_anything() {
            self.commit(&Command::Suspect { below: suspect_below.min(self.proposed) }, turn);
        }
        self.finish(turn);
        Ok(())
    }

    /// Gives deliveries of an earlier leader back to their holder, and charges them to its window. If the queue
    /// [has groups](Queue::has_groups), their messages must be in memory. Returns the deliveries that
    /// have another holder, which the claimant must not settle.
    pub fn reclaim(&mut self, holder: Option<Slot>, deliveries: &[Sequence]) -> Vec<Sequence> {
        self.reclaim_for_reader(holder, deliveries);
        let mut refused = Vec::new();
        for &sequence in deliveries.iter().filter(|sequence| sequence.0 & BROWSED == 0) {
            let Some(entry_index) = self.state.contents.find(sequence) else { continue };
            let group = self.state.contents.message(entry_index).map(|message| self.group_of(&message));
            if !self.state.contents.at(entry_index).is_ready() || (self.has_groups() && group.is_none()) {
                refused.push(sequence);
                continue;
            }
            self.state.contents.acquire(entry_index);
            if let (Some(groups), Some(group), Some(slot)) = (&mut self.groups, group.flatten(), holder) {
                groups.claim(group.into(), slot, sequence);
            }
        }
        if let Some(slot) =
            holder.filter(|slot| self.consumers.get(*slot).is_some_and(|consumer| consumer.windowed))
        {
            let held = u32::try_from(deliveries.len() - refused.len()).unwrap_or(u32::MAX);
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

    /// Whether the queue has message groups.
    #[must_use]
    pub fn has_groups(&self) -> bool {
        self.groups.is_some()
    }

    /// What the store has to read before [`Queue::reclaim`]. The pages of these entries must be loaded.
    pub fn stored_among(&mut self, deliveries: &[Sequence]) -> Vec<Fetch> {
        let stored = deliveries.iter().filter_map(|sequence| {
            let entry_index = self.state.contents.find(*sequence)?;
            let entry = self.state.contents.at(entry_index);
            matches!(entry.location, MessageLocation::Stored).then_some(Fetch {
                sequence: *sequence,
                position: entry.position,
                length: entry.size,
            })
        });
        stored.collect()
    }

    /// Lets a browser continue after the last message that an earlier leader has shown it. A browser of a
    /// priority queue starts again, because one sequence does not say what it has seen.
    pub fn resume_browsing(&mut self, slot: Slot, seen: Sequence) {
        if self.stream.is_some() {
            return self.resume_reader(slot, seen);
        }
        if let Some(consumer) =
            self.consumers.get_mut(slot).filter(|consumer| consumer.browse && self.settings.levels <= 1)
        {
            consumer.mark_seen(0, Sequence(seen.0 & !BROWSED));
        }
    }

    /// Like [`Queue::state_hash`], without the limits, which only the leader of a replicated queue has.
    #[must_use]
    pub fn replica_hash(&self) -> u64 {
        self.state.hash_with(&Limits::default()) ^ self.stream.as_ref().map_or(0, |stream| stream.hash())
    }
}
