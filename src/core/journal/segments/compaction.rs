//! Compaction: live records are moved out of segments that are mostly dead.
//!
//! If less than half of a sealed segment is live, its owners append the live records again, and release the
//! old ones. The segment is recycled once the copies are durable. So old records retain at most twice their own
//! size, provided that the owners [measure](super::measurement) the segments. While the disk lacks space, fuller
//! segments are copied too, which writes up to nine bytes for each one that it frees.

use std::ops::Range;
use std::sync::atomic::Ordering;

use crate::ids::{Position, SegmentId};
use crate::journal::Journal;
use crate::segments::State;

impl Journal {
    /// The segments to copy from, those with the least to copy first. They are sealed, need not be replayed,
    /// and sparse. Damaged segments are left out, because they need a repair first.
    #[must_use]
    pub fn victims(&self) -> Vec<SegmentId> {
        let replay_start = self.shared.replay_start.load(Ordering::Acquire);
        let table = self.shared.table.read();
        let sparse = table.iter().filter(|segment| {
            segment.is_before(replay_start)
                && segment.counts.live.load(Ordering::Acquire) > 0
                && segment.is_sparse(self.space())
                && !segment.is_damaged()
        });
        let mut sparse: Vec<_> = sparse.map(|segment| (segment.counts.live_bytes(), segment.id.0)).collect();
        sparse.sort_unstable();
        sparse.into_iter().map(|(_, id)| SegmentId(id)).collect()
    }

    /// The bytes of the segments that only the parts of unchanged streams keep. Another checkpoint would free them.
    #[must_use]
    pub fn bytes_kept_by_checkpoint(&self) -> u64 {
        let shared = &*self.shared;
        // The parts of the previous checkpoint may still be pinned.
        if shared.checkpointing.load(Ordering::Acquire) || !shared.superseded.lock().is_empty() {
            return 0;
        }
        let replay_start = shared.replay_start.load(Ordering::Acquire);
        let table = shared.table.read();
        let kept = table.iter().filter(|segment| {
            segment.is_before(replay_start)
                && segment.counts.live.load(Ordering::Acquire) == 0
                && segment.counts.pinned.load(Ordering::Acquire) > 0
        });
        kept.map(|segment| segment.size).sum()
    }

    /// The bytes of the mostly dead segments that were sealed after the newest checkpoint. Recovery would replay them, so
    /// they can be neither recycled nor compacted before the next checkpoint.
    #[must_use]
    pub fn bytes_kept_for_replay(&self) -> u64 {
        // The segments that a checkpoint has sealed itself must not cause the next one.
        let end = self.shared.root.lock().root.parts.last().copied().unwrap_or(0);
        if self.shared.checkpointing.load(Ordering::Acquire) {
            return 0;
        }
        let table = self.shared.table.read();
        let kept =
            table.iter().filter(|it| it.state == State::Sealed && it.end > end && it.is_sparse(self.space()));
        kept.map(|segment| segment.size).sum()
    }

    /// The bytes of the sealed segments that are mostly dead, but still have live records.
    #[must_use]
    pub fn sparse_bytes(&self) -> u64 {
        let table = self.shared.table.read();
        let sparse = table.iter().filter(|segment| {
            segment.state == State::Sealed
                && segment.counts.live.load(Ordering::Acquire) > 0
                && segment.is_sparse(self.space())
        });
        sparse.map(|segment| segment.size).sum()
    }

    /// The number of live records in a segment.
    #[must_use]
    pub fn live_records(&self, segment: SegmentId) -> u64 {
        let table = self.shared.table.read();
        table.by_id(segment).map_or(0, |segment| segment.counts.live.load(Ordering::Acquire))
    }

    /// The estimated bytes of the live records in a segment.
    #[must_use]
    pub fn live_bytes_of(&self, segment: SegmentId) -> u64 {
        self.shared.table.read().by_id(segment).map_or(0, |segment| segment.counts.live_bytes())
    }

    /// The segment that has this position. `None` if it was recycled.
    #[must_use]
    pub fn segment_of(&self, position: Position) -> Option<SegmentId> {
        self.shared.table.read().find(position.0).map(|segment| segment.id)
    }

    /// The positions that a segment has room for. `None` if it was recycled.
    #[must_use]
    pub fn range_of(&self, segment: SegmentId) -> Option<Range<u64>> {
        let table = self.shared.table.read();
        table.by_id(segment).map(|segment| segment.first..segment.first + segment.size)
    }
}
