//! The events and warnings that follow a topology request.

use crate::model::group_of;
use crate::runtime::events::{Actor, BrokerEvent, Disposition};
use crate::session::caller::Caller;
use crate::topology::{TopologyPair, VirtualHost};
use fairlead_arguments::compatibility::Place;
use fairlead_kernel::Time;
use fairlead_kernel::session::Request;
use fairlead_kernel::settings::{Binding, ExchangeKind, QueueKind, QueueSettings};
use fairlead_kernel::topology::{QueueRecord, Topology};
use std::sync::{Arc, Once};

pub(super) struct TopologyEvents<'a> {
    pub(super) caller: &'a Caller,
    pub(super) host: &'a VirtualHost,
    pub(super) now: Time,
}

impl TopologyEvents<'_> {
    fn emit(&self, event: impl FnOnce(Option<Actor>, Arc<str>) -> BrokerEvent) {
        self.caller.services.runtime().emit(|| event(self.caller.actor(), Arc::clone(self.host.name())));
    }

    pub(super) fn queue_declared(&self, name: &str, exclusive: bool, disposition: Disposition) {
        // A queue that was deleted meanwhile has raised its own event.
        let Some(record) = self.host.topology().queue(name).cloned() else { return };
        let (name, settings) = (Arc::clone(record.name()), Arc::clone(record.settings()));
        self.emit(|actor, vhost| BrokerEvent::QueueDeclared {
            actor,
            vhost,
            name,
            settings,
            exclusive,
            disposition,
        });
    }

    pub(super) fn exchange_declared(&self, name: &str, disposition: Disposition) {
        let Some(record) = self.host.topology().exchange(name).cloned() else { return };
        let (name, settings) = (Arc::clone(record.name()), Arc::clone(record.settings()));
        self.emit(|actor, vhost| BrokerEvent::ExchangeDeclared { actor, vhost, name, settings, disposition });
    }

    /// Reports the change that a binding request, a change of a queue or an exchange deletion has made.
    pub(super) fn changed(&self, request: &Request, (before, after): &TopologyPair) {
        let hosts = self.caller.services.hosts();
        match request {
            Request::DeleteExchange { name, .. } => {
                hosts.forget_histories(self.host);
                self.emit(|actor, vhost| BrokerEvent::ExchangeDeleted {
                    actor,
                    vhost,
                    name: name.as_str().into(),
                });
            }
            Request::PauseQueue { name, is_paused } => {
                if let Some(by) = self.caller.actor() {
                    let what = if *is_paused { "queue paused" } else { "queue resumed" };
                    crate::runtime::audit::change(&by, self.host.name(), name, what);
                }
            }
            Request::UpdateQueue { name, .. } => {
                self.caller.actor().inspect(|by| {
                    crate::runtime::audit::change(by, self.host.name(), name, "queue arguments changed")
                });
            }
            Request::Bind(binding) | Request::BindKey(binding) => self.bound(binding, after),
            Request::BindAlone(binding) => {
                let replaced = before.others_of_key(binding);
                replaced.iter().for_each(|other| self.unbound(other));
                if before.decide_bind(binding, self.caller.id) != Ok(None) {
                    self.bound(binding, after);
                }
                if !replaced.is_empty() {
                    let (exchange, key, count) = (&*binding.source, &*binding.key, replaced.len());
                    tracing::debug!(exchange, key, count, "an exclusive binding replaced other bindings");
                }
            }
            Request::Unbind(binding) => {
                self.unbound(binding);
                hosts.emit_exchanges_gone(self.host, before, after);
            }
            Request::UnbindKey { source, queue, key } => {
                before
                    .bindings_with(source, queue, key)
                    .for_each(|record| self.unbound(&record.to_binding()));
                hosts.emit_exchanges_gone(self.host, before, after);
            }
            _ => {}
        }
    }

    fn bound(&self, binding: &Binding, topology: &Topology) {
        self.emit(|actor, vhost| BrokerEvent::Bound { actor, vhost, binding: binding.clone() });
        // At a headers exchange, every argument names a header.
        if !binding.arguments.is_empty()
            && topology
                .exchange(&binding.source)
                .is_some_and(|it| it.settings().kind != ExchangeKind::Headers)
        {
            self.warn(
                &binding.source,
                Place::BindingArgument,
                binding.arguments.iter().map(|(name, _)| name),
            );
        }
    }

    fn unbound(&self, binding: &Binding) {
        self.emit(|actor, vhost| BrokerEvent::Unbound { actor, vhost, binding: binding.clone() });
    }

    /// Warns about arguments that have no effect.
    pub(super) fn warn<'n>(&self, object: &str, place: Place, arguments: impl Iterator<Item = &'n String>) {
        self.caller.services.hosts().setting_warnings().check(
            (self.host.name(), object),
            place,
            arguments,
            self.now,
        );
    }

    /// Warns about the settings of a new queue.
    pub(super) fn warn_about_queue(
        &self,
        queue: &QueueRecord,
        requested: &QueueSettings,
        has_own_names: bool,
    ) {
        static SINGLE_REPLICA: Once = Once::new();
        self.caller.services.hosts().setting_warnings().of_queue(
            (self.host.name(), queue.name()),
            requested,
            has_own_names,
            self.now,
        );
        if queue.settings().kind == QueueKind::Quorum && group_of(queue.id()).is_none() {
            SINGLE_REPLICA.call_once(|| {
                tracing::warn!(
                    queue = &**queue.name(),
                    "a quorum queue has one replica, on this broker: replication needs a cluster of three nodes, and depends on cluster.replicate and x-quorum-initial-group-size"
                );
            });
        }
    }
}
