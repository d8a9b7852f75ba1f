//! Accounting for the deliveries that a connection has taken from its outbox.

use crate::runtime::counters::Counter;
use crate::runtime::outbox::TakenEvents;
use crate::session::caller::Caller;
use crate::session::consume::subscriptions::Subscriptions;
use crate::session::table::SessionTable;
use fairlead_kernel::session::{Delivery, Unsettled};
use fairlead_kernel::{ConsumerId, SessionId};
use std::ops::ControlFlow;

/// Counts the deliveries that were encoded since the last call, for their consumers, sessions and the broker.
pub(super) fn count_encoded(
    caller: &Caller,
    taken: &mut TakenEvents,
    subscriptions: &mut Subscriptions,
    sessions: &mut SessionTable,
) {
    let (mut unsettled, mut settled, mut bytes) = (0, 0, 0);
    taken.walked_runs(caller.outbox().account(), |run| {
        let count = u64::from(run.count);
        bytes += run.cost;
        let Some(consumer) =
            subscriptions.count_encoded(&run, !caller.role.is_forwarded(), caller.outbox().account())
        else {
            return;
        };
        if consumer.acknowledges() {
            unsettled += count;
            if let (Some(session), true) = (sessions.get_mut(run.session), consumer.cell().is_local()) {
                session.unsettled += count;
            }
        } else if !consumer.is_observer() {
            settled += count;
        }
    });
    if caller.role.is_forwarded() {
        return;
    }
    if unsettled + settled > 0 {
        caller.entry.delivered(unsettled + settled);
    }
    let counters = caller.services.counters();
    counters.add(Counter::Delivered, unsettled);
    counters.add(Counter::DeliveredSettled, settled);
    counters.add(Counter::DeliveredBytes, bytes);
}

/// The deliveries from local queues to the selected sessions that need a settlement and are not sent yet.
pub(super) fn unsent_deliveries(
    caller: &Caller,
    taken: &TakenEvents,
    selects: impl Fn(SessionId) -> bool,
) -> Vec<Unsettled> {
    let mut unsent = Vec::new();
    let mut add = |delivery: &Delivery<'_>| {
        let Delivery { session, queue, sequence, consumer, .. } = *delivery;
        if delivery.acknowledge && selects(session) && caller.settles(queue) {
            unsent.push(Unsettled { queue, sequence, consumer });
        }
    };
    taken.for_each_delivery(&mut add);
    caller.outbox().for_each_delivery(&mut add);
    unsent
}

/// The number of deliveries to a consumer that are not sent yet.
pub(super) fn count_unsent(caller: &Caller, taken: &TakenEvents, consumer: ConsumerId) -> u32 {
    let mut count = 0;
    let mut add = |delivery: &Delivery<'_>| count += u32::from(delivery.consumer == Some(consumer));
    taken.for_each_delivery(&mut add);
    caller.outbox().for_each_delivery(&mut add);
    count
}

/// Drops all unsent deliveries, and keeps the events.
pub(super) fn drop_deliveries(caller: &Caller, taken: &mut TakenEvents) {
    let mut pending = TakenEvents::default();
    caller.outbox().take(&mut pending);
    for mut taken in [std::mem::take(taken), pending] {
        while !taken.is_empty() {
            taken.walk(|_| false, |_| ControlFlow::Continue(()));
            taken.next_event().into_iter().for_each(|event| caller.send_later(event));
        }
    }
}
