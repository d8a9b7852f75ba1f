//! The middle of a long queue, which is paged out to the store in pages of entries.
//!
//! ```text
//! levels[0], entries in memory | stored_pages, each a page in the store | levels[1], entries in memory
//!   next to be delivered                                                  newest
//! ```
//!
//! A queue has stored pages unless a feature looks beyond its front: keys, groups, selectors or browsers. A
//! queue that grows beyond its memory budget is split ([`Paging::page_to_make`]). Then the store gets the
//! oldest entries of the tail, and is asked for the first page when the front runs short. So memory stays the
//! same however long the queue is. `mixed.rs` does the same for a queue with priorities.

pub(crate) mod level_set;
pub(crate) mod list;
mod mixed;

use crate::command::SequenceRange;
use crate::ids::{Sequence, Time};
use crate::queue::entries::contents::Contents;
use crate::queue::entries::priority_level::PriorityLevel;
use crate::queue::entries::saved::SavedEntry;
use crate::queue::entries::schedule::runs::PageDelay;
use crate::queue::entries::volume::Volume;
use level_set::LevelSet;
use std::borrow::Cow;

/// The fewest entries in a page.
pub(crate) const PAGE_LEAST: usize = 16;
/// The most entries in a page.
pub(crate) const PAGE_MOST: usize = 4096;
/// Entries that a queue's front has in memory at least before others may leave it.
pub(crate) const FRONT_LEAST: usize = 8;
/// The bits of a page's hash that count redelivered entries, so that all can be marked without reading the page.
const REDELIVERED_COUNT: u64 = 0xffff;

/// Entries that are in one page of the store. All are ready. They expire only after they are loaded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredPage {
    /// The sequence of the first entry.
    pub first: Sequence,
    /// The sequence of the last entry.
    pub last: Sequence,
    /// The number of entries.
    pub messages: u64,
    /// Their priority levels.
    pub levels: LevelSet,
    /// When the first of them expires. `Time(0)` is never, or unknown in a stored page without this field.
    pub first_expiry: Time,
    /// Bytes of their bodies.
    pub bytes: u64,
    /// The part of these entries in the queue's state hash.
    pub hash: u64,
    /// The messages may have been delivered before the broker started.
    pub redelivered: bool,
    /// Where the page is in the store.
    pub page: u64,
    /// For each segment of the store that has some of the messages: a position in it, and how many it has.
    pub stored: Vec<(u64, u64)>,
    /// Only in a stream: when the first and the last message arrived.
    pub arrivals: Option<(Time, Time)>,
    /// Only for delayed entries, which are not ready. `first` and `last` then are those of the whole run.
    pub delay: Option<PageDelay>,
    /// The part of the entries that a restart drops. The other fields include it.
    pub spilled: Option<Box<SpilledPart>>,
}

/// The entries of a page whose messages are transient.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SpilledPart {
    pub(crate) volume: Volume,
    pub(crate) hash: u64,
    /// See [`StoredPage::stored`].
    stored: Vec<(u64, u64)>,
}

/// Where the store has written a page.
#[derive(Clone, Debug, Default)]
pub struct PagePlace {
    /// See [`StoredPage::page`].
    pub page: u64,
    /// See [`StoredPage::stored`].
    pub stored: Vec<(u64, u64)>,
    /// The part of `stored` that belongs to spilled messages. It names each segment by the same position.
    pub spilled: Vec<(u64, u64)>,
}

impl StoredPage {
    /// The page as a restart has to find it. `None` if it has only spilled messages.
    #[must_use]
    pub fn without_spilled(&self) -> Option<Cow<'_, StoredPage>> {
        let Some(spilled) = &self.spilled else { return Some(Cow::Borrowed(self)) };
        let in_segment = |at| spilled.stored.iter().find(|it| it.0 == at).map_or(0, |it| it.1);
        let stored = self.stored.iter().map(|(at, count)| (*at, count - in_segment(*at)));
        (self.messages > spilled.volume.messages).then(|| {
            Cow::Owned(StoredPage {
                messages: self.messages - spilled.volume.messages,
                bytes: self.bytes - spilled.volume.bytes,
                hash: self.hash.wrapping_sub(spilled.hash),
                stored: stored.filter(|(_, count)| *count > 0).collect(),
                spilled: None,
                ..*self
            })
        })
    }

    /// Counts an entry whose message has this size, and whose part in the state hash is `hash`.
    pub(crate) fn count(&mut self, entry: &SavedEntry, size: u32, hash: u64) {
        self.messages += 1;
        self.bytes += u64::from(size);
        self.hash = self.hash.wrapping_add(hash);
        if entry.is_spilled {
            let spilled = self.spilled.get_or_insert_default();
            spilled.volume.add_one(size);
            spilled.hash = spilled.hash.wrapping_add(hash);
        }
    }

    pub(crate) fn set_place(&mut self, place: PagePlace) {
        (self.page, self.stored) = (place.page, place.stored);
        self.stored.shrink_to_fit();
        if let Some(spilled) = &mut self.spilled {
            spilled.stored = place.spilled;
            spilled.stored.shrink_to_fit();
        }
    }

    /// Whether any of the messages may have been delivered before.
    #[must_use]
    pub fn has_redelivered(&self) -> bool {
        self.current_hash() & REDELIVERED_COUNT != 0
    }

    /// The part of these entries in the state hash, with the marks that they got after the page was made.
    pub(crate) fn current_hash(&self) -> u64 {
        if self.redelivered { self.hash & !REDELIVERED_COUNT | self.messages } else { self.hash }
    }

    pub(crate) fn volume(&self) -> Volume {
        Volume { messages: self.messages, bytes: self.bytes }
    }

    /// Bytes that the page takes in memory.
    pub(crate) fn memory(&self) -> usize {
        let spilled =
            self.spilled.as_ref().map_or(0, |it| size_of::<SpilledPart>() + size_of_val(&it.stored[..]));
        size_of::<StoredPage>() + self.stored.capacity() * size_of::<(u64, u64)>() + spilled
    }
}

/// The stored records of former pages, which the store can release.
#[derive(Debug, Default)]
pub struct ReleasedPages {
    /// Where the pages are in the store.
    pub pages: Vec<u64>,
    /// For each segment with messages: a position in it, and how many there are.
    pub messages: Vec<(u64, u64)>,
    /// The number of messages.
    pub total: u64,
}

impl Contents {
    /// The part of an entry in the state hash. The hash adds these up, so it is the same whatever is in pages.
    pub(crate) fn hash_of(&self, entry: &SavedEntry, size: u32) -> u64 {
        let mut bytes = [0; 23];
        bytes[..8].copy_from_slice(&entry.sequence.0.to_le_bytes());
        bytes[8..16].copy_from_slice(&entry.expires.0.to_le_bytes());
        bytes[16..18].copy_from_slice(&entry.delivery_count.to_le_bytes());
        bytes[18] = entry.priority;
        if self.whole.is_none() {
            bytes[19..].copy_from_slice(&size.to_le_bytes());
        }
        xxhash_rust::xxh3::xxh3_64(&bytes) & !REDELIVERED_COUNT | u64::from(entry.redelivered)
    }

    /// The number of levels that dispatch may read: those before the first stored page.
    #[inline]
    pub(crate) fn open_levels(&self) -> usize {
        if !self.split || self.stored_pages.is_empty() { self.levels.len() } else { 1 }
    }

    /// The number of levels whose first ready entry is the next of its priority.
    pub(crate) fn head_levels(&self) -> usize {
        let has_front = self.split && self.levels.first().is_some_and(|front| front.ready > 0);
        if has_front { 1 } else { self.open_levels() }
    }

    /// Remove the stored pages that lie wholly in one of these ranges. Returns how many messages they had.
    pub(crate) fn remove_stored_pages(&mut self, ids: &[SequenceRange]) -> u64 {
        let mut removed = 0;
        for range in ids {
            // Each settlement comes here, so the time must not grow with the length of the queue.
            let from = self.stored_pages.partition_point(|stored_page| stored_page.first < range.first);
            let count = self
                .stored_pages
                .range(from..)
                .take_while(|stored_page| stored_page.last <= range.last)
                .count();
            for stored_page in self.stored_pages.remove(from..from + count) {
                removed += stored_page.messages;
                self.ready -= stored_page.volume();
                self.unstored_bytes -= stored_page.spilled.as_ref().map_or(0, |it| it.volume.bytes);
                let released_pages = self.stored_pages.released();
                released_pages.pages.push(stored_page.page);
                released_pages.messages.extend_from_slice(&stored_page.stored);
                released_pages.total += stored_page.messages;
            }
        }
        removed
    }

    /// Make the tail the front, if the front is empty and no stored page is between them.
    pub(crate) fn join(&mut self) {
        if self.split
            && self.stored_pages.is_empty()
            && self.levels.first().is_some_and(PriorityLevel::is_empty)
        {
            self.levels.remove(0);
            self.split = false;
        }
    }

    /// The index of the page at this position, if it can be loaded. In a queue with one level, only the first can.
    pub(crate) fn loadable(&self, page: u64) -> Option<usize> {
        self.stored_pages
            .iter()
            .take(if self.mixes_levels { usize::MAX } else { 1 })
            .position(|it| it.page == page)
    }

    /// Puts the entries of the page at this position into memory.
    pub fn unfold(&mut self, page: u64, entries: &[SavedEntry]) {
        let Some(stored_page) = self.loadable(page).and_then(|at| self.stored_pages.remove(at..at + 1).pop())
        else {
            return;
        };
        self.stored_pages.released().pages.push(stored_page.page);
        self.ready -= stored_page.volume();
        if self.mixes_levels {
            return self.merge_page(entries, stored_page.redelivered);
        }
        for saved in entries {
            self.add_saved_to_level(0, saved, stored_page.redelivered);
        }
    }

    /// The next page that must be loaded before a command is applied to these entries. That is so if the
    /// command takes only some entries of a page, or does anything else than removing them.
    #[must_use]
    pub fn page_touched(&self, ids: &[SequenceRange], removes: bool) -> Option<u64> {
        let stored_pages = &self.stored_pages;
        let touched = ids.iter().find_map(|range| {
            let from = stored_pages.partition_point(|stored_page| stored_page.last < range.first);
            let mut touched =
                stored_pages.range(from..).take_while(|stored_page| stored_page.first <= range.last);
            touched.find(|stored_page| {
                !removes || stored_page.first < range.first || range.last < stored_page.last
            })
        })?;
        Some(if self.mixes_levels { touched } else { stored_pages.front()? }.page)
    }

    /// Load pages until a command can be applied to these entries: see [`Contents::page_touched`]. `read` gives
    /// the entries of the page at a position.
    ///
    /// # Errors
    /// Those of `read`.
    pub fn load_touched_pages<E>(
        &mut self,
        ids: &[SequenceRange],
        removes: bool,
        mut read: impl FnMut(u64) -> Result<Vec<SavedEntry>, E>,
    ) -> Result<(), E> {
        while let Some(page) = self.page_touched(ids, removes) {
            self.unfold(page, &read(page)?);
        }
        Ok(())
    }

    /// Loads the pages that are needed to have an entry in memory, whether it is ready or delayed.
    ///
    /// # Errors
    /// Those of `read`.
    pub fn load_entry<E>(
        &mut self,
        sequence: Sequence,
        mut read: impl FnMut(u64) -> Result<Vec<SavedEntry>, E>,
    ) -> Result<(), E> {
        let ids = [SequenceRange::one(sequence)];
        if self.find(sequence).is_none() {
            self.load_delayed_pages(&ids, false, &mut read)?;
        }
        // The sequence of a delayed entry may lie in the range of a page of ready ones.
        if self.is_delayed(sequence) { Ok(()) } else { self.load_touched_pages(&ids, false, read) }
    }

    /// Note that the store has moved a page and some of its messages. False if the queue no longer has that
    /// page.
    pub fn page_moved(&mut self, from: u64, to: PagePlace) -> bool {
        let Some(at) = self.stored_pages.iter().position(|stored_page| stored_page.page == from) else {
            return self.schedule.as_mut().is_some_and(|schedule| schedule.runs.page_moved(from, to));
        };
        self.stored_pages.edit(at..at + 1, |it| it.set_place(to.clone()));
        // A read that is under way gives the old page.
        self.page_wanted = false;
        true
    }

    /// All stored pages of ready entries, in order.
    pub fn stored_pages(&self) -> impl Iterator<Item = &StoredPage> {
        self.stored_pages.iter()
    }

    /// Add a saved page at the end. Only for a queue that is being restored, before its entries.
    pub fn restore_stored_page(&mut self, stored_page: StoredPage) {
        if stored_page.delay.is_some() {
            return self.add_run_page(stored_page);
        }
        self.ready += stored_page.volume();
        if self.mixes_levels {
            return self.insert_mixed_page(stored_page);
        }
        while self.levels.len() < 2 {
            self.levels.push(PriorityLevel::new(0));
        }
        self.split = true;
        self.stored_pages.insert(stored_page);
    }

    /// What former pages have left in the store, since the last call.
    pub fn take_released_pages(&mut self) -> Option<Box<ReleasedPages>> {
        self.stored_pages.take_released()
    }

    /// The ranges that remove these consecutive pages. They are as few as possible, because another replica has other
    /// pages, and must load each one that no single range covers.
    pub(crate) fn ranges_of<'p>(&self, pages: impl Iterator<Item = &'p StoredPage>) -> Vec<SequenceRange> {
        let mut ranges: Vec<SequenceRange> = Vec::new();
        for &StoredPage { first, last, .. } in pages {
            match ranges.last_mut().filter(|it| self.first_from(it.last).is_none_or(|next| next.0 > last)) {
                Some(range) => range.last = last,
                None => ranges.push(SequenceRange { first, last }),
            }
        }
        ranges
    }
}
