//! Journal statistics for operators.

use super::Store;
use fairlead_journal::Statistics;

/// Upper bounds for counting the durations of syncs, in microseconds.
const SYNC_BOUNDS: [u64; 12] =
    [50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 100_000, 500_000, 2_500_000];
/// Microseconds of a second.
const SECOND: f64 = 1e6;
/// Upper bounds for counting the sizes of batches, in bytes.
const BATCH_BOUNDS: [u64; 8] = [512, 4 << 10, 16 << 10, 64 << 10, 256 << 10, 1 << 20, 4 << 20, 16 << 20];

impl Store {
    /// The journal's present figures.
    pub(crate) fn report(&self) -> JournalReport {
        let statistics = self.journal.statistics();
        JournalReport {
            written_bytes: statistics.bytes,
            syncs: statistics.syncs,
            sync_seconds: sync_seconds(&statistics),
            batch_bytes: batch_bytes(&statistics),
            pending_bytes: statistics.pending,
            unsynced_seconds: self.unsynced_for().as_secs_f64(),
            waiting_connections: self.durability_waits.paused() as u64,
            durable_position: statistics.durable.0,
            active_segments: statistics.active_segments,
            sealed_segments: statistics.sealed_segments,
            spare_segments: statistics.spare_segments,
            live_records: statistics.live_records,
            live_bytes: statistics.live_bytes,
            used_bytes: statistics.used_bytes,
            recovery_seconds: statistics.recovery.as_secs_f64(),
            recovery_records: statistics.recovery_records,
            read_errors: statistics.read_errors,
            scrubbed_bytes: statistics.scrubbed_bytes,
            damaged_segments: self.journal.damaged_segments().len() as u64,
            damage_found: self.repairs.damage_found(),
            free_bytes: statistics.free_bytes,
            free_mark: self.journal.low_mark(),
        }
    }
}

fn sync_seconds(statistics: &Statistics) -> Distribution {
    let below = |bound: u64| statistics.sync_microseconds.count_between(0, bound);
    Distribution {
        below: SYNC_BOUNDS.iter().map(|bound| (*bound as f64 / SECOND, below(*bound))).collect(),
        count: statistics.syncs,
        sum: statistics.sync_time.as_secs_f64(),
    }
}

fn batch_bytes(statistics: &Statistics) -> Distribution {
    let below = |bound: u64| statistics.batch_bytes.count_between(0, bound);
    Distribution {
        below: BATCH_BOUNDS.iter().map(|bound| (*bound as f64, below(*bound))).collect(),
        count: statistics.syncs,
        sum: statistics.bytes as f64,
    }
}

/// How often a measured value was how large.
#[derive(Clone, Debug, Default)]
pub struct Distribution {
    /// Upper bounds in order, each with the number of values that did not exceed it.
    pub below: Vec<(f64, u64)>,
    /// The number of values.
    pub count: u64,
    /// The sum of the values.
    pub sum: f64,
}

/// Figures of the journal and its disk.
#[derive(Clone, Debug, Default)]
pub struct JournalReport {
    /// Bytes written since the start.
    pub written_bytes: u64,
    /// Syncs since the start.
    pub syncs: u64,
    /// How long syncs took.
    pub sync_seconds: Distribution,
    /// Bytes that were written before each sync.
    pub batch_bytes: Distribution,
    /// Bytes that wait for the disk.
    pub pending_bytes: u64,
    /// How long the oldest of them has waited.
    pub unsynced_seconds: f64,
    /// Connections that are not read until less waits for the disk.
    pub waiting_connections: u64,
    /// The position before which everything is on disk.
    pub durable_position: u64,
    /// Segments that are written to.
    pub active_segments: u64,
    /// Segments that are full and needed.
    pub sealed_segments: u64,
    /// Segment files that are kept for reuse.
    pub spare_segments: u64,
    /// Records that are still needed.
    pub live_records: u64,
    /// The bytes of these records.
    pub live_bytes: u64,
    /// Bytes of all records in the segments, needed or not.
    pub used_bytes: u64,
    /// How long the start took to read the journal.
    pub recovery_seconds: f64,
    /// How many records the start has read.
    pub recovery_records: u64,
    /// Reads of messages that failed, or found damage, since the start.
    pub read_errors: u64,
    /// The bytes that the scrub has checked since the start.
    pub scrubbed_bytes: u64,
    /// The segments that have damage, and are still needed.
    pub damaged_segments: u64,
    /// The segments in which damage was found since the start.
    pub damage_found: u64,
    /// Free bytes of the disk.
    pub free_bytes: u64,
    /// Free bytes below which publishers are stopped.
    pub free_mark: u64,
}
