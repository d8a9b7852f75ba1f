//! Requests about exchanges and bindings.

use crate::runtime::events::Disposition;
use crate::session::Connection;
use crate::session::requests::Answer;
use crate::topology::virtual_host::{TopologyPair, VirtualHost};
use fairlead_arguments::compatibility::Place;
use fairlead_kernel::refusal::{BadBinding, Resource};
use fairlead_kernel::session::Reply;
use fairlead_kernel::settings::{Binding, Destination, ExchangeKind, ExchangeSettings};
use fairlead_kernel::topology::{BindingRecord, Topology, TopologyCommand};
use fairlead_kernel::{Refusal, SessionId};
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Connection {
    /// Decide on commands and have them applied. Returns the topologies before and after, if there were any.
    fn change_topology<C: IntoIterator<Item = TopologyCommand>>(
        &self,
        decide: impl FnOnce(&Topology) -> Result<C, Refusal>,
    ) -> Result<Option<TopologyPair>, Refusal> {
        let (host, decide) =
            (self.opened_host()?, |topology: &Topology| decide(topology).map(Vec::from_iter));
        let change = match &self.client {
            None => host.apply_decision(decide),
            Some(client) => client.decide(host, decide),
        }?;
        self.has_changed_topology.fetch_or(change.is_some(), Ordering::Relaxed);
        Ok(change)
    }

    /// Tell of a new binding. In a cluster, the exchange's home sends the last message when it hears of it.
    fn note_bound(&self, host: &VirtualHost, binding: &Binding, (before, after): &TopologyPair) {
        self.emit_bound(host, binding);
        // At a headers exchange, every argument names a header.
        if !binding.arguments.is_empty()
            && after.exchange(&binding.source).is_some_and(|it| it.settings().kind != ExchangeKind::Headers)
        {
            let names = binding.arguments.iter().map(|(name, _)| name);
            self.broker.setting_warnings().check(
                (host.name(), &binding.source),
                Place::BindingArgument,
                names,
                self.broker.clock().now(),
            );
        }
        if self.client.is_none() {
            self.broker.send_last_message(host, &binding.source, before, after);
        }
    }

    /// Declare an exchange, or find one that is the same. Without settings, only look whether it exists.
    pub(crate) fn declare_exchange(&self, name: &str, settings: Option<&ExchangeSettings>) -> Answer {
        let created =
            self.change_topology(|topology| topology.decide_declare_exchange(name, settings))?.is_some();
        if settings.is_some() {
            self.emit_exchange_declared(name, disposition(created));
        }
        if let (true, Some(settings)) = (created, settings) {
            let (host, names) =
                (self.opened_host()?.name(), settings.arguments.iter().map(|argument| &argument.name));
            self.broker.setting_warnings().check(
                (host, name),
                Place::ExchangeArgument,
                names,
                self.broker.clock().now(),
            );
        }
        Ok(Reply::Done)
    }

    /// Declare an exchange, or take the one that exists.
    pub(crate) fn ensure_exchange(&self, name: &str, settings: &ExchangeSettings) -> Answer {
        let created =
            self.change_topology(|topology| topology.decide_ensure_exchange(name, settings))?.is_some();
        self.emit_exchange_declared(name, disposition(created));
        Ok(Reply::Done)
    }

    /// Delete an exchange. It is fine if there is none.
    pub(crate) fn delete_exchange(&self, name: &str, if_unused: bool) -> Answer {
        let host = self.opened_host()?;
        let deleted =
            self.change_topology(|topology| topology.decide_delete_exchange(name, if_unused))?.is_some();
        if deleted {
            self.broker.hosts().forget_histories(host);
            self.emit_exchange_deleted(host, name);
        }
        Ok(Reply::Done)
    }

    /// The virtual host, if this session may use the queue of that binding.
    pub(crate) fn host_for_binding(
        &self,
        session: SessionId,
        binding: &Binding,
    ) -> Result<&Arc<VirtualHost>, Refusal> {
        let host = self.opened_host()?;
        if let Destination::Queue(name) = &binding.destination
            && let Err(refusal) = self.queue_for_session(session, name)
        {
            // A fault of the binding itself is told first.
            host.topology().decide_bind(binding, self.id)?;
            return Err(refusal);
        }
        Ok(host)
    }

    /// Create a binding, unless it leads to a queue that another session owns. `check` gets the topology in
    /// which a new binding is to be created, and says whether to create it.
    pub(crate) fn bind(
        &self,
        session: SessionId,
        binding: &Binding,
        check: impl FnOnce(&Topology) -> Result<bool, Refusal>,
    ) -> Answer {
        self.make_binding(session, binding, check).map(|_| Reply::Done)
    }

    /// Create a binding as [`Connection::bind`] does. Returns whether it is new.
    pub(crate) fn make_binding(
        &self,
        session: SessionId,
        binding: &Binding,
        check: impl FnOnce(&Topology) -> Result<bool, Refusal>,
    ) -> Result<bool, Refusal> {
        let host = self.host_for_binding(session, binding)?;
        let decide = |topology: &Topology| {
            let command = topology.decide_bind(binding, self.id)?;
            if command.is_some() && !check(topology)? {
                return Ok(None);
            }
            Ok(command)
        };
        let Some(change) = self.change_topology(decide)? else { return Ok(false) };
        self.note_bound(host, binding, &change);
        Ok(true)
    }

    /// Create a binding for a protocol that tells bindings apart by queue and key only. There is no second
    /// one with other arguments.
    pub(crate) fn bind_key(&self, session: SessionId, binding: &Binding) -> Answer {
        let created = self.make_binding(session, binding, |topology| {
            let Destination::Queue(queue) = &binding.destination else { return Ok(true) };
            let kind = topology.exchange(&binding.source).map(|exchange| exchange.settings().kind);
            let known = topology.bindings_with(&binding.source, queue, &binding.key).next().is_some();
            if known && kind == Some(ExchangeKind::Headers) {
                return Err(Refusal::BadBinding(BadBinding::OtherArguments(binding.key.clone())));
            }
            Ok(!known)
        })?;
        Ok(Reply::Bound { created })
    }

    /// Delete a binding, unless it leads to a queue that another session owns. It is fine if there is none.
    pub(crate) fn unbind(&self, session: SessionId, binding: &Binding) -> Answer {
        let host = self.opened_host()?;
        let before = host.topology();
        before.decide_unbind(binding, self.id)?;
        if let Destination::Queue(name) = &binding.destination
            && before.queue(name).is_some()
        {
            self.queue_for_session(session, name)?;
        }
        let change = self.change_topology(|topology| topology.decide_unbind(binding, self.id))?;
        if let Some((before, after)) = &change {
            self.emit_unbound(host, binding);
            self.broker.hosts().emit_exchanges_gone(host, before, after);
        }
        Ok(Reply::Done)
    }

    /// Create a binding in place of all others with the same exchange and key, whosever queues they lead to.
    /// That is one change: no message finds both, or neither.
    pub(crate) fn bind_alone(&self, session: SessionId, binding: &Binding) -> Answer {
        let host = self.host_for_binding(session, binding)?;
        let change = self.change_topology(|topology| {
            // The new binding comes first, so that an auto-delete exchange is never without any.
            let bound = topology.decide_bind(binding, self.id)?;
            Ok(bound
                .into_iter()
                .chain(topology.others_of_key(binding).into_iter().map(TopologyCommand::Unbind)))
        })?;
        let Some(change) = change else { return Ok(Reply::Done) };
        let replaced = change.0.others_of_key(binding);
        replaced.iter().for_each(|other| self.emit_unbound(host, other));
        if change.0.decide_bind(binding, self.id) != Ok(None) {
            self.note_bound(host, binding, &change);
        }
        if !replaced.is_empty() {
            let (exchange, key, count) = (&*binding.source, &*binding.key, replaced.len());
            tracing::debug!(exchange, key, count, "an exclusive binding replaced other bindings");
        }
        Ok(Reply::Done)
    }

    /// Delete all bindings of a queue with that key.
    pub(crate) fn unbind_key(&self, session: SessionId, source: &str, queue: &str, key: &str) -> Answer {
        let host = self.opened_host()?;
        self.queue_for_session(session, queue)?;
        let found = |topology: &Topology| {
            Vec::from_iter(topology.bindings_with(source, queue, key).map(BindingRecord::to_binding))
        };
        let change = self.change_topology(|topology| match topology.exchange(source) {
            Some(_) => Ok(found(topology).into_iter().map(TopologyCommand::Unbind)),
            None => Err(Refusal::NotFound(Resource::Exchange, source.to_owned())),
        })?;
        if let Some((before, after)) = change {
            found(&before).iter().for_each(|binding| self.emit_unbound(host, binding));
            self.broker.hosts().emit_exchanges_gone(host, &before, &after);
        }
        Ok(Reply::Done)
    }
}

fn disposition(created: bool) -> Disposition {
    if created { Disposition::Created } else { Disposition::Existing }
}
