//! Acknowledgement timeouts that queues set for themselves.
//!
//! They are updated whenever a queue is made, changed or removed. Adapters ask for them when they look for
//! deliveries that have waited too long. Where no queue has one, this costs an adapter the reading of one
//! number a turn.

use crate::Broker;
use crate::connection::outbox::Outbox;
use crate::runtime::scratch::Scratch;
use fairlead_kernel::session::SettlementBounds;
use fairlead_kernel::settings::Limits;
use fairlead_kernel::{QueueId, Time};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Stored when no queue has a timeout.
const NONE: u64 = u64::MAX;

/// The queues' own acknowledgement timeouts, and the shortest of them.
#[derive(Debug)]
pub(crate) struct AcknowledgementTimeouts {
    /// Rank: leaf.
    queues: Mutex<QueueTimeouts>,
    /// The shortest timeout in milliseconds, or [`NONE`].
    shortest: AtomicU64,
}

#[derive(Debug, Default)]
struct QueueTimeouts {
    by_queue: BTreeMap<QueueId, u64>,
    /// The finite timeouts, the shortest first.
    in_order: BTreeSet<(u64, QueueId)>,
}

impl Default for AcknowledgementTimeouts {
    fn default() -> Self {
        AcknowledgementTimeouts { queues: Mutex::default(), shortest: AtomicU64::new(NONE) }
    }
}

impl AcknowledgementTimeouts {
    /// Set or remove a queue's timeout, in milliseconds. Returns whether that changes anything.
    pub(crate) fn set(&self, queue: QueueId, bound: Option<u64>) -> bool {
        let mut queues = self.queues.lock();
        let QueueTimeouts { by_queue, in_order } = &mut *queues;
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

impl SettlementBounds for Broker {
    #[inline]
    fn shortest(&self) -> Option<u64> {
        Some(self.acknowledgement_timeouts.shortest.load(Ordering::Relaxed))
            .filter(|shortest| *shortest != NONE)
    }

    fn of_queue(&self, queue: QueueId) -> Option<u64> {
        self.acknowledgement_timeouts.queues.lock().by_queue.get(&queue).copied()
    }
}

impl Broker {
    /// Give a queue new limits.
    pub(crate) fn reconfigure(&self, queue: QueueId, limits: &Limits, now: Time) {
        let Some(cell) = self.queues.get(queue) else { return };
        if cell.home.is_some() {
            // A proxy does not know its consumers. They see the new timeout in their next turn.
            self.acknowledgement_timeouts.set(queue, limits.consumer_timeout);
            return;
        }
        let outboxes: Vec<Arc<Outbox>> = Scratch::with(|scratch| {
            let outboxes = cell.enter(self, scratch, now, |q| {
                // A deletion of the queue comes after this, and removes the timeout.
                if self.take_limits(q, limits, &cell.host)
                    && self.acknowledgement_timeouts.set(queue, limits.consumer_timeout)
                {
                    q.outboxes()
                } else {
                    Vec::new()
                }
            });
            self.follow_up(scratch, now);
            outboxes
        });
        // A connection that sleeps while it holds messages has to learn when to look for them.
        outboxes.iter().for_each(|outbox| outbox.wake_reader());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shortest_timeout_is_that_of_existing_queues() {
        let bounds = AcknowledgementTimeouts::default();
        let shortest = || bounds.shortest.load(Ordering::Relaxed);
        assert!(!bounds.set(QueueId(1), None));
        assert_eq!(shortest(), NONE);
        assert!(bounds.set(QueueId(1), Some(50)) && bounds.set(QueueId(2), Some(20)));
        assert!(bounds.set(QueueId(3), Some(0)), "one without end is not the shortest");
        assert_eq!(shortest(), 20);
        assert!(!bounds.set(QueueId(2), Some(20)));
        assert!(bounds.set(QueueId(2), Some(70)));
        assert_eq!(shortest(), 50);
        assert!(bounds.set(QueueId(1), None) && bounds.set(QueueId(2), None));
        assert_eq!(shortest(), NONE);
    }
}
