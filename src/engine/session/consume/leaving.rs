//! Detaches closing sessions and connections from their queues.
//!
//! First, deliveries to all closing consumers stop. Then each queue removes those consumers and requeues
//! their unsettled messages in one step. As a result, no message passes from one closing consumer to another,
//! and the remaining consumers receive all messages in order.

use crate::queue::cell::QueueCell;
use crate::runtime::counters::Counter;
use crate::session::consume::settle::sort_by_queue;
use crate::session::{Connection, Consumer};
use fairlead_kernel::effect::Slot;
use fairlead_kernel::queue::Delivered;
use fairlead_kernel::session::{Outcome, SessionEnd, Unsettled};
use fairlead_kernel::{QueueId, SessionId, Time};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Slots of consumers that leave a queue, with their sessions.
type LeavingConsumers = Vec<(Slot, SessionId)>;

fn group_by_queue<'a>(
    consumers: impl IntoIterator<Item = &'a Consumer>,
) -> BTreeMap<QueueId, (Arc<QueueCell>, LeavingConsumers)> {
    let mut cells = BTreeMap::new();
    for consumer in consumers {
        let new = || (Arc::clone(&consumer.cell), LeavingConsumers::new());
        let (_, places) = cells.entry(consumer.cell.id()).or_insert_with(new);
        places.push((consumer.slot, consumer.session));
    }
    cells
}

/// Let these consumers get nothing more.
fn stop_serving<'a>(consumers: impl IntoIterator<Item = &'a Consumer>) {
    for (cell, places) in group_by_queue(consumers).into_values() {
        let slots: Vec<Slot> = places.into_iter().map(|(slot, _)| slot).collect();
        cell.with_log(|queue, _| queue.serve_no_more(&slots));
    }
}

impl Connection {
    /// Prepare for the connection's end, session by session: none of its consumers gets anything more.
    pub fn begin_leaving(&mut self) {
        if !std::mem::replace(&mut self.leaving, true) {
            stop_serving(&self.consumers);
            self.client.iter().for_each(|client| client.begin_leaving(self));
        }
    }

    /// How a session counts as having ended. When the broker stops, deliveries have not failed, however their connections
    /// end. The queue's node cannot know that, so the client's node decides it.
    pub(crate) fn excuse(&self, end: SessionEnd) -> SessionEnd {
        if self.broker.is_draining() { SessionEnd::InOrder } else { end }
    }

    /// The outcome of deliveries that a session's end returns.
    pub(crate) fn outcome_for_end(&self, end: SessionEnd) -> Outcome {
        match self.excuse(end) {
            SessionEnd::Broken => Outcome::Released { delivered: true },
            SessionEnd::InOrder => Outcome::Returned,
        }
    }

    /// Remove these consumers, and return what they hold: `unsettled`, and what `under_way` finds when
    /// nothing more comes.
    pub(crate) fn leave_queues(
        &self,
        consumers: &[Consumer],
        under_way: impl FnOnce() -> Vec<Unsettled>,
        unsettled: &[Unsettled],
        outcome: Outcome,
        now: Time,
    ) {
        if !self.leaving {
            stop_serving(consumers);
        }
        let mut held = under_way();
        held.extend(unsettled.iter().filter(|delivery| self.broker.is_home_of(delivery.queue)));
        self.broker.counters().add(Counter::for_outcome(outcome), held.len() as u64);
        sort_by_queue(&mut held);
        let mut cells = group_by_queue(consumers);
        for of_queue in held.chunk_by(|left, right| left.queue == right.queue) {
            let of_consumers = cells.remove(&of_queue[0].queue);
            let found = || Some((self.broker.queues().get(of_queue[0].queue)?, LeavingConsumers::new()));
            // Nothing can be returned to a queue that is gone.
            let Some((cell, places)) = of_consumers.or_else(found) else { continue };
            self.leave_queue(&cell, &places, (of_queue, outcome), now);
        }
        for (cell, places) in cells.into_values() {
            self.leave_queue(&cell, &places, (&[], outcome), now);
        }
    }

    fn leave_queue(
        &self,
        cell: &Arc<QueueCell>,
        places: &[(Slot, SessionId)],
        (held, outcome): (&[Unsettled], Outcome),
        now: Time,
    ) {
        let slots: Vec<Slot> = places.iter().map(|(slot, _)| *slot).collect();
        let held: Vec<Delivered> = held.iter().map(|delivery| (delivery.sequence, None)).collect();
        self.enter(cell, now, |q| {
            // A queue that is gone holds nothing, and its consumers went with it.
            let _ = q.queue.leave(&slots, &held, outcome, &mut q.turn);
            for (slot, session) in places {
                q.unlink(*slot);
                q.turn.windows.set(self.id, *session, None);
            }
        });
    }
}
