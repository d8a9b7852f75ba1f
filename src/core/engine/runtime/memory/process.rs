//! The real memory of the process, as a backstop for what the accounts miss.
//!
//! It is sampled whenever a thread has taken in another megabyte, so a fast rise is seen early and an idle broker
//! pays nothing.

use super::budget;
use std::cell::Cell;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use tokio::sync::Notify;

/// Returns the anonymous memory of the process in bytes, or `None` if the system does not tell.
pub type MemoryProbe = Box<dyn Fn() -> Option<u64> + Send + Sync>;

/// The bytes that one thread takes in between two samples.
const SAMPLE_EVERY: u64 = 1 << 20;

thread_local! {
    static TAKEN_IN: Cell<u64> = const { Cell::new(0) };
}

/// How near the process is to its limit. Each level includes the measures of the lower ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MemoryLevel {
    /// The accounts alone decide.
    Ample,
    /// Caches are evicted, and free memory is returned to the system.
    Tight,
    /// Publishers are paused. If that lasts, the memory alarm is raised.
    High,
    /// Deliveries use only their reserve, and new queues, exchanges, bindings and further channels are refused.
    Critical,
    /// New connections are refused.
    Exhausted,
}

const LEVELS: [MemoryLevel; 5] = [
    MemoryLevel::Ample,
    MemoryLevel::Tight,
    MemoryLevel::High,
    MemoryLevel::Critical,
    MemoryLevel::Exhausted,
];

#[derive(Default)]
pub(crate) struct ProcessGauge {
    probe: OnceLock<MemoryProbe>,
    bytes: AtomicU64,
    level: AtomicU8,
    /// The bytes at which each level above the first begins.
    marks: [AtomicU64; 4],
    tightened: Notify,
}

impl std::fmt::Debug for ProcessGauge {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ProcessGauge").field("bytes", &self.bytes).finish_non_exhaustive()
    }
}

impl ProcessGauge {
    /// Only the first call has an effect. Without a probe, the level is always [`MemoryLevel::Ample`].
    pub(crate) fn set_probe(&self, probe: MemoryProbe) {
        self.probe.get_or_init(|| probe);
    }

    pub(super) fn set_marks(&self, limit: u64, stop_above: u64) {
        let before = budget::BEFORE_PAUSE.of(limit);
        let high =
            stop_above.saturating_add(before).clamp(budget::PAUSE.of(limit), budget::LATEST_PAUSE.of(limit));
        let third = (limit - high) / 3;
        for (mark, bytes) in self.marks.iter().zip([high - before, high, high + third, high + 2 * third]) {
            mark.store(bytes, Ordering::Relaxed);
        }
    }

    pub(crate) fn is_measured(&self) -> bool {
        self.probe.get().is_some()
    }

    /// The bytes at the last sample, or 0 if there is none.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    #[inline]
    pub(crate) fn level(&self) -> MemoryLevel {
        LEVELS[usize::from(self.level.load(Ordering::Relaxed)).min(LEVELS.len() - 1)]
    }

    /// Whether the process is at [`MemoryLevel::High`] only because of these bytes.
    pub(crate) fn is_high_only_with(&self, bytes: u64) -> bool {
        self.level() == MemoryLevel::High
            && self.bytes().saturating_sub(bytes) < self.marks[1].load(Ordering::Relaxed)
    }

    /// The bytes that the process can add before it reaches [`MemoryLevel::High`].
    pub(crate) fn headroom(&self) -> u64 {
        self.marks[1].load(Ordering::Relaxed).saturating_sub(self.bytes())
    }

    /// Whether the process is at least halfway down from [`MemoryLevel::High`] to [`MemoryLevel::Tight`].
    pub(crate) fn has_recovered(&self) -> bool {
        self.bytes() <= self.marks[0].load(Ordering::Relaxed).midpoint(self.marks[1].load(Ordering::Relaxed))
    }

    /// Counts bytes that this thread may have allocated. Returns whether a sample is due.
    #[inline]
    pub(super) fn is_due_after(bytes: u64) -> bool {
        let taken = TAKEN_IN.get() + bytes;
        TAKEN_IN.set(if taken < SAMPLE_EVERY { taken } else { 0 });
        taken >= SAMPLE_EVERY
    }

    /// `reserved` bytes may not be allocated yet, so they lead only to [`MemoryLevel::Tight`]. Returns whether the level has
    /// changed.
    #[cold]
    pub(super) fn sample(&self, reserved: u64) -> bool {
        let Some(bytes) = self.probe.get().and_then(|probe| probe()) else { return false };
        self.bytes.store(bytes, Ordering::Relaxed);
        let level = self.marks.iter().filter(|mark| bytes >= mark.load(Ordering::Relaxed)).count() as u8;
        let level = level.max(u8::from(bytes + reserved >= self.marks[0].load(Ordering::Relaxed)));
        let before = self.level.swap(level, Ordering::Relaxed);
        if level > before {
            self.tightened.notify_one();
        }
        level != before
    }

    /// Waits until the level has risen.
    pub(crate) async fn tightened(&self) {
        self.tightened.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    #[test]
    fn the_levels_lie_above_the_threshold_for_messages_and_below_the_limit() {
        let (gauge, bytes) = (ProcessGauge::default(), Arc::new(AtomicU64::new(0)));
        let probed = Arc::clone(&bytes);
        gauge.set_probe(Box::new(move || Some(probed.load(Ordering::Relaxed))));
        for (stop_above, starts) in
            [(500, [600, 700, 800, 900]), (750, [750, 850, 900, 950]), (5000, [780, 880, 920, 960])]
        {
            gauge.set_marks(1000, stop_above);
            for (start, levels) in starts.into_iter().zip(LEVELS.windows(2)) {
                for (sample, level) in [start - 1, start].into_iter().zip(levels) {
                    bytes.store(sample, Ordering::Relaxed);
                    gauge.sample(0);
                    assert_eq!(gauge.level(), *level, "{sample} with a threshold of {stop_above}");
                }
            }
        }
    }
}
