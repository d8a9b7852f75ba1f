//! Statistics of a journal: counters and histograms that the writer updates with each batch, and counts of
//! segments.

use std::sync::atomic::Ordering;
use std::time::Duration;

use hdrhistogram::Histogram;

use crate::error::Error;
use crate::ids::Position;
use crate::journal::{Shared, Space};
use crate::segments::State;

/// What the writer measures.
#[derive(Clone)]
pub(crate) struct WriterStatistics {
    bytes: u64,
    syncs: u64,
    sync_time: Duration,
    sync_microseconds: Histogram<u64>,
    batch_bytes: Histogram<u64>,
    pub recovery: Duration,
    pub recovery_records: u64,
}

/// The longest sync time that the histogram distinguishes, in microseconds.
const MAX_SYNC_TIME: u64 = 600_000_000;
/// The largest batch that the histogram distinguishes, in bytes.
const BATCH_MOST: u64 = 64 << 20;

fn histogram(most: u64) -> Result<Histogram<u64>, Error> {
    Histogram::new_with_max(most, 2).map_err(|error| {
        Error::Options(format!("cannot create a statistics histogram with the maximum {most}: {error:?}"))
    })
}

impl WriterStatistics {
    pub fn new() -> Result<Self, Error> {
        Ok(Self {
            bytes: 0,
            syncs: 0,
            sync_time: Duration::ZERO,
            sync_microseconds: histogram(MAX_SYNC_TIME)?,
            batch_bytes: histogram(BATCH_MOST)?,
            recovery: Duration::ZERO,
            recovery_records: 0,
        })
    }

    /// Count a batch of this many bytes, whose sync took this long.
    pub fn batch(&mut self, bytes: u64, took: Duration) {
        self.bytes += bytes;
        self.syncs += 1;
        self.sync_time += took;
        let microseconds = u64::try_from(took.as_micros()).unwrap_or(MAX_SYNC_TIME);
        self.sync_microseconds.saturating_record(microseconds);
        self.batch_bytes.saturating_record(bytes);
    }
}

/// The statistics of a journal at one moment.
#[derive(Clone, Debug)]
pub struct Statistics {
    /// Bytes that were written in batches since the journal was opened.
    pub bytes: u64,
    /// The number of syncs since the journal was opened.
    pub syncs: u64,
    /// How long these syncs took together.
    pub sync_time: Duration,
    /// How long each sync took, in microseconds.
    pub sync_microseconds: Histogram<u64>,
    /// How large the batches were, in bytes.
    pub batch_bytes: Histogram<u64>,
    /// Bytes that are appended and not durable.
    pub pending: u64,
    /// Every record before this position is on disk.
    pub durable: Position,
    /// Segments that are being written, or are planned.
    pub active_segments: u64,
    /// Segments that are full and still needed.
    pub sealed_segments: u64,
    /// Files that are kept for reuse, including the next segment.
    pub spare_segments: u64,
    /// The number of live records.
    pub live_records: u64,
    /// Their bytes. Releases since the last measurement of a segment count with its average size.
    pub live_bytes: u64,
    /// Bytes of records in all segments.
    pub used_bytes: u64,
    /// How much space the disk has.
    pub space: Space,
    /// Bytes that were free on the disk when the keeper last checked.
    pub free_bytes: u64,
    /// Reads that failed or found damage since the journal was opened.
    pub read_errors: u64,
    /// The bytes that the scrub has checked.
    pub scrubbed_bytes: u64,
    /// How long opening took.
    pub recovery: Duration,
    /// Records that opening gave back, without checkpoints.
    pub recovery_records: u64,
}

impl Statistics {
    pub(crate) fn of(shared: &Shared) -> Self {
        let writer_statistics = shared.writer_statistics.lock().clone();
        let mut statistics = Self {
            bytes: writer_statistics.bytes,
            syncs: writer_statistics.syncs,
            sync_time: writer_statistics.sync_time,
            sync_microseconds: writer_statistics.sync_microseconds,
            batch_bytes: writer_statistics.batch_bytes,
            pending: shared.append_buffer.lock().pending(),
            durable: Position(shared.durable.load(Ordering::Acquire)),
            active_segments: 0,
            sealed_segments: 0,
            scrubbed_bytes: shared.scrubbed.load(Ordering::Relaxed),
            spare_segments: shared.spare_files.load(Ordering::Relaxed),
            live_records: 0,
            live_bytes: 0,
            used_bytes: 0,
            space: shared.space(),
            free_bytes: shared.free_bytes.load(Ordering::Relaxed),
            read_errors: shared.read_errors.load(Ordering::Relaxed),
            recovery: writer_statistics.recovery,
            recovery_records: writer_statistics.recovery_records,
        };
        for segment in shared.table.read().iter() {
            match segment.state {
                State::Planned | State::Active => statistics.active_segments += 1,
                State::Sealed => statistics.sealed_segments += 1,
                State::Absent => {}
            }
            statistics.live_records += segment.counts.live.load(Ordering::Relaxed);
            statistics.live_bytes += segment.counts.live_bytes();
            statistics.used_bytes += segment.end - segment.first;
        }
        statistics
    }
}
