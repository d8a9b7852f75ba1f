//! Measures the live bytes of a segment.
//!
//! A release names neither the record nor its size, so each one makes the live bytes of its segment less certain. The
//! owners correct that by naming all their records in the segment, whose headers give the sizes.

use std::ops::Range;
use std::sync::atomic::Ordering;

use crate::error::ReadError;
use crate::format::{ALIGNMENT, space};
use crate::ids::{Position, SegmentId};
use crate::journal::Journal;
use crate::segments::Segment;

/// The next header is read together with the previous one if it is less than this many bytes away.
const BLOCK: u64 = 4096;

/// How far the live bytes of a segment can be trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentUsage {
    /// The segment's number.
    pub id: SegmentId,
    /// The number of live records.
    pub live: u64,
    /// The number of releases that no measurement has covered.
    pub unmeasured: u64,
}

/// A measurement in progress. If it is dropped before [`Measurement::finish`], it has no effect.
pub struct Measurement {
    journal: Journal,
    segment: Segment,
    /// The positions that had been given out at the beginning. Later records count themselves.
    positions: Range<u64>,
    /// The segment's `live`, `measured` and `measured_bytes` at the beginning.
    before: [u64; 3],
    /// One bit for each position at which a record can begin.
    starts: Vec<u64>,
    /// The bytes of records whose length the owner has given.
    known_bytes: u64,
}

/// The result of a measurement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Measured {
    /// The live bytes.
    pub bytes: u64,
    /// The bytes of the largest record that was added by its position alone.
    pub largest: u64,
    /// About how many bytes were read from the disk.
    pub read: u64,
}

impl Journal {
    /// The usage of each intact segment with live records, oldest first.
    #[must_use]
    pub fn usage(&self) -> Vec<SegmentUsage> {
        let usage = |segment: &Segment| {
            let live = segment.counts.live.load(Ordering::Acquire);
            let unmeasured = segment.counts.measured.load(Ordering::Relaxed).abs_diff(live);
            (live > 0 && !segment.is_damaged()).then_some(SegmentUsage { id: segment.id, live, unmeasured })
        };
        self.shared.table.read().iter().filter_map(usage).collect()
    }

    /// Begins to measure a segment. `None` if it was recycled. Only one measurement may be in progress.
    #[must_use]
    pub fn measure(&self, id: SegmentId) -> Option<Measurement> {
        // No record is counted while the buffer is locked.
        let append_buffer = self.shared.append_buffer.lock();
        let segment = self.shared.table.read().by_id(id)?.clone();
        let positions = segment.first..append_buffer.next().min(segment.first + segment.size);
        let counts = &segment.counts;
        let before =
            [&counts.live, &counts.measured, &counts.measured_bytes].map(|it| it.load(Ordering::Acquire));
        drop(append_buffer);
        let starts = vec![0; (positions.end - positions.start).div_ceil(64 * ALIGNMENT) as usize];
        Some(Measurement { journal: self.clone(), segment, positions, before, starts, known_bytes: 0 })
    }
}

impl Measurement {
    /// Whether a position is in the part of the journal that is measured.
    #[must_use]
    pub fn covers(&self, position: Position) -> bool {
        self.positions.contains(&position.0)
    }

    /// Names a live record. It may be named several times, and may be in another segment.
    pub fn add(&mut self, position: Position) {
        if self.covers(position) {
            let bit = (position.0 - self.positions.start) / ALIGNMENT;
            self.starts[(bit / 64) as usize] |= 1 << (bit % 64);
        }
    }

    /// Names a live record whose payload has this length. It must be named only once.
    pub fn add_known(&mut self, position: Position, length: usize) {
        if self.covers(position) {
            self.known_bytes += space(length);
        }
    }

    fn added(&self) -> impl Iterator<Item = u64> {
        let words = self.starts.iter().zip(0..).filter(|(word, _)| **word != 0);
        let bits = words.flat_map(|(word, index): (&u64, u64)| {
            (0..64).filter(move |bit| word >> bit & 1 == 1).map(move |bit| index * 64 + bit)
        });
        bits.map(|bit| self.positions.start + bit * ALIGNMENT)
    }

    /// Reads the headers of the named records, and sets the live bytes of the segment. This blocks.
    ///
    /// # Errors
    /// The disk fails.
    pub fn finish(self) -> Result<Measured, ReadError> {
        let mut result = Measured { bytes: self.known_bytes, ..Measured::default() };
        // The file may get its first bytes at any moment, so it is looked up after the durable position.
        let durable = self.journal.durable().0;
        let mut reader = self.journal.reader_of(self.segment.first);
        let mut positions = self.added().peekable();
        while let Some(position) = positions.next() {
            let length = match &mut reader {
                Some(reader) if position < durable => {
                    reader.plan(position, positions.peek().copied().filter(|next| next - position < BLOCK));
                    reader.length(position)?
                }
                _ => self.journal.read(Position(position)).ok().map(|payload| payload.len()),
            };
            let bytes = length.map_or(0, space);
            result.bytes += bytes;
            result.largest = result.largest.max(bytes);
            result.read += bytes.min(BLOCK);
        }
        // Damaged headers can claim any length, and a checkpoint with more bytes than the segment has is refused.
        result.bytes = result.bytes.min(self.positions.end - self.positions.start);
        let ([live, measured, measured_bytes], counts) = (self.before, &self.segment.counts);
        // Adding the differences keeps what was appended or shared meanwhile.
        counts.measured.fetch_add(live.wrapping_sub(measured), Ordering::Relaxed);
        counts.measured_bytes.fetch_add(result.bytes.wrapping_sub(measured_bytes), Ordering::Relaxed);
        Ok(result)
    }
}
