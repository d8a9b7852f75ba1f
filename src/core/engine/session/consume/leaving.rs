//! Detaches closing sessions and connections from their queues.
//!
//! First, deliveries to all closing consumers stop. Then each queue removes those consumers and requeues
//! their unsettled messages in one step. As a result, no message passes from one closing consumer to another,
//! and the remaining consumers receive all messages in order.

use crate::queue::QueueCell;
use crate::runtime::counters::Counter;
use crate::session::caller::Caller;
use crate::session::consume::settle::sort_by_queue;
use crate::session::consume::subscriptions::Consumer;
use fairlead_kernel::effect::Slot;
use fairlead_kernel::queue::Delivered;
use fairlead_kernel::session::{Outcome, Unsettled};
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
pub(super) fn stop_serving<'a>(consumers: impl IntoIterator<Item = &'a Consumer>) {
    for (cell, places) in group_by_queue(consumers).into_values() {
        let slots: Vec<Slot> = places.into_iter().map(|(slot, _)| slot).collect();
        cell.with_log(|queue, _| queue.serve_no_more(&slots));
    }
}

/// Removes consumers whose deliveries are stopped. It requeues their `unsent` deliveries, and the `unsettled`
/// ones that their adapter has sent.
pub(crate) fn leave_queues(
    caller: &Caller,
    consumers: &[Consumer],
    (mut unsent, unsettled): (Vec<Unsettled>, &[Unsettled]),
    outcome: Outcome,
    now: Time,
) {
    let queues = caller.services.queues();
    let held = &mut unsent;
    held.extend(unsettled.iter().filter(|delivery| caller.settles(delivery.queue)));
    caller.services.counters().add(Counter::for_outcome(outcome), held.len() as u64);
    sort_by_queue(held);
    let leave = |(cell, leaving): (Arc<QueueCell>, LeavingConsumers), held: &[Unsettled]| {
        let slots: Vec<Slot> = leaving.iter().map(|(slot, _)| *slot).collect();
        let held: Vec<Delivered> = held.iter().map(|delivery| (delivery.sequence, None)).collect();
        queues.step(&cell, now, |q| {
            // A deleted queue has neither messages nor consumers.
            let _ = q.queue.leave(&slots, &held, outcome, &mut q.turn);
            for (slot, session) in leaving {
                q.unlink(slot);
                q.turn.windows.set(caller.id, session, None);
            }
        });
    };
    let mut by_queue = group_by_queue(consumers);
    for of_queue in held.chunk_by(|left, right| left.queue == right.queue) {
        let id = of_queue[0].queue;
        if let Some(queue) =
            by_queue.remove(&id).or_else(|| Some((caller.registry().get(id)?, LeavingConsumers::new())))
        {
            leave(queue, of_queue);
        }
    }
    by_queue.into_values().for_each(|queue| leave(queue, &[]));
    consumers.iter().for_each(|consumer| consumer.emit_unsubscribed(caller));
}
