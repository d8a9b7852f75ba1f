//! The stored pages of a queue, in order, and the memory that they take.
//!
//! Every step of a queue reads that total, so it is updated as pages are added and removed. Most queues never
//! have a page, and pay one pointer.

use crate::queue::entries::pages::{ReleasedPages, StoredPage};
use std::collections::VecDeque;
use std::ops::{Deref, Range};

#[derive(Debug, Default)]
pub(crate) struct PageList(Option<Box<Pages>>);

#[derive(Debug, Default)]
struct Pages {
    list: VecDeque<StoredPage>,
    bytes: usize,
    /// For each level up to the highest that a page has had, the number of pages at the front that have no entry of it.
    without_level: Vec<usize>,
    released: Option<Box<ReleasedPages>>,
}

impl Deref for PageList {
    type Target = VecDeque<StoredPage>;

    #[inline]
    fn deref(&self) -> &VecDeque<StoredPage> {
        static EMPTY: VecDeque<StoredPage> = VecDeque::new();
        self.0.as_ref().map_or(&EMPTY, |pages| &pages.list)
    }
}

impl PageList {
    pub(crate) fn memory(&self) -> usize {
        self.0.as_ref().map_or(0, |pages| pages.bytes)
    }

    /// What former pages have left in the store.
    pub(crate) fn released(&mut self) -> &mut ReleasedPages {
        self.0.get_or_insert_default().released.get_or_insert_default()
    }

    pub(crate) fn take_released(&mut self) -> Option<Box<ReleasedPages>> {
        self.0.as_mut()?.released.take()
    }

    pub(crate) fn first_of_level(&self, level: u8) -> Option<&StoredPage> {
        self.get(*self.0.as_ref()?.without_level.get(usize::from(level))?)
    }

    /// Adds a page in the order of the sequences.
    pub(crate) fn insert(&mut self, page: StoredPage) {
        let at = self.partition_point(|it| it.last < page.first);
        self.make_room(&page).insert(at, page);
        let Some(Pages { list, without_level, .. }) = self.0.as_deref_mut() else { return };
        let levels = list[at].levels.iter().next_back().map_or(0, |highest| usize::from(highest) + 1);
        without_level.resize(levels.max(without_level.len()), list.len() - 1);
        for (level, count) in (0..=u8::MAX).zip(without_level).filter(|(_, count)| at <= **count) {
            *count = if list[at].levels.contains(level) { at } else { *count + 1 };
        }
    }

    /// The list grows by a quarter, because its unused capacity is in no account.
    fn make_room(&mut self, page: &StoredPage) -> &mut VecDeque<StoredPage> {
        let Pages { list, bytes, .. } = &mut **self.0.get_or_insert_default();
        *bytes += page.memory();
        if list.len() == list.capacity() {
            list.reserve_exact(1 + list.len() / 4);
        }
        list
    }

    pub(crate) fn remove(&mut self, indexes: Range<usize>) -> Vec<StoredPage> {
        let Some(Pages { list, bytes, without_level, .. }) = self.0.as_deref_mut() else { return Vec::new() };
        let removed = list.drain(indexes.clone()).inspect(|page| *bytes -= page.memory()).collect();
        for (level, count) in (0..=u8::MAX).zip(without_level) {
            *count -= indexes.end.min(*count).saturating_sub(indexes.start);
            *count += list.range(*count..).take_while(|page| !page.levels.contains(level)).count();
        }
        removed
    }

    pub(crate) fn edit(&mut self, indexes: Range<usize>, mut edit: impl FnMut(&mut StoredPage)) {
        let Some(Pages { list, bytes, .. }) = self.0.as_deref_mut() else { return };
        for page in list.range_mut(indexes) {
            *bytes -= page.memory();
            edit(page);
            *bytes += page.memory();
        }
    }
}
