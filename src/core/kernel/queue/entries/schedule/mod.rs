//! The entries of a queue that wait for their due time. They are part of the logged state.
//!
//! A delayed entry has a sequence like any other entry, so checkpoints, compaction and copies identify it in
//! the same way. It gets a new sequence when it joins the end of the queue. A stored message is not kept in
//! memory while it waits, unless its queue needs all messages there. A transient one is spilled on demand.

pub(crate) mod runs;
pub(crate) mod spilling;

use super::contents::Contents;
use super::message_memory::{shared_size, to_u32};
use super::volume::Volume;
use crate::command::{Activation, NewEntry, SequenceRange, sequences_of};
use crate::ids::{Sequence, Time};
use crate::message::{Message, MessageView};
use crate::queue::entries::entry::earlier;
use crate::queue::entries::pages::StoredPage;
use crate::queue::entries::saved::{SavedEntry, SavedMessage};
use runs::Runs;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeBounds;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The memory of one entry in both trees. Insertion in rising order leaves their nodes half full.
const ENTRY_MEMORY: usize = 2 * (size_of::<(Sequence, SavedEntry)>() + size_of::<(Time, Sequence)>());

/// Exists only while a queue has delayed entries.
#[derive(Debug, Default)]
pub(crate) struct Schedule {
    /// The entries in memory.
    pub(super) entries: BTreeMap<Sequence, SavedEntry>,
    /// The entries in the order of activation, except those that a proposed command will remove.
    pub(super) order: BTreeSet<(Time, Sequence)>,
    pub(crate) runs: Runs,
    /// The number of entries that have entered memory since the last search for a new run.
    pub(super) unexamined: usize,
    /// No entry before this one has a message that is only in memory.
    first_unstored: Option<Sequence>,
    /// This includes the runs.
    pub(super) volume: Volume,
    memory: usize,
}

impl Schedule {
    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.runs.is_empty()
    }

    pub(super) fn insert(&mut self, entry: SavedEntry, size: u32, is_reserved: bool) {
        self.volume.add_one(size);
        self.memory += memory_of(&entry);
        self.unexamined += 1;
        if entry.position == 0 {
            self.first_unstored =
                Some(self.first_unstored.map_or(entry.sequence, |it| it.min(entry.sequence)));
        }
        self.order.extend((!is_reserved).then_some((entry.due, entry.sequence)));
        self.entries.insert(entry.sequence, entry);
    }

    /// The first due time and the last sequence of the run that has the next entry, unless that entry is in memory.
    pub(super) fn blocking_run(&self) -> Option<(Time, Sequence)> {
        self.runs.horizon().filter(|horizon| self.order.first().is_none_or(|next| next > horizon))
    }

    pub(crate) fn next_due(&self) -> Option<Time> {
        self.order.first().copied().into_iter().chain(self.runs.horizon()).min().map(|(due, _)| due)
    }

    /// Reserves the first entry for a command, if it is due by `time`.
    pub(crate) fn reserve_next(&mut self, time: Time) -> Option<&SavedEntry> {
        self.next_due().filter(|due| *due <= time && self.blocking_run().is_none())?;
        self.entries.get(&self.order.pop_first()?.1)
    }

    /// Reserves this entry for a command. Returns false if it is gone, or if another command will remove it.
    pub(crate) fn reserve(&mut self, sequence: Sequence) -> bool {
        self.entries.get(&sequence).is_some_and(|entry| self.order.remove(&(entry.due, sequence)))
    }

    pub(crate) fn is_reserved(&self, entry: &SavedEntry) -> bool {
        !self.order.contains(&(entry.due, entry.sequence))
    }

    /// Reserves all remaining entries for a command, and returns their number.
    pub(crate) fn reserve_all(&mut self) -> u64 {
        std::mem::take(&mut self.order).len() as u64 + self.runs.reserve_all()
    }

    /// Ends all reservations, because their commands may never be applied.
    pub(crate) fn cancel_reservations(&mut self) {
        self.runs.cancel_reservations();
        if self.order.len() < self.entries.len() {
            self.order = self.entries.values().map(|entry| (entry.due, entry.sequence)).collect();
        }
    }
}

fn memory_of(entry: &SavedEntry) -> usize {
    match &entry.message {
        SavedMessage::Here(message) => ENTRY_MEMORY + shared_size(message),
        SavedMessage::Stored { .. } => ENTRY_MEMORY,
    }
}

impl Contents {
    /// The delayed entries in memory with these sequences, in the order of their sequences.
    pub(crate) fn delayed_in(
        &self,
        sequences: impl RangeBounds<Sequence>,
    ) -> impl Iterator<Item = &SavedEntry> {
        let entries = self.schedule.as_ref().map(|schedule| schedule.entries.range(sequences));
        entries.into_iter().flatten().map(|(_, entry)| entry)
    }

    pub(crate) fn delayed(&self, sequence: Sequence) -> Option<&SavedEntry> {
        self.schedule.as_ref()?.entries.get(&sequence)
    }

    /// The caller must not change the entry's sequence, due time or message.
    pub(crate) fn delayed_mut(&mut self, sequence: Sequence) -> Option<&mut SavedEntry> {
        self.schedule.as_mut()?.entries.get_mut(&sequence)
    }

    /// Bytes that the message of a saved entry counts.
    pub(crate) fn size_of_saved(&self, entry: &SavedEntry) -> u32 {
        match &entry.message {
            SavedMessage::Here(message) => to_u32(self.size_of(&Message::view(message)) as usize),
            SavedMessage::Stored { length } => *length,
        }
    }

    /// The part of the delayed entries in the state hash.
    pub(crate) fn schedule_hash(&self) -> u64 {
        let pages = self.schedule.iter().flat_map(|schedule| schedule.runs.pages()).map(|page| page.hash);
        self.delayed_in(..).map(|entry| self.hash_of_delayed(entry)).chain(pages).fold(0, u64::wrapping_add)
    }

    pub(super) fn hash_of_delayed(&self, entry: &SavedEntry) -> u64 {
        xxh3_64_with_seed(&self.hash_of(entry, self.size_of_saved(entry)).to_le_bytes(), entry.due.0)
    }

    pub(super) fn add_run_page(&mut self, page: StoredPage) {
        let schedule = self.schedule.get_or_insert_default();
        schedule.volume += page.volume();
        schedule.runs.push(page);
    }

    pub(crate) fn add_delayed(&mut self, entry: SavedEntry) {
        let size = self.size_of_saved(&entry);
        self.delays_begun += 1;
        self.schedule.get_or_insert_default().insert(entry, size, false);
    }

    pub(super) fn take_delayed(&mut self, sequence: Sequence) -> Option<SavedEntry> {
        let entry = self.schedule.as_mut()?.entries.remove(&sequence)?;
        let size = self.size_of_saved(&entry);
        self.schedule.take_if(|schedule| schedule.is_empty());
        if let Some(schedule) = &mut self.schedule {
            schedule.volume.remove_one(size);
            schedule.memory -= memory_of(&entry);
            schedule.order.remove(&(entry.due, sequence));
        }
        Some(entry)
    }

    /// Whether a message at this position may leave memory while it waits.
    fn leaves_to_store(&self, position: u64) -> bool {
        position != 0 && self.budget.is_some()
    }

    /// Adds a published message that has a due time.
    #[cold]
    pub(super) fn enqueue_delayed(&mut self, sequence: Sequence, entry: &NewEntry<'_>, position: u64) {
        let NewEntry { expires, due, priority, .. } = *entry;
        let size = self.size_of(&entry.message);
        self.entered_bytes += size;
        let message = if self.leaves_to_store(position) {
            SavedMessage::Stored { length: to_u32(size as usize) }
        } else {
            SavedMessage::Here(entry.message.to_shared())
        };
        self.add_delayed(SavedEntry {
            sequence,
            expires,
            due,
            priority,
            delivery_count: 0,
            redelivered: false,
            position,
            is_spilled: false,
            key: self.key_of(&entry.message),
            message,
        });
    }

    /// Keeps the message of a delayed entry in memory.
    pub(crate) fn load_delayed(&mut self, sequence: Sequence, message: &MessageView<'_>) {
        let Some(before) = self.delayed(sequence).cloned() else { return };
        let after = SavedEntry { message: SavedMessage::Here(message.to_shared()), ..before };
        let (old_size, new_size) = (self.size_of_saved(&before), self.size_of_saved(&after));
        if let Some(schedule) = &mut self.schedule {
            schedule.volume.remove_one(old_size);
            schedule.volume.add_one(new_size);
            schedule.memory = schedule.memory + memory_of(&after) - memory_of(&before);
            schedule.entries.insert(sequence, after);
        }
    }

    /// Applies [`Command::Retry`](crate::command::Command::Retry).
    pub(crate) fn retry(&mut self, ids: &[SequenceRange], due: Time) {
        for sequence in sequences_of(ids) {
            let Some(index) = self.find(sequence) else { continue };
            let mut entry = SavedEntry { due, redelivered: true, ..self.saved(self.at(index)) };
            entry.delivery_count = crate::queue::entries::entry::add_failures(entry.delivery_count, 1);
            if let Some(message) = self.message(index).filter(|_| !self.leaves_to_store(entry.position)) {
                entry.message = SavedMessage::Here(message.to_shared());
            }
            let released = self.released.len();
            self.remove(&[SequenceRange::one(sequence)], 0);
            // The delayed entry takes over the message's record.
            self.released.truncate(released);
            self.add_delayed(entry);
        }
    }

    /// Applies [`Command::Activate`](crate::command::Command::Activate), and returns the next free sequence.
    pub(crate) fn activate(&mut self, ids: &[SequenceRange], activation: Activation) -> Sequence {
        let mut sequence = activation.first;
        for old in sequences_of(ids) {
            if let Some(entry) = self.take_delayed(old) {
                let expires = activation.expiry_of(&entry);
                self.add_ready(&SavedEntry { sequence, expires, ..entry });
            }
            sequence.0 += 1;
        }
        sequence
    }

    /// Applies [`Command::Unschedule`](crate::command::Command::Unschedule).
    pub(crate) fn unschedule(&mut self, ids: &[SequenceRange]) {
        for range in ids.iter().filter(|range| range.first <= range.last) {
            self.remove_runs(*range);
            let found: Vec<_> =
                self.delayed_in(range.first..=range.last).map(|entry| entry.sequence).collect();
            for sequence in found {
                let position = self.take_delayed(sequence).map(|entry| entry.position);
                self.released.extend(position.filter(|position| *position != 0));
            }
        }
    }

    /// The part of [`Queue::memory`] that delayed messages take.
    #[must_use]
    #[inline]
    pub fn delayed_memory(&self) -> usize {
        self.schedule.as_ref().map_or(0, |schedule| schedule.memory + schedule.runs.memory())
    }

    /// The earliest due time of a delayed message.
    #[must_use]
    #[inline]
    pub fn next_due(&self) -> Option<Time> {
        self.schedule.as_ref()?.next_due()
    }

    /// When the next entry can be activated or has to be loaded. `None` while a page is being read for it.
    pub(crate) fn activation_deadline(&self) -> Option<Time> {
        let schedule = self.schedule.as_ref()?;
        schedule.next_due().filter(|_| schedule.runs.wanted.is_none() || schedule.blocking_run().is_none())
    }

    /// Whether this is the sequence of a delayed entry in memory.
    #[must_use]
    pub fn is_delayed(&self, sequence: Sequence) -> bool {
        self.delayed(sequence).is_some()
    }

    /// Marks the delayed messages that were due by `time` as redelivered. A process that has crashed may have
    /// delivered them before their activation reached the disk.
    pub fn suspect_due(&mut self, time: Time) {
        let Some(schedule) = &mut self.schedule else { return };
        schedule.entries.values_mut().for_each(|entry| entry.redelivered |= entry.due <= time);
        schedule.runs.suspect_due(time);
    }
}

impl Activation {
    /// When a delayed entry expires after this activation.
    pub(crate) fn expiry_of(&self, entry: &SavedEntry) -> Time {
        // A time to live of 0 means "deliver now or drop", so the lateness of the timer must not count.
        let is_immediate = entry.expires == entry.due && entry.delivery_count == 0;
        earlier(if is_immediate { self.at } else { entry.expires }, self.expires)
    }
}
