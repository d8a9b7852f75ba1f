//! The pages of a queue with priority levels.
//!
//! Each page has all entries of a range of sequences, whatever their levels, so commands and the store treat it like any
//! other page. But the levels advance at different speeds. A page can therefore be loaded from the middle of the list,
//! and entries in memory lie between pages until they fill a page again. With two levels:
//!
//! ```text
//! next of the low level | pages without high entries | next of the high level | pages of both levels | newest
//! ```

use crate::queue::entries::contents::{Contents, EntryIndex, level_index_of};
use crate::queue::entries::pages::StoredPage;
use crate::queue::entries::saved::SavedEntry;

impl Contents {
    #[inline]
    pub(crate) fn has_mixed_pages(&self) -> bool {
        self.mixes_levels && !self.stored_pages.is_empty()
    }

    /// The first page that has entries of the level at this index.
    pub(crate) fn first_page_of(&self, level_index: usize) -> Option<&StoredPage> {
        self.stored_pages.first_of_level(self.levels[level_index].number)
    }

    /// Whether a page has the next entry of the level at this index.
    pub(crate) fn waits_for_page(&mut self, level_index: usize) -> bool {
        let Some(first) = self.first_page_of(level_index).map(|page| page.first) else { return false };
        let level = &mut self.levels[level_index];
        level.next_ready().is_none_or(|place| level.at(place).sequence > first)
    }

    /// The page that has the next entry of a level.
    pub(crate) fn awaited_page(&mut self) -> Option<&StoredPage> {
        if !self.has_mixed_pages() {
            return None;
        }
        let level_index = (0..self.levels.len()).find(|it| self.waits_for_page(*it))?;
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

    /// The number of places in the block of an entry, from its own on, that precede the first page of its level.
    #[inline(never)]
    pub(crate) fn places_before_page(&mut self, entry_index: EntryIndex) -> usize {
        let Some(first) = self.first_page_of(entry_index.level_index).map(|page| page.first) else {
            return usize::MAX;
        };
        self.levels[entry_index.level_index]
            .rest_of_block(entry_index.place)
            .partition_point(|it| it.sequence < first)
    }

    /// Adds a page at its place in the list. Its levels must exist in memory, so that they wait for it.
    pub(crate) fn insert_mixed_page(&mut self, page: StoredPage) {
        page.levels.iter().for_each(|number| _ = level_index_of(&mut self.levels, number));
        self.stored_pages.insert(page);
    }

    /// Puts the entries of a page among those in memory.
    pub(super) fn merge_page(&mut self, entries: &[SavedEntry], is_suspect: bool) {
        let Some(first) = entries.first() else { return };
        let mut by_level: Vec<&SavedEntry> = entries.iter().collect();
        by_level.sort_by_key(|it| it.priority);
        for of_level in by_level.chunk_by(|left, right| left.priority == right.priority) {
            let level_index = level_index_of(&mut self.levels, of_level[0].priority);
            let later = self.levels[level_index].split_off(first.sequence);
            for saved in of_level {
                self.add_saved_to_level(level_index, saved, is_suspect);
            }
            self.levels[level_index].append(later);
        }
    }
}
