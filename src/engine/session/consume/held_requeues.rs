//! Requeues that wait briefly to see whether their consumer is cancelled next.
//!
//! Some clients, such as pika, reject what they have prefetched just before they cancel a consumer. The application has
//! never seen those messages, so they must not use up a delivery limit. A requeue to a queue with such a limit is
//! therefore held until the connection's next request or publish, or for a few milliseconds.

use crate::runtime::delays::Delayed;
use crate::session::Connection;
use fairlead_kernel::session::{Event, Outcome, Request, Unsettled};
use fairlead_kernel::{SessionId, Time};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The outcome of a requeue that counts.
pub(crate) const FAILED: Outcome = Outcome::Released { delivered: true };

/// The longest hold, in milliseconds. The client writes each frame separately, and may lose the CPU in between.
const HOLD: u64 = 25;

/// The held requeues of one connection, in order.
#[derive(Debug, Default)]
pub(crate) struct HeldRequeues {
    deliveries: Vec<(SessionId, Unsettled)>,
    /// Set by the timer task.
    is_due: Arc<AtomicBool>,
}

impl Connection {
    /// Carries out a requeue, or any request while requeues are held.
    #[cold]
    pub(crate) fn execute_beside_requeues(
        &mut self,
        session: SessionId,
        request: Request,
        now: Time,
    ) -> Option<Event> {
        match request {
            Request::Settle { outcome: FAILED, mut deliveries } => {
                let held: Vec<_> = deliveries.extract_if(.., |it| self.may_hold(it)).collect();
                self.hold_requeues(session, held, now);
                if deliveries.is_empty() {
                    return None;
                }
                self.execute_now(session, Request::Settle { outcome: FAILED, deliveries }, now)
            }
            Request::Unsubscribe { consumer } => {
                let held = self.held_requeues.take().unwrap_or_default().deliveries;
                let (own, others): (Vec<_>, Vec<_>) =
                    held.into_iter().partition(|(_, it)| it.consumer == Some(consumer));
                self.settle_held(&others, FAILED, now);
                // The consumer leaves first, or it would get the same messages again.
                let reply = self.execute_now(session, request, now);
                self.settle_held(&own, Outcome::Returned, now);
                reply
            }
            other => {
                self.release_requeues(now);
                self.execute_now(session, other, now)
            }
        }
    }

    fn may_hold(&self, delivery: &Unsettled) -> bool {
        // A session's own handle is not polled while it is detached. A confirm promises that earlier settlements are stored.
        if self.role.is_unlisted() || self.held_confirms.is_waiting() {
            return false;
        }
        let consumer = delivery.consumer.and_then(|id| self.consumer(id)).filter(|it| !it.cancelled);
        consumer.is_some_and(|consumer| {
            let topology = consumer.cell.host.topology();
            topology
                .queue(&consumer.cell.name)
                .is_some_and(|it| it.effective_limits().delivery_limit.is_some())
        })
    }

    fn hold_requeues(&mut self, session: SessionId, deliveries: Vec<Unsettled>, now: Time) {
        if deliveries.is_empty() {
            return;
        }
        let held = self.held_requeues.get_or_insert_with(|| {
            let held = Box::<HeldRequeues>::default();
            let delayed = Delayed::Flag(Arc::clone(&self.entry.outbox), Arc::clone(&held.is_due));
            self.broker.delays().delay(self.id, now.after_milliseconds(HOLD), delayed);
            held
        });
        held.deliveries.extend(deliveries.into_iter().map(|delivery| (session, delivery)));
    }

    /// Counts the held requeues as failed deliveries, if their time is over.
    pub(crate) fn release_due_requeues(&mut self) {
        if self.held_requeues.as_ref().is_some_and(|held| held.is_due.load(Ordering::Acquire)) {
            self.release_requeues(self.broker.clock().now());
        }
    }

    /// Counts the held requeues as failed deliveries.
    #[inline]
    pub(crate) fn release_requeues(&mut self, now: Time) {
        if let Some(held) = self.held_requeues.take() {
            self.settle_held(&held.deliveries, FAILED, now);
        }
    }

    fn settle_held(&mut self, held: &[(SessionId, Unsettled)], outcome: Outcome, now: Time) {
        for of_session in held.chunk_by(|left, right| left.0 == right.0) {
            let deliveries = of_session.iter().map(|(_, delivery)| *delivery).collect();
            // A settlement has no reply.
            drop(self.execute_now(of_session[0].0, Request::Settle { outcome, deliveries }, now));
        }
    }
}
