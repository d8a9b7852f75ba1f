//! Where the engine raises events; see [`crate::management::events`].

use crate::Broker;
use crate::access::audit;
use crate::connection::registry::Description;
use crate::connection::{Connection, Consumer};
use crate::management::events::{Actor, BrokerEvent, Crossing, Disposition, EventSink};
use crate::runtime::scratch::Scratch;
use crate::topology::virtual_host::VirtualHost;
use fairlead_kernel::queue::Volume;
use fairlead_kernel::settings::Binding;
use fairlead_kernel::topology::Topology;
use std::sync::Arc;

impl Broker {
    /// Have a sink told of all events from now on. Returns false if there is one already.
    pub fn set_event_sink(&self, sink: Arc<dyn EventSink>) -> bool {
        self.events.set(sink)
    }

    /// Raise an event. No lock may be held. The event is built only if there is a sink.
    #[inline]
    pub(crate) fn emit(&self, event: impl FnOnce() -> BrokerEvent) {
        // A broker that serves clients always has a sink, so the audit trail gets every event.
        self.events.emit(&self.clock, || {
            let event = event();
            audit::event(&event);
            event
        });
    }

    /// Report the thresholds that queues have crossed. No lock may be held.
    pub(crate) fn emit_crossings(&self, scratch: &mut Scratch) {
        for (cell, crossing) in std::mem::take(&mut scratch.crossings) {
            let Volume { messages, bytes } = crossing.volume;
            let (queue, vhost) = (&cell.name, cell.host.name());
            tracing::debug!(
                queue = &**queue,
                vhost = &**vhost,
                upward = crossing.upward,
                messages,
                bytes,
                "alert"
            );
            self.emit(|| BrokerEvent::ThresholdCrossed {
                vhost: Arc::clone(vhost),
                queue: Arc::clone(queue),
                crossing: if crossing.upward { Crossing::Upward } else { Crossing::Downward },
                exceeded: crossing.legacy,
                messages,
                bytes,
            });
        }
    }

    /// Report exchanges that went with a change which did not name them, because their last bindings have
    /// gone.
    pub(crate) fn emit_exchanges_gone(&self, host: &VirtualHost, before: &Topology, after: &Topology) {
        if before.exchange_count() == after.exchange_count() {
            return;
        }
        self.forget_histories(host);
        if !self.events.has_sink() {
            return;
        }
        for gone in before.exchanges().filter(|exchange| after.exchange(exchange.name()).is_none()) {
            self.emit(|| BrokerEvent::ExchangeDeleted {
                actor: None,
                vhost: Arc::clone(host.name()),
                name: Arc::clone(gone.name()),
            });
        }
    }
}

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
            self.broker.emit(|| BrokerEvent::ClientConnected {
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
            self.broker.emit(|| BrokerEvent::ClientDisconnected {
                actor: self.own_actor(),
                vhost: Arc::clone(host.name()),
                properties: description.client_properties.clone(),
            });
        }
    }

    pub(crate) fn emit_refused(&self, user: &str, reason: &dyn std::fmt::Display) {
        self.broker.emit(|| BrokerEvent::ClientRefused {
            actor: Actor { user: user.into(), ..self.own_actor() },
            reason: reason.to_string(),
        });
    }

    pub(crate) fn emit_queue_declared(&self, name: &str, exclusive: bool, disposition: Disposition) {
        let Some(host) = self.host.as_ref().filter(|_| self.broker.events.has_sink()) else { return };
        // A queue that has gone meanwhile has raised its own event.
        let Some(record) = host.topology().queue(name).cloned() else { return };
        self.broker.emit(|| BrokerEvent::QueueDeclared {
            actor: self.actor(),
            vhost: Arc::clone(host.name()),
            name: Arc::clone(record.name()),
            settings: Arc::clone(record.settings()),
            exclusive,
            disposition,
        });
    }

    pub(crate) fn emit_exchange_declared(&self, name: &str, disposition: Disposition) {
        let Some(host) = self.host.as_ref().filter(|_| self.broker.events.has_sink()) else { return };
        let Some(record) = host.topology().exchange(name).cloned() else { return };
        self.broker.emit(|| BrokerEvent::ExchangeDeclared {
            actor: self.actor(),
            vhost: Arc::clone(host.name()),
            name: Arc::clone(record.name()),
            settings: Arc::clone(record.settings()),
            disposition,
        });
    }

    pub(crate) fn emit_exchange_deleted(&self, host: &VirtualHost, name: &str) {
        self.broker.emit(|| BrokerEvent::ExchangeDeleted {
            actor: self.actor(),
            vhost: Arc::clone(host.name()),
            name: name.into(),
        });
    }

    pub(crate) fn emit_bound(&self, host: &VirtualHost, binding: &Binding) {
        self.broker.emit(|| BrokerEvent::Bound {
            actor: self.actor(),
            vhost: Arc::clone(host.name()),
            binding: binding.clone(),
        });
    }

    pub(crate) fn emit_unbound(&self, host: &VirtualHost, binding: &Binding) {
        self.broker.emit(|| BrokerEvent::Unbound {
            actor: self.actor(),
            vhost: Arc::clone(host.name()),
            binding: binding.clone(),
        });
    }

    pub(crate) fn emit_subscribed(&self, consumer: &Consumer) {
        self.broker.emit(|| BrokerEvent::Subscribed {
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
        self.broker.emit(|| BrokerEvent::Unsubscribed {
            actor: self.own_actor(),
            vhost: Arc::clone(consumer.cell.host.name()),
            queue: Arc::clone(&consumer.cell.name),
            settings: Arc::clone(&consumer.settings),
        });
    }
}
