//! Where the engine raises events; see [`crate::runtime::events`].

use crate::connections::Description;
use crate::runtime::events::{Actor, BrokerEvent, Disposition};
use crate::session::{Connection, Consumer};
use crate::topology::virtual_host::VirtualHost;
use fairlead_kernel::settings::Binding;
use std::sync::Arc;

impl Connection {
    /// The connection's client, for events.
    pub(crate) fn own_actor(&self) -> Actor {
        let endpoints = &self.entry.endpoints;
        let user = self.user.clone().unwrap_or_default();
        Actor { peer: endpoints.peer, local: endpoints.local, user }
    }

    /// Publish the connection's description, and raise the event that its client has connected. It has opened
    /// its virtual host.
    pub fn announce(&mut self, description: Description) {
        self.describe(description);
        // Sessions come next. Many clients do not wait for their own sessions, and may ask for them over
        // another connection first.
        self.entry.changed();
        if let (Some(host), false) = (&self.host, std::mem::replace(&mut self.announced, true)) {
            let description = self.entry.description.load_full().unwrap_or_default();
            self.broker.runtime().emit(|| BrokerEvent::ClientConnected {
                actor: self.own_actor(),
                vhost: Arc::clone(host.name()),
                properties: description.client_properties.clone(),
            });
        }
    }

    /// Raise the event that the client has gone, if there was one for its coming.
    pub(crate) fn announce_end(&self) {
        if let (Some(host), true) = (&self.host, self.announced) {
            let description = self.entry.description.load_full().unwrap_or_default();
            self.broker.runtime().emit(|| BrokerEvent::ClientDisconnected {
                actor: self.own_actor(),
                vhost: Arc::clone(host.name()),
                properties: description.client_properties.clone(),
            });
        }
    }

    pub(crate) fn emit_refused(&self, user: &str, reason: &dyn std::fmt::Display) {
        self.broker.runtime().emit(|| BrokerEvent::ClientRefused {
            actor: Actor { user: user.into(), ..self.own_actor() },
            reason: reason.to_string(),
        });
    }

    pub(crate) fn emit_queue_declared(&self, name: &str, exclusive: bool, disposition: Disposition) {
        let Some(host) = self.host.as_ref().filter(|_| self.broker.runtime().events().has_sink()) else {
            return;
        };
        // A queue that has gone meanwhile has raised its own event.
        let Some(record) = host.topology().queue(name).cloned() else { return };
        self.broker.runtime().emit(|| BrokerEvent::QueueDeclared {
            actor: self.actor(),
            vhost: Arc::clone(host.name()),
            name: Arc::clone(record.name()),
            settings: Arc::clone(record.settings()),
            exclusive,
            disposition,
        });
    }

    pub(crate) fn emit_exchange_declared(&self, name: &str, disposition: Disposition) {
        let Some(host) = self.host.as_ref().filter(|_| self.broker.runtime().events().has_sink()) else {
            return;
        };
        let Some(record) = host.topology().exchange(name).cloned() else { return };
        self.broker.runtime().emit(|| BrokerEvent::ExchangeDeclared {
            actor: self.actor(),
            vhost: Arc::clone(host.name()),
            name: Arc::clone(record.name()),
            settings: Arc::clone(record.settings()),
            disposition,
        });
    }

    pub(crate) fn emit_exchange_deleted(&self, host: &VirtualHost, name: &str) {
        self.broker.runtime().emit(|| BrokerEvent::ExchangeDeleted {
            actor: self.actor(),
            vhost: Arc::clone(host.name()),
            name: name.into(),
        });
    }

    pub(crate) fn emit_bound(&self, host: &VirtualHost, binding: &Binding) {
        self.broker.runtime().emit(|| BrokerEvent::Bound {
            actor: self.actor(),
            vhost: Arc::clone(host.name()),
            binding: binding.clone(),
        });
    }

    pub(crate) fn emit_unbound(&self, host: &VirtualHost, binding: &Binding) {
        self.broker.runtime().emit(|| BrokerEvent::Unbound {
            actor: self.actor(),
            vhost: Arc::clone(host.name()),
            binding: binding.clone(),
        });
    }

    pub(crate) fn emit_subscribed(&self, consumer: &Consumer) {
        self.broker.runtime().emit(|| BrokerEvent::Subscribed {
            actor: self.own_actor(),
            vhost: Arc::clone(consumer.cell.host.name()),
            queue: Arc::clone(&consumer.cell.name),
            settings: Arc::clone(&consumer.settings),
        });
    }

    /// Raise the event that a consumer has stopped, unless it was cancelled before.
    pub(crate) fn emit_unsubscribed(&self, consumer: &Consumer) {
        if consumer.cancelled || consumer.cell.home.is_some() {
            return;
        }
        self.broker.runtime().emit(|| BrokerEvent::Unsubscribed {
            actor: self.own_actor(),
            vhost: Arc::clone(consumer.cell.host.name()),
            queue: Arc::clone(&consumer.cell.name),
            settings: Arc::clone(&consumer.settings),
        });
    }
}
