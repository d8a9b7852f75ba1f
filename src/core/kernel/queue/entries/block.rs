//! A block of a priority level: entries in the order of their sequences, allocated and freed together.

use super::entry::Entry;
use crate::ids::Sequence;

/// The most entries in a block. There are few in tests, so that a handful of messages fills several blocks.
pub(crate) const BLOCK_CAPACITY: usize = if cfg!(test) { 16 } else { 256 };

/// Entries that follow each other.
#[derive(Debug)]
pub(crate) struct Block {
    /// Empty if the block died between living ones.
    pub(crate) entries: Vec<Entry>,
    /// The number of entries that are alive.
    pub(crate) live: u32,
    pub(crate) first: Sequence,
    pub(crate) last: Sequence,
}

impl Block {
    /// Make an empty block for an entry with that sequence.
    pub(crate) fn new(capacity: usize, sequence: Sequence) -> Block {
        Block { entries: Vec::with_capacity(capacity), live: 0, first: sequence, last: sequence }
    }

    #[inline]
    pub(crate) fn push(&mut self, entry: Entry) -> &mut Entry {
        if self.entries.is_empty() {
            self.first = entry.sequence;
        }
        self.last = entry.sequence;
        self.live += 1;
        self.entries.push_mut(entry)
    }

    /// The index behind the last entry with a sequence up to `last`, but at least `from`.
    #[inline]
    pub(crate) fn end_of(&self, last: Sequence, from: usize) -> usize {
        if self.last <= last {
            return self.entries.len();
        }
        let width = usize::try_from(last.0.saturating_sub(self.first.0)).unwrap_or(usize::MAX);
        match self.entries.get(width) {
            Some(entry) if entry.sequence == last && width >= from => width + 1,
            _ => self.entries.partition_point(|entry| entry.sequence <= last).max(from),
        }
    }

    /// The index of the first entry with that sequence or a higher one.
    #[inline]
    pub(crate) fn index_of(&self, sequence: Sequence) -> usize {
        // Where sequences have no gaps, the distance to the first is the index.
        let guess = usize::try_from(sequence.0.saturating_sub(self.first.0)).unwrap_or(usize::MAX);
        match self.entries.get(guess) {
            Some(entry) if entry.sequence == sequence => guess,
            _ => self.entries.partition_point(|entry| entry.sequence < sequence),
        }
    }
}
