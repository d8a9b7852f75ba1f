//! The segments of the log, and the references that retain each of them.
//!
//! A segment is retained by live records, by pinned parts of checkpoints, and by records that released others
//! and are not durable yet. The table's lock is the innermost one: no other lock is taken while it is held.
//! Counters are atomic, so that releasing a record needs only the read lock.
//!
//! - `keeper.rs`: recycles unreferenced segments, and prepares new ones.
//! - `room.rs`: says how many more bytes fit on the disk.
//! - `compaction.rs`: finds segments with few live records.
//! - `measurement.rs`: finds out how many bytes of a segment are live.
//! - `scrub.rs`: finds damage before a record is needed, and lists the damaged segments.
//! - `copy.rs`: copies a running journal for a backup.
//! - `export.rs`: lets a backup read a running journal at its own pace.

pub(crate) mod compaction;
pub(crate) mod copy;
pub(crate) mod export;
pub(crate) mod keeper;
pub(crate) mod measurement;
pub(crate) mod room;
pub(crate) mod scrub;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::RwLock;

use crate::backend::{File, read_full};
use crate::error::ReadError;
use crate::format::SEGMENT_HEADER;
use crate::ids::{Position, SegmentId};
use crate::journal::Space;
use crate::recovery::scan::Reader;

/// The file name of a segment.
#[must_use]
pub fn file_name(sequence: u64) -> String {
    format!("{sequence:016x}.segment")
}

/// The number of the segment that a file is named for.
#[must_use]
pub fn parse_file_name(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(".segment")?;
    (digits.len() == 16).then(|| u64::from_str_radix(digits, 16).ok()).flatten()
}

/// The state of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// Positions in the segment were given out, but its file is not begun.
    Planned,
    /// The segment is being written.
    Active,
    /// The segment is full, and all of it is on disk.
    Sealed,
    /// The checkpoint knows the segment, but its file is gone. This occurs only during recovery.
    Absent,
}

/// What keeps a segment.
#[derive(Debug, Default)]
pub struct UsageCounts {
    /// The number of live records.
    pub live: AtomicU64,
    /// The number of checkpoint parts and roots that belong to the newest checkpoint, or to one that may
    /// become it.
    pub pinned: AtomicU64,
    /// The number of exports that read the segment.
    pub exports: AtomicU64,
    /// Everything before this position must be durable before the segment may be recycled.
    pub released_at: AtomicU64,
    /// What `live` would be if nothing had been released since the segment was begun or last measured.
    pub measured: AtomicU64,
    /// The bytes of those records. A shared record counts once.
    pub measured_bytes: AtomicU64,
    /// The first damage that was found in the segment.
    pub damage: OnceLock<String>,
}

impl UsageCounts {
    /// Count one more live record with this many bytes.
    pub fn add_live(&self, bytes: u64) {
        self.live.fetch_add(1, Ordering::Relaxed);
        self.measured.fetch_add(1, Ordering::Relaxed);
        self.measured_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// The live bytes. They are exact until a record is released, which is assumed to have the average size.
    pub fn live_bytes(&self) -> u64 {
        let (live, measured) = (self.live.load(Ordering::Relaxed), self.measured.load(Ordering::Relaxed));
        let bytes = u128::from(self.measured_bytes.load(Ordering::Relaxed));
        u64::try_from(bytes * u128::from(live) / u128::from(measured.max(1))).unwrap_or(u64::MAX)
    }
}

/// One segment.
#[derive(Clone)]
pub struct Segment {
    /// The segment's number.
    pub id: SegmentId,
    /// The position of the file's first byte.
    pub first: u64,
    /// The size of the file in bytes.
    pub size: u64,
    /// Where the records end. For a segment that is not sealed, this is how far they were known to go.
    pub end: u64,
    /// The state of the segment.
    pub state: State,
    /// The segment's file, if it is begun.
    pub file: Option<Arc<dyn File>>,
    /// What keeps the segment.
    pub counts: Arc<UsageCounts>,
}

impl Segment {
    /// The file name of the segment.
    pub fn name(&self) -> String {
        file_name(self.id.0)
    }

    /// The payload of a record in this segment.
    pub fn read(&self, position: u64) -> Result<Bytes, ReadError> {
        let mut reader = self.reader().ok_or(ReadError::NotFound(Position(position)))?;
        reader.plan(position, None);
        match reader.record(position).map_err(|source| ReadError::Io { file: self.name(), source })? {
            Ok((_, payload)) => Ok(Bytes::copy_from_slice(payload)),
            Err(fault) => Err(self.corrupt(position, fault.to_string())),
        }
    }

    /// The error for unexpected bytes at a position.
    pub fn corrupt(&self, position: u64, expected: String) -> ReadError {
        ReadError::Corrupt { file: self.name(), offset: position - self.first, expected }
    }

    /// Marks the segment as damaged if the error says so, and returns the error.
    pub fn note_if_damage(&self, error: ReadError) -> ReadError {
        if error.is_damage() {
            self.counts.damage.get_or_init(|| error.to_string());
        }
        error
    }

    /// Finds out whether a repeated refusal to read concerns only this position, and then marks the segment as damaged.
    pub fn diagnose(&self, position: u64, error: ReadError) -> ReadError {
        self.note_if_damage(match error {
            ReadError::Io { file, source } if self.read_header().is_ok() => {
                ReadError::BadSector { file, offset: position - self.first, source }
            }
            error => error,
        })
    }

    /// The first bytes of the file, from the disk instead of a cache.
    pub fn read_header(&self) -> Result<[u8; SEGMENT_HEADER as usize], ReadError> {
        let file = self.file.as_ref().ok_or(ReadError::NotFound(Position(self.first)))?;
        let mut bytes = [0; SEGMENT_HEADER as usize];
        file.drop_cache(0..SEGMENT_HEADER);
        read_full(&**file, &mut bytes, 0).map_err(|source| ReadError::Io { file: self.name(), source })?;
        Ok(bytes)
    }

    /// Whether damage was found in the segment.
    pub fn is_damaged(&self) -> bool {
        self.counts.damage.get().is_some()
    }

    /// A reader of the segment's file, if it is begun.
    pub fn reader(&self) -> Option<Reader> {
        Some(Reader::new(self.file.clone()?, self.name(), self.first, self.first + self.size))
    }

    /// Whether the segment is full, and recovery would not replay it.
    pub fn is_before(&self, replay_start: u64) -> bool {
        self.state == State::Sealed && self.end <= replay_start
    }

    /// Whether so little of the segment is live that it is worth copying: less than half, or less than nine tenths if the
    /// disk lacks space.
    pub fn is_sparse(&self, space: Space) -> bool {
        let tenths = if space == Space::Enough { 5 } else { 9 };
        self.counts.live_bytes().saturating_mul(10) < self.end.saturating_sub(self.first) * tenths
    }

    /// Whether nothing needs the segment. `durable` and `replay_start` are those of the journal.
    fn is_free(&self, durable: u64, replay_start: u64) -> bool {
        self.is_obsolete(durable, replay_start) && self.counts.exports.load(Ordering::Acquire) == 0
    }

    /// Whether the journal itself no longer needs the segment.
    fn is_obsolete(&self, durable: u64, replay_start: u64) -> bool {
        self.is_before(replay_start)
            && self.counts.pinned.load(Ordering::Acquire) == 0
            && self.counts.live.load(Ordering::Acquire) == 0
            && self.counts.released_at.load(Ordering::Acquire) <= durable
    }
}

/// All segments by first position.
#[derive(Default)]
pub struct SegmentTable {
    segments: BTreeMap<u64, Segment>,
}

impl SegmentTable {
    /// The segment that has a position.
    pub fn find(&self, position: u64) -> Option<&Segment> {
        let (_, segment) = self.segments.range(..=position).next_back()?;
        (position < segment.first + segment.size).then_some(segment)
    }

    /// The segment with this first position, to change it.
    pub fn at_mut(&mut self, first: u64) -> Option<&mut Segment> {
        self.segments.get_mut(&first)
    }

    /// The segment with this number.
    pub fn by_id(&self, id: SegmentId) -> Option<&Segment> {
        self.segments.values().find(|segment| segment.id == id)
    }

    pub fn insert(&mut self, segment: Segment) {
        self.segments.insert(segment.first, segment);
    }

    pub fn remove(&mut self, first: u64) -> Option<Segment> {
        self.segments.remove(&first)
    }

    /// All segments in order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Segment> {
        self.segments.values()
    }

    /// Remove the segments that nothing needs from the table, and return them.
    pub fn take_free(&mut self, durable: u64, replay_start: u64) -> Vec<Segment> {
        let free: Vec<u64> = self
            .segments
            .values()
            .filter(|segment| segment.is_free(durable, replay_start))
            .map(|segment| segment.first)
            .collect();
        free.into_iter().filter_map(|first| self.segments.remove(&first)).collect()
    }

    /// Pin a checkpoint part at this position.
    pub fn pin(&self, position: u64) {
        if let Some(segment) = self.find(position) {
            segment.counts.pinned.fetch_add(1, Ordering::AcqRel);
        }
    }

    /// Note that a checkpoint part at this position is no longer pinned.
    pub fn unpin(&self, position: u64) {
        if let Some(segment) = self.find(position) {
            let pinned = &segment.counts.pinned;
            // Never go below zero: it is worse to recycle a segment too early than to keep it.
            let _ = pinned.try_update(Ordering::AcqRel, Ordering::Acquire, |count| count.checked_sub(1));
        }
    }
}

/// How many live records a stream has in each segment. The owner counts them while it makes a checkpoint.
/// During recovery, the owner gets the sum over all streams, and corrects it.
pub struct LiveCounts {
    table: Arc<RwLock<SegmentTable>>,
    counts: BTreeMap<u64, u64>,
    /// The first position and the size of the segment that was last asked for.
    last: (u64, u64),
    /// Whether every change succeeds, because a salvage has skipped records.
    pub(crate) is_ignored: bool,
}

impl LiveCounts {
    pub(crate) fn new(table: Arc<RwLock<SegmentTable>>) -> Self {
        Self { table, counts: BTreeMap::new(), last: (0, 0), is_ignored: false }
    }

    fn segment(&mut self, position: Position) -> Option<u64> {
        let (first, size) = self.last;
        if !(first..first + size).contains(&position.0) {
            let table = self.table.read();
            let segment = table.find(position.0)?;
            self.last = (segment.first, segment.size);
        }
        Some(self.last.0)
    }

    /// Count this many more live records in the segment of that position.
    pub fn add(&mut self, position: Position, records: u64) {
        let segment = self.segment(position);
        debug_assert!(segment.is_some() || self.is_ignored, "no segment contains position {position}");
        if let Some(first) = segment {
            *self.counts.entry(first).or_default() += records;
        }
    }

    /// Count an earlier record once more, because another owner refers to it too. False if its segment was
    /// not there.
    #[must_use]
    pub fn share(&mut self, position: Position) -> bool {
        let segment = self.segment(position);
        segment.inspect(|first| self.add_to_segment(*first, 1)).is_some() || self.is_ignored
    }

    /// Count this many fewer live records. False if there were fewer; then nothing changes.
    #[must_use]
    pub fn release(&mut self, position: Position, records: u64) -> bool {
        if self.is_ignored {
            return true;
        }
        let Some(first) = self.segment(position) else { return false };
        let Some(count) = self.counts.get_mut(&first) else { return false };
        let Some(left) = count.checked_sub(records) else { return false };
        *count = left;
        true
    }

    /// Whether these are the counts of a [salvage](crate::Options::salvages), which nothing depends on.
    #[must_use]
    pub fn is_salvaging(&self) -> bool {
        self.is_ignored
    }

    /// For each segment with live records: a position in it, and how many it has.
    pub fn segments(&self) -> impl Iterator<Item = (Position, u64)> {
        self.iter().map(|(first, count)| (Position(first), count))
    }

    /// The payload of an earlier record, for an owner that needs it while it gets its records back.
    ///
    /// # Errors
    /// The disk fails, the record is damaged, or no record that is kept has this position.
    pub fn read(&self, position: Position) -> Result<Bytes, ReadError> {
        let segment = self.table.read().find(position.0).cloned().ok_or(ReadError::NotFound(position))?;
        segment.read(position.0).map_err(|error| segment.note_if_damage(error))
    }

    pub(crate) fn add_to_segment(&mut self, first: u64, records: u64) {
        let count = self.counts.entry(first).or_default();
        *count = count.saturating_add(records);
    }

    /// The first position of each segment with live records, and how many it has.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u64, u64)> {
        self.counts.iter().filter(|(_, count)| **count > 0).map(|(first, count)| (*first, *count))
    }
}
