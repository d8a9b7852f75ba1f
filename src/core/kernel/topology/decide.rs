//! Decides requests that concern the topology. The result is a refusal, nothing to do, or one command for the
//! log.
//!
//! Nothing changes here. The adapter has already checked names and translated arguments.

use super::apply::units;
use super::{BindingRecord, PREDECLARED, QueueUse, Topology, TopologyCommand};
use crate::ids::{ConnectionId, QueueId};
use crate::refusal::{BadBinding, Bound, Difference, Refusal, Resource};
use crate::settings::deduplication::DEDUPLICATION_HINT;
use crate::settings::{
    Argument, Binding, Destination, ExchangeSettings, QueueSettings, QueueUpdate, Setting,
};
use crate::value::Value;
use std::sync::Arc;

/// The decision about the declaration of a queue.
#[derive(Clone, Debug, PartialEq)]
pub enum QueueDecision {
    /// The queue exists with the same settings.
    Existing(QueueId),
    /// The queue must be created.
    Create(TopologyCommand),
}

impl Topology {
    /// Declare an exchange. Without `settings`, only ask whether it exists. `None` if it exists with the same
    /// settings.
    ///
    /// # Errors
    /// - `DefaultExchange`, because that exchange cannot be declared.
    /// - `NotFound` if there are no `settings` and the exchange does not exist.
    /// - `Inequivalent` with the first difference, in this order: kind, durable, auto-delete, internal, compared
    ///   arguments.
    /// - `TooMany` if the virtual host is full.
    pub fn decide_declare_exchange(
        &self,
        name: &str,
        settings: Option<&ExchangeSettings>,
    ) -> Result<Option<TopologyCommand>, Refusal> {
        if name.is_empty() {
            return Err(Refusal::DefaultExchange);
        }
        match (self.exchange(name), settings) {
            (Some(_), None) => Ok(None),
            (Some(current), Some(wanted)) => match exchange_difference(wanted, current.settings()) {
                None => Ok(None),
                Some(difference) => Err(inequivalent(Resource::Exchange, name, difference)),
            },
            (None, None) => Err(Refusal::NotFound(Resource::Exchange, name.to_owned())),
            (None, Some(wanted)) => {
                let deduplicates =
                    |it: &Argument| it.name == "x-message-deduplication" && it.value != Value::Boolean(false);
                if wanted.arguments.iter().any(deduplicates) {
                    return Err(Refusal::Forbidden(format!(
                        "the exchange argument x-message-deduplication ({DEDUPLICATION_HINT})"
                    )));
                }
                let declared = self.exchange_count() - PREDECLARED.len();
                check_bound(Bound::Exchanges, declared as u64, 1, self.bounds.exchanges)?;
                let settings = Arc::new(wanted.clone());
                Ok(Some(TopologyCommand::DeclareExchange { name: name.into(), settings }))
            }
        }
    }

    /// Declare an exchange, or use the existing one whatever its flags and arguments. `None` if it exists.
    ///
    /// # Errors
    /// - `DefaultExchange`, because that exchange cannot be declared.
    /// - `Inequivalent` if the exchange has another kind, or not the alternate that is asked for.
    /// - `NotFound` if the exchange is new and its alternate does not exist.
    /// - `TooMany` if the virtual host is full.
    pub fn decide_ensure_exchange(
        &self,
        name: &str,
        wanted: &ExchangeSettings,
    ) -> Result<Option<TopologyCommand>, Refusal> {
        let Some(current) = self.exchange(name).map(|exchange| exchange.settings()) else {
            if let Some(alternate) = &wanted.alternate
                && self.exchange(alternate).is_none()
            {
                return Err(Refusal::NotFound(Resource::Exchange, alternate.clone()));
            }
            return self.decide_declare_exchange(name, Some(wanted));
        };
        if wanted.kind != current.kind {
            let difference = Difference::Kind { received: wanted.kind.name(), current: current.kind.name() };
            return Err(inequivalent(Resource::Exchange, name, difference));
        }
        if wanted.alternate.is_some() && wanted.alternate != current.alternate {
            let difference = alternates(&wanted.alternate, &current.alternate);
            return Err(inequivalent(Resource::Exchange, name, difference));
        }
        Ok(None)
    }

    /// Delete an exchange. `None` if there is none.
    ///
    /// # Errors
    /// - `DefaultExchange` or `SystemExchange`, because these cannot be deleted.
    /// - `InUse` if the exchange has bindings and `if_unused` is set.
    pub fn decide_delete_exchange(
        &self,
        name: &str,
        if_unused: bool,
    ) -> Result<Option<TopologyCommand>, Refusal> {
        if name.is_empty() {
            return Err(Refusal::DefaultExchange);
        }
        let Some(exchange) = self.exchange(name) else { return Ok(None) };
        if exchange.is_system() {
            return Err(Refusal::SystemExchange(name.to_owned()));
        }
        if if_unused && exchange.route_count() > 0 {
            return Err(Refusal::InUse(Resource::Exchange, name.to_owned()));
        }
        Ok(Some(TopologyCommand::DeleteExchange { name: Arc::clone(exchange.name()) }))
    }

    /// Declare a queue with this id. Without `settings`, only ask whether it exists. Exclusive settings are
    /// always exclusive to `connection`, whatever they say.
    ///
    /// # Errors
    /// - `NotFound` if there are no `settings` and the queue does not exist.
    /// - `Locked` if the queue is exclusive to another connection, or exists with another exclusivity.
    /// - `Inequivalent` with the first difference, in this order: durable, auto-delete, compared arguments.
    /// - `TooMany` if the virtual host is full.
    pub fn decide_declare_queue(
        &self,
        name: &str,
        settings: Option<&QueueSettings>,
        connection: ConnectionId,
        id: QueueId,
    ) -> Result<QueueDecision, Refusal> {
        let Some(wanted) = settings else {
            return self.queue_for(name, connection).map(|queue| QueueDecision::Existing(queue.id));
        };
        let Some(current) = self.queue(name) else {
            if !wanted.has_shared_state() {
                check_bound(Bound::Queues, self.queue_count() as u64, 1, self.bounds.queues)?;
            }
            let mut settings = wanted.clone();
            settings.exclusive = settings.exclusive.map(|_| connection);
            let settings = Arc::new(settings);
            return Ok(QueueDecision::Create(TopologyCommand::DeclareQueue {
                id,
                name: name.into(),
                settings,
            }));
        };
        // Compare exclusivity first, so that another connection's queue does not reveal its other properties.
        if current.settings.exclusive != wanted.exclusive.map(|_| connection) {
            return Err(Refusal::Locked(name.to_owned()));
        }
        match queue_difference(wanted, &current.settings) {
            None => Ok(QueueDecision::Existing(current.id)),
            Some(difference) => Err(inequivalent(Resource::Queue, name, difference)),
        }
    }

    /// Declare a queue with this id, or use the existing one whatever its flags and arguments.
    ///
    /// # Errors
    /// - `Locked` if the queue is exclusive to another connection, or is not exclusive although that is asked for.
    /// - `Inequivalent` if the queue does not have the alternate that is asked for.
    /// - `NotFound` if the queue is new and its alternate does not exist.
    /// - `TooMany` if the virtual host is full.
    pub fn decide_ensure_queue(
        &self,
        name: &str,
        wanted: &QueueSettings,
        connection: ConnectionId,
        id: QueueId,
    ) -> Result<QueueDecision, Refusal> {
        let Some(current) = self.queue(name) else {
            if let Some(alternate) = &wanted.alternate
                && self.exchange(alternate).is_none()
            {
                return Err(Refusal::NotFound(Resource::Exchange, alternate.clone()));
            }
            return self.decide_declare_queue(name, Some(wanted), connection, id);
        };
        if current.is_locked_for(connection)
            || (wanted.exclusive.is_some() && current.settings.exclusive.is_none())
        {
            return Err(Refusal::Locked(name.to_owned()));
        }
        if wanted.alternate.is_some() && wanted.alternate != current.settings.alternate {
            let difference = alternates(&wanted.alternate, &current.settings.alternate);
            return Err(inequivalent(Resource::Queue, name, difference));
        }
        Ok(QueueDecision::Existing(current.id))
    }

    /// Delete a queue. `None` if there is none. The queue itself checks whether it is unused or empty.
    ///
    /// # Errors
    /// `Locked` if the queue is exclusive to another connection.
    pub fn decide_delete_queue(
        &self,
        name: &str,
        connection: ConnectionId,
    ) -> Result<Option<TopologyCommand>, Refusal> {
        if self.queue(name).is_none() {
            return Ok(None);
        }
        let queue = self.queue_for(name, connection)?;
        queue.check_use(QueueUse::Ordinary)?;
        Ok(Some(TopologyCommand::DeleteQueue { id: queue.id, name: Arc::clone(&queue.name) }))
    }

    /// Pause or resume a queue. `None` if it is in that state already.
    ///
    /// # Errors
    /// `NotFound` if there is no such queue, `Locked` if it is exclusive to another connection, and `Forbidden` if all clients of a
    /// protocol depend on it.
    pub fn decide_pause_queue(
        &self,
        name: &str,
        is_paused: bool,
        connection: ConnectionId,
    ) -> Result<Option<TopologyCommand>, Refusal> {
        let queue = self.queue_for(name, connection)?;
        if is_paused && queue.settings.has_shared_state() {
            return Err(Refusal::Forbidden(format!(
                "pausing queue '{name}', which holds the state of a protocol,"
            )));
        }
        let command = TopologyCommand::PauseQueue { id: queue.id, name: Arc::clone(&queue.name), is_paused };
        Ok((queue.settings.is_paused != is_paused).then_some(command))
    }

    /// Give a queue the arguments with these names as `wanted` has them. `None` if it has them already.
    ///
    /// # Errors
    /// `NotFound` if there is no such queue, and `Locked` if it is exclusive to another connection.
    pub fn decide_update_queue(
        &self,
        name: &str,
        wanted: &QueueSettings,
        names: &[String],
        connection: ConnectionId,
    ) -> Result<Option<TopologyCommand>, Refusal> {
        let queue = self.queue_for(name, connection)?;
        queue.check_use(QueueUse::Ordinary)?;
        let current = &queue.settings;
        let update = QueueUpdate::of_arguments(current, wanted, names);
        let is_same = |(new, old): (&Argument, &Argument)| {
            new.name == old.name && (new == old || new.value.means_same(&old.value))
        };
        let is_unchanged = update.limits == current.limits
            && update.reservation == current.reservation
            && update.arguments.len() == current.arguments.len()
            && update.arguments.iter().zip(&current.arguments).all(is_same);
        let command = TopologyCommand::UpdateQueue {
            id: queue.id,
            name: Arc::clone(&queue.name),
            update: Arc::new(update),
        };
        Ok((!is_unchanged).then_some(command))
    }

    /// Create a binding. `None` if it exists.
    ///
    /// # Errors
    /// - `DefaultExchange` if the source or the destination is the default exchange.
    /// - `NotFound` if the source does not exist, then the same for the destination.
    /// - `Locked` if the queue is exclusive to another connection.
    /// - `BadBinding` if the key or the arguments do not fit the exchange.
    /// - `TooMany` if the virtual host is full.
    pub fn decide_bind(
        &self,
        binding: &Binding,
        connection: ConnectionId,
    ) -> Result<Option<TopologyCommand>, Refusal> {
        refuse_default(binding)?;
        let Some(source) = self.exchange(&binding.source) else {
            return Err(Refusal::NotFound(Resource::Exchange, binding.source.clone()));
        };
        match &binding.destination {
            Destination::Queue(name) => self.queue_for(name, connection)?.check_use(QueueUse::Ordinary)?,
            Destination::Exchange(name) if self.exchange(name).is_none() => {
                return Err(Refusal::NotFound(Resource::Exchange, name.clone()));
            }
            Destination::Exchange(_) => {}
        }
        if self.existing(binding).is_some() {
            return Ok(None);
        }
        binding.check_observe_argument()?;
        if source.settings.kind == crate::settings::ExchangeKind::JmsTopic {
            crate::router::binding_selector(&binding.arguments)
                .map_err(|reason| Refusal::BadBinding(BadBinding::Selector(reason)))?;
        }
        let Some(units) = units(source, &binding.key) else {
            return Err(Refusal::BadBinding(BadBinding::Weight(binding.key.clone())));
        };
        check_bound(Bound::Bindings, self.binding_units, units, self.bounds.bindings)?;
        Ok(Some(TopologyCommand::Bind(binding.clone())))
    }

    /// Decide on the bindings of [`Request::ReplaceBindings`](crate::session::Request::ReplaceBindings).
    ///
    /// # Errors
    /// Those of [`Topology::decide_bind`], and `TooMany` if the virtual host has no capacity for all new bindings.
    pub fn decide_replace_bindings(
        &self,
        queue: &str,
        bindings: &[Binding],
        removed: &[(String, String)],
        connection: ConnectionId,
    ) -> Result<Vec<TopologyCommand>, Refusal> {
        let (mut commands, mut obsolete, mut added) = (Vec::new(), Vec::new(), 0);
        for binding in bindings {
            let kept = self.existing(binding).map(Arc::as_ref);
            obsolete.extend(
                self.bindings_with(&binding.source, queue, &binding.key).filter(|it| Some(*it) != kept),
            );
            let Some(command) = self.decide_bind(binding, connection)? else { continue };
            added +=
                self.exchange(&binding.source).and_then(|source| units(source, &binding.key)).unwrap_or(0);
            check_bound(Bound::Bindings, self.binding_units, added, self.bounds.bindings)?;
            commands.push(command);
        }
        obsolete.extend(removed.iter().flat_map(|(source, key)| self.bindings_with(source, queue, key)));
        // The new bindings come first, so that a crash between two records cannot leave a key without one.
        commands.extend(obsolete.into_iter().map(|it| TopologyCommand::Unbind(it.to_binding())));
        Ok(commands)
    }

    /// The other bindings of the exchange with the key of this binding. The binding itself need not exist.
    #[must_use]
    pub fn others_of_key(&self, binding: &Binding) -> Vec<Binding> {
        let Some((source, itself)) = self.resolve(binding) else { return Vec::new() };
        let others = source.bindings().filter(|other| other.key() == binding.key && **other != itself);
        others.map(BindingRecord::to_binding).collect()
    }

    /// Delete a binding. `None` if it does not exist, or its exchange or destination does not.
    ///
    /// # Errors
    /// - `DefaultExchange` if the source or the destination is the default exchange.
    /// - `Locked` if the queue is exclusive to another connection.
    pub fn decide_unbind(
        &self,
        binding: &Binding,
        connection: ConnectionId,
    ) -> Result<Option<TopologyCommand>, Refusal> {
        refuse_default(binding)?;
        if self.existing(binding).is_none() {
            return Ok(None);
        }
        if let Destination::Queue(name) = &binding.destination {
            self.queue_for(name, connection)?;
        }
        Ok(Some(TopologyCommand::Unbind(binding.clone())))
    }
}

fn check_bound(bound: Bound, held: u64, more: u64, limit: u64) -> Result<(), Refusal> {
    if held.saturating_add(more) > limit { Err(Refusal::TooMany { bound, limit }) } else { Ok(()) }
}

fn refuse_default(binding: &Binding) -> Result<(), Refusal> {
    let to_default = matches!(&binding.destination, Destination::Exchange(name) if name.is_empty());
    if binding.source.is_empty() || to_default { Err(Refusal::DefaultExchange) } else { Ok(()) }
}

fn inequivalent(resource: Resource, name: &str, difference: Difference) -> Refusal {
    Refusal::Inequivalent { resource, name: name.to_owned(), difference }
}

fn alternates(received: &Option<String>, current: &Option<String>) -> Difference {
    let text = |name: &Option<String>| name.clone().map(crate::value::Value::Text);
    Difference::Argument { name: "alternate".to_owned(), received: text(received), current: text(current) }
}

fn exchange_difference(wanted: &ExchangeSettings, current: &ExchangeSettings) -> Option<Difference> {
    if wanted.type_name() != current.type_name() {
        return Some(Difference::Kind { received: wanted.type_name(), current: current.type_name() });
    }
    flag_difference("durable", wanted.durable, current.durable)
        .or_else(|| flag_difference("auto_delete", wanted.auto_delete, current.auto_delete))
        .or_else(|| flag_difference("internal", wanted.internal, current.internal))
        .or_else(|| argument_difference(&wanted.arguments, &current.arguments, |_| true))
}

fn queue_difference(wanted: &QueueSettings, current: &QueueSettings) -> Option<Difference> {
    flag_difference("durable", wanted.durable, current.durable)
        .or_else(|| flag_difference("auto_delete", wanted.auto_delete, current.auto_delete))
        .or_else(|| {
            let is_compared = |name: &str| !current.was_changed(name);
            argument_difference(&wanted.arguments, &current.arguments, is_compared)
                .or_else(|| protection_difference(&wanted.arguments, current))
        })
}

/// A client that asks for a protection, such as deduplication, must get it.
fn protection_difference(wanted: &[Argument], queue: &QueueSettings) -> Option<Difference> {
    wanted.iter().find_map(|Argument { name, value, .. }| {
        let setting = Setting::of_argument(name).filter(|_| !queue.was_changed(name))?;
        let current = queue.argument(name);
        setting.is_unmet(value, current).then(|| Difference::Argument {
            name: name.clone(),
            received: Some(value.clone()),
            current: current.cloned(),
        })
    })
}

fn flag_difference(name: &'static str, received: bool, current: bool) -> Option<Difference> {
    (received != current).then_some(Difference::Flag { name, received, current })
}

/// The first compared argument that only one side has, or that has different meanings.
fn argument_difference(
    wanted: &[Argument],
    current: &[Argument],
    is_compared: impl Fn(&str) -> bool,
) -> Option<Difference> {
    let names =
        wanted.iter().chain(current).filter(|argument| argument.compared).map(|argument| &argument.name);
    for name in names.filter(|name| is_compared(name)) {
        let (received, current) = (value_of(wanted, name), value_of(current, name));
        let same = match (received, current) {
            (Some(received), Some(current)) => received.means_same(current),
            (None, None) => true,
            _ => false,
        };
        if !same {
            return Some(Difference::Argument {
                name: name.clone(),
                received: received.cloned(),
                current: current.cloned(),
            });
        }
    }
    None
}

fn value_of<'a>(arguments: &'a [Argument], name: &str) -> Option<&'a crate::value::Value> {
    arguments
        .iter()
        .find(|argument| argument.compared && argument.name == name && !names_usual_type(argument))
        .map(|argument| &argument.value)
}

/// Whether an argument is `x-queue-type: classic`. This is the default, so it is treated as absent:
/// applications that do and do not give it can share a queue.
fn names_usual_type(argument: &Argument) -> bool {
    argument.name == "x-queue-type" && argument.value.as_bytes() == Some(b"classic")
}
