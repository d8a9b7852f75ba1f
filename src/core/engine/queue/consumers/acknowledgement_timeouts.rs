//! Per-queue acknowledgement timeouts, and the queues whose acknowledgements must not wait.
//!
//! They are updated whenever a queue is created, changed or deleted. Adapters read them when they check for
//! overdue deliveries. If no queue has a timeout, the check costs an adapter one load per iteration.

use crate::runtime::LogLimit;
use fairlead_kernel::QueueId;
use fairlead_kernel::session::SettlementBounds;
use fairlead_kernel::settings::{Limits, TimeoutAction};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Stored when no queue has a timeout.
const NONE: u64 = u64::MAX;

/// The queues' own acknowledgement timeouts, and the shortest of them.
#[derive(Debug)]
pub(crate) struct AcknowledgementTimeouts {
    /// Rank: leaf.
    queues: Mutex<QueueTimeouts>,
    /// The shortest timeout in milliseconds, or [`NONE`].
    shortest: AtomicU64,
    /// Whether [`QueueTimeouts::freeing_ids`] has a queue.
    any_frees_ids: AtomicBool,
    /// Limits the log lines about timeouts and ignored acknowledgements.
    pub(crate) lines: LogLimit,
}

#[derive(Debug, Default)]
struct QueueTimeouts {
    by_queue: BTreeMap<QueueId, u64>,
    actions: BTreeMap<QueueId, TimeoutAction>,
    /// The finite timeouts, the shortest first.
    in_order: BTreeSet<(u64, QueueId)>,
    /// The queues that forget a message's deduplication id when it is settled.
    freeing_ids: BTreeSet<QueueId>,
}

impl Default for AcknowledgementTimeouts {
    fn default() -> Self {
        AcknowledgementTimeouts {
            queues: Mutex::default(),
            shortest: AtomicU64::new(NONE),
            any_frees_ids: AtomicBool::new(false),
            lines: LogLimit::default(),
        }
    }
}

impl AcknowledgementTimeouts {
    /// The queue's own response to a timeout.
    pub(crate) fn own_action(&self, queue: QueueId) -> Option<TimeoutAction> {
        self.queues.lock().actions.get(&queue).copied()
    }

    #[inline]
    pub(crate) fn any_frees_ids(&self) -> bool {
        self.any_frees_ids.load(Ordering::Relaxed)
    }

    pub(crate) fn frees_ids(&self, queue: QueueId) -> bool {
        self.queues.lock().freeing_ids.contains(&queue)
    }

    /// Takes a queue's timeout from its limits, or removes it. Returns whether the timeout has changed.
    pub(crate) fn set(&self, queue: QueueId, limits: Option<&Limits>) -> bool {
        let mut queues = self.queues.lock();
        let QueueTimeouts { by_queue, actions, in_order, freeing_ids } = &mut *queues;
        match limits.and_then(|limits| limits.deduplication.as_ref()?.retention()) {
            Some(retention) if retention.while_queued => freeing_ids.insert(queue),
            _ => freeing_ids.remove(&queue),
        };
        self.any_frees_ids.store(!freeing_ids.is_empty(), Ordering::Relaxed);
        match limits.and_then(|limits| limits.timeout_action) {
            Some(action) => actions.insert(queue, action),
            None => actions.remove(&queue),
        };
        let bound = limits.and_then(|limits| limits.consumer_timeout);
        let before = match bound {
            Some(bound) => by_queue.insert(queue, bound),
            None => by_queue.remove(&queue),
        };
        if before == bound {
            return false;
        }
        if let Some(before) = before {
            in_order.remove(&(before, queue));
        }
        if let Some(bound) = bound.filter(|bound| *bound > 0) {
            in_order.insert((bound, queue));
        }
        let shortest = in_order.first().map_or(NONE, |(bound, _)| *bound);
        self.shortest.store(shortest, Ordering::Relaxed);
        true
    }
}

impl SettlementBounds for AcknowledgementTimeouts {
    #[inline]
    fn shortest(&self) -> Option<u64> {
        Some(self.shortest.load(Ordering::Relaxed)).filter(|shortest| *shortest != NONE)
    }

    fn of_queue(&self, queue: QueueId) -> Option<u64> {
        self.queues.lock().by_queue.get(&queue).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shortest_timeout_is_that_of_existing_queues() {
        let bounds = AcknowledgementTimeouts::default();
        let timeout = |milliseconds| Limits { consumer_timeout: Some(milliseconds), ..Limits::default() };
        let shortest = || bounds.shortest.load(Ordering::Relaxed);
        assert!(!bounds.set(QueueId(1), None));
        assert_eq!(shortest(), NONE);
        assert!(bounds.set(QueueId(1), Some(&timeout(50))) && bounds.set(QueueId(2), Some(&timeout(20))));
        assert!(bounds.set(QueueId(3), Some(&timeout(0))), "one without end is not the shortest");
        assert_eq!(shortest(), 20);
        assert!(!bounds.set(QueueId(2), Some(&timeout(20))));
        assert!(bounds.set(QueueId(2), Some(&timeout(70))));
        assert_eq!(shortest(), 50);
        assert!(bounds.set(QueueId(1), None) && bounds.set(QueueId(2), None));
        assert_eq!(shortest(), NONE);
    }
}
