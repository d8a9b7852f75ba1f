//! Messages that the broker itself publishes, such as management events. They are routed like a client's.

use crate::access::reserved::is_reserved_queue;
use crate::queue::{QueueCell, Scratch};
use crate::runtime::counters::Counter;
use crate::services::Services;
use fairlead_kernel::Time;
use fairlead_kernel::command::NewEntry;
use fairlead_kernel::message::Message;
use fairlead_kernel::queue::Source;
use fairlead_kernel::router::Routable;
use std::sync::Arc;

/// Whether one of these exchanges has a binding or an alternate.
pub(crate) fn any_has_routes(services: &Services, vhost: &str, exchanges: &[&str]) -> bool {
    let Some(host) = services.hosts().host(vhost) else { return false };
    let topology = host.topology();
    let mut exchanges = exchanges.iter().filter_map(|name| topology.exchange(name));
    exchanges.any(|exchange| exchange.binding_count() > 0 || exchange.alternate().is_some())
}

/// Whether a message that the broker itself publishes would reach any queue.
pub(crate) fn would_reach(services: &Services, vhost: &str, exchange: &str, key: &str) -> bool {
    let Some(host) = services.hosts().host(vhost) else { return false };
    let reader = services.readers().of(fairlead_kernel::Origin::OF_EMPTY_HEAD);
    let routable = Routable { keys: &[key], reader, head: &[], seed: 0 };
    Scratch::with(|scratch| {
        scratch.targets.clear();
        let routed = host.topology().route(exchange, &routable, &mut scratch.targets);
        routed.is_ok() && !(scratch.targets.queues().is_empty() && scratch.targets.observers().is_empty())
    })
}

/// Publish a message of the broker's own to the exchange and with the key that it names. Returns how many
/// queues took it. `time_to_live` is in milliseconds; without it the message does not expire.
pub(crate) fn publish_own(
    services: &Services,
    vhost: &str,
    message: &Arc<Message>,
    time_to_live: Option<u64>,
    now: Time,
) -> usize {
    let Some(host) = services.hosts().host(vhost) else { return 0 };
    let reader = services.readers().of(message.origin);
    let seed = services.clock().seed();
    let routable = Routable { keys: &[&message.routing_key], reader, head: &message.head, seed };
    Scratch::with(|scratch| {
        scratch.targets.clear();
        // A message to an exchange that does not exist goes nowhere.
        let routed = host.topology().route(&message.exchange, &routable, &mut scratch.targets);
        let queues = services.queues().load();
        let found = scratch.targets.queues().iter().filter_map(|id| queues.get(id).cloned());
        // A client chooses the address of a response.
        let found = found
            .filter(|cell| !message.exchange.is_empty() || !is_reserved_queue(&host.topology(), &cell.name));
        let cells: Vec<Arc<QueueCell>> = routed.map(|_| found.collect()).unwrap_or_default();
        let expires = time_to_live.map_or(Time(0), |time| now.after_milliseconds(time));
        let priority = reader.priority(&message.head);
        let entry = NewEntry { message: Message::view(message), expires, due: Time(0), priority };
        let observers = scratch.targets.observers().to_vec();
        services.queues().copy_to_observers(&observers, &entry, scratch, now);
        let mut taken = 0;
        for cell in cells {
            let mut entries = [entry];
            taken +=
                usize::from(services.queues().depart(std::slice::from_ref(&cell), &entries[0], None, now));
            let entered = cell.enter(services.queues(), scratch, now, |q| {
                q.queue.admit(&mut entries, Source::Transfer, &mut q.turn)
            });
            cell.count_refused(services.runtime(), &scratch.effects, |_| true);
            taken += usize::from(entered.is_ok() && scratch.effects.refused.is_empty());
        }
        services.counters().add(Counter::Enqueued, taken as u64);
        services.queues().follow_up(scratch, now);
        taken
    })
}
