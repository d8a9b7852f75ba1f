//! The ids of the messages that a queue has stored. Forgetting an id can cause a duplicate, but never a loss.

use super::id_index::IdIndex;
use crate::command::SequenceRange;
use crate::command::deduplication::{Id, KnownId};
use crate::ids::Sequence;
use std::collections::VecDeque;
use std::num::NonZeroU32;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The list is rebuilt when it has this many more forgotten ids than remembered ones.
const MAX_EXCESS: usize = 1024;

/// Ids in the order of their sequences, with an index by digest.
#[derive(Debug, Default)]
pub(super) struct KnownIds {
    /// The first id is never a forgotten one.
    list: VecDeque<KnownId>,
    /// The number of the first id in the list. Numbers wrap around.
    first: u32,
    /// The numbers of the ids that are not forgotten.
    index: IdIndex,
    /// The time of the first publish. Without it, a publisher could choose ids that collide in the index.
    seed: u64,
}

fn hash(id: Id, seed: u64) -> NonZeroU32 {
    NonZeroU32::new(xxh3_64_with_seed(&id.digest().to_le_bytes(), seed) as u32).unwrap_or(NonZeroU32::MIN)
}

impl KnownIds {
    pub(super) fn len(&self) -> usize {
        self.index.len()
    }

    pub(super) fn oldest(&self) -> Option<&KnownId> {
        self.list.front()
    }

    pub(super) fn newest(&self) -> Option<&KnownId> {
        self.list.back()
    }

    fn place_of(&self, id: Id) -> Option<usize> {
        let mut places =
            self.index.find(hash(id, self.seed)).map(|number| number.wrapping_sub(self.first) as usize);
        places.find(|place| self.list[*place].id().digest() == id.digest())
    }

    /// Brings the index's slots into the CPU's cache: those of these ids, and those of the ids that they will displace.
    pub(super) fn prepare(&self, ids: &[Option<Id>]) {
        let oldest = self.list.iter().take(ids.len()).map(KnownId::id);
        let hashes: Vec<_> =
            ids.iter().flatten().copied().chain(oldest).map(|id| hash(id, self.seed)).collect();
        self.index.load(&hashes);
    }

    pub(super) fn get(&self, id: Id) -> Option<&KnownId> {
        self.list.get(self.place_of(id)?)
    }

    /// Adds the id of the newest entry. It replaces an earlier id with the same digest.
    pub(super) fn push(&mut self, known: KnownId) {
        if let Some(place) = self.place_of(known.id()) {
            self.forget_at(place);
            self.drop_forgotten();
        }
        if self.list.is_empty() {
            self.seed = known.published().0;
        }
        self.index.insert(hash(known.id(), self.seed), self.first.wrapping_add(self.list.len() as u32));
        self.list.push_back(known);
    }

    pub(super) fn forget_oldest(&mut self) {
        if !self.list.is_empty() {
            self.forget_at(0);
            self.drop_forgotten();
        }
    }

    fn place_from(&self, sequence: Sequence) -> usize {
        self.list.partition_point(|known| known.sequence() < sequence)
    }

    /// The ids of the entries from this sequence on.
    pub(super) fn starting_at(&self, sequence: Sequence) -> impl Iterator<Item = &KnownId> {
        self.list.range(self.place_from(sequence)..).filter(|known| !known.is_forgotten())
    }

    pub(super) fn of_entry(&self, sequence: Sequence) -> Option<&KnownId> {
        self.list.get(self.place_from(sequence)).filter(|it| it.sequence() == sequence && !it.is_forgotten())
    }

    /// Forgets the ids of those entries in the ranges that `is_removed` selects.
    pub(super) fn forget_entries(&mut self, ids: &[SequenceRange], is_removed: impl Fn(Sequence) -> bool) {
        for range in ids {
            for place in self.place_from(range.first)..self.list.len() {
                let known = &self.list[place];
                if known.sequence() > range.last {
                    break;
                }
                if !known.is_forgotten() && is_removed(known.sequence()) {
                    self.forget_at(place);
                }
            }
        }
        self.drop_forgotten();
    }

    fn forget_at(&mut self, place: usize) {
        let (known, number) = (&mut self.list[place], self.first.wrapping_add(place as u32));
        known.forget();
        self.index.remove(hash(known.id(), self.seed), number);
    }

    fn drop_forgotten(&mut self) {
        while self.list.pop_front_if(|known| known.is_forgotten()).is_some() {
            self.first = self.first.wrapping_add(1);
        }
        let is_oversized = self.list.capacity() > 4 * self.list.len() + MAX_EXCESS;
        if is_oversized || self.list.len() > 2 * self.index.len() + MAX_EXCESS {
            let list = std::mem::take(self).list;
            list.into_iter().filter(|known| !known.is_forgotten()).for_each(|known| self.push(known));
        }
    }

    pub(super) fn memory(&self) -> usize {
        self.list.capacity() * size_of::<KnownId>() + self.index.memory()
    }
}
