//! The delayed entries that only the store has.
//!
//! A run holds entries from one range of sequences, in pages that are ordered by due time. The ranges of runs do not
//! overlap, so a sequence names the only run that can have it. Entries leave a run only with its first page.

use crate::ids::{Sequence, Time};
use crate::queue::entries::pages::{PagePlace, StoredPage};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// What a page of delayed entries has besides the fields of every page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PageDelay {
    /// The due time of its first entry.
    pub first_due: Time,
    /// The entries that were due by this time may have been delivered before a crash.
    pub suspect_until: Time,
}

/// Where the store has the entries of a run. Other delayed entries of the same range may be in memory.
#[derive(Clone, Debug)]
pub struct StoredRun {
    /// The first sequence of the range.
    pub first: Sequence,
    /// The last sequence of the range.
    pub last: Sequence,
    /// The position of each page, and its [`PageDelay::suspect_until`].
    pub pages: Vec<(u64, Time)>,
}

/// Every page has the range of its run as its `first` and `last`.
#[derive(Debug, Default)]
pub(crate) struct Runs {
    /// By the last sequence of their range. None is empty.
    pages: BTreeMap<Sequence, VecDeque<StoredPage>>,
    /// The first due time and the last sequence of each run, except those that a proposed command will remove.
    order: BTreeSet<(Time, Sequence)>,
    memory: usize,
    /// The page that the store is reading.
    pub(crate) wanted: Option<u64>,
}

fn order_of(page: &StoredPage) -> (Time, Sequence) {
    (page.delay.map_or(Time(0), |delay| delay.first_due), page.last)
}

impl Runs {
    pub(in crate::queue::entries) fn is_empty(&self) -> bool {
        self.pages.is_empty()
    }

    pub(in crate::queue::entries) fn memory(&self) -> usize {
        self.memory
    }

    pub(in crate::queue::entries) fn pages(&self) -> impl Iterator<Item = &StoredPage> {
        self.pages.values().flatten()
    }

    /// The first page of each run that ends at this sequence or later.
    pub(in crate::queue::entries) fn fronts_from(
        &self,
        sequence: Sequence,
    ) -> impl Iterator<Item = &StoredPage> {
        self.pages.range(sequence..).filter_map(|(_, pages)| pages.front())
    }

    /// The first run that ends at this sequence or later.
    pub(in crate::queue::entries) fn run_from(&self, sequence: Sequence) -> Option<StoredRun> {
        let (last, pages) = self.pages.range(sequence..).next()?;
        let place = |page: &StoredPage| (page.page, page.delay.map_or(Time(0), |it| it.suspect_until));
        Some(StoredRun { first: pages.front()?.first, last: *last, pages: pages.iter().map(place).collect() })
    }

    /// No entry of a run is activated before one whose due time and sequence are at most these.
    pub(in crate::queue::entries) fn horizon(&self) -> Option<(Time, Sequence)> {
        self.order.first().copied()
    }

    /// Adds the next page of a run.
    pub(in crate::queue::entries) fn push(&mut self, page: StoredPage) {
        let pages = self.pages.entry(page.last).or_default();
        if pages.is_empty() {
            self.order.insert(order_of(&page));
        }
        self.memory += page.memory();
        pages.push_back(page);
    }

    /// Takes the first page of the run that ends at `last`. Also returns whether the run is reserved.
    pub(in crate::queue::entries) fn pop(&mut self, last: Sequence) -> Option<(StoredPage, bool)> {
        let pages = self.pages.get_mut(&last)?;
        let page = pages.pop_front()?;
        let is_reserved = !self.order.remove(&order_of(&page));
        match pages.front() {
            Some(next) => self.order.extend((!is_reserved).then(|| order_of(next))),
            None => drop(self.pages.remove(&last)),
        }
        self.memory -= page.memory();
        self.wanted.take_if(|wanted| *wanted == page.page);
        Some((page, is_reserved))
    }

    /// Reserves all runs for a command, and returns the number of their entries.
    pub(in crate::queue::entries) fn reserve_all(&mut self) -> u64 {
        let runs = std::mem::take(&mut self.order).into_iter().filter_map(|(_, last)| self.pages.get(&last));
        runs.flatten().map(|page| page.messages).sum()
    }

    pub(in crate::queue::entries) fn cancel_reservations(&mut self) {
        (self.order, self.wanted) = (self.fronts_from(Sequence(0)).map(order_of).collect(), None);
    }

    pub(in crate::queue::entries) fn suspect_due(&mut self, time: Time) {
        let delays = self.pages.values_mut().flatten().filter_map(|page| page.delay.as_mut());
        delays.filter(|it| it.first_due <= time).for_each(|it| it.suspect_until = it.suspect_until.max(time));
    }

    /// See [`Contents::page_moved`](crate::queue::Contents::page_moved).
    pub(in crate::queue::entries) fn page_moved(&mut self, from: u64, to: PagePlace) -> bool {
        let Some(page) = self.pages.values_mut().flatten().find(|page| page.page == from) else {
            return false;
        };
        self.memory -= page.memory();
        page.set_place(to);
        self.memory += page.memory();
        true
    }
}
