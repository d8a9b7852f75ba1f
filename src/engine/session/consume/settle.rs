//! Applies settlements. They are grouped by queue, each queue is locked once, and session windows are
//! reopened afterwards.

use crate::queue::cell::QueueCell;
use crate::runtime::counters::Counter;
use crate::session::{Connection, Session};
use fairlead_kernel::effect::Slot;
use fairlead_kernel::queue::Delivered;
use fairlead_kernel::session::{Outcome, Unsettled};
use fairlead_kernel::{ConsumerId, QueueId, SessionId, Time};
use std::sync::Arc;

impl Connection {
    /// Settle deliveries of a session.
    pub(crate) fn settle(
        &mut self,
        session: SessionId,
        outcome: Outcome,
        deliveries: Vec<Unsettled>,
        now: Time,
    ) {
        let held = deliveries.iter().filter(|delivery| delivery.consumer.is_some()).count() as u64;
        match self.branch_of(session).filter(|_| outcome == Outcome::Accepted) {
            Some(branch) => self.accept_in_branch(session, &branch, deliveries, now),
            None => self.settle_all(outcome, deliveries, now),
        }
        self.return_window_places(session, held, now);
    }

    /// Settle deliveries of any sessions. Session windows are left to the caller.
    pub(crate) fn settle_all(&mut self, outcome: Outcome, mut deliveries: Vec<Unsettled>, now: Time) {
        self.broker.counters().add(Counter::for_outcome(outcome), deliveries.len() as u64);
        sort_by_queue(&mut deliveries);
        let mut settled = Vec::new();
        for of_queue in deliveries.chunk_by(|left, right| left.queue == right.queue) {
            let Some(cell) = self.queue_of_delivery(&of_queue[0]) else { continue };
            self.with_slots(of_queue, &mut settled);
            self.enter(&cell, now, |q| {
                // A queue that is gone has nothing left to settle.
                let _ = q.queue.settle(&settled, outcome, &mut q.turn);
            });
        }
    }

    /// Free the places of `held` settled messages in the session's window. If it has room again, the
    /// session's consumers are served.
    pub(crate) fn return_window_places(&mut self, id: SessionId, held: u64, now: Time) {
        let Ok(at) = self.sessions.binary_search_by_key(&id, |session| session.id) else { return };
        let session = &mut self.sessions[at];
        session.unsettled = session.unsettled.saturating_sub(held);
        let Some((window, _)) = &session.window else { return };
        if window.return_places(held) {
            self.window_opened(id, now);
        }
    }

    /// Serve the consumers of a session whose window has room, queue by queue in turn until it is full again.
    pub(crate) fn window_opened(&mut self, id: SessionId, now: Time) {
        let Ok(at) = self.sessions.binary_search_by_key(&id, |session| session.id) else { return };
        let Session { window, filled_by, .. } = &self.sessions[at];
        let (window, mut filled_by) = (window.as_ref().map(|(window, _)| Arc::clone(window)), *filled_by);
        let mut cells: Vec<&Arc<QueueCell>> = self
            .consumers
            .iter()
            .filter(|consumer| consumer.session == id)
            .map(|consumer| &consumer.cell)
            .collect();
        cells.sort_unstable_by_key(|cell| cell.id());
        cells.dedup_by_key(|cell| cell.id());
        let next = cells.partition_point(|cell| cell.id() <= filled_by);
        cells.rotate_left(next);
        for cell in cells {
            self.enter(cell, now, |q| {
                // If the queue is gone, nobody waits there.
                let _ = q.queue.window_opened(self.id, id, &mut q.turn);
            });
            // Consumers of other queues wait until the window has room again.
            if window.as_ref().is_some_and(|window| !window.is_open()) {
                filled_by = cell.id();
                break;
            }
        }
        self.sessions[at].filled_by = filled_by;
    }

    /// The queue of a delivery, if it still exists.
    pub(crate) fn queue_of_delivery(&self, delivery: &Unsettled) -> Option<Arc<QueueCell>> {
        let of_consumer = delivery.consumer.and_then(|consumer| self.consumer(consumer)).map(|it| &it.cell);
        match of_consumer {
            Some(cell) if cell.id() == delivery.queue => Some(Arc::clone(cell)),
            _ => self.broker.queues().get(delivery.queue),
        }
    }

    /// The deliveries with their consumers' slots, as their queue knows them.
    pub(crate) fn with_slots(&self, deliveries: &[Unsettled], into: &mut Vec<Delivered>) {
        let mut last: (Option<ConsumerId>, Option<Slot>) = (None, None);
        into.clear();
        into.extend(deliveries.iter().map(|delivery| {
            if delivery.consumer != last.0 {
                let slot = delivery.consumer.and_then(|consumer| self.consumer(consumer)).map(|it| it.slot);
                last = (delivery.consumer, slot);
            }
            (delivery.sequence, last.1)
        }));
    }
}

/// Sort deliveries by queue. Those of one queue keep their order.
pub(crate) fn sort_by_queue(deliveries: &mut [Unsettled]) {
    let first = deliveries.first().map_or(QueueId(0), |delivery| delivery.queue);
    if deliveries.iter().any(|delivery| delivery.queue != first) {
        deliveries.sort_by_key(|delivery| delivery.queue);
    }
}
