//! Back-pressure on publishers. Its causes are message memory, low disk space, a disk that hangs, and a backlog of
//! unwritten records.
//!
//! The first three causes raise alarms. The timer task announces alarms, so that notifications are ordered and
//! every client receives the reason. A write backlog lasts only for a few syncs. During it, the broker stops
//! reading from connections that have unwritten records, and does not notify them.

use crate::runtime::counters::Counter;
use crate::runtime::log_limit::LogLimit;
use crate::runtime::memory::LOW_ON_MEMORY;
use crate::runtime::{Holder, MEMORY_RETRY, MemoryLevel, Runtime};
use fairlead_journal::Space;
use fairlead_kernel::Time;
use fairlead_kernel::session::Event;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};

/// The reason given to clients when the disk is low, as RabbitMQ words it.
pub const LOW_ON_DISK: &str = "low on disk";
/// The reason given to clients when memory and disk are low.
const LOW_ON_BOTH: &str = "low on memory & disk";
/// The reason given to clients when the disk hangs.
const DISK_STALLED: &str = "the disk does not respond";

/// Bits of the flags: the present alarms.
const MEMORY: u8 = 1;
const LOW: u8 = 2;
const FULL: u8 = 4;
const STALLED: u8 = 8;
/// Milliseconds after a memory alarm in which it does not end for a little room.
const SETTLING: u64 = 1000;
/// Milliseconds between two checks in that time of whether consumers still free memory.
const CHECK_INTERVAL: u64 = 50;
/// Milliseconds for which publishers are paused silently while the process's memory is high. Evictions usually end that.
const PAUSE_BEFORE_ALARM: u64 = 3000;
/// The further milliseconds if it is high only with the deliveries in transit, which leave as their consumers read.
const PAUSE_FOR_DELIVERIES: u64 = 7000;

/// The resource alarm of another node of the cluster. A node that is short of both resources reports its disk.
#[derive(Clone, Debug)]
pub struct NodeAlarm {
    /// The node's name.
    pub node: Arc<str>,
    /// Whether the node is low on memory.
    pub memory: bool,
    /// Whether the node is low on disk space.
    pub disk: bool,
    /// Whether the node's disk hangs. That blocks no publishers, because the other replicas continue.
    pub is_stalled: bool,
}

/// The present alarms, and the bound for records that wait for the disk.
#[derive(Debug)]
pub(crate) struct Pressure {
    flags: AtomicU8,
    /// Most bytes that may wait for the disk.
    pending_most: AtomicU64,
    /// The end of a new memory alarm's settling time, in nanoseconds.
    settled_at: AtomicU64,
    /// The time of the next check while a memory alarm settles, in nanoseconds.
    check_at: AtomicU64,
    /// Bytes that were used at the last check.
    used_before: AtomicU64,
    /// When the process's memory will have been high for too long, in nanoseconds. 0 while it is not high.
    process_alarm_at: AtomicU64,
    /// When the paused publishers check again, in nanoseconds.
    retry_at: AtomicU64,
    /// Limits log lines about memory and disk space, because any publisher can cause them.
    lines: LogLimit,
    /// Whether the log has reported a full disk during the present disk alarm.
    was_full: AtomicBool,
    /// Rank: leaf.
    node_alarms: Mutex<Vec<NodeAlarm>>,
}

impl Pressure {
    pub(crate) fn new(pending_most: u64) -> Pressure {
        Pressure {
            flags: AtomicU8::new(0),
            pending_most: AtomicU64::new(pending_most),
            settled_at: AtomicU64::new(0),
            check_at: AtomicU64::new(0),
            used_before: AtomicU64::new(0),
            process_alarm_at: AtomicU64::new(0),
            retry_at: AtomicU64::new(0),
            lines: LogLimit::default(),
            was_full: AtomicBool::new(false),
            node_alarms: Mutex::default(),
        }
    }

    fn has(&self, flags: u8) -> bool {
        self.flags.load(Ordering::Relaxed) & flags != 0
    }

    /// Whether there is a memory alarm.
    pub(crate) fn memory(&self) -> bool {
        self.has(MEMORY)
    }

    /// The room on the disk, as last announced.
    pub(crate) fn disk(&self) -> Space {
        match self.flags.load(Ordering::Relaxed) & (LOW | FULL) {
            0 => Space::Enough,
            LOW => Space::Low,
            _ => Space::Full,
        }
    }

    /// Why publishers are stopped, if they are.
    pub(crate) fn reason(&self) -> Option<&'static str> {
        match (self.memory(), self.disk()) {
            (false, Space::Enough) => self.has(STALLED).then_some(DISK_STALLED),
            (true, Space::Enough) => Some(LOW_ON_MEMORY),
            (false, Space::Low | Space::Full) => Some(LOW_ON_DISK),
            (true, Space::Low | Space::Full) => Some(LOW_ON_BOTH),
        }
    }

    fn set(&self, memory: bool, disk: Space, is_stalled: bool) {
        let disk = match disk {
            Space::Enough => 0,
            Space::Low => LOW,
            Space::Full => FULL,
        };
        self.flags
            .store((u8::from(memory) * MEMORY) | disk | (u8::from(is_stalled) * STALLED), Ordering::Relaxed);
    }

    /// Notes a change of the disk's state, and returns whether it deserves a log line. A nearly full disk alternates
    /// between low and full with every segment that is freed, so each state is logged once per alarm.
    fn note_disk_change(&self, before: Space, space: Space) -> bool {
        match space {
            Space::Enough => {
                self.was_full.store(false, Ordering::Relaxed);
                true
            }
            Space::Low => before == Space::Enough,
            Space::Full => !self.was_full.swap(true, Ordering::Relaxed),
        }
    }

    pub(crate) fn log_limit(&self) -> &LogLimit {
        &self.lines
    }

    pub(crate) fn node_alarms(&self) -> Vec<NodeAlarm> {
        self.node_alarms.lock().clone()
    }

    pub(crate) fn set_node_alarms(&self, alarms: Vec<NodeAlarm>) {
        *self.node_alarms.lock() = alarms;
    }

    /// Bytes that may wait for the disk before publishers are not read.
    pub(crate) fn pending_most(&self) -> u64 {
        self.pending_most.load(Ordering::Relaxed)
    }

    /// Set how many bytes may wait for the disk.
    pub(crate) fn set_pending_most(&self, bytes: u64) {
        self.pending_most.store(bytes, Ordering::Relaxed);
    }
}

/// What the alarms need to know of the disk.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DiskState {
    pub(crate) space: Space,
    /// The free bytes, and the threshold below which publishers are blocked.
    pub(crate) free_and_threshold: (u64, u64),
    /// Whether publishers are to be blocked because the disk hangs.
    pub(crate) is_stalled: bool,
}

impl DiskState {
    /// The state of a broker without a journal.
    pub(crate) const NONE: DiskState =
        DiskState { space: Space::Enough, free_and_threshold: (0, 0), is_stalled: false };
}

/// Raises and clears the memory and disk alarms.
pub(crate) struct Alarms<'a> {
    runtime: &'a Runtime,
    disk: DiskState,
}

impl<'a> Alarms<'a> {
    pub(crate) fn new(runtime: &'a Runtime, disk: DiskState) -> Self {
        Alarms { runtime, disk }
    }

    /// Updates the alarms, and passes the event for all clients to `announce` if they have changed. Returns when to
    /// check again at the latest. Message memory raises no alarm while it `is_leaving` for the disk.
    pub(crate) fn update(&self, now: Time, is_leaving: bool, announce: impl FnOnce(&Event)) -> Option<Time> {
        let (before, stopped) = (self.runtime.pressure().reason(), self.runtime.pressure().memory());
        let mut settled_at = Time(self.runtime.pressure().settled_at.load(Ordering::Relaxed));
        let settling = now < settled_at;
        self.runtime.memory().set_settling(settling);
        let of_messages = self.runtime.memory().alarm(stopped)
            && if stopped { !(settling && self.consumers_wait(now)) } else { !is_leaving };
        let process_alarm_at = self.process_alarm_at(now);
        let memory = of_messages || process_alarm_at.is_some_and(|at| at <= now);
        let (disk_before, disk) = (self.runtime.pressure().disk(), self.disk.space);
        self.runtime.pressure().set(memory, disk, self.disk.is_stalled);
        if memory != stopped {
            self.log_memory(memory, now);
        }
        if disk != disk_before && self.runtime.pressure().note_disk_change(disk_before, disk) {
            self.log_disk(disk_before, disk);
        }
        match self.runtime.pressure().reason() {
            reason if reason == before => {}
            Some(reason) => announce(&Event::Blocked { reason }),
            None => announce(&Event::Unblocked),
        }
        if memory && !stopped {
            settled_at = now.after_milliseconds(SETTLING);
            self.runtime.pressure().settled_at.store(settled_at.0, Ordering::Relaxed);
            self.runtime.memory().set_settling(true);
            self.note_use(now);
        }
        let check_at = Time(self.runtime.pressure().check_at.load(Ordering::Relaxed));
        let check_at = (of_messages && (settling || !stopped)).then_some(check_at.min(settled_at));
        [check_at, process_alarm_at.filter(|at| *at > now), self.wake_paused(now)].into_iter().flatten().min()
    }

    /// The time from which the memory of the process is a reason for the alarm, if it is high.
    fn process_alarm_at(&self, now: Time) -> Option<Time> {
        let (process, stored) = (self.runtime.memory().process(), &self.runtime.pressure().process_alarm_at);
        let before = Some(Time(stored.load(Ordering::Relaxed))).filter(|at| at.0 != 0);
        let is_raised = self.runtime.pressure().memory();
        let at = match before {
            Some(at) if at <= now && is_raised => (!process.has_recovered()).then_some(at),
            _ if process.level() < MemoryLevel::High => None,
            _ => before.or(Some(now.after_milliseconds(PAUSE_BEFORE_ALARM))),
        };
        stored.store(at.map_or(0, |at| at.0), Ordering::Relaxed);
        let waits = !is_raised
            && process.is_high_only_with(self.runtime.memory().account(Holder::Deliveries).bytes());
        at.map(|at| if waits { at.after_milliseconds(PAUSE_FOR_DELIVERIES) } else { at })
    }

    /// Lets the publishers that wait for memory check again, if that is due. Returns when it is due next.
    fn wake_paused(&self, now: Time) -> Option<Time> {
        let (paused, retry_at) = (self.runtime.memory().paused(), &self.runtime.pressure().retry_at);
        if now.0 >= retry_at.load(Ordering::Relaxed) && !paused.lock().is_empty() {
            retry_at.store(now.after_milliseconds(MEMORY_RETRY).0, Ordering::Relaxed);
            let readers = std::mem::take(&mut *paused.lock());
            readers.wake_all();
        }
        (!paused.lock().is_empty()).then(|| Time(retry_at.load(Ordering::Relaxed)))
    }

    /// Note how much memory is used, for the next check. Returns what was noted before.
    fn note_use(&self, now: Time) -> u64 {
        self.runtime.pressure().check_at.store(now.after_milliseconds(CHECK_INTERVAL).0, Ordering::Relaxed);
        self.runtime.pressure().used_before.swap(self.runtime.memory().used(), Ordering::Relaxed)
    }

    /// Whether half of the memory is free, and consumers have freed nothing since the last check. What is left may be in
    /// queues without consumers, and the consumers of other queues wait for messages.
    fn consumers_wait(&self, now: Time) -> bool {
        now.0 >= self.runtime.pressure().check_at.load(Ordering::Relaxed)
            && self.note_use(now) <= self.runtime.memory().used()
            && self.runtime.memory().has_much_room()
    }

    fn log_memory(&self, alarm: bool, now: Time) {
        self.runtime.counters().add(Counter::MemoryAlarms, alarm.into());
        let Some(withheld) = self.runtime.pressure().lines.pass(now) else { return };
        let (used, mark) = (self.runtime.memory().used(), self.runtime.memory().stop_above());
        if alarm {
            let memory = self.runtime.memory();
            let held = Holder::ALL.into_iter().map(|holder| memory.account(holder).bytes());
            let (process, limit) = (memory.process().bytes(), memory.limit());
            // A large difference names a holder that has no account.
            let unaccounted = process.saturating_sub(memory.in_queues() + held.sum::<u64>());
            tracing::warn!(
                used,
                mark,
                process,
                limit,
                unaccounted,
                withheld,
                "memory alarm: publishers are blocked"
            );
        } else {
            tracing::info!(used, mark, withheld, "memory alarm cleared: publishers are unblocked");
        }
    }

    fn log_disk(&self, before: Space, space: Space) {
        let (free, mark) = self.disk.free_and_threshold;
        if before == Space::Enough {
            self.runtime.counters().add(Counter::DiskAlarms, 1);
        }
        match space {
            Space::Enough => tracing::info!(free, mark, "disk alarm cleared: publishers are unblocked"),
            Space::Low => tracing::warn!(free, mark, "disk alarm: publishers are blocked"),
            Space::Full => tracing::warn!(
                free,
                mark,
                "the disk is full: publishers are blocked; writes resume when space is available"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Settings;
    use crate::tests::Pairs;
    use fairlead_kernel::message::HeadReaders;
    use std::task::{Context, Waker};

    #[test]
    fn each_state_of_the_disk_is_logged_once_per_alarm() {
        use Space::{Enough, Full, Low};
        let pressure = Pressure::new(1);
        let states = [Enough, Low, Full, Low, Full, Low, Enough, Full, Low, Full, Enough];
        let changes = states.windows(2).filter(|pair| pressure.note_disk_change(pair[0], pair[1]));
        assert_eq!(changes.map(|pair| pair[1]).collect::<Vec<_>>(), [Low, Full, Enough, Full, Enough]);
    }

    #[test]
    fn a_step_that_frees_nothing_does_not_wake_the_timer_task_during_an_alarm_of_the_process() {
        use crate::runtime::{Clock, ClockHand, Janitor};
        let (readers, clock) = (HeadReaders::uniform(&Pairs), Clock::simulated(&ClockHand::at(Time(1)), 0));
        let runtime = Runtime::new(&Settings::default(), readers, clock, Janitor::default());
        runtime.pressure().set(true, Space::Enough, false);
        let wakes = |difference| {
            runtime.memory_changed(difference);
            std::pin::pin!(runtime.janitor().woken()).poll(&mut Context::from_waker(Waker::noop())).is_ready()
        };
        assert_eq!([0, 100, -100].map(wakes), [false, false, true]);
    }

    #[test]
    fn each_alarm_has_its_reason() {
        let pressure = Pressure::new(1);
        for (memory, disk, reason) in [
            (false, Space::Enough, None),
            (true, Space::Enough, Some("low on memory")),
            (false, Space::Low, Some("low on disk")),
            (false, Space::Full, Some("low on disk")),
            (true, Space::Full, Some("low on memory & disk")),
        ] {
            pressure.set(memory, disk, false);
            assert_eq!(pressure.reason(), reason);
            assert_eq!((pressure.memory(), pressure.disk()), (memory, disk));
        }
    }
}
