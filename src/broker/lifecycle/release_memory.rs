//! Returns free memory to the OS after a backlog has been drained.
//!
//! The glibc allocator keeps freed memory, even whole pages, unless it is at the end of an arena. A process
//! that has drained a large backlog therefore keeps that memory until it asks the allocator to release all
//! free pages.
//!
//! The broker asks once message memory has stayed well below its peak for a while, so a broker whose queues
//! repeatedly fill and empty keeps the memory that it will need again. Other allocators return memory by
//! themselves.

use fairlead_engine::Broker;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{MissedTickBehavior, interval};

/// How often the memory of messages is checked.
const INTERVAL: Duration = Duration::from_secs(2);
/// This many checks in a row must find less memory in use.
const OBSERVATIONS: usize = 5;
/// How many bytes less it must be. Memory that a fraction of a second of load would need again is not
/// returned.
const MIN_RELEASED: u64 = 64 << 20;

/// Returns memory whenever it is worth it. This ends only with the runtime.
pub async fn run(broker: Arc<Broker>) {
    let mut steps = interval(INTERVAL);
    steps.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut watch = MemoryWatch::default();
    loop {
        steps.tick().await;
        if let Some(bytes) = watch.observe(broker.message_memory()) {
            let given = tokio::task::spawn_blocking(release).await.unwrap_or(false);
            tracing::info!(bytes, given, "message memory has shrunk; returning free memory to the OS");
        }
    }
}

/// The most memory that messages needed since some was last returned, and what they needed at the last
/// checks.
#[derive(Debug, Default)]
struct MemoryWatch {
    peak: u64,
    last: VecDeque<u64>,
}

impl MemoryWatch {
    /// Takes the memory that messages use now. Returns how many bytes they have left for good, if that is
    /// worth returning.
    fn observe(&mut self, used: u64) -> Option<u64> {
        self.peak = self.peak.max(used);
        self.last.push_back(used);
        if self.last.len() <= OBSERVATIONS {
            return None;
        }
        self.last.pop_front();
        let recent = self.last.iter().copied().max().unwrap_or(used);
        let left = self.peak - recent;
        if left < MIN_RELEASED {
            return None;
        }
        self.peak = recent;
        Some(left)
    }
}

/// Asks the allocator to return free memory. Returns whether it did.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[allow(unsafe_code, reason = "no safe call asks for this; measured in docs/operating/sizing.md")]
fn release() -> bool {
    // SAFETY: the declaration is that of malloc.h, `int malloc_trim(size_t)`. It takes the allocator's own locks, may be
    // called by any thread at any time, and touches free memory only.
    unsafe extern "C" {
        safe fn malloc_trim(pad: usize) -> std::ffi::c_int;
    }
    malloc_trim(0) == 1
}

#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
fn release() -> bool {
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Compares what each check finds worth returning.
    fn check(used: &[u64], expected: &[Option<u64>]) {
        let mut watch = MemoryWatch::default();
        let found: Vec<_> = used.iter().map(|mebibytes| watch.observe(mebibytes << 20)).collect();
        let expected: Vec<_> = expected.iter().map(|mebibytes| mebibytes.map(|it| it << 20)).collect();
        assert_eq!(found, expected, "{used:?}");
    }

    #[test]
    fn memory_is_released_once_after_messages_have_been_gone_for_a_while() {
        let none = None;
        check(
            &[0, 500, 100, 20, 20, 20, 20, 20, 20],
            &[none, none, none, none, none, none, Some(400), Some(80), none],
        );
        check(&[500, 0, 0, 500, 0, 0, 500, 0, 0], &[none; 9]);
        check(&[60, 0, 0, 0, 0, 0, 0, 0], &[none; 8]);
    }

    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    #[test]
    fn free_pages_between_used_ones_are_released() {
        const PIECE: usize = 64 << 10;
        let resident = || -> usize {
            let sizes = std::fs::read_to_string("/proc/self/statm").unwrap();
            sizes.split(' ').nth(1).unwrap().parse::<usize>().unwrap() * 4096
        };
        let mut pieces: Vec<Vec<u8>> = (0..2000).map(|_| vec![1; PIECE]).collect();
        let held = pieces.split_off(1999);
        drop(pieces);
        let before = resident();
        assert!(release());
        let after = resident();
        assert!(before > after + 1000 * PIECE, "{before} before, {after} after");
        drop(held);
    }
}
