//! Decides which of a stream's oldest messages are removed. Whole pages are removed without being read.

use crate::ids::{Sequence, Time};
use crate::queue::entries::contents::Contents;
use crate::queue::entries::priority_level::PriorityLevel;
use crate::settings::Limits;

/// The most pages that one command removes. A replica whose pages end elsewhere loads them all to apply it.
const MAX_PAGES: usize = 16;
/// Milliseconds by which the removal of old messages is postponed, so that one command removes many.
const SLACK: u64 = 250;

/// The next removal.
#[derive(Debug, Default)]
pub(super) struct Trim {
    /// The last sequence to remove.
    pub(super) last: Sequence,
    pub(super) messages: u64,
    /// Whether a part of the first remaining page has to be removed, for which it must be loaded.
    pub(super) needs_page: bool,
    /// When the next removal is due.
    pub(super) next_at: Option<Time>,
}

struct Planner {
    /// The bytes by which the stream exceeds its limit.
    excess: Option<u64>,
    max_age: Option<u64>,
    now: Time,
    trim: Trim,
}

/// The first sequence that is not removed, or `end` if the stream is empty.
pub(super) fn oldest(contents: &Contents, end: Sequence) -> Sequence {
    super::reading::first_from(contents, Sequence(0)).map_or(end, |(first, _)| first)
}

pub(super) fn plan(contents: &Contents, limits: &Limits, now: Time) -> Trim {
    let retention = limits.retention.as_deref().copied().unwrap_or_default();

    let excess = limits.kept_bytes().and_then(|most| contents.ready.bytes.checked_sub(most));
    let mut planner = Planner { excess, max_age: retention.max_age, now, trim: Trim::default() };
    let (front, tail) = contents.levels.split_at(usize::from(contents.split).min(contents.levels.len()));
    if planner.take_entries(front) && planner.take_pages(contents) {
        planner.take_entries(tail);
    }
    planner.trim
}

impl Planner {
    fn end_of(&self, arrival: Time) -> Option<Time> {
        self.max_age.map(|age| arrival.after_milliseconds(age))
    }

    fn has_aged(&self, arrival: Time) -> bool {
        self.end_of(arrival).is_some_and(|end| end <= self.now)
    }

    /// Removes messages if the newest of them is too old, or if the stream stays at its limit without them.
    fn take(&mut self, last: Sequence, (messages, bytes): (u64, u64), arrival: Time) -> bool {
        let rest = self.excess.and_then(|excess| excess.checked_sub(bytes));
        let is_taken = rest.is_some() || self.has_aged(arrival);
        if is_taken {
            (self.excess, self.trim.last) = (rest, last);
            self.trim.messages += messages;
        }
        is_taken
    }

    fn stop_at(&mut self, arrival: Time) -> bool {
        self.trim.next_at = self.end_of(arrival).map(|end| end.after_milliseconds(SLACK));
        false
    }

    /// Returns true if all entries are removed.
    fn take_entries(&mut self, levels: &[PriorityLevel]) -> bool {
        let mut entries = levels.iter().flat_map(PriorityLevel::iter);
        let kept = entries.find(|entry| !self.take(entry.sequence, (1, entry.size.into()), entry.expires));
        kept.is_none_or(|entry| self.stop_at(entry.expires))
    }

    /// Returns true if all pages are removed.
    fn take_pages(&mut self, contents: &Contents) -> bool {
        for (index, page) in contents.stored_pages.iter().enumerate() {
            let (first, last) = page.arrivals.unwrap_or_default();
            if index == MAX_PAGES {
                self.trim.next_at = Some(self.now);
                return false;
            }
            if !self.take(page.last, (page.messages, page.bytes), last) {
                self.trim.needs_page = self.excess.is_some_and(|excess| excess > 0) || self.has_aged(first);
                return !self.trim.needs_page && self.stop_at(first);
            }
        }
        true
    }
}
