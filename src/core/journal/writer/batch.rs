//! A batch: records that one write and one sync make durable.
//!
//! Small parts are copied into the batch, large shared ones are kept by reference. Until the batch is on
//! disk, its records can be read from it.

use std::io::IoSlice;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::checkpoint::root::NewRoot;
use crate::format::{ALIGNMENT, BATCH_HEADER, BatchState, RECORD_HEADER, decode_record, peek_length};
use crate::writer::aligned::{Aligned, BLOCK, Memory};

/// A piece of a record's payload.
#[derive(Clone, Copy, Debug)]
pub enum Part<'a> {
    /// Bytes that are copied.
    Slice(&'a [u8]),
    /// Bytes that are copied if they are few. Otherwise they are kept by reference until they are on disk.
    Shared(&'a Bytes),
}

impl Part<'_> {
    /// The bytes of the part.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        match self {
            Self::Slice(bytes) => bytes,
            Self::Shared(bytes) => bytes,
        }
    }
}

/// A part that is kept by reference. It comes before byte `before` of the buffer.
struct Shared {
    before: usize,
    part: Bytes,
}

/// The bytes of a segment's last block, which the next batch continues.
#[derive(Default)]
pub struct LastBlock {
    /// The position behind these bytes; 0 if they are not known.
    end: u64,
    bytes: Vec<u8>,
}

/// Records that will be written to one place in a segment.
pub struct Batch {
    /// The first position of the segment.
    pub segment: u64,
    /// The first position of the batch, which is that of its header.
    pub start: u64,
    /// The checkpoint root that the batch ends with, if it has one.
    pub root: Option<Arc<NewRoot>>,
    /// The copied bytes, behind `lead` bytes of the block that the batch continues.
    buffer: Aligned,
    lead: usize,
    /// The number of zeros at the end that fill the last block. `None` if the batch is not in whole blocks.
    padding: Option<usize>,
    shared: Vec<Shared>,
    shared_bytes: u64,
}

impl Batch {
    /// Make a batch with room for its header, in the memory of an earlier one.
    pub fn new(segment: u64, start: u64, memory: Memory) -> Self {
        let lead = ((start - segment) % BLOCK as u64) as usize;
        let buffer = Aligned::new(memory, lead + BATCH_HEADER);
        Self { segment, start, root: None, buffer, lead, padding: None, shared: Vec::new(), shared_bytes: 0 }
    }

    /// The bytes that were copied into the batch.
    fn copied(&self) -> &[u8] {
        let end = self.buffer.len() - self.padding.unwrap_or_default();
        &self.buffer.bytes()[self.lead..end]
    }

    /// Bytes that the batch takes in the segment.
    pub fn length(&self) -> u64 {
        self.copied().len() as u64 + self.shared_bytes
    }

    /// The position behind the batch.
    pub fn end(&self) -> u64 {
        self.start + self.length()
    }

    /// Whether the batch has no record.
    pub fn is_empty(&self) -> bool {
        self.length() == BATCH_HEADER as u64
    }

    /// Whether a record that needs this many bytes can be added without making the batch, in whole blocks,
    /// longer than `most`. An empty batch takes any record.
    pub fn has_room(&self, needed: u64, most: u64) -> bool {
        self.is_empty() || self.lead as u64 + self.length() + needed <= most
    }

    /// Append a record with its padding.
    pub fn push(&mut self, header: &[u8; RECORD_HEADER], parts: &[Part<'_>], share_from: usize) {
        self.buffer.extend(header);
        for part in parts {
            match part {
                Part::Shared(part) if part.len() >= share_from => {
                    self.shared.push(Shared { before: self.copied().len(), part: Bytes::clone(part) });
                    self.shared_bytes += part.len() as u64;
                }
                Part::Shared(_) | Part::Slice(_) => self.buffer.extend(part.bytes()),
            }
        }
        let padding = self.length().next_multiple_of(ALIGNMENT) - self.length();
        self.buffer.extend(&[0; ALIGNMENT as usize][..padding as usize]);
    }

    /// Write the batch header.
    pub fn seal(&mut self, state: BatchState, epoch: u32) {
        let header = self.lead..self.lead + BATCH_HEADER;
        self.buffer.bytes_mut()[header].copy_from_slice(&state.encode(self.start, epoch));
    }

    /// Make whole blocks of the batch. This is possible only if all parts were copied, and `last` has the
    /// bytes of the block that the batch continues.
    pub fn complete_blocks(&mut self, last: &LastBlock) {
        if !self.shared.is_empty() || last.end != self.start {
            return;
        }
        self.buffer.bytes_mut()[..self.lead].copy_from_slice(&last.bytes);
        let padding = self.buffer.len().next_multiple_of(BLOCK) - self.buffer.len();
        self.buffer.extend(&[0; BLOCK][..padding]);
        self.padding = Some(padding);
    }

    /// The batch as whole blocks, and their offset in the segment's file. `None` if it is not in whole
    /// blocks.
    pub fn blocks(&self) -> Option<(&[u8], u64)> {
        self.padding?;
        Some((self.buffer.bytes(), self.start - self.segment - self.lead as u64))
    }

    /// Set `last` to the bytes of the last block, which the next batch continues, if this batch has all of
    /// them.
    pub fn last_block(&self, last: &mut LastBlock) {
        let filled = ((self.end() - self.segment) % BLOCK as u64) as usize;
        let of_this = (filled as u64) <= self.length();
        last.end = if of_this || self.padding.is_some() { self.end() } else { 0 };
        last.bytes.clear();
        if let Some(padding) = self.padding {
            let end = self.buffer.len() - padding;
            last.bytes.extend_from_slice(&self.buffer.bytes()[end - filled..end]);
        } else if of_this {
            last.bytes = self.copy(self.length() - filled as u64..self.length());
        }
    }

    /// The bytes to write, in order.
    pub fn slices(&self) -> Vec<IoSlice<'_>> {
        let copied = self.copied();
        let mut slices = Vec::with_capacity(self.shared.len() * 2 + 1);
        let mut from = 0;
        for shared in &self.shared {
            slices.push(IoSlice::new(&copied[from..shared.before]));
            slices.push(IoSlice::new(&shared.part));
            from = shared.before;
        }
        slices.push(IoSlice::new(&copied[from..]));
        slices
    }

    /// The payload of the record at `position`, which must be in this batch.
    pub fn read(&self, position: u64) -> Option<Bytes> {
        let at = position.checked_sub(self.start)?;
        let length = peek_length(&self.copy(at..at + RECORD_HEADER as u64), position).ok()?;
        let record = self.copy(at..at + (RECORD_HEADER + length) as u64);
        decode_record(&record, position).ok()?;
        Some(Bytes::from(record).slice(RECORD_HEADER..))
    }

    /// A copy of the bytes in a range that counts from the start of the batch.
    fn copy(&self, range: Range<u64>) -> Vec<u8> {
        let mut copied = Vec::with_capacity((range.end - range.start) as usize);
        let mut at = 0;
        for slice in self.slices() {
            let end = at + slice.len() as u64;
            if at < range.end && range.start < end {
                let from = range.start.max(at) - at;
                let to = range.end.min(end) - at;
                copied.extend_from_slice(&slice[from as usize..to as usize]);
            }
            at = end;
        }
        copied
    }

    /// The memory, to be used again.
    pub fn into_memory(self) -> Memory {
        self.buffer.into_memory()
    }
}
