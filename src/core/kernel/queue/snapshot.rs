//! The logged state of a queue as plain data.

use super::{IdChange, OriginChange, StreamChange};
use crate::command::Command;
use crate::ids::{QueueId, Sequence, Time};
use crate::message::HeadReaders;
use crate::queue::entries::message_memory::view;
use crate::queue::entries::saved::merge_by_sequence;
use crate::queue::{Backlog, Part, Queue, SavedEntry, SavedMessage};
use crate::settings::{Limits, QueueSettings};
use std::sync::Arc;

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
    /// See [`Origins::saved_origins`].
    pub origins: Option<OriginChange>,
    /// See [`Deduplication::saved_ids`].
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
            origins: self.origins.saved_origins(),
            ids: self.ids.saved_ids().collect(),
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
        snapshot.origins.iter().for_each(|saved| queue.origins.apply(saved));
        snapshot.ids.iter().for_each(|saved| queue.ids.apply(saved));
        snapshot.stream.iter().for_each(|saved| queue.apply(&Command::Stream(saved), &[]));
        queue.state.restore_next(snapshot.next);
        queue
    }

    /// Add a saved entry at the end, ready or delayed. Only for a queue that is being restored.
    pub fn restore_entry(&mut self, saved: &SavedEntry) {
        if self.origins.is_used() {
            self.origins.remember(saved.sequence, 1);
        }
        self.ids.remember(saved.sequence);
        if saved.due.0 != 0 {
            return self.state.contents.add_delayed(saved.clone());
        }
        self.state.contents.add_ready(saved);
        let added = saved.sequence..Sequence(saved.sequence.0 + 1);
        self.discipline.note_added(&mut self.state.contents, &self.settings.readers, added);
    }

    /// Put limits into force on a queue that a start has restored with the limits of its declaration. `noted`
    /// is the backlog that was noted before the broker stopped. Without one, its messages start to age now.
    pub fn resume(&mut self, limits: &Limits, noted: Option<Backlog>, now: Time) {
        let time_to_live = limits.message_ttl;
        let as_declared = self.state.limits.message_ttl == time_to_live;
        if *self.state.limits != *limits {
            self.apply(&Command::Configure { limits }, &[]);
        }
        if self.state.next > Sequence(1) {
            self.gate.empty_bucket(&self.state, now);
        }
        match noted.filter(|noted| Some(noted.time_to_live) == time_to_live) {
            Some(noted) => {
                // New messages must not get the sequences of lost ones that were not persistent.
                self.state.restore_next(noted.before);
                self.state.backlog = Some(Box::new(noted));
            }
            // All messages got their expiry when they came in.
            None if as_declared => {}
            None => self.state.begin_time_to_live(time_to_live, now),
        }
    }
}
