//! The tasks, timers and clocks of one process. Tasks that are ready run in an order that the seed gives.

use fairlead_cluster::{Boxed, Runtime};
use fairlead_journal::backend::simulated::Random;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

/// Milliseconds since the seed began. No node sees this time.
#[derive(Clone, Default)]
pub struct TrueTime(Arc<AtomicU64>);

impl TrueTime {
    /// The present time.
    pub fn now(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Moves the time forward.
    pub fn advance_to(&self, time: u64) {
        self.0.fetch_max(time, Ordering::Relaxed);
    }
}

/// Wakers and tasks are never called or dropped under the lock around this, because they take it too.
#[derive(Default)]
struct Schedule {
    tasks: BTreeMap<u64, (Boxed<()>, Waker)>,
    ready: BTreeSet<u64>,
    /// By true time and number.
    timers: BTreeMap<(u64, u64), Waker>,
    last_number: u64,
}

pub(crate) struct Executor {
    schedule: Arc<Mutex<Schedule>>,
    random: Mutex<Random>,
    time: TrueTime,
    started: u64,
    /// Nanoseconds that this process counts in a true millisecond.
    rate: u64,
    wall_clock_at_start: Duration,
}

/// How far the clock of a process may be ahead of the true time, in milliseconds.
pub(super) const MAX_CLOCK_OFFSET: u64 = 60_000;

impl Executor {
    /// A process whose clock is up to [`MAX_CLOCK_OFFSET`] ahead, and up to 0.1 % fast or slow.
    pub fn new(time: &TrueTime, random: &mut Random) -> Executor {
        Executor {
            schedule: Arc::default(),
            random: Mutex::new(Random::new(random.below(u64::MAX))),
            time: time.clone(),
            started: time.now(),
            rate: 999_000 + random.below(2_000),
            wall_clock_at_start: Duration::from_millis(
                1_700_000_000_000 + time.now() + random.below(MAX_CLOCK_OFFSET),
            ),
        }
    }

    /// The true time at which there is something to do.
    pub fn next_due(&self) -> Option<u64> {
        let schedule = self.schedule.lock();
        if schedule.ready.is_empty() { schedule.timers.keys().next().map(|key| key.0) } else { Some(0) }
    }

    /// Poll one task. False if none is ready.
    pub fn step(&self) -> bool {
        while let Some(waker) = self.take_due_timer() {
            waker.wake();
        }
        let mut schedule = self.schedule.lock();
        let place = self.random.lock().below(schedule.ready.len().max(1) as u64);
        let Some(number) = schedule.ready.iter().nth(place as usize).copied() else { return false };
        schedule.ready.remove(&number);
        let Some((mut task, waker)) = schedule.tasks.remove(&number) else { return true };
        drop(schedule);
        if task.as_mut().poll(&mut Context::from_waker(&waker)).is_pending() {
            self.schedule.lock().tasks.insert(number, (task, waker));
        }
        true
    }

    fn take_due_timer(&self) -> Option<Waker> {
        let mut schedule = self.schedule.lock();
        Some(schedule.timers.first_entry().filter(|timer| timer.key().0 <= self.time.now())?.remove())
    }

    /// Drop all tasks.
    pub fn kill(&self) {
        let schedule = std::mem::take(&mut *self.schedule.lock());
        drop(schedule);
    }
}

impl Runtime for Executor {
    fn spawn(&self, task: Boxed<()>) {
        let mut schedule = self.schedule.lock();
        schedule.last_number += 1;
        let number = schedule.last_number;
        let waker = Arc::new(TaskWaker { schedule: Arc::downgrade(&self.schedule), number });
        schedule.tasks.insert(number, (task, waker.into()));
        schedule.ready.insert(number);
    }

    fn now(&self) -> Duration {
        Duration::from_nanos((self.time.now() - self.started) * self.rate)
    }

    fn wall_clock(&self) -> Duration {
        self.wall_clock_at_start + self.now()
    }

    fn sleep_until(&self, deadline: Duration) -> Boxed<()> {
        let due = u64::try_from(deadline.as_nanos()).unwrap_or(u64::MAX).div_ceil(self.rate) + self.started;
        let mut schedule = self.schedule.lock();
        schedule.last_number += 1;
        let key = (due, schedule.last_number);
        Box::pin(Sleep { schedule: Arc::clone(&self.schedule), time: self.time.clone(), key })
    }

    fn random(&self) -> u64 {
        self.random.lock().below(u64::MAX)
    }
}

struct TaskWaker {
    schedule: Weak<Mutex<Schedule>>,
    number: u64,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        if let Some(schedule) = self.schedule.upgrade() {
            schedule.lock().ready.insert(self.number);
        }
    }
}

struct Sleep {
    schedule: Arc<Mutex<Schedule>>,
    time: TrueTime,
    key: (u64, u64),
}

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if self.key.0 <= self.time.now() {
            return Poll::Ready(());
        }
        let _replaced = self.schedule.lock().timers.insert(self.key, context.waker().clone());
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        let _removed = self.schedule.lock().timers.remove(&self.key);
    }
}
