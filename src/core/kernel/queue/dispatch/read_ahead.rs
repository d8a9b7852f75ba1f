//! Asks the store for messages before they are needed.
//!
//! Each request is for many messages. When consumers have taken half of them, the next request goes out. So the
//! disk reads while consumers work.

use crate::command::SequenceRange;
use crate::effect::{Effects, Fetch};
use crate::ids::Sequence;
use crate::queue::Queue;
use crate::queue::entries::contents::EntryIndex;
use crate::queue::entries::entry::{Entry, FETCHING, MessageLocation};

/// Bytes that a stored message has besides its body, roughly.
pub(crate) const FETCH_COST: usize = 256;

impl Queue {
    /// Ask the store for a message, and for some of those behind it, which will be needed next. Each is asked
    /// for once.
    pub(crate) fn fetch_message(&mut self, entry_index: EntryIndex, effects: &mut Effects) {
        self.fetch_from(entry_index, usize::MAX, effects);
    }

    /// Asks the store for a message that is next to be delivered.
    pub(crate) fn fetch_next(&mut self, entry_index: EntryIndex, effects: &mut Effects) {
        if self.is_fair() {
            return self.fetch_in_turn(entry_index, effects);
        }
        let contents = &self.state.contents;
        let sequence = contents.at(entry_index).sequence;
        // Parked entries wait for the owners of their groups, so their messages would stay in memory for a long time.
        let parked_follow = contents.levels[entry_index.level_index].parked.last() > Some(sequence);
        if self.groups.is_some() && parked_follow && contents.is_over_budget() {
            self.fetch_one(entry_index, effects);
        } else {
            self.fetch_message(entry_index, effects);
        }
    }

    /// Like [`Queue::fetch_message`], up to the first message that has more than `size_max` bytes.
    fn fetch_from(&mut self, entry_index: EntryIndex, size_max: usize, effects: &mut Effects) {
        let mut bytes = 0;
        let mut next = Some(entry_index.place);
        let level = &mut self.state.contents.levels[entry_index.level_index];
        while let Some(place) = next {
            for entry in level.rest_of_block(place).iter_mut().filter(|entry| entry.is_live()) {
                if bytes >= effects.allowance.read_ahead
                    || !matches!(entry.location, MessageLocation::Stored)
                    || entry.has(FETCHING)
                    || !entry.is_ready()
                    || entry.size as usize > size_max
                    || !effects.allowance.reserve(entry.size)
                {
                    return;
                }
                entry.flags |= FETCHING;
                let Entry { sequence, position, size: length, .. } = *entry;
                effects.fetches.push(Fetch { sequence, position, length });
                bytes += length as usize + FETCH_COST;
            }
            next = level.after_block(place);
        }
    }

    /// Asks the store for the message of this entry alone, unless that was done already. Returns false if the step's
    /// allowance is used up.
    pub(crate) fn fetch_one(&mut self, entry_index: EntryIndex, effects: &mut Effects) -> bool {
        let entry = self.state.contents.at_mut(entry_index);
        if !entry.has(FETCHING) && effects.allowance.reserve(entry.size) {
            entry.flags |= FETCHING;
            let Entry { sequence, position, size: length, .. } = *entry;
            effects.fetches.push(Fetch { sequence, position, length });
        }
        entry.has(FETCHING)
    }

    /// Like [`Queue::fetch_from`], and note when to ask for more.
    pub(super) fn fetch_for_dispatch(
        &mut self,
        entry_index: EntryIndex,
        size_max: usize,
        effects: &mut Effects,
    ) {
        let before = effects.fetches.len();
        self.fetch_from(entry_index, size_max, effects);
        if let asked @ [_, .., last] = &effects.fetches[before..] {
            let half = SequenceRange { first: asked[asked.len() / 2].sequence, last: last.sequence };
            self.state.contents.fetch_more_at = Some(Box::new(half));
        }
    }

    /// Ask for more messages if half of the last ones are taken, and the queue has memory for them. Large messages
    /// are read only on demand.
    pub(super) fn read_ahead(&mut self, effects: &mut Effects) {
        let contents = &mut self.state.contents;
        let Some(next) = contents.next_ready() else { return };
        let reached = contents.at(next).sequence;
        if let Some(half) = contents.fetch_more_at.take_if(|half| half.first <= reached)
            && !contents.is_over_budget()
            && let Some(place) = contents.levels[next.level_index].find_from(Sequence(half.last.0 + 1))
        {
            self.fetch_for_dispatch(EntryIndex { place, ..next }, effects.allowance.read_ahead, effects);
        }
    }
}
