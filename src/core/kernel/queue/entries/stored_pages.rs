//! The middle of a long queue, which is paged out to the store in pages of entries.
//!
//! ```text
//! levels[0], entries in memory | stored_pages, each a page in the store | levels[1], entries in memory
//!   next to be delivered                                                  newest
//! ```
//!
//! A queue has stored pages unless a feature looks beyond its front: priorities, keys, groups, selectors or browsers. A
//! queue that grows beyond its memory budget is split ([`Queue::page_to_make`]). Then the store gets the
//! oldest entries of the tail, and is asked for the first page when the front runs short. So memory stays the
//! same however long the queue is.

use super::contents::Contents;
use super::entry::{Entry, FETCHING};
use super::message_memory::release_message;
use super::priority_level::PriorityLevel;
use super::schedule::runs::PageDelay;
use super::volume::Volume;
use crate::command::{Command, CommandLog, DropReason, SequenceRange};
use crate::ids::{Sequence, Time};
use crate::queue::snapshot::{SavedEntry, SavedMessage};
use crate::queue::{DiscardReason, Queue, QueueGone, SharedWindows, Turn};
use std::borrow::Cow;

/// The fewest entries in a page.
pub(super) const PAGE_LEAST: usize = 16;
/// The most entries in a page.
pub(super) const PAGE_MOST: usize = 4096;
/// Entries that a queue's front has in memory at least before others may leave it.
pub(super) const FRONT_LEAST: usize = 8;
/// For each entry in the front, a queue needs this many bytes of its memory budget.
const BYTES_AN_ENTRY: usize = 1024;
/// The bits of a page's hash that count redelivered entries, so that all can be marked without reading the page.
const REDELIVERED_COUNT: u64 = 0xffff;

/// Entries that are in one page of the store. All are ready. They expire only after they are loaded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredPage {
    /// The sequence of the first entry.
    pub first: Sequence,
    /// The sequence of the last entry.
    pub last: Sequence,
    /// The number of entries.
    pub messages: u64,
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
    volume: Volume,
    hash: u64,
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

    fn set_place(&mut self, place: PagePlace) {
        (self.page, self.stored) = (place.page, place.stored);
        self.stored.shrink_to_fit();
        if let Some(spilled) = &mut self.spilled {
            spilled.stored = place.spilled;
            spilled.stored.shrink_to_fit();
        }
    }

    /// The part of these entries in the state hash, with the marks that they got after the page was made.
    pub(crate) fn current_hash(&self) -> u64 {
        if self.redelivered { self.hash & !REDELIVERED_COUNT | self.messages } else { self.hash }
    }

    pub(super) fn volume(&self) -> Volume {
        Volume { messages: self.messages, bytes: self.bytes }
    }

    /// Bytes that the page takes in memory.
    pub(crate) fn memory(&self) -> usize {
        let spilled =
            self.spilled.as_ref().map_or(0, |it| size_of::<SpilledPart>() + size_of_val(&it.stored[..]));
        size_of::<StoredPage>() + self.stored.capacity() * size_of::<(u64, u64)>() + spilled
    }
}

/// What the store has of former pages and nobody needs any more.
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
        if self.stored_pages.is_empty() { self.levels.len() } else { 1 }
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
}

impl Queue {
    /// Whether every feature in use needs only the front of the queue in memory.
    pub(super) fn may_have_stored_pages(&self) -> bool {
        let consumers = &self.consumers;
        let searches = consumers.no_local + consumers.selecting > 0 || !consumers.browsers.is_empty();
        let has_keys = self.groups.is_some() || self.is_fair() || self.needs_messages();
        // The readers of a stream read its pages themselves.
        self.settings.levels <= 1 && !has_keys && (!searches || self.stream.is_some())
    }

    /// Saves these entries, up to the first one that may not go into a page.
    pub(super) fn pageable<'e>(&self, entries: impl Iterator<Item = &'e Entry>) -> Vec<SavedEntry> {
        // A replica that begins to lead must find the entries that transactions will settle.
        let accepted = self.state.parts.iter().flat_map(|(_, part)| &part.accepted);
        let last_accepted = accepted.map(|range| range.last).max();
        let is_plain = |entry: &Entry| {
            entry.position != 0 && entry.priority == 0 && entry.is_ready() && !entry.has(FETCHING)
        };
        entries
            .take_while(|entry| is_plain(entry) && Some(entry.sequence) > last_accepted)
            .map(crate::queue::snapshot::saved)
            .collect()
    }

    /// The number of entries in the front, and in a page.
    fn front_and_page_size(&self) -> Option<(usize, usize)> {
        let budget = self.state.contents.budget?.get();
        let front =
            (self.stream.as_ref().map_or(budget, |stream| stream.budget) / BYTES_AN_ENTRY).max(FRONT_LEAST);
        Some((front, (front / 4).clamp(PAGE_LEAST, PAGE_MOST)))
    }

    /// The entries that should leave memory now, if there are any. Give them to the store, then call
    /// [`Queue::page_made`].
    pub fn page_to_make(&mut self) -> Option<Vec<SavedEntry>> {
        if self.state.contents.levels.is_empty() || !self.may_have_stored_pages() {
            return None;
        }
        let (front, page) = self.front_and_page_size()?;
        let contents = &mut self.state.contents;
        if !contents.split && self.stream.is_some() {
            // The front of a stream has only the rest of a page that retention has reached.
            contents.levels.insert(0, PriorityLevel::new(0));
            (contents.split, contents.page_from) = (true, 0);
        }
        if !contents.split {
            if contents.levels.len() == 1 && contents.levels[0].ready > front as u64 {
                let level = contents.levels[0].number;
                contents.levels.push(PriorityLevel::new(level));
                contents.split = true;
                contents.page_from = 0;
            }
            return None;
        }
        let contents = &self.state.contents;
        let tail = contents.levels.last()?;
        if tail.ready < (2 * page as u64).max(contents.page_from.into()) {
            return None;
        }
        let entries = self.pageable(tail.iter().take(page));
        if entries.len() < page {
            // Do not try again with each message.
            self.state.contents.page_from = u32::try_from(tail.ready + page as u64).unwrap_or(u32::MAX);
            return None;
        }
        Some(entries)
    }

    /// Removes entries from memory, because the store has them in a page. They are the first ones of the tail, as from
    /// [`Queue::page_to_make`], or the last ones of the front.
    pub fn page_made(&mut self, entries: &[SavedEntry], place: PagePlace) {
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return };
        let arrivals = self.stream.is_some().then_some((first.expires, last.expires));
        let (first, last) = (first.sequence, last.sequence);
        let mut stored_page = StoredPage {
            first,
            last,
            messages: 0,
            bytes: 0,
            hash: 0,
            redelivered: false,
            page: 0,
            stored: Vec::new(),
            arrivals,
            delay: None,
            spilled: None,
        };
        let contents = &mut self.state.contents;
        for entry in entries {
            if let SavedMessage::Stored { length } = entry.message {
                stored_page.messages += 1;
                contents.expiring -= u64::from(entry.expires.0 != 0);
                stored_page.bytes += u64::from(length);
                let hash = contents.hash_of(entry, length);
                stored_page.hash = stored_page.hash.wrapping_add(hash);
                if entry.is_spilled {
                    let spilled = stored_page.spilled.get_or_insert_default();
                    spilled.volume.add_one(length);
                    spilled.hash = spilled.hash.wrapping_add(hash);
                }
            }
        }
        stored_page.set_place(place);
        let Contents { levels, chunks, shared_bytes, stored_pages, .. } = contents;
        let is_from_front = levels[0].find(first).is_some();
        levels[usize::from(!is_from_front)].remove(SequenceRange { first, last }, 0, |_, location| {
            release_message(chunks, shared_bytes, &location);
        });
        if is_from_front { stored_pages.push_front(stored_page) } else { stored_pages.push_back(stored_page) }
    }

    /// Ask for the first page if the front runs short.
    pub(crate) fn fetch_page(&mut self, effects: &mut crate::effect::Effects) {
        self.state.contents.join();
        let contents = &self.state.contents;
        let Some(next) = contents.stored_pages.front().filter(|_| !contents.page_wanted) else { return };
        // A queue without consumers would only load the entries that an eviction has just written.
        let low = match self.front_and_page_size() {
            Some(_) if self.consumers.len() == 0 => FRONT_LEAST as u64,
            Some((_, page)) => next.messages.min(page as u64),
            None => 0,
        };
        let short = contents.levels.first().is_none_or(|front| front.ready < low);
        let needs_all = !short && !self.may_have_stored_pages();
        effects.allowance.lacks_entries |= needs_all && !effects.allowance.loads_index;
        if short || (needs_all && effects.allowance.loads_index) {
            effects.page = self.next_page();
            self.state.contents.page_wanted = effects.page.is_some();
        }
    }

    /// The position of the first page in the store, whether it was asked for or not. A page that has proved
    /// unreadable is not named again.
    #[must_use]
    pub fn next_page(&self) -> Option<u64> {
        let first = self.state.contents.stored_pages.front();
        first.filter(|_| !self.first_page_is_lost()).map(|stored_page| stored_page.page)
    }

    /// Put the entries of the first page into memory. With `None` the page cannot be read, and its messages
    /// are lost. Does nothing if another page is the first by now.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn page_loaded<L: CommandLog, W: SharedWindows>(
        &mut self,
        page: u64,
        entries: Option<&[SavedEntry]>,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(), QueueGone> {
        self.check_exists()?;
        self.state.contents.page_wanted = false;
        if self.next_page() == Some(page) {
            match entries {
                Some(entries) => self.unfold(entries),
                None => self.lose_page(turn),
            }
        }
        self.dispatch(turn);
        self.finish(turn);
        Ok(())
    }

    /// Put the entries of the first page into memory.
    pub fn unfold(&mut self, entries: &[SavedEntry]) {
        let contents = &mut self.state.contents;
        let Some(stored_page) = contents.stored_pages.pop_front() else { return };
        contents.stored_pages.released().pages.push(stored_page.page);
        contents.ready -= stored_page.volume();
        for saved in entries {
            contents.add_saved_to_level(0, saved, stored_page.redelivered);
        }
    }

    fn lose_page<L: CommandLog, W>(&mut self, turn: &mut Turn<'_, L, W>) {
        let Some(stored_page) = self.state.contents.stored_pages.front() else { return };
        let ids = [SequenceRange { first: stored_page.first, last: stored_page.last }];
        self.seldom_counters.get_or_insert_default().unreadable += stored_page.messages;
        turn.effects.discard(DiscardReason::Unreadable, stored_page.messages);
        self.commit(&Command::Drop { ids: &ids, reason: DropReason::Unreadable }, turn);
    }

    /// The first page, if it must be loaded before a command is applied to these entries. That is so if the
    /// command takes only some entries of a page, or does anything else than removing them.
    #[must_use]
    pub fn page_touched(&self, ids: &[SequenceRange], removes: bool) -> Option<u64> {
        let stored_pages = &self.state.contents.stored_pages;
        let touched = ids.iter().any(|range| {
            let from = stored_pages.partition_point(|stored_page| stored_page.last < range.first);
            let mut touched =
                stored_pages.range(from..).take_while(|stored_page| stored_page.first <= range.last);
            touched.any(|stored_page| {
                !removes || stored_page.first < range.first || range.last < stored_page.last
            })
        });
        stored_pages.front().filter(|_| touched).map(|stored_page| stored_page.page)
    }

    /// Load pages until a command can be applied to these entries: see [`Queue::page_touched`]. `read` gives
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
            self.unfold(&read(page)?);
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
        if self.state.contents.find(sequence).is_none() {
            self.load_delayed_pages(&ids, false, &mut read)?;
        }
        // The sequence of a delayed entry may lie in the range of a page of ready ones.
        if self.is_delayed(sequence) { Ok(()) } else { self.load_touched_pages(&ids, false, read) }
    }

    /// Load the pages that a command needs. Each replica makes its own pages, so a command of another one may
    /// name any part of them.
    ///
    /// # Errors
    /// Those of `read`. The command must not be applied then.
    pub fn load_pages_for<E>(
        &mut self,
        command: &Command<'_>,
        mut read: impl FnMut(u64) -> Result<Vec<SavedEntry>, E>,
    ) -> Result<(), E> {
        match *command {
            Command::Activate { ids, .. } => self.load_delayed_pages(ids, false, read),
            Command::Unschedule { ids } => self.load_delayed_pages(ids, true, read),
            Command::Settle { ids, .. } | Command::Drop { ids, .. } => {
                self.load_touched_pages(ids, true, read)
            }
            Command::Requeue { ids, .. }
            | Command::Retry { ids, .. }
            | Command::TxPart { accepted: ids, .. } => self.load_touched_pages(ids, false, read),
            Command::Redeliver { sequence, .. } => self.load_entry(sequence, &mut read),
            Command::Annotate { sequence, .. } => {
                self.load_touched_pages(&[SequenceRange::one(sequence)], false, read)
            }
            Command::Suspect { .. } if self.stream.is_some() => Ok(()),
            Command::Suspect { below } => {
                // A whole page is marked as it is removed: without being read.
                let last = Sequence(below.0.saturating_sub(1));
                self.load_touched_pages(&[SequenceRange { first: Sequence(0), last }], true, read)
            }
            Command::Enqueue { .. }
            | Command::Configure { .. }
            | Command::Origins(_)
            | Command::Ids(_)
            | Command::Stream(_)
            | Command::Delete
            | Command::TxCommit { .. }
            | Command::TxRollback { .. } => Ok(()),
        }
    }

    /// Note that the store has moved a page and some of its messages. False if the queue no longer has that
    /// page.
    pub fn page_moved(&mut self, from: u64, to: PagePlace) -> bool {
        let contents = &mut self.state.contents;
        let Some(at) = contents.stored_pages.iter().position(|stored_page| stored_page.page == from) else {
            return contents
                .schedule
                .as_mut()
                .is_some_and(|schedule| schedule.runs.page_moved(from, to.page, to.stored));
        };
        contents.stored_pages.edit(at..at + 1, |it| it.set_place(to.clone()));
        // A read that is under way gives the old page.
        contents.page_wanted = false;
        true
    }

    /// All stored pages of ready entries, in order.
    pub fn stored_pages(&self) -> impl Iterator<Item = &StoredPage> {
        self.state.contents.stored_pages.iter()
    }

    /// Add a saved page at the end. Only for a queue that is being restored, before its entries.
    pub fn restore_stored_page(&mut self, stored_page: StoredPage) {
        let contents = &mut self.state.contents;
        if stored_page.delay.is_some() {
            return contents.add_run_page(stored_page);
        }
        while contents.levels.len() < 2 {
            contents.levels.push(PriorityLevel::new(0));
        }
        contents.split = true;
        contents.ready += stored_page.volume();
        contents.stored_pages.push_back(stored_page);
    }

    /// What former pages have left in the store, since the last call.
    pub fn take_released_pages(&mut self) -> Option<Box<ReleasedPages>> {
        self.state.contents.stored_pages.take_released()
    }
}
