//! Entries as plain data, for snapshots, pages and the schedule.

use crate::command::NewEntry;
use crate::ids::{Sequence, Time};
use crate::message::Message;
use crate::queue::entries::contents::Contents;
use crate::queue::entries::entry::{Entry, REDELIVERED, SPILLED};
use std::sync::Arc;

/// Where the message of a saved entry is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SavedMessage {
    /// In the entry itself.
    Here(Arc<Message>),
    /// Only in the store.
    Stored {
        /// The length of the body.
        length: u32,
    },
}

/// An entry as plain data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedEntry {
    /// The sequence of the entry.
    pub sequence: Sequence,
    /// When the message expires; `Time(0)` is never. In a stream, this is the time of its arrival.
    pub expires: Time,
    /// The due time of a delayed entry, and otherwise `Time(0)`.
    pub due: Time,
    /// The priority of the entry.
    pub priority: u8,
    /// The number of failed deliveries.
    pub delivery_count: u16,
    /// The message may have been delivered before.
    pub redelivered: bool,
    /// Where the store has the message; 0 if it has not.
    pub position: u64,
    /// Whether the store has the message only until the next restart.
    pub is_spilled: bool,
    /// See [`Contents::key_of`].
    pub key: u64,
    /// Where the message is.
    pub message: SavedMessage,
}

impl SavedEntry {
    /// The bytes that the entry counts, or 0 if it has its message.
    #[must_use]
    pub fn stored_length(&self) -> u32 {
        if let SavedMessage::Stored { length } = self.message { length } else { 0 }
    }
}

impl Contents {
    /// Like [`saved`], with the entry's key.
    pub(crate) fn saved(&self, entry: &Entry) -> SavedEntry {
        SavedEntry {
            key: self.key_index.as_ref().map_or(0, |index| index.hash_of(entry.sequence)),
            ..saved(entry)
        }
    }

    /// The entry that this queue would make of a new message that only the store has.
    #[must_use]
    pub fn saved_form(&self, sequence: Sequence, entry: &NewEntry<'_>, position: u64) -> SavedEntry {
        SavedEntry {
            sequence,
            expires: entry.expires,
            due: entry.due,
            priority: entry.priority,
            delivery_count: 0,
            redelivered: false,
            position,
            is_spilled: false,
            key: self.key_of(&entry.message),
            message: SavedMessage::Stored { length: self.entry_size(&entry.message) },
        }
    }

    /// The entries whose messages survive a restart, in the order of their sequences.
    pub fn stored_entries(&self) -> impl Iterator<Item = SavedEntry> {
        let delayed = self.delayed_in(..).map(|entry| SavedEntry {
            message: SavedMessage::Stored { length: self.size_of_saved(entry) },
            ..*entry
        });
        merge_by_sequence(self.in_order().into_iter().map(|entry| self.saved(entry)), delayed)
            .filter(|entry| entry.position != 0 && !entry.is_spilled)
    }
}

/// Save an entry whose message is in the store, without its key.
pub(crate) fn saved(entry: &Entry) -> SavedEntry {
    SavedEntry {
        sequence: entry.sequence,
        expires: entry.expires,
        due: Time(0),
        priority: entry.priority,
        delivery_count: entry.delivery_count,
        redelivered: entry.has(REDELIVERED),
        position: entry.position,
        is_spilled: entry.has(SPILLED),
        key: 0,
        message: SavedMessage::Stored { length: entry.size },
    }
}

/// Merges two lists that are in the order of their sequences.
pub(crate) fn merge_by_sequence(
    left: impl Iterator<Item = SavedEntry>,
    right: impl Iterator<Item = SavedEntry>,
) -> impl Iterator<Item = SavedEntry> {
    let (mut left, mut right) = (left.peekable(), right.peekable());
    std::iter::from_fn(move || {
        let is_first = |entry: &SavedEntry| left.peek().is_none_or(|other| entry.sequence < other.sequence);
        right.next_if(is_first).or_else(|| left.next())
    })
}
