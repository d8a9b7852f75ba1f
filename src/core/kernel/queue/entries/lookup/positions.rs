//! Where the store has the messages of entries.

use crate::command::NewEntry;
use crate::ids::{Sequence, Time};
use crate::message::Message;
use crate::queue::entries::contents::Contents;
use crate::queue::entries::entry::{Entry, SPILLED};
use crate::queue::entries::saved::{SavedEntry, SavedMessage};
use std::ops::Range;

impl Contents {
    /// Whether the store has the message of this entry only until the next restart.
    pub fn is_spilled(&mut self, sequence: Sequence) -> bool {
        match self.find(sequence) {
            Some(entry_index) => self.at(entry_index).has(SPILLED),
            None => self.delayed(sequence).is_some_and(|entry| entry.is_spilled),
        }
    }

    /// Where the store has an entry's message. `None` if it has not, or there is no such entry.
    pub fn position_of(&mut self, sequence: Sequence) -> Option<u64> {
        self.position_mut(sequence).copied().filter(|position| *position != 0)
    }

    /// An entry with its message, if that is in memory.
    pub fn in_memory(&mut self, sequence: Sequence) -> Option<NewEntry<'_>> {
        let found = self.find(sequence);
        let Some(entry_index) = found else {
            let &SavedEntry { ref message, expires, due, priority, .. } = self.delayed(sequence)?;
            let SavedMessage::Here(message) = message else { return None };
            return Some(NewEntry { message: Message::view(message), expires, due, priority });
        };
        let Entry { expires, priority, .. } = *self.at(entry_index);
        Some(NewEntry { message: self.message(entry_index)?, expires, due: Time(0), priority })
    }

    pub(crate) fn position_mut(&mut self, sequence: Sequence) -> Option<&mut u64> {
        match self.find(sequence) {
            Some(entry_index) => Some(&mut self.at_mut(entry_index).position),
            None => self.delayed_mut(sequence).map(|entry| &mut entry.position),
        }
    }

    /// The entries whose messages the store has at these positions, in the order of their sequences.
    /// Delayed entries come last.
    pub fn stored_within(&self, positions: Range<u64>) -> impl Iterator<Item = (Sequence, u64)> {
        let entries = self.in_order().into_iter();
        entries
            .map(|entry| (entry.sequence, entry.position))
            .chain(self.delayed_in(..).map(|entry| (entry.sequence, entry.position)))
            .filter(move |(_, position)| positions.contains(position))
    }

    /// Store positions of messages that are no longer needed, since the last call.
    pub fn take_released(&mut self) -> std::vec::Drain<'_, u64> {
        self.released.drain(..)
    }
}
