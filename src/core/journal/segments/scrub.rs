//! Reads the journal in the background to find damage before a record is needed, and lists the damaged segments.
//!
//! Any read that finds damage marks its segment. The owners then move its live records away, so that it is recycled.

use std::ops::Range;
use std::sync::atomic::Ordering;

use crate::error::{Error, ReadError};
use crate::format::{HeaderFault, SEGMENT_HEADER, SegmentHeader};
use crate::ids::{Position, SegmentId};
use crate::journal::{Journal, Shared};
use crate::recovery::scan::{Until, walk_to_damage};
use crate::segments::{Segment, State};

/// How often a read is tried when the disk refuses it.
const TRIES: usize = 3;

/// A segment in which damage was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedSegment {
    /// The segment's number.
    pub id: SegmentId,
    /// The first damage, in words.
    pub cause: String,
    /// Whether recovery would replay the segment, or read a part of the checkpoint from it.
    pub is_read_by_recovery: bool,
}

pub(crate) fn with_retries<T>(mut read: impl FnMut() -> Result<T, ReadError>) -> Result<T, ReadError> {
    let mut results = (0..TRIES - 1).map(|_| read());
    results.find(|result| !matches!(result, Err(ReadError::Io { .. }))).unwrap_or_else(read)
}

impl Journal {
    /// Checks about `bytes` bytes of the first records in a range, which begins at 0 or at an earlier result. Returns
    /// where to continue and the bytes that were checked, or `None` at the end. This blocks.
    #[must_use]
    pub fn scrub(&self, range: Range<Position>, bytes: u64) -> Option<(Position, u64)> {
        let end_of = |segment: &Segment| segment.end.min(range.end.0);
        let is_next = |it: &&Segment| end_of(it) > range.start.0.max(it.first) && !it.is_damaged();
        let segment = self.shared.table.read().iter().find(is_next)?.clone();
        let from = range.start.0.max(segment.first);
        let to = end_of(&segment).min(from.saturating_add(bytes));
        let end = with_retries(|| check(&segment, from..to)).unwrap_or_else(|error| {
            // If the whole disk refuses, the next pass tries again.
            drop(segment.diagnose(from, error));
            end_of(&segment)
        });
        self.shared.scrubbed.fetch_add(end - from, Ordering::Relaxed);
        Some((Position(end), end - from))
    }

    /// The segments in which damage was found, oldest first.
    #[must_use]
    pub fn damaged_segments(&self) -> Vec<DamagedSegment> {
        let replay_start = self.shared.replay_start.load(Ordering::Acquire);
        let describe = |segment: &Segment| {
            Some(DamagedSegment {
                id: segment.id,
                cause: segment.counts.damage.get()?.clone(),
                is_read_by_recovery: !segment.is_before(replay_start)
                    || segment.counts.pinned.load(Ordering::Acquire) > 0,
            })
        };
        self.shared.table.read().iter().filter_map(describe).collect()
    }

    /// Whether damage was found in the segment of this position.
    #[must_use]
    pub fn is_in_damaged_segment(&self, position: Position) -> bool {
        self.shared.table.read().find(position.0).is_some_and(Segment::is_damaged)
    }

    /// Makes the next record begin a new segment, if it would go into this one.
    pub fn end_segment(&self, segment: SegmentId) {
        let Shared { append_buffer, table, .. } = &*self.shared;
        let mut append_buffer = append_buffer.lock();
        if table.read().by_id(segment).is_some_and(|it| it.state == State::Active) {
            append_buffer.end_segment(segment);
        }
    }
}

/// Checks the records that begin in a range, and returns their end.
fn check(segment: &Segment, range: Range<u64>) -> Result<u64, ReadError> {
    if range.start == segment.first && SegmentHeader::decode(&segment.read_header()?).is_err() {
        return Err(segment.corrupt(segment.first, HeaderFault::None.to_string()));
    }
    let (Some(file), Some(mut reader)) = (&segment.file, segment.reader()) else { return Ok(range.end) };
    let offsets = range.start - segment.first..range.end - segment.first;
    // A cached copy says nothing about the disk, and what is read here should not displace what consumers need.
    file.drop_cache(offsets.clone());
    let from = range.start.max(segment.first + SEGMENT_HEADER);
    let walked = walk_to_damage(&mut reader, from, None, Until::End(range.end), |_, _| Ok(()));
    file.drop_cache(offsets);
    match walked {
        Ok((walked, None)) => Ok(walked.end),
        Ok((_, Some(damage))) => Err(damage),
        Err(Error::Io { file, source, .. }) => Err(ReadError::Io { file, source }),
        Err(other) => Err(segment.corrupt(from, other.to_string())),
    }
}
