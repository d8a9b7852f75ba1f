//! The origin ids of the messages that a queue has stored, as ranges of sequences. Forgetting an id can cause a
//! duplicate, but never a loss.

use crate::ids::{Generation, OriginId, Sequence};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// These two limits keep a snapshot below 1 MiB.
const MAX_RANGES: usize = 32_768;
const MAX_GENERATIONS: usize = 4096;
/// A generation keeps this many ranges even below its floor, for copies that arrive late over an abandoned connection.
const MIN_RANGES: usize = 64;
/// Estimates of the memory in bytes, including the free space in the maps.
const RANGE_BYTES: usize = 36;
const GENERATION_BYTES: usize = 256;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Sequences {
    /// The first and the last sequence of each range. Ranges neither overlap nor touch.
    ranges: BTreeMap<u64, u64>,
    /// This queue's own sequence of the newest message, which orders the generations by age.
    newest: u64,
}

impl Sequences {
    fn contains(&self, sequence: u64) -> bool {
        self.ranges.range(..=sequence).next_back().is_some_and(|(_, last)| sequence <= *last)
    }

    fn insert(&mut self, sequence: u64) {
        let end = sequence.checked_add(1).and_then(|next| self.ranges.remove(&next)).unwrap_or(sequence);
        match self.ranges.range_mut(..=sequence).next_back() {
            Some((_, last)) if last.saturating_add(1) >= sequence => *last = end.max(*last),
            _ => _ = self.ranges.insert(sequence, end),
        }
    }

    fn forget_below(&mut self, floor: u64, kept: usize) {
        while self.ranges.len() > kept && self.ranges.first_key_value().is_some_and(|(_, last)| *last < floor)
        {
            self.ranges.pop_first();
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredIds {
    generations: BTreeMap<Generation, Sequences>,
    /// The number of ranges in all generations.
    ranges: usize,
}

impl StoredIds {
    pub(crate) fn contains(&self, id: OriginId) -> bool {
        self.generations.get(&id.generation).is_some_and(|sequences| sequences.contains(id.sequence.0))
    }

    /// Adds the id of the entry that has the sequence `own` in this queue.
    pub(crate) fn insert(&mut self, id: OriginId, own: Sequence) {
        let sequences = self.generations.entry(id.generation).or_default();
        let others = self.ranges.saturating_sub(sequences.ranges.len());
        if id.generation.is_ordered() {
            let last = sequences.ranges.entry(0).or_default();
            *last = id.sequence.0.max(*last);
        } else {
            sequences.forget_below(id.floor.0, MIN_RANGES);
            sequences.insert(id.sequence.0);
        }
        (sequences.newest, self.ranges) = (own.0, others + sequences.ranges.len());
        if self.ranges > MAX_RANGES || self.generations.len() > MAX_GENERATIONS {
            self.shrink();
        }
    }

    /// Frees a quarter of both limits, so that this is rare. The generations that were unused longest go first.
    #[cold]
    fn shrink(&mut self) {
        let mut by_age: Vec<_> = std::mem::take(&mut self.generations).into_iter().collect();
        by_age.sort_by_key(|(_, sequences)| sequences.newest);
        self.ranges = 0;
        for (generation, mut sequences) in by_age.into_iter().rev().take(MAX_GENERATIONS / 4 * 3) {
            // Every generation keeps its last range, which is all that most of them have.
            sequences.forget_below(u64::MAX, (MAX_RANGES / 4 * 3).saturating_sub(self.ranges).max(1));
            self.ranges += sequences.ranges.len();
            self.generations.insert(generation, sequences);
        }
    }

    pub(crate) fn memory(&self) -> usize {
        self.ranges.min(MAX_RANGES) * RANGE_BYTES + self.generations.len() * GENERATION_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn id(generation: u64, sequence: u64, floor: u64) -> OriginId {
        OriginId {
            generation: Generation(generation, 0),
            sequence: Sequence(sequence),
            floor: Sequence(floor),
        }
    }

    #[test]
    fn an_ordered_id_covers_all_lower_ones() {
        let ordered = |sequence| OriginId { generation: Generation(1, 2).ordered(), ..id(0, sequence, 0) };
        let mut stored = StoredIds::default();
        stored.insert(ordered(3), Sequence(1));
        stored.insert(ordered(7), Sequence(2));
        assert_eq!(
            ([5, 7, 8].map(|it| stored.contains(ordered(it))), stored.ranges),
            ([true, true, false], 1)
        );
    }

    #[test]
    fn exactly_the_inserted_ids_are_known() {
        let (mut stored, mut model) = (StoredIds::default(), BTreeSet::new());
        let sequences = || (0..202_u64).map(|step| (step * 37 % 101).wrapping_sub(50));
        for sequence in sequences() {
            stored.insert(id(1, sequence, 0), Sequence(1));
            model.insert(sequence);
            assert!(sequences().all(|other| stored.contains(id(1, other, 0)) == model.contains(&other)));
        }
        assert_eq!((stored.ranges, stored.contains(id(2, 1, 0))), (2, false));
    }

    #[test]
    fn the_floor_and_the_limits_forget_the_oldest_ids() {
        let mut stored = StoredIds::default();
        (100..1000).for_each(|step| stored.insert(id(0, 2 * step, 2 * step - 200), Sequence(step)));
        assert_eq!((stored.ranges, stored.contains(id(0, 1798, 0))), (101, true));
        for step in 1000..100_000 {
            let newest = if step < 80_000 { id(1, 2 * step, 0) } else { id(step, 1, 0) };
            stored.insert(newest, Sequence(step));
            assert!(
                stored.contains(newest)
                    && stored.ranges <= MAX_RANGES
                    && stored.generations.len() <= MAX_GENERATIONS
            );
            assert!(step >= 80_000 || stored.contains(id(0, 1998, 0)));
        }
    }
}
