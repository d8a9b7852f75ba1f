//! Requeues that wait briefly to see whether their consumer is cancelled next.
//!
//! Some clients, such as pika, reject what they have prefetched just before they cancel a consumer. The application has
//! never seen those messages, so they must not use up a delivery limit. A requeue to a queue with such a limit is
//! therefore held until the connection's next request or publish, or for a few milliseconds.

use crate::runtime::Delayed;
use crate::session::caller::Caller;
use crate::session::consume::subscriptions::Subscriptions;
use fairlead_kernel::session::{Outcome, Request, Unsettled};
use fairlead_kernel::{ConsumerId, SessionId, Time};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The longest hold, in milliseconds. The client writes each frame separately, and may lose the CPU in between.
const HOLD: u64 = 25;

/// The held requeues of one connection, in order.
#[derive(Debug, Default)]
pub(crate) struct HeldRequeues {
    deliveries: Vec<((SessionId, Outcome), Unsettled)>,
    /// Set by the timer task.
    is_due: Arc<AtomicBool>,
}

impl HeldRequeues {
    /// Starts an empty list, and schedules a nudge of the connection for the end of the hold.
    pub(crate) fn start(caller: &Caller, now: Time) -> Box<HeldRequeues> {
        let held = Box::<HeldRequeues>::default();
        let delayed = Delayed::Flag(Arc::clone(caller.outbox()), Arc::clone(&held.is_due));
        caller.services.runtime().delay(caller.id, now.after_milliseconds(HOLD), delayed);
        held
    }

    /// Whether a delivery went to an active consumer of a queue with a delivery limit or delayed retries.
    pub(crate) fn applies_to(subscriptions: &Subscriptions, delivery: &Unsettled) -> bool {
        let consumer = delivery.consumer.and_then(|id| subscriptions.get(id));
        // An AMQP 1.0 client says itself whether a delivery has failed.
        consumer.filter(|it| !it.cancelled && !it.has_credit_limit).is_some_and(|consumer| {
            let topology = consumer.cell.host.topology();
            topology.queue(&consumer.cell.name).map(|it| it.effective_limits()).is_some_and(|limits| {
                limits.delivery_limit.is_some()
                    || limits.delays.as_ref().is_some_and(|it| it.retry_min.is_some())
            })
        })
    }

    pub(crate) fn extend(&mut self, session: SessionId, outcome: Outcome, deliveries: Vec<Unsettled>) {
        self.deliveries.extend(deliveries.into_iter().map(|delivery| ((session, outcome), delivery)));
    }

    pub(crate) fn is_due(&self) -> bool {
        self.is_due.load(Ordering::Acquire)
    }

    /// Removes the requeues of one consumer, and returns them as deliveries that have not failed.
    pub(crate) fn split_off(&mut self, consumer: ConsumerId) -> HeldRequeues {
        let deliveries = self
            .deliveries
            .extract_if(.., |(_, it)| it.consumer == Some(consumer))
            .map(|((session, _), it)| ((session, Outcome::Returned), it))
            .collect();
        HeldRequeues { deliveries, is_due: Arc::default() }
    }

    /// The requests that settle the deliveries.
    pub(crate) fn requests(&self) -> impl Iterator<Item = (SessionId, Request)> {
        self.deliveries.chunk_by(|left, right| left.0 == right.0).map(|of_session| {
            let (session, outcome) = of_session[0].0;
            let deliveries = of_session.iter().map(|(_, delivery)| *delivery).collect();
            (session, Request::Settle { outcome, deliveries })
        })
    }
}
