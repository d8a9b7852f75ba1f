//! The entries of one priority level in the order of their sequences.
//!
//! Entries are stored in blocks, and a block is freed when all its entries are dead. Dispatch reads at a
//! cursor. A ready entry before the cursor is listed in one of two sets: `passed` if it came back or is worth
//! another try, `parked` if no consumer may have it for now. So the next ready entry is found without a
//! search, and a returned entry comes before all that were never delivered.

use super::block::{BLOCK_CAPACITY, Block};
use super::entry::{Entry, MessageLocation};
use crate::command::SequenceRange;
use crate::ids::Sequence;
use crate::queue::entries::sequence_set::SequenceSet;
use std::collections::{BTreeSet, VecDeque};

/// The place of an entry within its level. It is valid until the next entry is pushed or removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    block: usize,
    index: usize,
}

/// One priority level. A queue that is split has two of the same number: its front and its tail.
#[derive(Debug, Default)]
pub(crate) struct PriorityLevel {
    /// The priority of the entries.
    pub(crate) number: u8,
    /// The number of ready entries.
    pub(crate) ready: u64,
    /// Ready entries before the cursor that dispatch tries next.
    pub(crate) passed: BTreeSet<Sequence>,
    /// Ready entries that dispatch does not try until they are woken.
    pub(crate) parked: SequenceSet,
    blocks: VecDeque<Block>,
    /// The number of the front block.
    first_block: u64,
    /// The number of a block, and an index in it.
    cursor: (u64, usize),
    /// Where the last search ended. Settlements mostly ask for the entry behind it.
    hint: (usize, usize),
    /// Bytes allocated for entries.
    allocated: usize,
}

impl PriorityLevel {
    pub(crate) fn new(number: u8) -> Self {
        PriorityLevel { number, ..PriorityLevel::default() }
    }

    /// Whether no entry is alive.
    pub(crate) fn is_empty(&self) -> bool {
        self.blocks.iter().all(|block| block.live == 0)
    }

    /// Add a ready entry at the end. Its sequence is higher than all others.
    #[inline(always)]
    pub(crate) fn push(&mut self, entry: Entry) -> &mut Entry {
        self.ready += 1;
        self.open_block(entry.sequence).push(entry)
    }

    /// The last block, with room for an entry that has this sequence.
    #[inline]
    fn open_block(&mut self, sequence: Sequence) -> &mut Block {
        if self.blocks.back().is_none_or(|block| block.entries.len() == block.entries.capacity()) {
            self.make_room(sequence);
        }
        let last = self.blocks.len() - 1;
        &mut self.blocks[last]
    }

    #[inline]
    pub(crate) fn at(&self, place: Place) -> &Entry {
        &self.blocks[place.block].entries[place.index]
    }

    #[inline]
    pub(crate) fn at_mut(&mut self, place: Place) -> &mut Entry {
        &mut self.blocks[place.block].entries[place.index]
    }

    /// The living entry with that sequence.
    #[inline]
    pub(crate) fn find(&mut self, sequence: Sequence) -> Option<Place> {
        let place = self.first_at(sequence)?;
        let entry = self.at(place);
        if entry.sequence != sequence || !entry.is_live() {
            return None;
        }
        self.hint = (place.block, place.index + 1);
        Some(place)
    }

    /// The first entry, dead or alive, with that sequence or a higher one.
    fn lower_bound(&self, sequence: Sequence) -> Option<Place> {
        let mut block = 0;
        if self.blocks.front()?.last < sequence {
            block = self.blocks.partition_point(|block| block.last < sequence);
        }
        while self.blocks.get(block)?.entries.is_empty() {
            block += 1;
        }
        Some(Place { block, index: self.blocks[block].index_of(sequence) })
    }

    /// The first living entry with that sequence or a higher one. Fast if it follows the entry that was found
    /// last.
    #[inline]
    pub(crate) fn find_next(&mut self, sequence: Sequence) -> Option<Place> {
        match self.find(sequence) {
            Some(place) => Some(place),
            None => {
                let place = self.find_from(sequence)?;
                self.hint = (place.block, place.index + 1);
                Some(place)
            }
        }
    }

    /// The first living entry with that sequence or a higher one.
    pub(crate) fn find_from(&self, sequence: Sequence) -> Option<Place> {
        let place = self.lower_bound(sequence)?;
        if self.at(place).is_live() { Some(place) } else { self.next_live(place) }
    }

    /// The next living entry behind `place`.
    pub(crate) fn next_live(&self, place: Place) -> Option<Place> {
        let mut index = place.index + 1;
        for (block, Block { entries, .. }) in self.blocks.iter().enumerate().skip(place.block) {
            while let Some(entry) = entries.get(index) {
                if entry.is_live() {
                    return Some(Place { block, index });
                }
                index += 1;
            }
            index = 0;
        }
        None
    }

    /// The first ready entry with that sequence or a higher one. Entries before the cursor that are not ready
    /// are skipped without reading them.
    pub(crate) fn next_ready_from(&mut self, sequence: Sequence) -> Option<Place> {
        if self.ready == 0 {
            return None;
        }
        let passed = self.passed.range(sequence..).next().copied();
        let passed = passed.into_iter().chain(self.parked.starting_at(sequence).next()).min();
        let mut beyond = self.ready_at_cursor();
        if beyond.is_some_and(|place| self.at(place).sequence < sequence) {
            beyond = self.find_from(sequence);
            while let Some(place) = beyond.filter(|place| !self.at(*place).is_ready()) {
                beyond = self.next_live(place);
            }
        }
        match (passed, beyond) {
            (Some(passed), Some(place)) if self.at(place).sequence < passed => beyond,
            (Some(passed), _) => self.find(passed),
            (None, _) => beyond,
        }
    }

    /// The first ready entry, parked or not.
    #[inline]
    pub(crate) fn next_ready(&mut self) -> Option<Place> {
        if self.ready == 0 {
            return None;
        }
        if let Some(first) = self.passed.first().copied() {
            let parked = self.parked.first().unwrap_or(first);
            return self.find(first.min(parked));
        }
        if let Some(first) = self.parked.first() {
            return self.find(first);
        }
        self.ready_at_cursor()
    }

    /// The first ready entry that is not parked.
    pub(crate) fn next_to_try(&mut self) -> Option<Place> {
        match self.passed.first().copied() {
            Some(first) => self.find(first),
            None => self.ready_at_cursor(),
        }
    }

    /// The number of parked entries.
    pub(crate) fn parked(&self) -> usize {
        self.parked.len()
    }

    /// Have dispatch try a parked entry again. False if the entry is not parked.
    pub(crate) fn wake(&mut self, sequence: Sequence) -> bool {
        self.parked.remove(sequence) && self.passed.insert(sequence)
    }

    /// Have dispatch try all parked entries again.
    pub(crate) fn wake_all(&mut self) {
        self.passed.append(&mut std::mem::take(&mut self.parked).starting_at(Sequence(0)).collect());
    }

    /// Remove an entry from `passed` or `parked`.
    #[inline]
    fn unlist(&mut self, sequence: Sequence) {
        if !self.passed.remove(&sequence) {
            self.parked.remove(sequence);
        }
    }

    /// The first ready entry at the cursor or behind it. The cursor moves there.
    #[inline]
    pub(crate) fn ready_at_cursor(&mut self) -> Option<Place> {
        let (number, mut index) = self.cursor;
        let mut block = usize::try_from(number.saturating_sub(self.first_block)).unwrap_or(usize::MAX);
        while let Some(found) = self.blocks.get(block) {
            while let Some(entry) = found.entries.get(index) {
                if entry.is_ready() {
                    self.cursor = (self.first_block + block as u64, index);
                    return Some(Place { block, index });
                }
                index += 1;
            }
            if block + 1 == self.blocks.len() {
                break;
            }
            block += 1;
            index = 0;
        }
        self.cursor = (self.first_block + block as u64, index);
        None
    }

    /// Whether the entry lies before the cursor.
    fn is_passed(&self, place: Place) -> bool {
        (self.first_block + place.block as u64, place.index) < self.cursor
    }

    /// A ready entry is not ready any more: `flag` says why.
    #[inline]
    pub(crate) fn mark_not_ready(&mut self, place: Place, flag: u8) {
        self.ready -= 1;
        let entry = self.at_mut(place);
        entry.flags |= flag;
        if !self.passed.is_empty() || !self.parked.is_empty() {
            let sequence = self.at(place).sequence;
            self.unlist(sequence);
        }
    }

    /// An entry that was not ready because of `flag` is ready again.
    pub(crate) fn mark_ready(&mut self, place: Place, flag: u8) {
        let entry = self.at_mut(place);
        entry.flags &= !flag;
        let sequence = entry.sequence;
        self.ready += 1;
        if self.is_passed(place) {
            self.passed.insert(sequence);
        }
    }

    /// Have dispatch skip a ready entry until it is woken.
    pub(crate) fn park(&mut self, place: Place) {
        let sequence = self.at(place).sequence;
        self.passed.remove(&sequence);
        self.parked.insert(sequence);
        let beyond = (self.first_block + place.block as u64, place.index + 1);
        self.cursor = self.cursor.max(beyond);
    }

    /// The entries from `place` to the end of its block.
    #[inline]
    pub(crate) fn rest_of_block(&mut self, place: Place) -> &mut [Entry] {
        &mut self.blocks[place.block].entries[place.index..]
    }

    /// The first living entry after the block of `place`.
    pub(crate) fn after_block(&self, place: Place) -> Option<Place> {
        self.next_live(Place { index: self.blocks[place.block].entries.len(), ..place })
    }

    /// Note that entries from `place` on were acquired through [`PriorityLevel::rest_of_block`]. The cursor
    /// moves `seen` entries on.
    #[inline]
    pub(crate) fn acquired(&mut self, place: Place, seen: usize, acquired: u64) {
        self.ready -= acquired;
        self.cursor = (self.first_block + place.block as u64, place.index + seen);
    }

    /// How many entries of the range have that flag.
    #[inline]
    pub(crate) fn count(&mut self, range: SequenceRange, flag: u8) -> u64 {
        let Some(Place { mut block, mut index }) = self.first_at(range.first) else { return 0 };
        let mut count = 0;
        while let Some(found) = self.blocks.get(block) {
            let end = found.end_of(range.last, index);
            count += found.entries[index..end].iter().filter(|entry| entry.has(flag)).count() as u64;
            if found.last >= range.last {
                break;
            }
            block += 1;
            index = 0;
        }
        count
    }

    /// Remove the living entries of a range that have all `wanted` flags. `removed` gets each entry, and
    /// where its message was.
    #[inline]
    pub(crate) fn remove(
        &mut self,
        range: SequenceRange,
        wanted: u8,
        mut removed: impl FnMut(&Entry, MessageLocation),
    ) {
        let Some(Place { mut block, mut index }) = self.first_at(range.first) else { return };
        let first = block;
        let mut died = false;
        while let Some(found) = self.blocks.get_mut(block) {
            let end = found.end_of(range.last, index);
            for entry in &mut found.entries[index..end] {
                if !entry.is_live() || entry.flags & wanted != wanted {
                    continue;
                }
                if entry.is_ready() {
                    self.ready -= 1;
                    if !self.passed.remove(&entry.sequence) {
                        self.parked.remove(entry.sequence);
                    }
                }
                found.live -= 1;
                let location = std::mem::replace(&mut entry.location, MessageLocation::Removed);
                removed(entry, location);
                entry.flags = 0;
            }
            died |= found.live == 0;
            self.hint = (block, end);
            if found.last >= range.last {
                break;
            }
            block += 1;
            index = 0;
        }
        if died {
            self.free(first, block);
        }
    }

    /// The first entry, dead or alive, with that sequence or a higher one. Fast in the block of the last
    /// search.
    #[inline]
    fn first_at(&self, sequence: Sequence) -> Option<Place> {
        let (block, index) = self.hint;
        if let Some(found) = self.blocks.get(block) {
            // Where sequences have no gaps, the distance to the first is the index.
            let guess = usize::try_from(sequence.0.wrapping_sub(found.first.0)).unwrap_or(usize::MAX);
            for index in [guess, index] {
                if found.entries.get(index).is_some_and(|entry| entry.sequence == sequence) {
                    return Some(Place { block, index });
                }
            }
        }
        self.lower_bound(sequence)
    }

    /// All living entries in order.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &Entry> {
        self.blocks.iter().flat_map(|block| &block.entries).filter(|entry| entry.is_live())
    }

    /// All living entries in order. The caller must not change whether they are ready.
    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Entry> {
        self.blocks.iter_mut().flat_map(|block| &mut block.entries).filter(|entry| entry.is_live())
    }

    /// Whether most of the level's memory holds no living entry.
    pub(crate) fn is_sparse(&self) -> bool {
        let live: usize = self.blocks.iter().map(|block| block.live as usize).sum();
        self.allocated > 2 * (live + 1) * size_of::<Entry>()
    }

    /// Drops the memory of dead entries. Nothing may be parked.
    pub(crate) fn compact(&mut self) {
        let old = std::mem::replace(self, PriorityLevel::new(self.number));
        self.append(old);
    }

    /// Takes the entries of a level that has higher sequences and no parked entries.
    pub(crate) fn append(&mut self, other: PriorityLevel) {
        for entry in other.blocks.into_iter().flat_map(|block| block.entries).filter(Entry::is_live) {
            self.ready += u64::from(entry.is_ready());
            self.open_block(entry.sequence).push(entry);
        }
    }

    /// Bytes that the level takes, without the struct itself.
    pub(crate) fn memory(&self) -> usize {
        self.allocated
            + self.blocks.capacity() * size_of::<Block>()
            + self.passed.len() * 2 * size_of::<Sequence>()
            + self.parked.memory()
    }

    /// Grow the last block, or add a block, for an entry with that sequence.
    #[cold]
    #[inline(never)]
    fn make_room(&mut self, sequence: Sequence) {
        let last = self.first_block + (self.blocks.len() as u64).saturating_sub(1);
        if let Some(block) = self.blocks.back_mut() {
            if block.live == 0 {
                // The last block keeps its memory when it dies.
                block.entries.clear();
                self.hint = (0, 0);
                if self.cursor.0 == last {
                    self.cursor.1 = 0;
                }
            }
            let before = block.entries.capacity();
            if block.entries.len() < before {
                return;
            }
            if before < BLOCK_CAPACITY {
                block.entries.reserve_exact(before.min(BLOCK_CAPACITY - before));
                self.allocated += (block.entries.capacity() - before) * size_of::<Entry>();
                return;
            }
        }
        if self.blocks.capacity() == 0 {
            // A quiet queue needs only one block.
            self.blocks.reserve_exact(1);
        }
        let block = Block::new(if self.blocks.is_empty() { 1 } else { BLOCK_CAPACITY }, sequence);
        self.allocated += block.entries.capacity() * size_of::<Entry>();
        self.blocks.push_back(block);
    }

    /// Free the dead blocks among those from `from` to `to`.
    #[cold]
    #[inline(never)]
    fn free(&mut self, from: usize, to: usize) {
        let last = self.blocks.len() - 1;
        // The last block keeps its memory for new entries.
        for block in self.blocks.range_mut(from..(to + 1).min(last)).filter(|block| block.live == 0) {
            self.allocated -= block.entries.capacity() * size_of::<Entry>();
            block.entries = Vec::new();
        }
        while self.blocks.len() > 1 && self.blocks[0].live == 0 {
            self.blocks.pop_front();
            self.first_block += 1;
        }
        if self.blocks.len() == 1 {
            self.blocks.shrink_to(4);
            let block = &mut self.blocks[0];
            if block.live == 0 {
                block.entries.clear();
                self.cursor = (self.first_block, 0);
            }
        }
        if self.cursor.0 < self.first_block {
            self.cursor = (self.first_block, 0);
        }
        self.hint = (0, 0);
    }

    /// Moves the entries from this sequence on to a new level, in which none is parked.
    pub(crate) fn split_off(&mut self, sequence: Sequence) -> PriorityLevel {
        let mut later = PriorityLevel::new(self.number);
        let at = self.blocks.partition_point(|block| block.last < sequence);
        let mut blocks = self.blocks.split_off(at);
        for block in &mut blocks {
            let first = block.entries.partition_point(|entry| entry.sequence < sequence);
            for entry in block.entries.drain(first..).filter(Entry::is_live) {
                self.unlist(entry.sequence);
                block.live -= 1;
                later.ready += u64::from(entry.is_ready());
                later.open_block(entry.sequence).push(entry);
            }
        }
        self.ready -= later.ready;
        if let Some(mut block) = blocks.pop_front_if(|block| block.live > 0) {
            block.last = block.entries.last().map_or(block.first, |entry| entry.sequence);
            self.blocks.push_back(block);
        }
        // The last block must be able to take entries, which a freed one is not.
        blocks.extend(std::iter::from_fn(|| self.blocks.pop_back_if(|block| block.live == 0)));
        self.allocated -=
            blocks.iter().map(|block| block.entries.capacity() * size_of::<Entry>()).sum::<usize>();
        let last = self.first_block + self.blocks.len().saturating_sub(1) as u64;
        self.cursor = self.cursor.min((last, self.blocks.back().map_or(0, |block| block.entries.len())));
        self.hint = (0, 0);
        later
    }
}
