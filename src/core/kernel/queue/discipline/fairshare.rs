//! Fairshare: priority levels take turns, and each has a share of messages for its turn.
//!
//! The turn goes from the highest level down to the lowest, then starts again. A level passes it on when it
//! has used its share, or has no messages.

use crate::queue::entries::priority_level::PriorityLevel;
use crate::settings::{Order, QueueSettings};

/// Which level has its turn.
#[derive(Debug)]
pub(crate) struct Fairshare {
    level: u8,
    /// The number of messages that the level has delivered in its turn.
    taken: u32,
    highest: u8,
    /// The share of each level; 0 is no limit.
    shares: Box<[u32]>,
}

impl Fairshare {
    /// `None` if a higher level always comes first.
    pub(crate) fn new(settings: &QueueSettings) -> Option<Fairshare> {
        let shares = &settings.extensions.as_ref()?.fairshare[..];
        let levels = if let Order::Priority { levels } = settings.order { levels } else { 1 };
        let highest = u8::try_from(levels.saturating_sub(1)).unwrap_or(u8::MAX);
        (!shares.is_empty()).then(|| Fairshare { level: highest, taken: 0, highest, shares: shares.into() })
    }

    /// Note that a message of that level was delivered.
    pub(super) fn served(&mut self, level: u8) {
        let taken = if level == self.level { self.taken + 1 } else { 1 };
        (self.level, self.taken) = match self.shares.get(usize::from(level)).copied().unwrap_or(0) {
            0 => (level, 0),
            share if taken < share => (level, taken),
            _ => (level.checked_sub(1).unwrap_or(self.highest), 0),
        };
    }

    /// The index of the level to try after `tried` others.
    pub(super) fn level_in_turn(&self, levels: &[PriorityLevel], tried: usize) -> usize {
        // The levels are sorted from the highest down. Those above the one in turn come last.
        (levels.partition_point(|level| level.number > self.level) + tried) % levels.len().max(1)
    }
}
