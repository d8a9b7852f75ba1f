//! Tracks the memory used by messages, and the watermarks above which queues page to disk and publishers are
//! blocked.
//!
//! Queues report the change in their memory usage once per batch. If usage crosses a watermark, the timer
//! task announces it, so that notifications are ordered.

use crate::model::Settings;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

/// The reason given to clients, as RabbitMQ words it.
pub const LOW_ON_MEMORY: &str = "low on memory";

/// The gauge of messages' memory, in bytes.
#[derive(Debug)]
pub struct Memory {
    used: AtomicI64,
    page_out_above: AtomicU64,
    stop_above: AtomicU64,
    arriving_most: AtomicU64,
    /// Whether publishers were stopped only just now.
    settling: AtomicBool,
    /// Bytes of messages that a queue may hold in memory.
    queue: u64,
}

/// Bytes of messages that a queue may hold when memory is short.
const QUEUE_LEAST: u64 = 64 * 1024;

impl Memory {
    /// Create a gauge with the marks of these settings.
    #[must_use]
    pub fn new(settings: &Settings) -> Memory {
        Memory {
            used: AtomicI64::new(0),
            page_out_above: AtomicU64::new(settings.memory_page_out_above),
            stop_above: AtomicU64::new(settings.memory_stop_above),
            arriving_most: AtomicU64::new(settings.arriving_bytes),
            settling: AtomicBool::new(false),
            queue: settings.queue_memory,
        }
    }

    /// Bytes of messages that a queue may hold in memory now, if they are also on disk.
    #[inline]
    #[must_use]
    pub fn queue_budget(&self) -> usize {
        let short = self.used() > self.page_out_above.load(Ordering::Relaxed);
        let budget = if short { self.queue.min(QUEUE_LEAST) } else { self.queue };
        usize::try_from(budget).unwrap_or(usize::MAX)
    }

    /// Bytes that messages take.
    #[must_use]
    pub fn used(&self) -> u64 {
        self.used.load(Ordering::Relaxed).try_into().unwrap_or(0)
    }

    /// The mark above which publishers are stopped.
    #[must_use]
    pub fn stop_above(&self) -> u64 {
        self.stop_above.load(Ordering::Relaxed)
    }

    /// The most bytes of messages that may be arriving at a time.
    pub(crate) fn arriving_most(&self) -> u64 {
        self.arriving_most.load(Ordering::Relaxed)
    }

    /// Take the marks of new settings.
    pub fn set_marks(&self, settings: &Settings) {
        self.page_out_above.store(settings.memory_page_out_above, Ordering::Relaxed);
        self.stop_above.store(settings.memory_stop_above, Ordering::Relaxed);
        self.arriving_most.store(settings.arriving_bytes, Ordering::Relaxed);
    }

    /// Count `difference` bytes more, or less if it is negative.
    #[inline]
    pub fn change(&self, difference: i64) {
        if difference != 0 {
            self.used.fetch_add(difference, Ordering::Relaxed);
        }
    }

    /// Whether publishers are to be stopped, if `stopped` says whether they are. They go on only well below
    /// the mark, so that they are not stopped and started for every message.
    #[must_use]
    pub fn alarm(&self, stopped: bool) -> bool {
        let mark = self.stop_above();
        let room = match (stopped, self.settling.load(Ordering::Relaxed)) {
            (false, _) => 0,
            (true, false) => mark / 16,
            (true, true) => mark - mark / 8,
        };
        self.used() > mark - room
    }

    /// Whether half of the memory is free.
    pub(crate) fn has_much_room(&self) -> bool {
        self.used() <= self.stop_above() / 2
    }

    /// Note whether publishers were stopped only just now. Fast publishers fill a small memory again within
    /// milliseconds. So at first they wait until it is nearly empty, which keeps consumers busy, or until this
    /// time is over.
    pub(crate) fn set_settling(&self, settling: bool) {
        self.settling.store(settling, Ordering::Relaxed);
    }
}

/// The bytes that are counted for a message outside a queue, in addition to its head and body.
pub(crate) const OVERHEAD: u64 = 128;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_alarm_ends_well_below_the_mark() {
        let memory = Memory::new(&Settings { memory_stop_above: 1600, ..Settings::default() });
        memory.change(1600);
        assert!(!memory.alarm(false));
        memory.change(1);
        assert!(memory.alarm(false));
        memory.change(-100);
        assert!(memory.alarm(true) && !memory.alarm(false));
        memory.change(-1);
        assert!(!memory.alarm(true));
        memory.set_settling(true);
        assert!(memory.alarm(true) && !memory.alarm(false));
        memory.change(-1299);
        assert!(memory.alarm(true));
        memory.change(-1);
        assert!(!memory.alarm(true));
    }
}
