//! Frees the memory of a queue on demand. The caller takes up to three steps, from the cheapest on:
//!
//! 1. [`Paging::evict`] drops the messages that the store has.
//! 2. [`Paging::spill`] gives transient messages to the store, which keeps them only until the next restart.
//! 3. [`Paging::page_out`] gives the entries beyond the first few to the store.
//!
//! None of them changes the logged state, so any replica may take them at any time. Each visits all entries in memory.

use crate::command::NewEntry;
use crate::ids::{Sequence, Time};
use crate::queue::discipline::Residency;
use crate::queue::entries::contents::Contents;
use crate::queue::entries::entry::{ACQUIRED, Entry, LOADED, MessageLocation, SPILLED};
use crate::queue::entries::message_memory::{release_message, view};
use crate::queue::entries::pages::{FRONT_LEAST, PAGE_LEAST, PAGE_MOST, PagePlace};
use crate::queue::entries::priority_level::PriorityLevel;
use crate::queue::entries::saved::SavedEntry;
use crate::queue::paging::Paging;
use crate::queue::read_ahead::FETCH_COST;

/// The entries in a page of a short queue. Longer pages would make many short queues load too much at once.
const SHORT_PAGE: usize = 512;

/// Whether a queue is waiting for what it has read from the store, or can do without it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Activity {
    /// The queue has just read messages or entries, and keeps them. Otherwise it might never get to use them.
    Reading,
    /// The queue keeps as little as possible.
    Idle,
}

/// Whether the message of an entry has to stay in memory although the store has it.
fn is_needed(entry: &Entry, activity: Activity) -> bool {
    entry.has(LOADED) && !entry.has(ACQUIRED) && activity == Activity::Reading
}

impl Paging<'_> {
    /// Frees the memory of the messages that the store has, whether they are ready or delivered. Returns whether others
    /// are left that [`Paging::spill`] could free.
    pub fn evict(&mut self, activity: Activity) -> bool {
        if self.residency == Residency::Messages {
            return false;
        }
        let Contents { levels, chunks, shared_bytes, .. } = &mut self.state.contents;
        let mut has_unstored = false;
        for entry in levels.iter_mut().flat_map(PriorityLevel::iter_mut) {
            if entry.position == 0 {
                has_unstored = true;
            } else if !is_needed(entry, activity) {
                let location = std::mem::replace(&mut entry.location, MessageLocation::Stored);
                release_message(chunks, shared_bytes, &location);
            }
        }
        chunks.trim();
        self.state.contents.trim();
        has_unstored
    }

    /// Gives messages that are only in memory to `write`, until they add up to about `max_bytes`, and frees them. The
    /// ones that consumers need last go first. `write` returns the position of a message, or 0 if it has failed.
    /// Returns whether such messages are left.
    pub fn spill(&mut self, max_bytes: usize, mut write: impl FnMut(Sequence, &NewEntry<'_>) -> u64) -> bool {
        if self.residency == Residency::Messages {
            return false;
        }
        let Contents { levels, chunks, shared_bytes, split, .. } = &mut self.state.contents;
        let cost = |entry: &Entry| entry.size as usize + FETCH_COST;
        let (mut bytes, mut has_more) = (0, false);
        for (index, level) in levels.iter_mut().enumerate().rev() {
            // Pages take the first entries of the tail and the last ones of the front. Both are written in their order,
            // so that they can be read together.
            let (mut first, mut planned) = (Sequence(0), bytes);
            if !(*split && index == 1) {
                let mut unstored = level.iter().rev().filter(|entry| entry.position == 0);
                let reaches_limit = |entry: &&Entry| {
                    planned += cost(entry);
                    planned >= max_bytes
                };
                first = unstored.find(reaches_limit).map_or(first, |entry| entry.sequence);
            }
            for entry in level.iter_mut().filter(|entry| entry.position == 0) {
                if let Some(message) =
                    view(chunks, entry).filter(|_| bytes < max_bytes && entry.sequence >= first)
                {
                    let Entry { sequence, expires, priority, .. } = *entry;
                    entry.position = write(sequence, &NewEntry { message, expires, due: Time(0), priority });
                    bytes += cost(entry);
                }
                if entry.position == 0 {
                    has_more = true;
                } else {
                    entry.flags |= SPILLED;
                    let location = std::mem::replace(&mut entry.location, MessageLocation::Stored);
                    release_message(chunks, shared_bytes, &location);
                }
            }
        }
        chunks.trim();
        has_more
    }

    /// Like [`Paging::spill`], for all delayed messages.
    pub fn spill_delayed(&mut self, write: impl FnMut(Sequence, &NewEntry<'_>) -> u64) {
        if self.residency != Residency::Messages {
            self.state.contents.spill_delayed(write);
        }
    }

    /// Gives as many entries as possible to `write` in pages, and frees their memory. `write` returns `None` if it has
    /// failed.
    pub fn page_out(
        &mut self,
        activity: Activity,
        mut write: impl FnMut(&[SavedEntry]) -> Option<PagePlace>,
    ) {
        let levels = &self.state.contents.levels;
        if !self.residency.allows_pages() || levels.iter().any(|level| level.parked() > 0) {
            return;
        }
        let page = usize::try_from(self.state.contents.ready.messages / 8)
            .unwrap_or(PAGE_MOST)
            .clamp(SHORT_PAGE, PAGE_MOST);
        let kept = if activity == Activity::Reading { 2 * PAGE_MOST } else { FRONT_LEAST };
        while self.state.contents.mixes_levels
            && let Some(entries) = self.find_mixed_page(page, kept)
            && let Some(place) = write(&entries)
        {
            self.page_made(&entries, place);
        }
        let mut make_pages = |paging: &mut Self, select: &dyn Fn(&Self) -> Vec<SavedEntry>| {
            let mut has_made = false;
            while let Some(entries) = Some(select(paging)).filter(|entries| entries.len() >= PAGE_LEAST)
                && let Some(place) = write(&entries)
            {
                paging.page_made(&entries, place);
                has_made = true;
            }
            has_made
        };
        let end_of_front = |paging: &Self| {
            let front = &paging.state.contents.levels[0];
            let count = usize::try_from(front.ready).unwrap_or(usize::MAX).saturating_sub(kept).min(page);
            let mut entries = paging.pageable(front.iter().rev().take(count));
            entries.reverse();
            entries
        };
        // The front of a stream has only what retention is about to remove.
        if !self.residency.is_log()
            && self.state.contents.split_at_end(kept)
            && make_pages(self, &end_of_front)
        {
            // The entries of these pages will be added again, which needs the dead ones out of the way.
            self.state.contents.levels[0].compact();
        }
        // Dispatch reads the tail while no page precedes it, so its first entries may be delivered.
        if self.state.contents.split
            && (self.residency.is_log() || self.state.contents.stored_pages().next().is_some())
        {
            make_pages(self, &|paging| paging.pageable(paging.state.contents.levels[1].iter().take(page)));
        }
        self.state.contents.page_from = 0;
        self.state
            .contents
            .levels
            .iter_mut()
            .filter(|level| level.is_sparse())
            .for_each(PriorityLevel::compact);
    }
}

impl Contents {
    /// Prepares for pages from the end of the front. Unless there are pages already, the front gets all entries. Returns
    /// false if the queue is too short to keep `kept` entries and to fill a page.
    fn split_at_end(&mut self, kept: usize) -> bool {
        if self.mixes_levels || self.ready.messages < (kept + PAGE_LEAST) as u64 {
            return false;
        }
        if self.stored_pages.is_empty() {
            let tail = self.split.then(|| self.levels.pop()).flatten();
            let [front] = &mut self.levels[..] else { return false };
            tail.into_iter().for_each(|tail| front.append(tail));
            let number = front.number;
            self.levels.reserve_exact(1);
            self.levels.push(PriorityLevel::new(number));
            self.split = true;
        }
        true
    }
}
