//! Keeps the order of settlements and publishes where a client depends on it.
//!
//! Settlements normally wait behind the publishes of the same read, so that both reach the engine in batches. That needs
//! care in two cases:
//!
//! - A queue that deduplicates against its own messages would drop the successor of a job that was just acknowledged.
//! - A worker publishes its result, and then acknowledges its job. If the publish is refused, the job must stay.

use fairlead_engine::Broker;
use fairlead_kernel::SessionId;
use fairlead_kernel::session::{Event, Outcome, Request, Unsettled};
use std::cmp::Ordering;
use std::collections::VecDeque;

/// A position among the settlements in an adapter's waiting requests. It is valid until they are executed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Position {
    request: usize,
    deliveries: usize,
}

/// If the events refuse a publish of this session, returns the outcome of its unsettled deliveries.
pub(crate) fn outcome_after_refusal(events: &[Event], session: SessionId) -> Option<Outcome> {
    events.iter().find_map(|event| match event {
        Event::PublishRefused { session: refused, refusal } if *refused == session => {
            Some(if refusal.is_outage() { Outcome::Returned } else { Outcome::Released { delivered: true } })
        }
        _ => None,
    })
}

impl Position {
    /// The position after all settlements so far.
    #[inline]
    pub(crate) fn end_of(requests: &VecDeque<(SessionId, Request)>) -> Position {
        match requests.back() {
            Some((_, Request::Settle { deliveries, .. })) => {
                Position { request: requests.len() - 1, deliveries: deliveries.len() }
            }
            _ => Position { request: requests.len(), deliveries: 0 },
        }
    }

    /// Takes the deliveries after this position from the settlement that is the waiting request `index`.
    pub(crate) fn split_off(self, index: usize, deliveries: &mut Vec<Unsettled>) -> Vec<Unsettled> {
        match index.cmp(&self.request) {
            Ordering::Less => Vec::new(),
            Ordering::Equal => deliveries.split_off(self.deliveries.min(deliveries.len())),
            Ordering::Greater => std::mem::take(deliveries),
        }
    }

    /// Moves to the end. Returns whether a settlement on the way concerns a queue that deduplicates against its messages.
    #[inline(never)]
    pub(crate) fn finds_urgent(
        &mut self,
        requests: &VecDeque<(SessionId, Request)>,
        broker: &Broker,
    ) -> bool {
        for (index, (_, request)) in requests.iter().enumerate().skip(self.request) {
            let Request::Settle { deliveries, .. } = request else { continue };
            let checked = if index == self.request { self.deliveries } else { 0 };
            let unchecked = deliveries.get(checked..).unwrap_or(deliveries);
            *self = Position { request: index, deliveries: deliveries.len() };
            if unchecked
                .chunk_by(|a, b| a.queue == b.queue)
                .any(|run| broker.settling_frees_ids(run[0].queue))
            {
                return true;
            }
        }
        false
    }
}
