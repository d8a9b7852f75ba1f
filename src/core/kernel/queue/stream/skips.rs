//! Counts the offsets that consumers miss, as soon as retention removes them.

use crate::ids::Sequence;
use std::collections::BTreeMap;
use std::ops::Range;

/// The number of removed offsets that a consumer at `position` had not got to.
fn missed(removed: &Range<Sequence>, position: Sequence) -> u64 {
    removed.end.0.saturating_sub(position.max(removed.start).0)
}

/// What one reader has missed.
#[derive(Debug, Default)]
pub(super) struct Skips {
    pub(super) count: u64,
    /// The removed offsets that the reader has asked for. They count when it is first served, because a stored offset
    /// or its position under an earlier leader can replace the request until then.
    requested: u64,
    /// The removals that are not counted yet, because a read in flight may still return their messages.
    removed: Option<Range<Sequence>>,
}

impl Skips {
    /// For a reader that asks for `position`, in a stream that begins at `oldest`.
    pub(super) fn requesting(position: Sequence, oldest: Sequence) -> Skips {
        Skips { requested: oldest.0.saturating_sub(position.0), ..Skips::default() }
    }

    /// For a reader that continues at `position`. The stream has already counted what was removed from there on.
    pub(super) fn continuing(position: Sequence, oldest: Sequence) -> Skips {
        Skips { count: oldest.0.saturating_sub(position.0), ..Skips::default() }
    }

    pub(super) fn note_removal(&mut self, removed: &Range<Sequence>) {
        self.removed.get_or_insert_with(|| removed.clone()).end = removed.end;
    }

    /// Counts the noted removals from `position` on, and returns their number.
    pub(super) fn count_removed(&mut self, position: Sequence) -> u64 {
        let count = self.removed.take().map_or(0, |removed| missed(&removed, position));
        self.count += count;
        count
    }

    /// Counts the removed offsets that the reader has asked for, and returns their number.
    pub(super) fn count_requested(&mut self) -> u64 {
        self.count += self.requested;
        std::mem::take(&mut self.requested)
    }
}

/// For each position, the number of stored offsets without a consumer. A full stream removes messages at every
/// publish, which must not visit thousands of names.
#[derive(Debug)]
pub(super) struct IdleOffsets(BTreeMap<Sequence, u64>);

impl IdleOffsets {
    pub(super) fn new(positions: impl Iterator<Item = Sequence>) -> IdleOffsets {
        let mut counts = BTreeMap::new();
        positions.for_each(|position| *counts.entry(position).or_default() += 1);
        IdleOffsets(counts)
    }

    /// Moves the positions past a removal, and returns the sum of what they have missed.
    pub(super) fn count_removed(&mut self, removed: &Range<Sequence>) -> u64 {
        let mut count = 0_u64;
        while let Some(first) = self.0.first_entry().filter(|first| *first.key() < removed.end) {
            let (position, names) = first.remove_entry();
            count = count.saturating_add(names.saturating_mul(missed(removed, position)));
            *self.0.entry(removed.end).or_default() += names;
        }
        count
    }
}
