//! Finds the oldest entries of a queue, from which the engine estimates the age of its messages.

use super::Queue;
use crate::ids::Sequence;

impl Queue {
    /// The lowest sequence of any entry, including those that consumers hold. `None` if the queue is empty.
    #[must_use]
    pub fn oldest_sequence(&self) -> Option<Sequence> {
        let contents = &self.state.contents;
        let loaded = contents.levels.iter().filter_map(|level| Some(level.iter().next()?.sequence));
        loaded.chain(contents.stored_pages.front().map(|page| page.first)).min()
    }

    /// The lowest sequence of a ready entry of any priority. No stored page is read.
    pub fn oldest_ready_sequence(&mut self) -> Option<Sequence> {
        let contents = &mut self.state.contents;
        let stored = contents.stored_pages.front().map(|page| page.first);
        // The level after the stored pages has only newer entries.
        let levels = contents.levels.iter_mut().take(if stored.is_some() { 1 } else { usize::MAX });
        levels
            .filter_map(|level| level.next_ready().map(|place| level.at(place).sequence))
            .chain(stored)
            .min()
    }
}
