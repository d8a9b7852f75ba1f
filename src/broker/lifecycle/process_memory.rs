//! Measures the memory of the process for the engine's budget, and returns free memory to the OS.
//!
//! The glibc allocator keeps freed memory, even whole pages, unless it is at the end of an arena. The broker asks it to
//! release all free pages when the process nears its limit. It also asks when message memory has stayed well below its
//! peak for a while, or after many queues and connections have gone. A broker whose queues repeatedly fill and empty
//! therefore keeps the memory that it will need again. Other allocators return memory by themselves.

use crate::config::socket_statistics;
use fairlead_engine::counters::Counter;
use fairlead_engine::{Broker, MemoryLevel};
use std::collections::VecDeque;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

/// How often the memory is checked while there is enough of it.
const INTERVAL: Duration = Duration::from_secs(2);
/// How often it is checked near the limit.
const TIGHT_INTERVAL: Duration = Duration::from_millis(20);
/// This many checks in a row must find less memory in use.
const OBSERVATIONS: usize = 5;
/// How many bytes less it must be. Memory that a fraction of a second of load would need again is not
/// returned.
const MIN_RELEASED: u64 = 64 << 20;
/// Memory is also returned after this many queues and connections have gone, once no more follow.
const MIN_DELETED: u64 = 2000;
/// The free bytes that each arena may keep at its end, so that a busy thread does not map them again and again.
const KEPT_PER_ARENA: i32 = 8 << 20;
/// The same near the limit. A release shortens only the main arena, and each thread may have another one.
const TIGHT_KEPT_PER_ARENA: i32 = 256 << 10;

/// Below this limit, all threads share two arenas.
const SMALL_LIMIT: u64 = 384 << 20;

// The parameters of `mallopt`, from malloc.h.
const M_TRIM_THRESHOLD: i32 = -1;
const M_MMAP_THRESHOLD: i32 = -3;
const M_ARENA_MAX: i32 = -8;

/// Trades speed for memory under a small limit, because a thread cannot reuse the gaps in the arena of another one.
/// Call this before the runtime starts its threads.
pub fn limit_arenas(memory_limit: u64) {
    if memory_limit < SMALL_LIMIT {
        set_allocator_option(M_ARENA_MAX, 2);
    }
}

/// Starts to watch the memory of the process. The task ends with the runtime.
pub fn watch(broker: &Arc<Broker>) {
    let sockets = socket_statistics().map(SocketMemory::new);
    match File::open("/proc/self/statm") {
        Ok(statm) => broker.memory().set_probe(Box::new(move || {
            Some(anonymous_bytes(&statm)? + sockets.as_ref().map_or(0, SocketMemory::bytes))
        })),
        Err(error) => {
            tracing::warn!(%error, "cannot measure the memory of the process; only its accounts limit it")
        }
    }
    configure_allocator(KEPT_PER_ARENA);
    tokio::spawn(release_near_limit(Arc::clone(broker)));
    tokio::spawn(release_when_unused(Arc::clone(broker)));
}

/// The resident memory that no file backs. A control group's usage would include the journal's page cache.
fn anonymous_bytes(statm: &File) -> Option<u64> {
    let mut text = [0; 128];
    let length = statm.read_at(&mut text, 0).ok()?;
    let mut pages = str::from_utf8(&text[..length]).ok()?.split(' ').skip(1).map(str::parse::<u64>);
    let (resident, shared) = (pages.next()?.ok()?, pages.next()?.ok()?);
    Some(resident.saturating_sub(shared) * rustix::param::page_size() as u64)
}

/// The socket buffers that the control group counts.
struct SocketMemory {
    statistics: PathBuf,
    /// The last reading and its time. The file costs the kernel too much to read it for every sample.
    last: Mutex<Option<(u64, Instant)>>,
}

impl SocketMemory {
    fn new(statistics: PathBuf) -> SocketMemory {
        SocketMemory { statistics, last: Mutex::default() }
    }

    fn bytes(&self) -> u64 {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        last.take_if(|(_, at)| at.elapsed() >= TIGHT_INTERVAL);
        last.get_or_insert_with(|| (self.read().unwrap_or(0), Instant::now())).0
    }

    fn read(&self) -> Option<u64> {
        let text = std::fs::read_to_string(&self.statistics).ok()?;
        // The file of version 1 has only the number.
        text.lines().find_map(|line| line.strip_prefix("sock ").unwrap_or(line).parse().ok())
    }
}

async fn release_near_limit(broker: Arc<Broker>) {
    loop {
        if timeout(INTERVAL, broker.memory().tightened()).await.is_err() {
            configure_allocator(KEPT_PER_ARENA);
            broker.memory().tightened().await;
        }
        configure_allocator(TIGHT_KEPT_PER_ARENA);
        let (mut least, mut released_at) = (0, Instant::now());
        while broker.memory().sample() > MemoryLevel::Ample {
            let (report, began) = (broker.memory().report(), Instant::now());
            least = least.min(report.unaccounted());
            if report.unaccounted() > least + report.limit / 64 || released_at.elapsed() >= INTERVAL {
                let _ = tokio::task::spawn_blocking(release).await;
                (least, released_at) = (broker.memory().report().unaccounted(), Instant::now());
                tracing::debug!(
                    before = report.process,
                    unaccounted = least,
                    "returned free memory to the OS"
                );
            }
            // A release holds the allocator's locks, so it may take only a part of the time.
            sleep(TIGHT_INTERVAL.max(2 * began.elapsed())).await;
        }
    }
}

async fn release_when_unused(broker: Arc<Broker>) {
    let mut steps = interval(INTERVAL);
    steps.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut watch, mut deleted, mut deleted_at_release) = (MemoryWatch::default(), 0, 0);
    loop {
        steps.tick().await;
        let report = broker.memory().report();
        let before = std::mem::replace(&mut deleted, deleted_objects(&broker));
        let bytes = watch.observe(report.accounted());
        if bytes.is_some() || (deleted == before && deleted >= deleted_at_release + MIN_DELETED) {
            let (bytes, given) =
                (bytes.unwrap_or(0), tokio::task::spawn_blocking(release).await.unwrap_or(false));
            deleted_at_release = deleted;
            tracing::info!(bytes, given, "message memory has shrunk; returning free memory to the OS");
        }
    }
}

fn deleted_objects(broker: &Broker) -> u64 {
    broker.counters().get(Counter::QueuesDeleted) + broker.counters().get(Counter::ConnectionsClosed)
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

/// Makes the allocator return large blocks when they are freed. By default, it keeps blocks of up to 32 MiB once it has
/// seen one, in the arena of each thread. Returns whether it has accepted the settings.
fn configure_allocator(kept_per_arena: i32) -> bool {
    set_allocator_option(M_MMAP_THRESHOLD, 4 << 20) && set_allocator_option(M_TRIM_THRESHOLD, kept_per_arena)
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[allow(unsafe_code, reason = "no safe call sets this; measured in docs/decisions/0045-memory-budget.md")]
fn set_allocator_option(parameter: i32, value: i32) -> bool {
    use std::ffi::c_int;
    // SAFETY: the declaration is that of malloc.h, `int mallopt(int, int)`. The parameters in this file only
    // decide where later blocks come from and when free memory is returned, so any value is safe at any time.
    unsafe extern "C" {
        safe fn mallopt(parameter: c_int, value: c_int) -> c_int;
    }
    mallopt(parameter, value) == 1
}

#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
fn set_allocator_option(_parameter: i32, _value: i32) -> bool {
    false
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
    fn the_allocator_accepts_its_settings() {
        assert!(set_allocator_option(M_ARENA_MAX, 64));
        assert!(configure_allocator(TIGHT_KEPT_PER_ARENA) && configure_allocator(KEPT_PER_ARENA));
    }

    #[test]
    fn the_probe_sees_memory_that_is_written() {
        let statm = File::open("/proc/self/statm").unwrap();
        let block = std::hint::black_box(vec![1_u8; 16 << 20]);
        assert!(anonymous_bytes(&statm).unwrap() >= block.len() as u64);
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
