//! Finds a queue's entries by their sequences, without loading pages into the queue.

use crate::store::Store;
use fairlead_journal::ReadError;
use fairlead_kernel::Sequence;
use fairlead_kernel::queue::{Queue, SavedEntry, StoredPage};
use std::collections::BTreeMap;

/// The first and the last sequence of each range, in ascending order.
pub(crate) type Ranges = [(Sequence, Sequence)];

fn overlaps(ranges: &Ranges, first: Sequence, last: Sequence) -> bool {
    ranges.get(ranges.partition_point(|range| range.1 < first)).is_some_and(|range| range.0 <= last)
}

/// The description of the page at this position, whether its entries are ready or delayed.
pub(super) fn find_page(queue: &Queue, position: u64) -> Option<&StoredPage> {
    queue.contents().stored_pages().chain(queue.contents().delayed_pages()).find(|page| page.page == position)
}

/// Whether a queue still has the page at this position.
pub(crate) fn has_page(queue: &Queue, position: u64) -> bool {
    find_page(queue, position).is_some()
}

/// Where a queue has the entries of some ranges. It is taken under the queue's lock, and read without it.
pub(crate) struct Index<'r> {
    ranges: &'r Ranges,
    in_memory: Vec<SavedEntry>,
    pages: Vec<StoredPage>,
}

/// The entries of some ranges.
#[derive(Default)]
pub(crate) struct Listing {
    pub(crate) entries: BTreeMap<Sequence, SavedEntry>,
    /// Why pages could not be read.
    pub(crate) errors: Vec<ReadError>,
}

impl<'r> Index<'r> {
    pub(crate) fn of(queue: &Queue, ranges: &'r Ranges) -> Index<'r> {
        let pages = queue.contents().stored_pages().chain(queue.contents().delayed_pages());
        Index {
            ranges,
            in_memory: queue
                .contents()
                .stored_entries()
                .filter(|it| overlaps(ranges, it.sequence, it.sequence))
                .collect(),
            pages: pages.filter(|page| overlaps(ranges, page.first, page.last)).cloned().collect(),
        }
    }

    /// This blocks while the pages are read.
    pub(crate) fn read(self, store: &Store) -> Listing {
        let mut listing = Listing::default();
        listing.entries.extend(self.in_memory.into_iter().map(|entry| (entry.sequence, entry)));
        for page in self.pages {
            let entries = store.read_page(page.page).map_err(|error| listing.errors.push(error));
            for mut entry in entries.unwrap_or_default().entries {
                entry.redelivered |=
                    page.redelivered || page.delay.is_some_and(|it| entry.due <= it.suspect_until);
                if overlaps(self.ranges, entry.sequence, entry.sequence) {
                    listing.entries.insert(entry.sequence, entry);
                }
            }
        }
        listing
    }
}
