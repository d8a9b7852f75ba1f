//! The timer task's list of queue deadlines: message expiry, unused queues, and work that is too long for one
//! iteration.
//!
//! Each queue has at most one deadline in the list, the earliest that it has reported. If the deadline has
//! been postponed, the queue's tick does nothing and reports the next deadline. One task sleeps until the
//! first deadline.

use fairlead_kernel::{QueueId, Time};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::Notify;

/// The value of a deadline that is not set.
pub(crate) const NEVER: Time = Time(u64::MAX);

/// A queue's deadline in the janitor's list.
#[derive(Debug)]
pub(crate) struct Deadline(AtomicU64);

impl Default for Deadline {
    fn default() -> Self {
        Deadline(AtomicU64::new(NEVER.0))
    }
}

/// Queues with their deadlines.
#[derive(Debug, Default)]
pub(crate) struct Janitor {
    /// Rank: leaf.
    list: Mutex<BTreeSet<(Time, QueueId)>>,
    changed: Arc<Notify>,
}

impl Janitor {
    /// Create an empty list. `changed` wakes the janitor, like [`Janitor::wake`].
    pub(crate) fn woken_by(changed: Arc<Notify>) -> Janitor {
        Janitor { changed, ..Janitor::default() }
    }

    /// Have the queue ticked at `time`, unless it has an earlier deadline.
    #[inline]
    pub(crate) fn schedule(&self, queue: QueueId, deadline: &Deadline, time: Time) {
        if time.0 < deadline.0.load(Ordering::Relaxed) {
            self.insert(queue, deadline, time);
        }
    }

    #[cold]
    fn insert(&self, queue: QueueId, deadline: &Deadline, time: Time) {
        let mut list = self.list.lock();
        let before = Time(deadline.0.load(Ordering::Relaxed));
        if time >= before {
            return;
        }
        list.remove(&(before, queue));
        list.insert((time, queue));
        deadline.0.store(time.0, Ordering::Relaxed);
        let first = list.first().is_some_and(|(first, _)| *first == time);
        drop(list);
        if first {
            self.changed.notify_one();
        }
    }

    /// The next queue whose deadline has come. Call [`Janitor::clear`] for its deadline before its tick.
    pub(crate) fn due(&self, now: Time) -> Option<QueueId> {
        let mut list = self.list.lock();
        let (time, queue) = *list.first()?;
        (time <= now && list.remove(&(time, queue))).then_some(queue)
    }

    /// Note that the queue's deadline is not in the list any more.
    pub(crate) fn clear(deadline: &Deadline) {
        deadline.0.store(NEVER.0, Ordering::Relaxed);
    }

    /// Remove a queue that is gone from the list.
    pub(crate) fn remove(&self, queue: QueueId, deadline: &Deadline) {
        let time = Time(deadline.0.load(Ordering::Relaxed));
        if time != NEVER {
            self.list.lock().remove(&(time, queue));
        }
    }

    /// The earliest deadline.
    pub(crate) fn next(&self) -> Option<Time> {
        self.list.lock().first().map(|(time, _)| *time)
    }

    /// Wake the janitor to check deadlines, memory and disk again.
    pub(crate) fn wake(&self) {
        self.changed.notify_one();
    }

    /// Wait for a [`Janitor::wake`] or an earlier deadline.
    pub(crate) async fn woken(&self) {
        self.changed.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_is_listed_once_at_its_earliest_time() {
        let janitor = Janitor::default();
        let (one, two) = (Deadline::default(), Deadline::default());
        for time in [50, 30, 40] {
            janitor.schedule(QueueId(1), &one, Time(time));
        }
        janitor.schedule(QueueId(2), &two, Time(20));
        assert_eq!(janitor.next(), Some(Time(20)));
        assert_eq!(janitor.due(Time(19)), None);
        assert_eq!(janitor.due(Time(35)), Some(QueueId(2)));
        assert_eq!(janitor.due(Time(35)), Some(QueueId(1)));
        assert_eq!(janitor.due(Time(99)), None);
        Janitor::clear(&one);
        janitor.schedule(QueueId(1), &one, Time(60));
        assert_eq!(janitor.next(), Some(Time(60)));
        janitor.remove(QueueId(1), &one);
        assert_eq!(janitor.next(), None);
    }
}
