//! Remembers which queues with a dead-letter route have had workers.
//!
//! A work queue with a time to live has the same topology as a delay queue, and the counters that tell them apart begin
//! again after a restart or a change of leader. Every node therefore keeps its own record.

use super::super::kinds::MINUTE;
use crate::hints::Hint;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The milliseconds of a day. The record counts in days, so that its file seldom changes.
pub(in crate::findings) const DAY: u64 = 86_400_000;
/// The days without consumers after which a queue is forgotten, because it may have become a delay queue.
const REMEMBERED_DAYS: u64 = 7;
/// Consumers that leave within this many milliseconds may be an operator who drains a delay queue.
const VISIT: u64 = MINUTE * 1000;

/// The record of one virtual host.
#[derive(Default)]
pub(in crate::findings) struct HostWorkers {
    /// The last day on which each work queue had consumers.
    last_day: BTreeMap<Arc<str>, u64>,
    /// Since when each other queue has had consumers.
    visited_since: BTreeMap<Arc<str>, u64>,
}

impl HostWorkers {
    /// Adds the scan at `time`. `queues` are all queues with a dead-letter route, each with whether it has consumers.
    pub(in crate::findings) fn observe<'a>(
        &mut self,
        time: u64,
        queues: impl Iterator<Item = (&'a Arc<str>, bool)>,
    ) {
        let (earlier, today) = (std::mem::take(self), time / DAY);
        for (name, has_consumers) in queues {
            let last_day = earlier.last_day.get(name).copied();
            if has_consumers {
                let since = earlier.visited_since.get(name).copied().unwrap_or(time);
                if last_day.is_some() || time >= since + VISIT {
                    self.last_day.insert(Arc::clone(name), today);
                } else {
                    self.visited_since.insert(Arc::clone(name), since);
                }
            } else if let Some(day) = last_day.filter(|day| today.saturating_sub(*day) <= REMEMBERED_DAYS) {
                self.last_day.insert(Arc::clone(name), day);
            }
        }
    }

    pub(in crate::findings) fn contains(&self, queue: &str) -> bool {
        self.last_day.contains_key(queue)
    }
}

/// The records of all virtual hosts.
#[derive(Default)]
pub(crate) struct Workers(Mutex<BTreeMap<Arc<str>, HostWorkers>>);

impl Workers {
    pub(in crate::findings) fn lock(&self) -> MutexGuard<'_, BTreeMap<Arc<str>, HostWorkers>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether time alone changes nothing before the end of the day.
    pub(in crate::findings) fn is_settled(&self) -> bool {
        self.lock().values().all(|host| host.visited_since.is_empty())
    }
}

impl Hint for Workers {
    const FILE: &str = "work-queues";

    fn restore(&self, bytes: &[u8]) {
        let saved: Vec<(Arc<str>, Arc<str>, u64)> = serde_json::from_slice(bytes).unwrap_or_default();
        let mut hosts = self.lock();
        for (vhost, queue, day) in saved {
            hosts.entry(vhost).or_default().last_day.entry(queue).or_insert(day);
        }
    }

    fn save(&self) -> Vec<u8> {
        let (hosts, mut saved) = (self.lock(), Vec::new());
        for (vhost, host) in hosts.iter() {
            saved.extend(host.last_day.iter().map(|(queue, day)| (vhost, queue, day)));
        }
        if saved.is_empty() { Vec::new() } else { serde_json::to_vec(&saved).unwrap_or_default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Scans the queue `q`, which does not exist if `has_consumers` is `None`. Returns whether it is a work queue.
    fn scan(workers: &Workers, time: u64, has_consumers: Option<bool>) -> bool {
        let (name, mut hosts) = (Arc::from("q"), workers.lock());
        let host = hosts.entry("/".into()).or_default();
        host.observe(time, has_consumers.map(|it| (&name, it)).into_iter());
        host.contains("q")
    }

    fn work_queue() -> Workers {
        let workers = Workers::default();
        assert!(!scan(&workers, 0, Some(true)) && !workers.is_settled());
        assert!(scan(&workers, VISIT, Some(true)) && workers.is_settled());
        workers
    }

    #[test]
    fn short_visits_do_not_add_up() {
        let workers = Workers::default();
        for (time, has_consumers) in [(0, true), (VISIT - 1, true), (VISIT, false), (VISIT + 1, true)] {
            assert!(!scan(&workers, time, Some(has_consumers)), "at {time}");
        }
        assert!(workers.save().is_empty());
    }

    #[test]
    fn a_work_queue_is_remembered_across_a_restart_for_a_week_after_its_last_consumer() {
        let (before, after) = (work_queue(), Workers::default());
        assert!(scan(&before, 30 * DAY, Some(true)));
        after.restore(&before.save());
        assert!(scan(&after, 38 * DAY - 1, Some(false)));
        assert!(!scan(&after, 38 * DAY, Some(false)));
    }

    #[test]
    fn a_deleted_queue_and_a_damaged_file_are_forgotten() {
        let (before, after) = (work_queue(), Workers::default());
        after.restore(&before.save()[1..]);
        assert!(!scan(&after, VISIT, Some(false)));
        scan(&before, VISIT, None);
        assert!(!scan(&before, VISIT, Some(false)));
    }
}
