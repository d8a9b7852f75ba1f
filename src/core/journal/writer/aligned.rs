//! Aligned memory for a batch, so that it can be written to the disk without another copy.
//!
//! The memory begins at an address that direct writes accept. It also has room for the part of the disk's
//! last block that is filled already, because the batch continues that block.
//!
//! Buffers of more than [`SMALL`] bytes use huge pages where the OS provides them. The disk then gets a batch
//! in a few large pieces: 512 KiB and their sync take 0.6 ms from a huge page, and 1.0 ms from small ones. A
//! huge page costs 2 MiB, so small batches do not use one.

use memmap2::{Advice, MmapMut};

/// Offsets, lengths and addresses of direct writes must be multiples of this. No disk needs more.
pub const BLOCK: usize = 4096;
/// The size of a huge page.
const HUGE: usize = 2 << 20;
/// Up to this many bytes are on the heap.
const SMALL: usize = 64 << 10;

/// Memory for an [`Aligned`]. It can be used again for another one.
pub enum Memory {
    /// Memory of the heap.
    Heap(Vec<u8>),
    /// Memory of its own, on huge pages.
    Huge(MmapMut),
}

impl Default for Memory {
    fn default() -> Self {
        Self::Heap(Vec::new())
    }
}

impl Memory {
    /// Memory for this many bytes, wherever the first aligned one is.
    fn with_room(bytes: usize) -> Self {
        if bytes > SMALL
            && let Ok(map) = MmapMut::map_anon(bytes.next_multiple_of(HUGE) + HUGE)
        {
            // Without huge pages this is slower, and still right.
            let _ = map.advise(Advice::HugePage);
            return Self::Huge(map);
        }
        Self::Heap(vec![0; bytes + BLOCK])
    }

    fn bytes(&self) -> &[u8] {
        match self {
            Self::Heap(bytes) => bytes,
            Self::Huge(map) => map,
        }
    }

    fn bytes_mut(&mut self) -> &mut [u8] {
        match self {
            Self::Heap(bytes) => bytes,
            Self::Huge(map) => map,
        }
    }

    /// The indexes of the first aligned byte, and of the end of the room behind it. The size of that room does not depend
    /// on the address, so that a simulation allocates the same in each run.
    fn room(&self) -> (usize, usize) {
        let (bytes, alignment) = (self.bytes(), if matches!(self, Self::Huge(_)) { HUGE } else { BLOCK });
        let start = bytes.as_ptr().align_offset(alignment).min(bytes.len());
        (start, start + bytes.len().saturating_sub(alignment))
    }
}

/// Bytes that begin at a multiple of [`BLOCK`], however many are added.
pub struct Aligned {
    memory: Memory,
    /// The index of the first byte.
    start: usize,
    /// The index behind the last byte.
    end: usize,
    /// The highest value of `end` in this memory.
    limit: usize,
}

impl Aligned {
    /// Start with this many zeros, in the memory of an earlier one.
    pub fn new(memory: Memory, zeros: usize) -> Self {
        let (start, limit) = memory.room();
        let mut aligned = Self { memory, start, end: start, limit };
        aligned.reserve(zeros);
        aligned.end += zeros;
        aligned.bytes_mut().fill(0);
        aligned
    }

    pub fn extend(&mut self, bytes: &[u8]) {
        self.reserve(bytes.len());
        let end = self.end + bytes.len();
        self.memory.bytes_mut()[self.end..end].copy_from_slice(bytes);
        self.end = end;
    }

    fn reserve(&mut self, more: usize) {
        if self.limit - self.end < more {
            self.grow(more);
        }
    }

    /// Grow like a vector, but keep the first byte aligned.
    #[cold]
    fn grow(&mut self, more: usize) {
        let larger = Memory::with_room((self.len() + more).max(2 * self.len()).max(BLOCK));
        let ((start, limit), length) = (larger.room(), self.len());
        let before = std::mem::replace(&mut self.memory, larger);
        self.memory.bytes_mut()[start..start + length].copy_from_slice(&before.bytes()[self.start..self.end]);
        (self.start, self.end, self.limit) = (start, start + length, limit);
    }

    pub fn bytes(&self) -> &[u8] {
        &self.memory.bytes()[self.start..self.end]
    }

    pub fn bytes_mut(&mut self) -> &mut [u8] {
        &mut self.memory.bytes_mut()[self.start..self.end]
    }

    pub fn len(&self) -> usize {
        self.end - self.start
    }

    /// The memory, to be used again.
    pub fn into_memory(self) -> Memory {
        self.memory
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn the_memory_stays_aligned_and_keeps_its_bytes(
            zeros in 0..BLOCK,
            parts in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..3000), 0..40),
            repeated in prop::sample::select(vec![1, 40]),
        ) {
            let mut memory = Memory::default();
            for _ in 0..2 {
                let mut aligned = Aligned::new(memory, zeros);
                let mut expected = vec![0; zeros];
                for part in std::iter::repeat_n(&parts, repeated).flatten() {
                    aligned.extend(part);
                    expected.extend_from_slice(part);
                    prop_assert_eq!(aligned.bytes().as_ptr().align_offset(BLOCK), 0);
                }
                prop_assert!(aligned.bytes() == expected && aligned.len() == expected.len());
                memory = aligned.into_memory();
            }
        }
    }
}
