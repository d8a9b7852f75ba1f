//! All entries of a queue with their messages, and the counts of both.
//!
//! Every change of an entry goes through here, so that counts, cursors and memory agree.

use super::chunk::Chunks;
use super::entry::{
    ACQUIRED, Entry, ExpiryCheck, FETCHING, LEAVING, LOADED, MessageLocation, REDELIVERED, SET_ASIDE, SPILLED,
};
use super::key_index::{KeyIndex, Status};
use super::message_memory::{keep_message, release_message, shared_size, view};
use super::priority_level::{Place, PriorityLevel};
use super::schedule::Schedule;
use super::sizing::{Sizing, stored_size};
use super::volume::Volume;
use crate::command::{NewEntry, SequenceRange};
use crate::ids::Sequence;
use crate::message::{Message, MessageView};
use crate::queue::allowance::{Allowance, LARGE_MESSAGE};
use crate::queue::entries::pages::list::PageList;
use crate::queue::entries::saved::{SavedEntry, SavedMessage};
use std::num::NonZeroUsize;

/// Where an entry is: its level, and its place there. It is valid until the next entry is pushed or removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EntryIndex {
    pub(crate) level_index: usize,
    pub(crate) place: Place,
}

/// Why [`Contents::acquire_while`] stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StopReason {
    /// No entry is ready.
    Empty,
    /// Nobody takes the next entry.
    Refused,
    /// The step's allowance is used up.
    Withheld,
    /// The next entry has expired.
    Expired(Sequence),
    /// The message of the next entry is only in the store.
    Stored(Sequence),
}

/// A run of dead messages in one chunk.
#[derive(Clone, Copy, Debug, Default)]
struct Dead {
    chunk: u32,
    messages: u32,
}

/// All entries of a queue.
#[derive(Debug, Default)]
pub struct Contents {
    /// The levels that have entries, highest first.
    pub(crate) levels: Vec<PriorityLevel>,
    pub(crate) chunks: Chunks,
    pub(crate) ready: Volume,
    /// Delivered and not settled.
    pub(crate) unsettled: Volume,
    /// About to be removed.
    pub(crate) leaving: Volume,
    /// The part of `leaving` that waits for targets or for the store.
    pub(crate) set_aside: Volume,
    /// Bytes of all messages that were let in, including those that went to a consumer without becoming an
    /// entry.
    pub(crate) entered_bytes: u64,
    /// How many entries have been added to the schedule. This is not part of the logged state.
    pub(crate) delays_begun: u64,
    /// Bytes of the messages that a restart would lose.
    pub(crate) unstored_bytes: u64,
    /// The number of living entries that have an expiry.
    pub(crate) expiring: u64,
    /// Store positions of removed messages, since this was last asked for.
    pub(crate) released: Vec<u64>,
    /// Pages between the two parts of a split queue.
    pub(crate) stored_pages: PageList,
    /// The queue has one level in two parts: the first of `levels` is its front, the last is its tail.
    pub(crate) split: bool,
    /// The queue has priority levels, and is never split. See `pages/mixed.rs`.
    pub(crate) mixes_levels: bool,
    /// The length that the tail must have before the next page is tried.
    pub(crate) page_from: u32,
    /// The store was asked for the first page.
    pub(crate) page_wanted: bool,
    /// The second half of the messages that dispatch has last asked the store for.
    pub(crate) fetch_more_at: Option<Box<SequenceRange>>,
    /// The delayed entries, which are in no level.
    pub(crate) schedule: Option<Box<Schedule>>,
    /// Only in a fair queue.
    pub(crate) key_index: Option<Box<KeyIndex>>,
    /// When messages in memory take this many bytes, new ones are left to the store if it has them. `None` is
    /// no limit.
    pub(crate) budget: Option<NonZeroUsize>,
    /// Bytes of shared messages, each counted in full.
    pub(crate) shared_bytes: usize,
    /// Only if whole messages count, not only bodies: the rule for their sizes.
    pub(crate) whole: Option<Box<Sizing>>,
    /// Whether new entries count the disk space of their messages. Only a stream's do.
    pub(crate) counts_stored: bool,
}

impl Contents {
    /// Whether messages take as much memory as they may.
    #[inline]
    pub(crate) fn is_over_budget(&self) -> bool {
        self.budget.is_some_and(|budget| self.message_memory() >= budget.get())
    }

    /// Whether a new message that the store has is also kept in memory. One that would have to be copied must fit whole.
    #[inline]
    fn has_room_for(&self, message: &MessageView<'_>) -> bool {
        let length = message.body.len();
        let copied = if length > LARGE_MESSAGE as usize && message.shared.is_none() { length } else { 0 };
        self.budget.is_none_or(|budget| self.message_memory() + copied < budget.get())
    }

    /// The bytes of the messages in memory.
    #[inline]
    pub(crate) fn message_memory(&self) -> usize {
        self.chunks.memory() + self.shared_bytes
    }

    /// Frees the memory of an entry's message, if the store has the message.
    pub(crate) fn leave_to_store(&mut self, entry_index: EntryIndex) {
        let entry = self.levels[entry_index.level_index].at_mut(entry_index.place);
        if entry.position != 0 {
            let location = std::mem::replace(&mut entry.location, MessageLocation::Stored);
            release_message(&mut self.chunks, &mut self.shared_bytes, &location);
        }
    }

    /// Add new entries at the end of their levels. `first` is the sequence of the first one, and higher than
    /// any before. Returns the sequence behind the last one. `positions` says where the messages are in the
    /// store; it may be empty.
    #[inline]
    pub(crate) fn enqueue(
        &mut self,
        first: Sequence,
        entries: &[NewEntry<'_>],
        positions: &[u64],
    ) -> Sequence {
        let mut sequence = first;
        let mut positions = positions.iter();
        let mut bytes = 0;
        let mut messages = entries.len() as u64;
        for run in entries.chunk_by(|left, right| left.priority == right.priority) {
            let level_index = if self.split { 1 } else { level_index_of(&mut self.levels, run[0].priority) };
            for entry in run {
                let position = positions.next().copied().unwrap_or(0);
                if entry.is_delayed() {
                    self.enqueue_delayed(sequence, entry, position);
                    sequence.0 += 1;
                    messages -= 1;
                    continue;
                }
                let is_in_memory = position == 0 || self.has_room_for(&entry.message);
                let size = self.entry_size(&entry.message);
                self.expiring += u64::from(entry.expires.0 != 0);
                self.unstored_bytes += if position == 0 { u64::from(size) } else { 0 };
                bytes += u64::from(size);
                let pushed = self.levels[level_index].push(Entry {
                    location: MessageLocation::Stored,
                    sequence,
                    expires: entry.expires,
                    position,
                    size,
                    delivery_count: 0,
                    priority: entry.priority,
                    flags: 0,
                });
                if is_in_memory {
                    keep_message(
                        &mut self.chunks,
                        &mut self.shared_bytes,
                        &entry.message,
                        &mut pushed.location,
                    );
                }
                sequence.0 += 1;
            }
        }
        self.ready += Volume { messages, bytes };
        self.entered_bytes += bytes;
        if self.key_index.is_some() {
            self.index_entries(first, entries);
        }
        sequence
    }

    #[inline(never)]
    fn index_entries(&mut self, first: Sequence, entries: &[NewEntry<'_>]) {
        for (sequence, entry) in (first.0..).zip(entries).filter(|(_, entry)| !entry.is_delayed()) {
            let size = u32::try_from(self.size_of(&entry.message)).unwrap_or(u32::MAX);
            if let Some(index) = &mut self.key_index {
                index.add(Sequence(sequence), index.hash_in(&entry.message), size);
            }
        }
    }

    /// The hash of a message's key in a fair queue, and otherwise 0.
    pub fn key_of(&self, message: &MessageView<'_>) -> u64 {
        self.key_index.as_ref().map_or(0, |index| index.hash_in(message))
    }

    #[inline]
    fn note_status(&mut self, entry_index: EntryIndex, status: Status) {
        if let Some(index) = &mut self.key_index {
            index.set_status(self.levels[entry_index.level_index].at(entry_index.place).sequence, status);
        }
    }

    /// Add a saved entry to a level, ready. Its message is in the store. With `suspect`, it counts as redelivered.
    #[inline]
    pub(crate) fn add_saved_to_level(&mut self, level_index: usize, saved: &SavedEntry, suspect: bool) {
        let SavedMessage::Stored { length: size } = saved.message else { return };
        self.expiring += u64::from(saved.expires.0 != 0);
        self.ready.add_one(size);
        self.levels[level_index].push(Entry {
            location: MessageLocation::Stored,
            sequence: saved.sequence,
            expires: saved.expires,
            position: saved.position,
            size,
            delivery_count: saved.delivery_count,
            priority: saved.priority,
            flags: flags_of(saved) | if suspect { REDELIVERED } else { 0 },
        });
    }

    /// Add a saved entry, ready. Its sequence is higher than any before.
    pub(crate) fn add_ready(&mut self, saved: &SavedEntry) {
        let mut location = MessageLocation::Stored;
        if let SavedMessage::Here(message) = &saved.message {
            keep_message(&mut self.chunks, &mut self.shared_bytes, &Message::view(message), &mut location);
        }
        let entry = Entry {
            location,
            sequence: saved.sequence,
            expires: saved.expires,
            position: saved.position,
            size: self.size_of_saved(saved),
            delivery_count: saved.delivery_count,
            priority: saved.priority,
            flags: flags_of(saved),
        };
        self.expiring += u64::from(entry.expires.0 != 0);
        self.unstored_bytes += if entry.is_transient() { u64::from(entry.size) } else { 0 };
        self.ready.add_one(entry.size);
        self.key_index.iter_mut().for_each(|index| index.add(saved.sequence, saved.key, entry.size));
        // The tail stays when all pages have been read, and new entries go to it.
        let behind = self.stored_pages.back().is_none_or(|stored_page| stored_page.last < entry.sequence);
        let level_index = match self.split {
            true => usize::from(behind),
            false => level_index_of(&mut self.levels, entry.priority),
        };
        self.levels[level_index].push(entry);
    }

    /// The living entry with that sequence.
    #[inline]
    pub(crate) fn find(&mut self, sequence: Sequence) -> Option<EntryIndex> {
        self.levels.iter_mut().enumerate().find_map(|(level_index, entries)| {
            entries.find(sequence).map(|place| EntryIndex { level_index, place })
        })
    }

    /// The first ready entry, from the highest level down.
    #[inline]
    pub(crate) fn next_ready(&mut self) -> Option<EntryIndex> {
        if self.mixes_levels && self.awaited_page().is_some() {
            return None;
        }
        let open = self.open_levels();
        self.levels.iter_mut().take(open).enumerate().find_map(|(level_index, entries)| {
            entries.next_ready().map(|place| EntryIndex { level_index, place })
        })
    }

    /// The first ready entry of the lowest level that has one.
    pub(crate) fn lowest_ready(&mut self) -> Option<EntryIndex> {
        if self.split || self.awaited_page().is_some() {
            // A split queue has only one level. The other has to wait.
            return self.next_ready();
        }
        let levels = self.levels.iter_mut().enumerate().rev();
        let mut ready = levels.filter_map(|(level_index, entries)| {
            entries.next_ready().map(|place| EntryIndex { level_index, place })
        });
        ready.next()
    }

    /// Bytes that a message counts.
    #[inline]
    pub(crate) fn size_of(&self, message: &MessageView<'_>) -> u64 {
        match &self.whole {
            Some(sizing) => sizing.size(message).into(),
            None => message.body.len() as u64,
        }
    }

    /// The bytes that the entry of a new message counts. Unlike [`Contents::size_of`], the rule for this can change.
    #[inline]
    pub fn entry_size(&self, message: &MessageView<'_>) -> u32 {
        let size = if self.counts_stored { stored_size(message) } else { self.size_of(message) };
        u32::try_from(size).unwrap_or(u32::MAX)
    }

    /// Whether the message that dispatch would try next is only in the store.
    pub(crate) fn waits_for_store(&mut self) -> bool {
        let open = self.open_levels();
        self.levels.iter_mut().take(open).any(|level| {
            level
                .next_to_try()
                .is_some_and(|place| matches!(level.at(place).location, MessageLocation::Stored))
        })
    }

    #[inline]
    pub(crate) fn at(&self, entry_index: EntryIndex) -> &Entry {
        self.levels[entry_index.level_index].at(entry_index.place)
    }

    #[inline]
    pub(crate) fn at_mut(&mut self, entry_index: EntryIndex) -> &mut Entry {
        self.levels[entry_index.level_index].at_mut(entry_index.place)
    }

    /// The living entry with the lowest sequence from `sequence` on, over all levels.
    pub(crate) fn first_from(&self, sequence: Sequence) -> Option<(Sequence, EntryIndex)> {
        let found = self.levels.iter().enumerate().filter_map(|(level_index, entries)| {
            let place = entries.find_from(sequence)?;
            Some((entries.at(place).sequence, EntryIndex { level_index, place }))
        });
        found.min_by_key(|(sequence, _)| *sequence)
    }

    /// The message of an entry; `None` if only the store has it.
    #[inline]
    pub(crate) fn message(&self, entry_index: EntryIndex) -> Option<MessageView<'_>> {
        view(&self.chunks, self.at(entry_index))
    }

    /// Note that a ready entry goes to a consumer.
    #[inline]
    pub(crate) fn acquire(&mut self, entry_index: EntryIndex) {
        let size = self.at(entry_index).size;
        self.levels[entry_index.level_index].mark_not_ready(entry_index.place, ACQUIRED);
        self.ready.remove_one(size);
        self.unsettled.add_one(size);
        self.note_status(entry_index, Status::Acquired);
    }

    /// Note that an entry is about to be removed. It may be ready, or held by a consumer.
    pub(crate) fn mark_leaving(&mut self, entry_index: EntryIndex) {
        let entry = self.at(entry_index);
        let (size, acquired) = (entry.size, entry.has(ACQUIRED));
        if entry.has(LEAVING) {
            return;
        }
        self.at_mut(entry_index).flags &= !LOADED;
        if acquired {
            self.unsettled.remove_one(size);
            let entry = self.at_mut(entry_index);
            entry.flags = entry.flags & !ACQUIRED | LEAVING;
        } else {
            self.ready.remove_one(size);
            self.levels[entry_index.level_index].mark_not_ready(entry_index.place, LEAVING);
        }
        self.leaving.add_one(size);
        self.note_status(entry_index, Status::Leaving);
    }

    /// Make an entry ready again that was not for that reason: `ACQUIRED` or `LEAVING`.
    pub(crate) fn return_to_ready(&mut self, entry_index: EntryIndex, reason: u8) {
        let entry = self.at(entry_index);
        let size = entry.size;
        if entry.has(reason) {
            if reason == LEAVING {
                self.leaving.remove_one(size);
                self.end_setting_aside(entry_index);
            } else {
                self.unsettled.remove_one(size);
            }
            self.ready.add_one(size);
            self.levels[entry_index.level_index].mark_ready(entry_index.place, reason);
            self.note_status(entry_index, Status::Ready);
        }
    }

    /// Acquire ready entries in order, as long as `serve` takes them.
    #[inline]
    pub(crate) fn acquire_while(
        &mut self,
        expiry: ExpiryCheck,
        allowance: &mut Allowance,
        mut serve: impl FnMut(&Chunks, &Entry) -> bool,
    ) -> StopReason {
        while let Some(entry_index) = self.next_ready() {
            let most = usize::try_from(allowance.deliveries(self.unsettled.messages)).unwrap_or(usize::MAX);
            if most == 0 {
                return StopReason::Withheld;
            }
            let most =
                if self.has_mixed_pages() { most.min(self.places_before_page(entry_index)) } else { most };
            let level = &mut self.levels[entry_index.level_index];
            let one_only = !level.passed.is_empty() || level.parked() > 0;
            let mut acquired = Volume::default();
            let mut stopped = None;
            let mut seen = 0;
            let entries = level.rest_of_block(entry_index.place);
            let count = entries.len().min(most);
            for entry in &mut entries[..count] {
                if entry.is_ready() {
                    stopped = if entry.expired_before(expiry) {
                        Some(StopReason::Expired(entry.sequence))
                    } else if matches!(entry.location, MessageLocation::Stored) {
                        Some(StopReason::Stored(entry.sequence))
                    } else if !allowance.admits(entry.size) {
                        Some(StopReason::Withheld)
                    } else if serve(&self.chunks, entry) {
                        allowance.spend(entry.size);
                        None
                    } else {
                        Some(StopReason::Refused)
                    };
                    if stopped.is_some() {
                        break;
                    }
                    acquired.add_one(entry.size);
                    if one_only {
                        break;
                    }
                    entry.flags |= ACQUIRED;
                }
                seen += 1;
            }
            if one_only && acquired.messages == 1 {
                level.mark_not_ready(entry_index.place, ACQUIRED);
            } else if !one_only {
                level.acquired(entry_index.place, seen, acquired.messages);
            }
            self.ready -= acquired;
            self.unsettled += acquired;
            if let Some(stopped) = stopped {
                return stopped;
            }
        }
        StopReason::Empty
    }

    /// Whether a consumer holds every entry of the range.
    pub(crate) fn all_acquired(&mut self, range: SequenceRange) -> bool {
        let held: u64 = self.levels.iter_mut().map(|level| level.count(range, ACQUIRED)).sum();
        held == range.last.0 - range.first.0 + 1
    }

    /// Remove the entries of these ranges that have all `wanted` flags; 0 removes all. Returns how many were
    /// removed.
    #[inline]
    pub(crate) fn remove(&mut self, ids: &[SequenceRange], wanted: u8) -> u64 {
        let mut dead = Dead::default();
        let mut removed = 0;
        for level in &mut self.levels {
            for range in ids {
                level.remove(*range, wanted, |entry, location| {
                    removed += 1;
                    let volume = if entry.has(ACQUIRED) {
                        &mut self.unsettled
                    } else if entry.has(LEAVING) {
                        if entry.has(SET_ASIDE) {
                            self.set_aside.remove_one(entry.size);
                        }
                        &mut self.leaving
                    } else {
                        &mut self.ready
                    };
                    volume.remove_one(entry.size);
                    self.expiring -= u64::from(entry.expires.0 != 0);
                    if entry.position != 0 {
                        self.released.push(entry.position);
                    }
                    if entry.is_transient() {
                        self.unstored_bytes -= u64::from(entry.size);
                    }
                    match location {
                        MessageLocation::Inline { chunk, .. } if chunk == dead.chunk => dead.messages += 1,
                        MessageLocation::Inline { chunk, .. } => {
                            self.chunks.release(dead.chunk, dead.messages);
                            dead = Dead { chunk, messages: 1 };
                        }
                        MessageLocation::Shared(message) => self.shared_bytes -= shared_size(&message),
                        MessageLocation::Stored | MessageLocation::Removed => {}
                    }
                });
            }
        }
        self.chunks.release(dead.chunk, dead.messages);
        if let Some(index) = &mut self.key_index {
            index.remove(ids, wanted == ACQUIRED);
        }
        if wanted == 0 && !self.stored_pages.is_empty() {
            removed += self.remove_stored_pages(ids);
        }
        removed
    }

    /// Keep a message in memory that has come from the store.
    #[inline]
    pub(crate) fn load_message(&mut self, entry_index: EntryIndex, message: &MessageView<'_>) {
        let entry = self.levels[entry_index.level_index].at_mut(entry_index.place);
        keep_message(&mut self.chunks, &mut self.shared_bytes, message, &mut entry.location);
        entry.flags = entry.flags & !FETCHING | LOADED;
    }

    /// Whether no entry is alive, apart from delayed ones.
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.ready.messages + self.unsettled.messages + self.leaving.messages == 0
    }

    /// Free memory that an empty queue does not need. Does nothing while there are entries.
    pub(crate) fn trim(&mut self) {
        if self.is_empty() {
            self.chunks.trim();
            self.key_index.iter_mut().for_each(|index| index.trim());
            self.levels = Vec::new();
            self.split = false;
            self.fetch_more_at = None;
            self.released.shrink_to(0);
        }
    }

    /// Bytes that the contents take.
    pub(crate) fn memory(&self) -> usize {
        self.levels.capacity() * size_of::<PriorityLevel>()
            + self.levels.iter().map(PriorityLevel::memory).sum::<usize>()
            + self.chunks.memory()
            + self.released.capacity() * size_of::<u64>()
            + self.stored_pages.memory()
            + self.key_index.as_deref().map_or(0, KeyIndex::memory)
            + self.shared_bytes
    }

    /// All living entries in the order of their sequences.
    pub(crate) fn in_order(&self) -> Vec<&Entry> {
        let mut entries: Vec<&Entry> = self.levels.iter().flat_map(PriorityLevel::iter).collect();
        if self.levels.len() > 1 {
            entries.sort_unstable_by_key(|entry| entry.sequence);
        }
        entries
    }
}

fn flags_of(saved: &SavedEntry) -> u8 {
    (u8::from(saved.redelivered) * REDELIVERED) | (u8::from(saved.is_spilled) * SPILLED)
}

/// The index of the level with that number. The level is added if there is none.
#[inline]
pub(crate) fn level_index_of(levels: &mut Vec<PriorityLevel>, number: u8) -> usize {
    match levels.first() {
        Some(first) if first.number == number => 0,
        _ => levels.binary_search_by(|level| number.cmp(&level.number)).unwrap_or_else(|index| {
            if levels.is_empty() {
                // Most queues have one level for ever.
                levels.reserve_exact(1);
            }
            levels.insert(index, PriorityLevel::new(number));
            index
        }),
    }
}
