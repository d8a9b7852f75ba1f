//! Dispatch for queues where a consumer does not simply take the next entry.
//!
//! This path is used for message groups, fair queues, fairshare, limits on delivery and headers that the queue adds, and for
//! consumers with a selector, limited byte credit, origin ids or no-local.
//!
//! Ready entries are tried in order, each with the consumers in round-robin order. An entry that no consumer
//! may take now is parked, and stays ready. It is tried again when it is woken:
//! - An entry that waits for the owner of its group is woken when the owner can take more, or the group has
//!   no owner any more. One entry is woken at a time.
//! - Consumers with selectors search through parked entries themselves: see `selectors.rs`.
//! - Otherwise, all parked entries are woken whenever something changes.

use crate::command::CommandLog;
use crate::effect::Effects;
use crate::queue::discipline::groups::ParkedEntry;
use crate::queue::entries::contents::EntryIndex;
use crate::queue::gate::Hold;
use crate::queue::{Queue, STEP_LIMIT, SharedWindows, Turn};

impl Queue {
    /// Whether a consumer may not simply take the next entry.
    pub(crate) fn is_selective(&self) -> bool {
        self.discipline.is_selective()
            || self.state.delivery_limits().is_some()
            || self.consumers.no_local > 0
            || self.consumers.selecting > 0
            || self.consumers.limited > 0
            || self.consumers.origin_ids > 0
            || self.extended.adds_headers()
    }

    pub(crate) fn dispatch_selective<L: CommandLog, W: SharedWindows>(&mut self, turn: &mut Turn<'_, L, W>) {
        if self.consumers.origin_ids > 0 {
            self.origins.raise_floor(&self.state, turn.log);
        }
        turn.effects.scratch.search_budget.begin();
        if self.discipline.is_fair() {
            return self.dispatch_fair(turn);
        }
        self.wake(turn.effects);
        turn.effects.scratch.search_budget.begin();
        let mut examined = 0;
        let mut tried = 0;
        while tried < self.state.contents.open_levels() && self.consumers.front().is_some() {
            let level_index = self.discipline.level_in_turn(&self.state.contents, tried);
            let Some(place) = self.state.contents.levels[level_index].next_to_try() else {
                tried += 1;
                continue;
            };
            if let Some(hold) = self.gate.hold(&self.state, turn.now) {
                // Deliveries that need no acknowledgement are settled after this dispatch, which makes room.
                turn.effects.more |= hold == Hold::MaxUnacked && !turn.effects.scratch.accepted.is_empty();
                return self.gate.continue_after(hold, turn.now);
            }
            if examined == STEP_LIMIT || turn.effects.scratch.search_budget.is_spent() {
                turn.effects.more = true;
                return;
            }
            examined += 1;
            match self.try_deliver(EntryIndex { level_index, place }, turn) {
                TryResult::Wait => return,
                TryResult::Parked => {}
                TryResult::Delivered => {
                    self.gate.take_token(&self.state, turn.now);
                    // An entry of a higher level may be awake now, or another level has its turn.
                    tried = 0;
                }
                TryResult::Expired => {
                    // The entry may have been woken for a consumer that can still take another.
                    self.wake(turn.effects);
                    tried = 0;
                }
            }
        }
    }

    /// Wake the parked entries that may find a consumer now.
    fn wake(&mut self, effects: &mut Effects) {
        match self.discipline.searches_parked(&self.consumers) {
            true => {
                self.consumers.wake_wanted(&mut self.state.contents, &self.settings.readers, None, effects)
            }
            false => self.discipline.wake_waiting(&mut self.state.contents, &mut self.consumers),
        }
    }

    /// Deliver an entry to the first consumer in turn that may have it. If there is none, park the entry.
    pub(crate) fn try_deliver<L: CommandLog, W: SharedWindows>(
        &mut self,
        entry_index: EntryIndex,
        turn: &mut Turn<'_, L, W>,
    ) -> TryResult {
        let entry = self.state.contents.at(entry_index);
        if entry.expired_before(self.state.expiry_check(turn.now)) {
            return if self.expire(entry_index, turn) { TryResult::Expired } else { TryResult::Wait };
        }
        let sequence = entry.sequence;
        let Some(message) = self.state.contents.message(entry_index) else {
            self.discipline.fetch_next(&mut self.state, entry_index, turn.effects);
            return TryResult::Wait;
        };
        let allowance = &mut turn.effects.allowance;
        if allowance.deliveries(self.unsettled().messages) == 0 || !allowance.admits(entry.size) {
            return TryResult::Wait;
        }
        let publisher = message.publisher;
        let size = self.settings.readers.of(message.origin).size(&message);
        let group = self.discipline.group_of(&self.settings.readers, &message).map(Vec::into_boxed_slice);
        let owner =
            group.as_deref().zip(self.discipline.groups()).and_then(|(group, groups)| groups.owner(group));
        let (mut at, mut asked) = (0, 0);
        while let Some(index) = self.consumers.nth_in_turn(at) {
            if self.discipline.searches_parked(&self.consumers)
                && self.consumers.is_searching(&self.state.contents, index, entry_index, turn.effects)
            {
                at += 1;
                continue;
            }
            let slot = self.consumers.slot(index);
            let Some(consumer) = self.consumers.at_mut(index) else { break };
            let local = consumer.no_local && consumer.connection == publisher;
            let (acknowledge, selects) = (consumer.acknowledge, consumer.is_selecting());
            let search_budget = &mut turn.effects.scratch.search_budget;
            if local
                || owner.is_some_and(|owner| owner != slot)
                || (selects
                    && !self.consumers.wants(
                        &self.state.contents,
                        &self.settings.readers,
                        index,
                        entry_index,
                        search_budget,
                    ))
            {
                at += 1;
                asked += 1;
                continue;
            }
            // A consumer with a full window or too little credit leaves its ring, and the next one takes its place.
            if !self.consumers.affords(index, || size) {
                self.consumers.end_turn(index);
                continue;
            }
            if self.window_open(index, turn) {
                self.consumers.spend(index, || size);
                let level = self.state.contents.levels[entry_index.level_index].number;
                self.deliver(index, entry_index, turn);
                self.discipline.served_level(level);
                if let (Some(groups), Some(group)) = (self.discipline.groups_mut(), group) {
                    if acknowledge {
                        groups.claim(group, slot, sequence);
                        self.discipline.wake_for(&mut self.state.contents, &self.consumers, slot);
                    } else {
                        self.discipline.wake_group(&mut self.state.contents, &group);
                    }
                }
                if self.discipline.searches_parked(&self.consumers) {
                    self.consumers.wake_wanted(
                        &mut self.state.contents,
                        &self.settings.readers,
                        Some((level, sequence)),
                        turn.effects,
                    );
                }
                return TryResult::Delivered;
            }
        }
        if asked == 0 {
            // No consumer was asked, so the next one with credit may take the entry.
            return TryResult::Wait;
        }
        self.park(entry_index, group.filter(|_| owner.is_some()).as_deref(), turn.effects);
        TryResult::Parked
    }

    /// Parks an entry that no consumer may have now. `group` is given if the entry waits for that group's owner.
    fn park(&mut self, entry_index: EntryIndex, group: Option<&[u8]>, effects: &mut Effects) {
        if let Some(index) = &mut self.state.contents.key_index {
            // The later messages of the key must not overtake this one.
            return index.skip_turn();
        }
        let mistaken = self.discipline.searches_parked(&self.consumers)
            && self.consumers.note_parked(
                &mut self.state.contents,
                &self.settings.readers,
                entry_index,
                &mut effects.scratch.search_budget,
            );
        let level = &mut self.state.contents.levels[entry_index.level_index];
        level.park(entry_index.place);
        if let (Some(groups), Some(group)) = (self.discipline.groups_mut(), group) {
            groups.park(group, ParkedEntry::new(level.number, level.at(entry_index.place).sequence));
            // Consumers that refuse messages make the queue try all parked entries again and again.
            if self.consumers.no_local + self.consumers.selecting == 0 {
                self.state.contents.unload(entry_index);
            }
        }
        if mistaken {
            self.consumers.wake_wanted(&mut self.state.contents, &self.settings.readers, None, effects);
        }
    }

    pub(crate) fn dispatch_fair<L: CommandLog, W: SharedWindows>(&mut self, turn: &mut Turn<'_, L, W>) {
        if std::mem::take(&mut self.consumers.retry_parked) {
            self.state.contents.key_index.iter_mut().for_each(|index| index.end_skipping());
        }
        for _ in 0..STEP_LIMIT {
            if self.consumers.front().is_none() {
                return;
            }
            // Deliveries that need no acknowledgement are settled after this dispatch, which makes room.
            let makes_room = !turn.effects.scratch.accepted.is_empty() && self.ready().messages > 0;
            let Some(entry_index) = self.state.next_fair() else { return turn.effects.more |= makes_room };
            if let Some(hold) = self.gate.hold(&self.state, turn.now) {
                turn.effects.more |= hold == Hold::MaxUnacked && makes_room;
                return self.gate.continue_after(hold, turn.now);
            }
            match self.try_deliver(entry_index, turn) {
                TryResult::Wait => return,
                TryResult::Delivered => self.gate.take_token(&self.state, turn.now),
                TryResult::Parked | TryResult::Expired => {}
            }
        }
        turn.effects.more = true;
    }
}

/// The result of trying to deliver an entry.
pub(crate) enum TryResult {
    /// A consumer got it.
    Delivered,
    /// The entry had expired.
    Expired,
    /// No consumer may have it now.
    Parked,
    /// Dispatch has to wait.
    Wait,
}
