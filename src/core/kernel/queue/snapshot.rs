//! The logged state of a queue as plain data.

use super::{IdChange, OriginChange, Part, Queue, StreamChange};
use crate::command::{Command, NewEntry};
use crate::ids::{QueueId, Sequence, Time};
use crate::message::{HeadReaders, Message, MessageView};
use crate::queue::entries::contents::Contents;
use crate::queue::entries::entry::{Entry, REDELIVERED, SPILLED};
use crate::queue::entries::message_memory::view;
use crate::settings::{Limits, QueueSettings};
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

/// An entry of a [`Snapshot`].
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
    /// See [`Queue::key_of`].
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

/// Everything that the log has made of a queue. With the later commands it gives the same state as the whole
/// log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// The sequence that the next entry gets.
    pub next: Sequence,
    /// The limits in force.
    pub limits: Limits,
    /// The queue is deleted.
    pub deleted: bool,
    /// The entries in the order of their sequences.
    pub entries: Vec<SavedEntry>,
    /// Open transactions.
    pub parts: Vec<(u64, Part)>,
    /// See [`Queue::saved_origins`].
    pub origins: Option<OriginChange>,
    /// See [`Queue::saved_ids`].
    pub ids: Vec<IdChange>,
    /// See [`Queue::saved_stream`].
    pub stream: Option<StreamChange>,
}

impl Queue {
    /// The state that the log has made, without consumers and what they hold.
    #[must_use]
    pub fn snapshot(&self) -> Snapshot {
        let contents = &self.state.contents;
        let entries = contents.in_order().into_iter().map(|entry| match view(&contents.chunks, entry) {
            Some(message) => {
                SavedEntry { message: SavedMessage::Here(message.to_shared()), ..contents.saved(entry) }
            }
            None => contents.saved(entry),
        });
        Snapshot {
            next: self.state.next,
            limits: Limits::clone(&self.state.limits),
            deleted: self.state.deleted,
            origins: self.saved_origins(),
            ids: self.saved_ids().collect(),
            stream: self.saved_stream(),
            entries: merge_by_sequence(entries, contents.delayed_in(..).cloned()).collect(),
            parts: self.state.parts.iter().map(|(id, part)| (*id, part.clone())).collect(),
        }
    }

    /// The queue that a snapshot was taken of. All its entries are ready or delayed.
    #[must_use]
    pub fn restore(
        id: QueueId,
        name: Arc<str>,
        settings: &QueueSettings,
        readers: HeadReaders,
        snapshot: &Snapshot,
        now: Time,
    ) -> Self {
        let mut queue = Queue::new(id, name, settings, &snapshot.limits, readers, now);
        snapshot.entries.iter().for_each(|saved| queue.restore_entry(saved));
        queue.state.deleted = snapshot.deleted;
        for (transaction, part) in &snapshot.parts {
            queue.state.add_part(*transaction, part.clone());
        }
        snapshot.origins.iter().for_each(|saved| queue.apply_origins(saved));
        snapshot.ids.iter().for_each(|saved| queue.apply_ids(saved));
        snapshot.stream.iter().for_each(|saved| queue.apply(&Command::Stream(saved), &[]));
        queue.restore_next(snapshot.next);
        queue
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

    /// The bytes that the entry of a new message counts.
    #[must_use]
    pub fn entry_size(&self, message: &MessageView<'_>) -> u32 {
        self.state.contents.entry_size(message)
    }

    /// Add a saved entry at the end, ready or delayed. Only for a queue that is being restored.
    pub fn restore_entry(&mut self, saved: &SavedEntry) {
        if self.origins().is_some() {
            self.remember_origins(saved.sequence, 1);
        }
        self.remember_id(saved.sequence);
        if saved.due.0 != 0 {
            return self.state.contents.add_delayed(saved.clone());
        }
        self.state.contents.add_ready(saved);
        self.apply_to_stream(None, saved.sequence);
        self.index_keys(std::iter::once(saved.sequence));
    }

    /// Set the sequence that the next entry gets, unless it is higher already. Only for a queue that is being
    /// restored.
    pub fn restore_next(&mut self, next: Sequence) {
        self.state.next = self.state.next.max(next);
        self.proposed = self.state.next;
    }

    /// The entries whose messages survive a restart, in the order of their sequences.
    pub fn stored_entries(&self) -> impl Iterator<Item = SavedEntry> {
        let contents = &self.state.contents;
        let delayed = contents.delayed_in(..).map(|entry| SavedEntry {
            message: SavedMessage::Stored { length: contents.size_of_saved(entry) },
            ..*entry
        });
        merge_by_sequence(contents.in_order().into_iter().map(|entry| contents.saved(entry)), delayed)
            .filter(|entry| entry.position != 0 && !entry.is_spilled)
    }
}

impl Contents {
    /// Like [`saved`], with the entry's key.
    pub(super) fn saved(&self, entry: &Entry) -> SavedEntry {
        SavedEntry {
            key: self.key_index.as_ref().map_or(0, |index| index.hash_of(entry.sequence)),
            ..saved(entry)
        }
    }
}

/// Save an entry whose message is in the store, without its key.
pub(super) fn saved(entry: &Entry) -> SavedEntry {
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
fn merge_by_sequence(
    left: impl Iterator<Item = SavedEntry>,
    right: impl Iterator<Item = SavedEntry>,
) -> impl Iterator<Item = SavedEntry> {
    let (mut left, mut right) = (left.peekable(), right.peekable());
    std::iter::from_fn(move || {
        let is_first = |entry: &SavedEntry| left.peek().is_none_or(|other| entry.sequence < other.sequence);
        right.next_if(is_first).or_else(|| left.next())
    })
}
