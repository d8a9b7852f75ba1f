//! Fairshare: priority levels take turns, and each has a share of messages for its turn.
//!
//! The turn goes from the highest level down to the lowest, then starts again. A level passes it on when it
//! has used its share, or has no messages.

use crate::queue::Queue;
use crate::queue::entries::contents::EntryIndex;
use crate::queue::features::extensions::ExtensionState;
use crate::settings::{Order, QueueSettings};

/// Which level has its turn.
#[derive(Debug)]
pub(crate) struct Fairshare {
    level: u8,
    /// The number of messages that the level has delivered in its turn.
    taken: u32,
    highest: u8,
}

impl Fairshare {
    pub(crate) fn new(settings: &QueueSettings) -> Fairshare {
        let levels = if let Order::Priority { levels } = settings.order { levels } else { 1 };
        let highest = u8::try_from(levels.saturating_sub(1)).unwrap_or(u8::MAX);
        Fairshare { level: highest, taken: 0, highest }
    }

    /// Note that a message of that level was delivered. `share` is the level's share; 0 is no limit.
    fn served(&mut self, level: u8, share: u32) {
        let taken = if level == self.level { self.taken + 1 } else { 1 };
        (self.level, self.taken) = match share {
            0 => (level, 0),
            share if taken < share => (level, taken),
            _ => (level.checked_sub(1).unwrap_or(self.highest), 0),
        };
    }
}

impl ExtensionState {
    pub(crate) fn has_fairshare(&self) -> bool {
        !self.settings.fairshare.is_empty()
    }
}

impl Queue {
    /// The index of the level to try after `tried` others.
    pub(crate) fn level_in_turn(&self, tried: usize) -> usize {
        let Some(extended) = self.extended.as_ref().filter(|extended| extended.has_fairshare()) else {
            return tried;
        };
        let levels = &self.state.contents.levels;
        // The levels are sorted from the highest down. Those above the one in turn come last.
        let first = levels.partition_point(|level| level.number > extended.fairshare.level);
        (first + tried) % levels.len().max(1)
    }

    /// The ready entry to be delivered next.
    pub(crate) fn next_in_turn(&mut self) -> Option<EntryIndex> {
        if self.is_fair() {
            self.state.contents.key_index.iter_mut().for_each(|index| index.end_skipping());
            return self.next_fair();
        }
        if !self.extended.as_ref().is_some_and(|extended| extended.has_fairshare()) {
            return self.state.contents.next_ready();
        }
        (0..self.state.contents.levels.len()).find_map(|tried| {
            let level_index = self.level_in_turn(tried);
            let place = self.state.contents.levels[level_index].next_ready()?;
            Some(EntryIndex { level_index, place })
        })
    }

    /// Note that a message of that level was delivered.
    pub(crate) fn served_level(&mut self, level: u8) {
        if let Some(extended) = self.extended.as_mut().filter(|extended| extended.has_fairshare()) {
            let share = extended.settings.fairshare.get(usize::from(level)).copied().unwrap_or(0);
            extended.fairshare.served(level, share);
        }
    }
}
