//! Asks the store for messages before they are needed.
//!
//! Each request is for many messages. When consumers have taken half of them, the next request goes out. So the
//! disk reads while consumers work.

use crate::command::SequenceRange;
use crate::effect::{Effects, Fetch};
use crate::ids::Sequence;
use crate::queue::entries::contents::{Contents, EntryIndex};
use crate::queue::entries::entry::{Entry, FETCHING, MessageLocation};

/// Bytes that a stored message has besides its body, roughly.
pub(crate) const FETCH_COST: usize = 256;

impl Contents {
    /// Ask the store for a message, and for some of those behind it, which will be needed next. Each is asked
    /// for once.
    pub(crate) fn fetch_message(&mut self, entry_index: EntryIndex, effects: &mut Effects) {
        self.fetch_from(entry_index, usize::MAX, effects);
    }

    /// Like [`Contents::fetch_message`], up to the first message that has more than `size_max` bytes.
    fn fetch_from(&mut self, entry_index: EntryIndex, size_max: usize, effects: &mut Effects) {
        let mut bytes = 0;
        let mut next = Some(entry_index.place);
        let level = &mut self.levels[entry_index.level_index];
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
        let entry = self.at_mut(entry_index);
        if !entry.has(FETCHING) && effects.allowance.reserve(entry.size) {
            entry.flags |= FETCHING;
            let Entry { sequence, position, size: length, .. } = *entry;
            effects.fetches.push(Fetch { sequence, position, length });
        }
        entry.has(FETCHING)
    }

    /// Like [`Contents::fetch_from`], and note when to ask for more.
    pub(crate) fn fetch_for_dispatch(
        &mut self,
        entry_index: EntryIndex,
        size_max: usize,
        effects: &mut Effects,
    ) {
        let before = effects.fetches.len();
        self.fetch_from(entry_index, size_max, effects);
        if let asked @ [_, .., last] = &effects.fetches[before..] {
            let half = SequenceRange { first: asked[asked.len() / 2].sequence, last: last.sequence };
            self.fetch_more_at = Some(Box::new(half));
        }
    }

    /// Ask for more messages if half of the last ones are taken, and the queue has memory for them. Large messages
    /// are read only on demand.
    pub(crate) fn read_ahead(&mut self, effects: &mut Effects) {
        let Some(next) = self.next_ready() else { return };
        let reached = self.at(next).sequence;
        if let Some(half) = self.fetch_more_at.take_if(|half| half.first <= reached)
            && !self.is_over_budget()
            && let Some(place) = self.levels[next.level_index].find_from(Sequence(half.last.0 + 1))
        {
            self.fetch_for_dispatch(EntryIndex { place, ..next }, effects.allowance.read_ahead, effects);
        }
    }

    /// What the store has to read before [`Queue::reclaim`]. The pages of these entries must be loaded.
    pub fn stored_among(&mut self, deliveries: &[Sequence]) -> Vec<Fetch> {
        let stored = deliveries.iter().filter_map(|sequence| {
            let entry_index = self.find(*sequence)?;
            let entry = self.at(entry_index);
            matches!(entry.location, MessageLocation::Stored).then_some(Fetch {
                sequence: *sequence,
                position: entry.position,
                length: entry.size,
            })
        });
        stored.collect()
    }
}
