//! A hash index from ids to their numbers.
//!
//! With a million ids, nearly every lookup misses the CPU's caches. A general hash table keeps its tags and its values
//! apart, which doubles the misses, and it cannot load a slot ahead of time. This one uses linear probing.

use std::num::NonZeroU32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Slot {
    hash: NonZeroU32,
    number: u32,
}

/// At most three quarters of the slots are used, so every probe ends at an empty one.
#[derive(Debug, Default)]
pub(super) struct IdIndex {
    /// The length is zero or a power of two.
    slots: Vec<Option<Slot>>,
    len: usize,
}

impl IdIndex {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn memory(&self) -> usize {
        size_of_val(&self.slots[..])
    }

    fn wrap(&self, place: usize) -> usize {
        place & self.slots.len().wrapping_sub(1)
    }

    fn home(&self, hash: NonZeroU32) -> usize {
        self.wrap(hash.get() as usize)
    }

    /// The used slots from this place to the next empty one, with their places.
    fn run_from(&self, first: usize) -> impl Iterator<Item = (usize, Slot)> {
        (first..).map(|place| self.wrap(place)).map_while(|place| Some((place, (*self.slots.get(place)?)?)))
    }

    /// Reads the slots of these hashes in one short loop, so that their cache misses overlap.
    pub(super) fn load(&self, hashes: &[NonZeroU32]) {
        let used = hashes.iter().filter(|hash| matches!(self.slots.get(self.home(**hash)), Some(Some(_))));
        std::hint::black_box(used.count());
    }

    /// The numbers that were inserted with this hash.
    pub(super) fn find(&self, hash: NonZeroU32) -> impl Iterator<Item = u32> {
        self.run_from(self.home(hash)).filter(move |(_, slot)| slot.hash == hash).map(|(_, slot)| slot.number)
    }

    pub(super) fn insert(&mut self, hash: NonZeroU32, number: u32) {
        self.len += 1;
        if self.len * 4 > self.slots.len() * 3 {
            let larger = vec![None; (self.slots.len() * 2).max(4)];
            std::mem::replace(&mut self.slots, larger)
                .into_iter()
                .flatten()
                .for_each(|slot| self.place(slot));
        }
        self.place(Slot { hash, number });
    }

    fn place(&mut self, slot: Slot) {
        let home = self.home(slot.hash);
        let empty = self.wrap(home + self.run_from(home).count());
        self.slots[empty] = Some(slot);
    }

    pub(super) fn remove(&mut self, hash: NonZeroU32, number: u32) {
        let found = self.run_from(self.home(hash)).find(|(_, slot)| *slot == Slot { hash, number });
        let Some((mut gap, _)) = found else { return };
        self.len -= 1;
        let mut place = self.wrap(gap + 1);
        // A later slot moves into the gap if its probe passes through there.
        while let Some(slot) = self.slots[place] {
            if self.wrap(place.wrapping_sub(self.home(slot.hash))) >= self.wrap(place.wrapping_sub(gap)) {
                self.slots[gap] = Some(slot);
                gap = place;
            }
            place = self.wrap(place + 1);
        }
        self.slots[gap] = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn it_equals_a_set_when_hashes_collide_and_wrap_around() {
        let (mut index, mut model) = (IdIndex::default(), BTreeSet::new());
        let hash_of =
            |number: u32| NonZeroU32::new((number % 23).wrapping_sub(11)).unwrap_or(NonZeroU32::MIN);
        for step in 0..5000_u64 {
            let number = (xxhash_rust::xxh3::xxh3_64(&step.to_le_bytes()) % (2 + step / 50)) as u32;
            if model.insert(number) {
                index.insert(hash_of(number), number);
            } else {
                model.remove(&number);
                index.remove(hash_of(number), number);
            }
            let found: BTreeSet<u32> = (0..23).flat_map(|class| index.find(hash_of(class))).collect();
            assert_eq!((&found, index.len()), (&model, model.len()));
        }
    }
}
