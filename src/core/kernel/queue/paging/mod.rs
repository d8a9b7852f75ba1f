//! Decides which entries leave memory, and when they return. `entries/pages` has the pages themselves, and
//! `eviction.rs` frees memory on demand.

pub(crate) mod eviction;
mod mixed;

use crate::command::{Command, SequenceRange};
use crate::effect::Effects;
use crate::ids::{Sequence, Time};
use crate::queue::discipline::Residency;
use crate::queue::entries::contents::Contents;
use crate::queue::entries::entry::{Entry, FETCHING, earlier};
use crate::queue::entries::message_memory::release_message;
use crate::queue::entries::pages::{FRONT_LEAST, PAGE_LEAST, PAGE_MOST, PagePlace, StoredPage};
use crate::queue::entries::priority_level::PriorityLevel;
use crate::queue::entries::saved::{SavedEntry, SavedMessage, saved};
use crate::queue::state::State;

/// The entries of a queue, together with what its discipline needs of them in memory.
#[derive(Debug)]
pub struct Paging<'q> {
    pub(super) state: &'q mut State,
    pub(super) residency: Residency,
}

/// For each entry in the front, a queue needs this many bytes of its memory budget.
const BYTES_AN_ENTRY: usize = 1024;

impl Paging<'_> {
    /// Saves these entries, up to the first one that may not go into a page.
    pub(crate) fn pageable<'e>(&self, entries: impl Iterator<Item = &'e Entry>) -> Vec<SavedEntry> {
        let last_accepted = self.last_accepted();
        entries.take_while(|entry| self.is_pageable(entry, last_accepted)).map(saved).collect()
    }

    /// The last entry that a transaction will settle. A replica that begins to lead must find these in memory.
    fn last_accepted(&self) -> Option<Sequence> {
        self.state.parts.iter().flat_map(|(_, part)| &part.accepted).map(|range| range.last).max()
    }

    fn is_pageable(&self, entry: &Entry, last_accepted: Option<Sequence>) -> bool {
        entry.position != 0
            && (entry.priority == 0 || self.state.contents.mixes_levels)
            && entry.is_ready()
            && !entry.has(FETCHING)
            && entry.marked_reason().is_none()
            && Some(entry.sequence) > last_accepted
    }

    /// The number of entries in the front, and in a page.
    fn front_and_page_size(&self) -> Option<(usize, usize)> {
        let budget = self.state.contents.budget?.get();
        let budget = if let Residency::Log { budget } = self.residency { budget } else { budget };
        let front = (budget / BYTES_AN_ENTRY).max(FRONT_LEAST);
        Some((front, (front / 4).clamp(PAGE_LEAST, PAGE_MOST)))
    }

    /// The entries that should leave memory now, if there are any. Give them to the store, then call
    /// [`Paging::page_made`].
    pub fn page_to_make(&mut self) -> Option<Vec<SavedEntry>> {
        if self.state.contents.levels.is_empty() || !self.residency.allows_pages() {
            return None;
        }
        let (front, page) = self.front_and_page_size()?;
        if self.state.contents.mixes_levels {
            return self.mixed_page_to_make(page);
        }
        let contents = &mut self.state.contents;
        if !contents.split && self.residency.is_log() {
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
    /// [`Paging::page_to_make`], or the last ones of the front.
    pub fn page_made(&mut self, entries: &[SavedEntry], place: PagePlace) {
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return };
        let arrivals = self.residency.is_log().then_some((first.expires, last.expires));
        let (first, last) = (first.sequence, last.sequence);
        let mut stored_page = StoredPage {
            first,
            last,
            levels: entries.iter().map(|entry| entry.priority).collect(),
            first_expiry: entries
                .iter()
                .filter(|_| arrivals.is_none())
                .map(|it| it.expires)
                .fold(Time(0), earlier),
            arrivals,
            ..StoredPage::default()
        };
        let contents = &mut self.state.contents;
        for entry in entries {
            if let SavedMessage::Stored { length } = entry.message {
                contents.expiring -= u64::from(entry.expires.0 != 0);
                stored_page.count(entry, length, contents.hash_of(entry, length));
            }
        }
        stored_page.set_place(place);
        let Contents { levels, chunks, shared_bytes, .. } = contents;
        for level in levels {
            level.remove(SequenceRange { first, last }, 0, |_, location| {
                release_message(chunks, shared_bytes, &location)
            });
        }
        if contents.mixes_levels {
            contents.insert_mixed_page(stored_page)
        } else {
            contents.stored_pages.insert(stored_page)
        }
    }

    /// Ask for the first page if the front runs short.
    pub(crate) fn fetch_page(&mut self, has_consumers: bool, effects: &mut Effects) {
        self.state.contents.join();
        let is_awaited = self.state.contents.awaited_page().is_some();
        let contents = &self.state.contents;
        let Some(next) = contents.stored_pages.front().filter(|_| !contents.page_wanted) else { return };
        // A queue without consumers would only load the entries that an eviction has just written.
        let low = match self.front_and_page_size() {
            Some(_) if !has_consumers => FRONT_LEAST as u64,
            Some((_, page)) => next.messages.min(page as u64),
            None => 0,
        };
        let short =
            is_awaited || (contents.split && contents.levels.first().is_none_or(|front| front.ready < low));
        let needs_all = !short && !self.residency.allows_pages();
        effects.allowance.lacks_entries |= needs_all && !effects.allowance.loads_index;
        if short || (needs_all && effects.allowance.loads_index) {
            let front = self.state.page_to_load(next.page).filter(|_| !short).map(|it| it.page);
            effects.page = front.or_else(|| self.state.next_page());
            self.state.contents.page_wanted = effects.page.is_some();
        }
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
        let contents = &mut self.state.contents;
        match *command {
            Command::Activate { ids, .. } => contents.load_delayed_pages(ids, false, read),
            Command::Unschedule { ids } => contents.load_delayed_pages(ids, true, read),
            Command::Settle { ids, .. } | Command::Drop { ids, .. } => {
                contents.load_touched_pages(ids, true, read)
            }
            Command::Requeue { ids, .. }
            | Command::Retry { ids, .. }
            | Command::TxPart { accepted: ids, .. } => contents.load_touched_pages(ids, false, read),
            Command::Redeliver { sequence, .. } => contents.load_entry(sequence, &mut read),
            Command::Annotate { sequence, .. } => {
                contents.load_touched_pages(&[SequenceRange::one(sequence)], false, read)
            }
            Command::Suspect { .. } if self.residency.is_log() => Ok(()),
            Command::Suspect { below } => {
                // A whole page is marked as it is removed: without being read.
                let last = Sequence(below.0.saturating_sub(1));
                contents.load_touched_pages(&[SequenceRange { first: Sequence(0), last }], true, read)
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
}
