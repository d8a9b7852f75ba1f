//! Moves delayed entries between memory and the store, so that memory does not grow with their number.
//!
//! Each replica makes its own [runs](super::runs), and commands name entries only by sequence. A leader loads a page when
//! its first entry is the next to be activated. A replica, or a recovery, loads the first pages of a run until it has the
//! entries of a command.

use super::runs::{PageDelay, StoredRun};
use super::{Schedule, memory_of};
use crate::command::{NewEntry, SequenceRange};
use crate::ids::{Sequence, Time};
use crate::message::Message;
use crate::queue::entries::contents::Contents;
use crate::queue::entries::pages::{PagePlace, StoredPage};
use crate::queue::entries::saved::{SavedEntry, SavedMessage};
use std::ops::Bound::{Excluded, Unbounded};

/// The most entries in a run. A queue with a small memory budget has shorter ones.
const MAX_RUN: usize = 65_536;
const MIN_RUN: usize = 16;
/// The fewest entries in a run that is made because memory is short.
const SHORT_RUN: usize = 256;
/// For each entry of a run, a queue needs this many bytes of its memory budget.
const BYTES_PER_ENTRY: usize = 256;
const PAGES_PER_RUN: usize = 128;
const MIN_PAGE: usize = 4;
/// Entries between two runs form a run of their own if they fill this many pages.
const MIN_PAGES: usize = 4;

/// When delayed entries leave memory.
#[derive(Clone, Copy, Debug)]
pub struct RunRule {
    /// The bytes that the queue may use while the broker has enough memory.
    pub budget: usize,
    /// Whether the delayed messages of all queues take so much memory that a shorter run is made too.
    pub is_short: bool,
}

impl RunRule {
    /// The entries of a run after all others, at least and at most.
    fn lengths(self) -> (usize, usize) {
        let most = (self.budget / BYTES_PER_ENTRY).clamp(MIN_RUN, MAX_RUN);
        (if self.is_short { most.min(SHORT_RUN) } else { most }, most)
    }
}

/// The entries in a page of a run. Each page has a description in memory, and each run may have one page loaded.
fn page_length(run: usize) -> usize {
    (run / PAGES_PER_RUN).max(run.isqrt()).max(MIN_PAGE)
}

impl Schedule {
    /// Consecutive entries for a new run, outside the ranges of the others.
    fn find_run(&self, (least, most): (usize, usize)) -> Option<Vec<SavedEntry>> {
        let (mut after, page) = (Sequence(0), page_length(least));
        for next in self.runs.fronts_from(Sequence(0)).map(Some).chain([None]) {
            let end = next.map_or(Unbounded, |next| Excluded(next.first));
            let needed = if next.is_some() { least.min(MIN_PAGES * page) } else { least };
            let mut streak: Vec<&SavedEntry> = Vec::new();
            for (_, entry) in self.entries.range((Excluded(after), end)) {
                // A recovery lacks a transient entry, and would load a whole run of persistent ones in search of it.
                let is_stored = matches!(entry.message, SavedMessage::Stored { .. });
                let continues = is_stored && streak.last().is_none_or(|it| it.is_spilled == entry.is_spilled);
                if streak.len() == most || (!continues && streak.len() >= needed) {
                    break;
                } else if !continues {
                    streak.clear();
                }
                streak.extend(is_stored.then_some(entry));
            }
            if streak.len() >= needed {
                streak.retain(|entry| self.order.contains(&(entry.due, entry.sequence)));
                if streak.len() > page {
                    return Some(streak.into_iter().cloned().collect());
                }
            }
            after = next?.last;
        }
        None
    }
}

impl Contents {
    /// Takes the first page of the run that ends at `last`. Without `entries`, its messages are released.
    pub(crate) fn take_run_page(
        &mut self,
        last: Sequence,
        entries: Option<&[SavedEntry]>,
    ) -> Option<StoredPage> {
        let schedule = self.schedule.as_mut()?;
        let (page, is_reserved) = schedule.runs.pop(last)?;
        schedule.volume -= page.volume();
        let released = self.stored_pages.released();
        released.pages.push(page.page);
        if entries.is_none() {
            released.messages.extend_from_slice(&page.stored);
            released.total += page.messages;
        }
        let suspect_until = page.delay.map_or(Time(0), |delay| delay.suspect_until);
        for entry in entries.unwrap_or_default() {
            let SavedMessage::Stored { length } = entry.message else { continue };
            let redelivered = entry.redelivered || entry.due <= suspect_until;
            schedule.insert(SavedEntry { redelivered, ..entry.clone() }, length, is_reserved);
        }
        self.schedule.take_if(|schedule| schedule.is_empty());
        Some(page)
    }

    /// The range and the first page of the first run that overlaps a range.
    fn run_in(&self, range: SequenceRange) -> Option<(SequenceRange, u64)> {
        let front = self.schedule.as_ref()?.runs.fronts_from(range.first).next()?;
        (front.first <= range.last && range.first <= range.last)
            .then_some((SequenceRange { first: front.first, last: front.last }, front.page))
    }

    /// Removes the runs that lie wholly in a range.
    pub(crate) fn remove_runs(&mut self, mut range: SequenceRange) {
        while let Some((run, _)) = self.run_in(range) {
            while range.first <= run.first
                && run.last <= range.last
                && self.take_run_page(run.last, None).is_some()
            {}
            range.first = Sequence(run.last.0 + 1);
        }
    }

    /// The pages of all runs. Those of one run are in order.
    pub fn delayed_pages(&self) -> impl Iterator<Item = &StoredPage> {
        self.schedule.iter().flat_map(|schedule| schedule.runs.pages())
    }

    /// The first run of delayed entries whose range ends at this sequence or later.
    #[must_use]
    pub fn run_from(&self, sequence: Sequence) -> Option<StoredRun> {
        self.schedule.as_ref()?.runs.run_from(sequence)
    }

    /// The pages of a run that should leave memory now. Give them to the store, then call [`Contents::run_made`].
    pub(crate) fn plan_run(&mut self, rule: RunRule) -> Option<Vec<Vec<SavedEntry>>> {
        let (schedule, (least, most)) = (self.budget.and(self.schedule.as_mut())?, rule.lengths());
        if schedule.unexamined < least.min(MIN_PAGES * page_length(least)).max(least / 16) {
            return None;
        }
        let Some(mut entries) = schedule.find_run((least, most)) else {
            schedule.unexamined = 0;
            return None;
        };
        let page = page_length(entries.len().max(least));
        entries.sort_by_key(|entry| entry.due);
        entries.chunks_mut(page).for_each(|page| page.sort_unstable_by_key(|entry| entry.sequence));
        Some(entries.chunks(page).map(<[_]>::to_vec).collect())
    }

    /// Removes the entries of [`Queue::run_to_make`] from memory. `places` says where the store has each page.
    pub fn run_made(&mut self, pages: &[Vec<SavedEntry>], places: Vec<PagePlace>) {
        let sequences = || pages.iter().flatten().map(|entry| entry.sequence);
        let (Some(first), Some(last)) = (sequences().min(), sequences().max()) else { return };
        for (entries, place) in pages.iter().zip(places) {
            let first_due = entries.iter().map(|entry| entry.due).min().unwrap_or_default();
            let delay = Some(PageDelay { first_due, suspect_until: Time(0) });
            let mut page = StoredPage { first, last, delay, ..StoredPage::default() };
            entries.iter().for_each(|it| page.count(it, self.size_of_saved(it), self.hash_of_delayed(it)));
            page.set_place(place);
            self.add_run_page(page);
            entries.iter().for_each(|entry| drop(self.take_delayed(entry.sequence)));
        }
    }

    /// Gives the delayed messages that are only in memory to `write`, until it returns the position 0, and frees them.
    pub(crate) fn spill_delayed(&mut self, mut write: impl FnMut(Sequence, &NewEntry<'_>) -> u64) {
        let Some(mut schedule) = self.schedule.take_if(|it| it.first_unstored.is_some()) else { return };
        let first = schedule.first_unstored.take().unwrap_or(Sequence(0));
        for (sequence, entry) in schedule.entries.range_mut(first..).filter(|(_, it)| it.position == 0) {
            let SavedEntry { message: SavedMessage::Here(message), expires, due, priority, .. } = &*entry
            else {
                continue;
            };
            let (message, length) = (Message::view(message), self.size_of_saved(entry));
            let position =
                write(*sequence, &NewEntry { message, expires: *expires, due: *due, priority: *priority });
            if position == 0 {
                schedule.first_unstored = Some(*sequence);
                break;
            }
            schedule.memory -= memory_of(entry);
            (entry.position, entry.is_spilled, entry.message) =
                (position, true, SavedMessage::Stored { length });
            schedule.memory += memory_of(entry);
            schedule.unexamined += 1;
        }
        self.schedule = Some(schedule);
    }

    /// Loads pages until the delayed entries among these are in memory. With `removes`, a run that lies wholly in one
    /// of the ranges is not needed. `read` gives the entries of the page at a position.
    ///
    /// # Errors
    /// Those of `read`.
    pub fn load_delayed_pages<E>(
        &mut self,
        ids: &[SequenceRange],
        removes: bool,
        mut read: impl FnMut(u64) -> Result<Vec<SavedEntry>, E>,
    ) -> Result<(), E> {
        let named = ids
            .iter()
            .map(|it| it.last.0.saturating_sub(it.first.0))
            .fold(ids.len() as u64, u64::saturating_add);
        for mut rest in ids.iter().copied() {
            while let Some((run, _)) = self.run_in(rest) {
                let (first, last) = (rest.first.max(run.first), rest.last.min(run.last));
                let is_removed = removes && (first, last) == (run.first, run.last);
                let (mut loaded, mut page_size) = (0, 0);
                while let Some((_, page)) = self.run_in(run).filter(|_| !is_removed) {
                    // After a long search the whole run is loaded, so that the remaining entries can form a new one.
                    let is_long = loaded > named.saturating_add(2 * page_size);
                    if !is_long && self.delayed_in(first..=last).count() as u64 > last.0 - first.0 {
                        break;
                    }
                    page_size = self.take_run_page(run.last, Some(&read(page)?)).map_or(0, |it| it.messages);
                    loaded += page_size;
                }
                rest.first = Sequence(run.last.0 + 1);
            }
        }
        Ok(())
    }

    /// Asks for the page that has the next entry to activate, if that is due by `time`.
    pub(crate) fn fetch_delayed_page(&mut self, time: Time, request: &mut Option<u64>) {
        let Some(schedule) = self.schedule.as_mut().filter(|it| it.runs.wanted.is_none()) else {
            return;
        };
        if let Some((_, last)) = schedule.blocking_run().filter(|(due, _)| *due <= time) {
            *request = schedule.runs.fronts_from(last).next().map(|page| page.page);
            schedule.runs.wanted = *request;
        }
    }

    /// The last sequence of the run that begins with the page at this position.
    #[must_use]
    pub fn run_beginning_with(&self, page: u64) -> Option<Sequence> {
        let mut fronts = self.schedule.as_ref()?.runs.fronts_from(Sequence(0));
        fronts.find(|front| front.page == page).map(|front| front.last)
    }
}
