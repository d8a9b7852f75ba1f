//! The logged state of a queue as plain data, which tests compare and restore.

use crate::command::Command;
use crate::ids::{QueueId, Sequence, Time};
use crate::message::HeadReaders;
use crate::queue::entries::message_memory::view;
use crate::queue::entries::saved::merge_by_sequence;
use crate::queue::{IdChange, OriginChange, Part, Queue, SavedEntry, SavedMessage, StreamChange};
use crate::settings::{Limits, QueueSettings};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

/// Everything that the log has made of a queue. With the later commands it gives the same state as the whole
/// log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Snapshot {
    /// The sequence that the next entry gets.
    pub(crate) next: Sequence,
    /// The limits in force.
    pub(crate) limits: Limits,
    /// The queue is deleted.
    pub(crate) deleted: bool,
    /// The entries in the order of their sequences.
    pub(crate) entries: Vec<SavedEntry>,
    /// Open transactions.
    pub(crate) parts: Vec<(u64, Part)>,
    /// See [`Origins::saved_origins`].
    pub(crate) origins: Option<OriginChange>,
    /// See [`Deduplication::saved_ids`].
    pub(crate) ids: Vec<IdChange>,
    /// See [`Queue::saved_stream`].
    pub(crate) stream: Option<StreamChange>,
}

impl Queue {
    /// Like [`Queue::replica_hash`], with the limits.
    pub(crate) fn state_hash(&self) -> u64 {
        BuildHasherDefault::<DefaultHasher>::default().hash_one((self.replica_hash(), self.limits()))
    }

    /// The state that the log has made, without consumers and what they hold.
    #[must_use]
    pub(crate) fn snapshot(&self) -> Snapshot {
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
            origins: self.origins.saved_origins(),
            ids: self.ids.saved_ids().collect(),
            stream: self.saved_stream(),
            entries: merge_by_sequence(entries, contents.delayed_in(..).cloned()).collect(),
            parts: self.state.parts.iter().map(|(id, part)| (*id, part.clone())).collect(),
        }
    }

    /// The queue that a snapshot was taken of. All its entries are ready or delayed.
    #[must_use]
    pub(crate) fn restore(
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
        snapshot.origins.iter().for_each(|saved| queue.origins.apply(saved));
        snapshot.ids.iter().for_each(|saved| queue.ids.apply(saved));
        snapshot.stream.iter().for_each(|saved| queue.apply(&Command::Stream(saved), &[]));
        queue.state.restore_next(snapshot.next);
        queue
    }
}
