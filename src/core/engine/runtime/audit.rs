//! The audit trail: log lines that say who did what, from where. They have the target `audit`, and the field
//! `audit` with `login`, `refusal` or `change`.

use crate::runtime::events::{Actor, BrokerEvent, Disposition};
use fairlead_kernel::settings::{Binding, Destination};

/// Log that something was refused to a user who has logged in.
pub(crate) fn refusal(by: &Actor, vhost: &str, reason: &dyn std::fmt::Display) {
    let (peer, user, reason) = (by.peer, &*by.user, reason.to_string());
    tracing::warn!(target: "audit", audit = "refusal", %peer, user, vhost, reason, "access refused");
}

/// Log a change of one thing.
pub(crate) fn change(by: &Actor, vhost: &str, name: &str, what: &str) {
    tracing::info!(target: "audit", audit = "change", peer = %by.peer, user = &*by.user, vhost, name, "{what}");
}

fn binding(by: &Actor, vhost: &str, binding: &Binding, what: &str) {
    let (Destination::Queue(destination) | Destination::Exchange(destination)) = &binding.destination;
    let (peer, user, name, key) = (by.peer, &*by.user, &binding.source, &binding.key);
    tracing::info!(target: "audit", audit = "change", %peer, user, vhost, name, destination, key, "{what}");
}

/// Log an event if it is a change that a client has made.
pub(crate) fn event(event: &BrokerEvent) {
    use Disposition::Created;
    match event {
        BrokerEvent::QueueDeclared { actor: Some(by), vhost, name, disposition: Created, .. } => {
            change(by, vhost, name, "queue created")
        }
        BrokerEvent::ExchangeDeclared { actor: Some(by), vhost, name, disposition: Created, .. } => {
            change(by, vhost, name, "exchange created")
        }
        BrokerEvent::QueueDeleted { actor: Some(by), vhost, name } => {
            change(by, vhost, name, "queue deleted")
        }
        BrokerEvent::ExchangeDeleted { actor: Some(by), vhost, name } => {
            change(by, vhost, name, "exchange deleted")
        }
        BrokerEvent::Bound { actor: Some(by), vhost, binding: it } => {
            binding(by, vhost, it, "binding created")
        }
        BrokerEvent::Unbound { actor: Some(by), vhost, binding: it } => {
            binding(by, vhost, it, "binding deleted")
        }
        _ => {}
    }
}
