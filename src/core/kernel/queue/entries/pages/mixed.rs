//! The pages of a queue with two priority levels.
//!
//! Each page has all entries of a range of sequences, whatever their levels, so commands and the store treat it like any
//! other page. But the levels advance at different speeds. A page can therefore be loaded from the middle of the list,
//! and entries in memory lie between pages until they fill a page again:
//!
//! ```text
//! next of the low level | pages without high entries | next of the high level | pages of both levels | newest
//! ```

use crate::queue::entries::contents::{Contents, EntryIndex, level_index_of};
use crate::queue::entries::pages::StoredPage;
use crate::queue::entries::saved::SavedEntry;

/// The levels in the order of [`Contents::levels`]. While a queue has such pages, it has both.
const LEVELS: [u8; 2] = [1, 0];

impl StoredPage {
    /// Whether some of the entries have this level.
    pub(crate) fn has_level(&self, level: u8) -> bool {
        if level == 0 { self.high < self.messages } else { self.high > 0 }
    }
}

impl Contents {
    #[inline]
    pub(crate) fn has_mixed_pages(&self) -> bool {
        self.mixes_levels && !self.stored_pages.is_empty()
    }

    /// The first page that has entries of the level at this index.
    pub(crate) fn first_page_of(&self, level_index: usize) -> Option<&StoredPage> {
        self.stored_pages.first_of_level(LEVELS[level_index])
    }

    /// Whether a page has the next entry of the level at this index.
    pub(crate) fn waits_for_page(&mut self, level_index: usize) -> bool {
        let Some(first) = self.first_page_of(level_index).map(|page| page.first) else { return false };
        let level = &mut self.levels[level_index];
        level.next_ready().is_none_or(|place| level.at(place).sequence > first)
    }

    /// The page that has the next entry of a level.
    pub(crate) fn awaited_page(&mut self) -> Option<&StoredPage> {
        let level_index = (0..LEVELS.len()).find(|it| self.has_mixed_pages() && self.waits_for_page(*it))?;
        self.first_page_of(level_index)
    }

    /// Whether an entry in memory has to wait for earlier ones of its level that are in a page.
    #[inline]
    pub(crate) fn follows_page(&self, entry_index: EntryIndex) -> bool {
        self.has_mixed_pages()
            && self
                .first_page_of(entry_index.level_index)
                .is_some_and(|it| it.first < self.at(entry_index).sequence)
    }

    /// Adds a page at its place in the list.
    pub(crate) fn insert_mixed_page(&mut self, page: StoredPage) {
        LEVELS.iter().for_each(|number| _ = level_index_of(&mut self.levels, *number));
        self.stored_pages.insert(page);
    }

    /// Puts the entries of a page among those in memory.
    pub(super) fn merge_page(&mut self, entries: &[SavedEntry], is_suspect: bool) {
        let Some(first) = entries.first() else { return };
        for (level_index, number) in LEVELS.into_iter().enumerate() {
            let later = self.levels[level_index].split_off(first.sequence);
            for saved in entries.iter().filter(|it| it.priority.min(1) == number) {
                self.add_saved_to_level(level_index, saved, is_suspect);
            }
            self.levels[level_index].append(later);
        }
    }
}
