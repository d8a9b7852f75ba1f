//! Chooses the pages of a queue with priority levels. `entries/pages/mixed.rs` explains them.

use crate::queue::entries::pages::PAGE_LEAST;
use crate::queue::entries::saved::{SavedEntry, saved};
use crate::queue::paging::Paging;

impl Paging<'_> {
    /// The next page of this size. The search reads all entries in memory, so it waits until half a page more are there.
    pub(super) fn mixed_page_to_make(&mut self, size: usize) -> Option<Vec<SavedEntry>> {
        let contents = &mut self.state.contents;
        let ready = contents.levels.iter().map(|level| level.ready).sum::<u64>();
        let next_search = u32::try_from(ready + size as u64 / 2).unwrap_or(u32::MAX);
        contents.page_from = contents.page_from.min(next_search);
        if ready < u64::from(contents.page_from).max(4 * size as u64) {
            return None;
        }
        let page = self.find_mixed_page(size, 2 * size);
        if page.is_none() {
            self.state.contents.page_from = next_search;
        }
        page
    }

    /// Up to `size` consecutive entries that can leave memory. The next `kept` sequences of each level stay.
    pub(super) fn find_mixed_page(&mut self, size: usize, kept: usize) -> Option<Vec<SavedEntry>> {
        let levels = self.state.contents.levels.iter_mut();
        let heads: Vec<u64> =
            levels.filter_map(|it| it.next_ready().map(|place| it.at(place).sequence.0)).collect();
        let (contents, mut page_index) = (&self.state.contents, 0);
        let last_accepted = self.last_accepted();
        let mut page = Vec::new();
        for entry in contents.in_order() {
            let pages =
                contents.stored_pages.range(page_index..).take_while(|it| it.last < entry.sequence).count();
            page_index += pages;
            let is_next = heads.iter().any(|head| (*head..head + kept as u64).contains(&entry.sequence.0));
            let stays = is_next || !self.is_pageable(entry, last_accepted);
            if pages > 0 || stays {
                if page.len() >= PAGE_LEAST {
                    return Some(page);
                }
                page.clear();
            }
            page.extend((!stays).then(|| saved(entry)));
            if page.len() == size {
                return Some(page);
            }
        }
        None
    }
}
