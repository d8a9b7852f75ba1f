//! Dispatch for queues where a consumer does not simply take the next entry.
//!
//! This path is used for message groups, fair queues, fairshare, limits on delivery and headers that the queue adds, and for
//! consumers with a selector, limited byte credit, origin ids or no-local.
//!
//! Ready entries are tried in order, each with the consumers in round-robin order. An entry that no consumer
//! may take now is parked, and stays ready. It is tried again when it is woken:
//! - An entry that waits for the owner of its group is woken when the owner can take more, or the group has
//!   no owner any more. One entry is woken at a time.
//! - Consumers with selectors search through parked entries themselves: see `consumers/searching.rs`.
//! - Otherwise, all parked entries are woken whenever something changes.
//!
//! A topic subscriber is the only consumer that its queue will have, so the entries that it refuses are removed instead.

use crate::command::{CommandLog, push_sequence};
use crate::effect::Effects;
use crate::queue::allowance::STEP_LIMIT;
use crate::queue::discipline::groups::ParkedEntry;
use crate::queue::entries::contents::EntryIndex;
use crate::queue::entries::entry::LOADED;
use crate::queue::gate::Passage;
use crate::queue::{Queue, SharedWindows, Turn};
use crate::selector::COMPARISONS_MOST;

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
        self.discipline.wake(
            &mut self.state.contents,
            &mut self.consumers,
            &self.settings.readers,
            turn.effects,
        );
        turn.effects.scratch.search_budget.begin();
        let mut examined = 0;
        while self.consumers.front().is_some() {
            let Some(entry_index) = self.discipline.next_to_try(&mut self.state, turn.now) else {
                // Deliveries without acknowledgement are settled after this dispatch, which frees their keys.
                let frees_keys = self.discipline.is_fair() && !turn.effects.scratch.accepted.is_empty();
                return turn.effects.more |= frees_keys && self.ready().messages > 0;
            };
            let passage = self.gate.passage(&self.state, turn);
            if !passage.admits(self.consumers.no_ack == 0) {
                return self.gate.continue_after(passage, turn.now);
            }
            if examined == STEP_LIMIT || turn.effects.scratch.search_budget.is_spent() {
                return turn.effects.more = true;
            }
            examined += 1;
            match self.try_deliver(entry_index, passage, turn) {
                TryResult::Wait => return,
                TryResult::Parked => {}
                TryResult::Delivered => self.gate.take_token(&self.state, turn.now),
                // The entry may have been woken for a consumer that can still take another.
                TryResult::Removed => self.discipline.wake(
                    &mut self.state.contents,
                    &mut self.consumers,
                    &self.settings.readers,
                    turn.effects,
                ),
            }
        }
    }

    /// Deliver an entry to the first consumer in turn that may have it. If there is none, park the entry.
    fn try_deliver<L: CommandLog, W: SharedWindows>(
        &mut self,
        entry_index: EntryIndex,
        passage: Passage,
        turn: &mut Turn<'_, L, W>,
    ) -> TryResult {
        let entry = self.state.contents.at(entry_index);
        if entry.expired_before(self.state.expiry_check(turn.now)) {
            return if self.expire(entry_index, turn) { TryResult::Removed } else { TryResult::Wait };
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
        let (publisher, is_from_exchange) = (message.publisher, !message.exchange.is_empty());
        let size = self.settings.readers.of(message.origin).size(&message);
        let group = self.discipline.group_of(&self.settings.readers, &message).map(Vec::into_boxed_slice);
        let owner =
            group.as_deref().zip(self.discipline.groups()).and_then(|(group, groups)| groups.owner(group));
        let (mut at, mut asked, searches) = (0, 0, self.discipline.searches_parked(&self.consumers));
        while let Some(index) = self.consumers.nth_in_turn(at) {
            let (contents, readers, slot) =
                (&self.state.contents, &self.settings.readers, self.consumers.slot(index));
            let Some(consumer) = self.consumers.at(index) else { break };
            let local = consumer.no_local && consumer.connection == publisher;
            let (acknowledge, selects) = (consumer.acknowledge, consumer.is_selecting());
            let is_own_copy = consumer.is_topic_subscriber && is_from_exchange;
            if !passage.admits(acknowledge)
                || (searches && self.consumers.is_searching(contents, index, entry_index, turn.effects))
            {
                at += 1;
                continue;
            }
            let search_budget = &mut turn.effects.scratch.search_budget;
            let exhausted_at = search_budget.comparisons + COMPARISONS_MOST;
            if local
                || owner.is_some_and(|owner| owner != slot)
                || (selects && !self.consumers.wants(contents, readers, index, entry_index, search_budget))
            {
                // A message that has exhausted the selector's budget may match, so it is kept.
                if is_own_copy && selects && search_budget.comparisons < exhausted_at {
                    return self.skip_copy(entry_index, turn.effects);
                }
                (at, asked) = (at + 1, asked + 1);
                continue;
            }
            // A consumer with a full window or too little credit leaves its ring, and the next one takes its place.
            if !self.consumers.affords(index, || size) {
                self.consumers.end_turn(index);
            } else if self.consumers.window_open(index, turn.windows, self.counters.delivered) {
                self.consumers.spend(index, || size);
                self.deliver(index, entry_index, turn);
                let (contents, readers) = (&mut self.state.contents, &self.settings.readers);
                let level = contents.levels[entry_index.level_index].number;
                self.discipline.served_level(level);
                if let Some(group) = group {
                    self.discipline.served_group(contents, &self.consumers, group, (slot, sequence));
                }
                if searches {
                    self.consumers.wake_wanted(contents, readers, Some((level, sequence)), turn.effects);
                }
                return TryResult::Delivered;
            }
        }
        if asked == 0 || passage != Passage::Open {
            // A consumer that was not asked may take the entry later.
            return TryResult::Wait;
        }
        self.park(entry_index, group.filter(|_| owner.is_some()).as_deref(), turn.effects);
        TryResult::Parked
    }

    /// Removes a copy that a topic subscriber does not want. It counts as delivered, as it does with qpidd, where the
    /// client applies the selector and acknowledges the other messages.
    fn skip_copy(&mut self, entry_index: EntryIndex, effects: &mut Effects) -> TryResult {
        push_sequence(&mut effects.scratch.accepted, self.state.contents.at(entry_index).sequence);
        self.state.contents.acquire(entry_index);
        self.counters.delivered_no_ack += 1;
        TryResult::Removed
    }

    /// Parks an entry that no consumer may have now. `group` is given if the entry waits for that group's owner.
    fn park(&mut self, entry_index: EntryIndex, group: Option<&[u8]>, effects: &mut Effects) {
        let sequence = self.state.contents.at(entry_index).sequence;
        if let Some(index) = &mut self.state.contents.key_index {
            // The later messages of the key must not overtake this one.
            return index.skip_key_of(sequence);
        }
        let mistaken = self.discipline.searches_parked(&self.consumers)
            && self.consumers.note_parked(
                &mut self.state.contents,
                &self.settings.readers,
                entry_index,
                &mut effects.scratch.search_budget,
            );
        // The message has been tried, so an eviction need not spare it any more.
        self.state.contents.at_mut(entry_index).flags &= !LOADED;
        let level = &mut self.state.contents.levels[entry_index.level_index];
        level.park(entry_index.place);
        if let (Some(groups), Some(group)) = (self.discipline.groups_mut(), group) {
            groups.park(group, ParkedEntry::new(level.number, sequence));
            // Consumers that refuse messages make the queue try all parked entries again and again.
            if self.consumers.no_local + self.consumers.selecting == 0 {
                self.state.contents.unload(entry_index);
            }
        }
        if mistaken {
            self.consumers.wake_wanted(&mut self.state.contents, &self.settings.readers, None, effects);
        }
    }
}

/// The result of trying to deliver an entry.
enum TryResult {
    /// A consumer got it.
    Delivered,
    /// The entry had expired, or its topic subscriber does not want it.
    Removed,
    /// No consumer may have it now.
    Parked,
    /// Dispatch has to wait.
    Wait,
}
