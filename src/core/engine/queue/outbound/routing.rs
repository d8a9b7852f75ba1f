//! Finds the targets of a letter.

use crate::queue::{QueueCell, Queues, Scratch, WithDeaths};
use fairlead_kernel::QueueId;
use fairlead_kernel::message::Message;
use fairlead_kernel::queue::{Cause, DeadLetter, would_cycle};
use fairlead_kernel::router::Routable;
use fairlead_kernel::settings::RESERVED_EXCHANGES;
use fairlead_kernel::topology::Topology;
use std::sync::Arc;

/// The queues that a letter is routed to.
#[derive(Default)]
pub(super) struct Route {
    pub(super) targets: Vec<Arc<QueueCell>>,
    pub(super) observers: Vec<QueueId>,
    /// Whether a queue was left out, because the letter would circulate for ever.
    pub(super) has_cycle: bool,
}

impl Queues {
    pub(super) fn route_letter(
        &self,
        source: &QueueCell,
        letter: &DeadLetter,
        scratch: &mut Scratch,
    ) -> Route {
        let message = &letter.message;
        // It is routed with all the keys of its publish, as RabbitMQ does. Its history shows only keys that
        // are not secret.
        let overlay = message.overlay.as_deref();
        let keeps_keys = (letter.cause == Cause::Due || overlay.is_some_and(|it| !it.deaths.is_empty()))
            && overlay.is_none_or(|it| !it.extra_keys_removed);
        let extra = if keeps_keys {
            self.runtime.readers().of(message.origin).extra_keys(&message.head, true)
        } else {
            Vec::new()
        };
        let exchange = letter.alternate.as_deref().unwrap_or(&message.exchange);
        // Only the queue of a will leads there, as its alternate. A policy could name the exchange for any queue.
        if letter.alternate.is_none() && exchange.starts_with(RESERVED_EXCHANGES) {
            return Route::default();
        }
        let mut targets =
            self.queues_reached_internally(&source.host.topology(), exchange, message, &extra, scratch);
        let routed = targets.len();
        if let Some(overlay) = overlay {
            let published = || self.runtime.readers().of(message.origin).history(&message.head);
            targets.retain(|cell| !would_cycle(overlay, &cell.name, published));
        }
        Route { has_cycle: targets.len() < routed, targets, observers: scratch.targets.observers().to_vec() }
    }

    /// The queues that a message reaches when the broker itself publishes it to an exchange, with its own key
    /// and `extra` ones. There are none if the exchange does not exist.
    pub(crate) fn queues_reached_internally(
        &self,
        topology: &Topology,
        exchange: &str,
        message: &Message,
        extra: &[String],
        scratch: &mut Scratch,
    ) -> Vec<Arc<QueueCell>> {
        let reader = &WithDeaths {
            reader: self.runtime.readers().of(message.origin),
            overlay: message.overlay.as_deref(),
        };
        let mut keys: Vec<&str> = vec![&message.routing_key];
        keys.extend(extra.iter().map(String::as_str));
        let routable =
            Routable { keys: &keys, reader, head: &message.head, seed: self.runtime.clock().seed() };
        scratch.targets.clear();
        // A message that cannot be routed has no targets.
        let _ = topology.route_internally(exchange, &routable, &mut scratch.targets);
        let queues = self.registry.load();
        scratch.targets.queues().iter().filter_map(|id| queues.get(id).cloned()).collect()
    }
}
