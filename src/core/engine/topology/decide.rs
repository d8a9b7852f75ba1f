//! The first step of a topology change: a pure function from a request to the commands that fulfil it.
//!
//! The caller commits the commands, locally or through the cluster, and `queue::apply` applies them. A dry
//! run uses this step alone.

use crate::model::HostMetadata;
use crate::model::{AdministeredState, Holder, Limit, NO_LIMIT, Settings};
use fairlead_arguments::declare::check_classic_queue;
use fairlead_arguments::size::check_arguments;
use fairlead_kernel::refusal::{BadBinding, Bound, Resource};
use fairlead_kernel::session::Request;
use fairlead_kernel::settings::{
    Argument, Binding, Destination, ExchangeKind, Order, QueueKind, QueueSettings, is_bridge_queue,
};
use fairlead_kernel::topology::{QueueDecision, Topology, TopologyCommand};
use fairlead_kernel::{ConnectionId, QueueId, Refusal, Value};
use std::borrow::Cow;
use std::sync::Arc;

/// The result of a decision.
#[derive(Debug, Default)]
pub(crate) struct Decision {
    /// Empty if the topology is already as requested.
    pub(crate) commands: Vec<TopologyCommand>,
    /// The queue that a queue declaration has found.
    pub(crate) existing_queue: Option<QueueId>,
}

/// Everything that a decision depends on.
#[derive(Clone, Copy)]
pub(crate) struct Decider<'a> {
    pub(crate) vhost: &'a Arc<str>,
    pub(crate) topology: &'a Topology,
    pub(crate) settings: &'a Settings,
    pub(crate) administered: &'a AdministeredState,
    /// The requesting connection, which may use its own exclusive queues.
    pub(crate) connection: ConnectionId,
}

/// The pattern of the requests that are decided here. A queue deletion is not, because its conditions depend on the
/// queue's contents.
macro_rules! declaration {
    () => {
        Request::DeclareExchange { .. }
            | Request::EnsureExchange { .. }
            | Request::DeleteExchange { .. }
            | Request::DeclareQueue { .. }
            | Request::EnsureQueue { .. }
            | Request::Bind(_)
            | Request::BindKey(_)
            | Request::BindAlone(_)
            | Request::ReplaceBindings { .. }
            | Request::Unbind(_)
            | Request::UnbindKey { .. }
            | Request::PauseQueue { .. }
            | Request::UpdateQueue { .. }
    };
}
pub(crate) use declaration;

pub(crate) fn is_declaration(request: &Request) -> bool {
    matches!(request, declaration!())
}

impl Decider<'_> {
    /// Decides on a request for which [`is_declaration`] is true. `new_id` provides the id for a queue.
    pub(crate) fn decide(
        &self,
        request: &Request,
        new_id: impl FnOnce() -> QueueId,
    ) -> Result<Decision, Refusal> {
        let decision = self.decide_unchecked(request, new_id)?;
        decision.commands.iter().try_for_each(check_importable)?;
        Ok(decision)
    }

    fn decide_unchecked(
        &self,
        request: &Request,
        new_id: impl FnOnce() -> QueueId,
    ) -> Result<Decision, Refusal> {
        let Decider { topology, connection, .. } = *self;
        let commands = match request {
            Request::DeclareQueue { name, settings } => {
                return self.declare_queue(name, settings.as_deref(), new_id());
            }
            Request::ReplaceBindings { queue, settings, bindings, removed } => {
                let mut commands = self.declare_queue(queue, settings.as_deref(), new_id())?.commands;
                let declared = topology.apply_all(&commands);
                commands.extend(declared.decide_replace_bindings(queue, bindings, removed, connection)?);
                commands
            }
            Request::EnsureQueue { name, settings } => {
                // Here `exclusive` asks for ownership by the session, which is not part of the topology.
                let shared = QueueSettings { exclusive: None, ..(**settings).clone() };
                let settings = self.with_defaults(name, &shared);
                return self.within_limit(topology.decide_ensure_queue(
                    name,
                    &settings,
                    connection,
                    new_id(),
                )?);
            }
            Request::DeclareExchange { name, settings } => {
                let declaration = topology.decide_declare_exchange(name, settings.as_ref())?;
                let holding =
                    settings.as_ref().map(|it| topology.decide_holding_queue(name, it, new_id)).transpose();
                let holding = holding.and_then(|it| it.flatten().map(|it| self.within_limit(it)).transpose());
                let holding = holding.map_err(|refusal| of_holding_queue(refusal, name))?.unwrap_or_default();
                // The queue comes first, so that a crash cannot leave the exchange without it.
                [holding.commands, self.with_followers(declaration)?].concat()
            }
            Request::EnsureExchange { name, settings } => {
                self.with_followers(topology.decide_ensure_exchange(name, settings)?)?
            }
            Request::DeleteExchange { name, if_unused } => {
                Vec::from_iter(topology.decide_delete_exchange(name, *if_unused)?)
            }
            Request::PauseQueue { name, is_paused } => {
                Vec::from_iter(topology.decide_pause_queue(name, *is_paused, connection)?)
            }
            Request::UpdateQueue { name, settings, arguments } => {
                Vec::from_iter(topology.decide_update_queue(name, settings, arguments, connection)?)
            }
            Request::Bind(binding) => Vec::from_iter(topology.decide_bind(binding, connection)?),
            Request::BindKey(binding) => Vec::from_iter(self.bind_key(binding)?),
            Request::BindAlone(binding) => {
                // The new binding comes first, so that an auto-delete exchange always has one.
                let others = topology.others_of_key(binding).into_iter().map(TopologyCommand::Unbind);
                topology.decide_bind(binding, connection)?.into_iter().chain(others).collect()
            }
            Request::Unbind(binding) => Vec::from_iter(topology.decide_unbind(binding, connection)?),
            Request::UnbindKey { source, queue, key } => {
                topology
                    .exchange(source)
                    .ok_or_else(|| Refusal::NotFound(Resource::Exchange, source.clone()))?;
                topology
                    .bindings_with(source, queue, key)
                    .map(|it| TopologyCommand::Unbind(it.to_binding()))
                    .collect()
            }
            _ => Vec::new(),
        };
        Ok(Decision { commands, existing_queue: None })
    }

    fn declare_queue(
        &self,
        name: &str,
        settings: Option<&QueueSettings>,
        id: QueueId,
    ) -> Result<Decision, Refusal> {
        let settings = settings.map(|settings| self.with_defaults(name, settings));
        if let (Some(settings), None) = (&settings, self.topology.queue(name)) {
            check_classic_queue((self.vhost, name), settings)?;
        }
        self.within_limit(self.topology.decide_declare_queue(
            name,
            settings.as_deref(),
            self.connection,
            id,
        )?)
    }

    /// Adds the bindings of the subscriptions that follow a new exchange. The declaration is refused if one of them
    /// cannot be bound, because it would miss the messages of its topic.
    fn with_followers(&self, declaration: Option<TopologyCommand>) -> Result<Vec<TopologyCommand>, Refusal> {
        let Some(declaration) = declaration else { return Ok(Vec::new()) };
        let followers = self.topology.decide_followers(&declaration);
        std::iter::once(Ok(declaration)).chain(followers).collect()
    }

    /// Adds the default type, and the defaults of that type, to a declaration. An existing queue keeps its own.
    pub(crate) fn with_defaults<'s>(
        &self,
        name: &str,
        settings: &'s QueueSettings,
    ) -> Cow<'s, QueueSettings> {
        let settings = self.with_default_type(name, settings);
        // A bridge's own queues must keep their order, and must not discard what their target keeps refusing.
        if !self.settings.declarations.rabbitmq_4_quorum_defaults || is_bridge_queue(name) {
            return settings;
        }
        settings.with_quorum_defaults().map_or(settings, Cow::Owned)
    }

    /// Adds the virtual host's default queue type to a declaration. An existing classic queue, and a queue
    /// that cannot be a quorum queue, stay classic.
    fn with_default_type<'s>(&self, name: &str, settings: &'s QueueSettings) -> Cow<'s, QueueSettings> {
        const TYPE: &str = "x-queue-type";
        if self.settings.declarations.relaxed_quorum_checks
            && settings.kind == QueueKind::Classic
            && let Some(queue) =
                self.topology.queue(name).filter(|it| it.settings().kind == QueueKind::Quorum)
        {
            return Cow::Owned(with_compared_arguments(queue.settings(), settings));
        }
        let may_be_quorum = settings.durable
            && !settings.auto_delete
            && settings.exclusive.is_none()
            && settings.reservation.is_none()
            && settings.order == Order::Fifo;
        let applies = may_be_quorum
            && HostMetadata::makes_quorum_queues(self.administered.hosts.get(self.vhost), self.settings)
            && settings
                .arguments
                .iter()
                .all(|argument| argument.name != TYPE && argument.name != "x-queue-mode")
            && self.topology.queue(name).is_none_or(|queue| queue.settings().kind == QueueKind::Quorum);
        if !applies {
            return Cow::Borrowed(settings);
        }
        let mut settings = QueueSettings { kind: QueueKind::Quorum, ..settings.clone() };
        settings.arguments.push(Argument {
            name: TYPE.to_owned(),
            value: Value::Text("quorum".to_owned()),
            compared: true,
        });
        Cow::Owned(settings)
    }

    fn limit(&self, limit: Limit) -> u64 {
        self.administered.limit(self.settings, &Holder::VirtualHost(Arc::clone(self.vhost)), limit)
    }

    /// Makes a new queue count disk space if the virtual host has `max-stored-bytes`. A stream always does, and a protocol
    /// computes the sizes of its shared state itself.
    pub(crate) fn with_sizing(&self, mut decision: QueueDecision) -> QueueDecision {
        if let QueueDecision::Create(TopologyCommand::DeclareQueue { settings, .. }) = &mut decision
            && self.limit(Limit::StoredBytes) != NO_LIMIT
            && settings.kind != QueueKind::Stream
            && !settings.has_shared_state()
        {
            Arc::make_mut(settings).counts_stored = true;
        }
        decision
    }

    /// Refuses a new queue if the virtual host has reached its `max-queues`.
    fn within_limit(&self, decision: QueueDecision) -> Result<Decision, Refusal> {
        let command = match self.with_sizing(decision) {
            QueueDecision::Existing(id) => {
                return Ok(Decision { commands: Vec::new(), existing_queue: Some(id) });
            }
            QueueDecision::Create(command) => command,
        };
        let limit = self.limit(Limit::Queues);
        let is_exempt =
            matches!(&command, TopologyCommand::DeclareQueue { settings, .. } if settings.has_shared_state());
        if self.topology.queue_count() as u64 >= limit && !is_exempt {
            return Err(Refusal::TooMany { bound: Bound::Queues, limit });
        }
        Ok(Decision { commands: vec![command], existing_queue: None })
    }

    /// Binds for a protocol that identifies a binding by queue and key only, regardless of its arguments.
    fn bind_key(&self, binding: &Binding) -> Result<Option<TopologyCommand>, Refusal> {
        let command = self.topology.decide_bind(binding, self.connection)?;
        let (Some(_), Destination::Queue(queue)) = (&command, &binding.destination) else {
            return Ok(command);
        };
        if self.topology.bindings_with(&binding.source, queue, &binding.key).next().is_none() {
            return Ok(command);
        }
        if self
            .topology
            .exchange(&binding.source)
            .is_some_and(|it| it.settings().kind == ExchangeKind::Headers)
        {
            return Err(Refusal::BadBinding(BadBinding::OtherArguments(binding.key.clone())));
        }
        Ok(None)
    }
}

/// Refuses an object that would make the export of all definitions impossible to import. Only changes are checked, so an
/// existing object can always be declared again.
fn check_importable(command: &TopologyCommand) -> Result<(), Refusal> {
    let check = |arguments: &[Argument]| check_arguments(arguments.iter().map(|it| (&it.name, &it.value)));
    let (checked, what, name) = match command {
        TopologyCommand::DeclareQueue { name, settings, .. } => {
            (check(&settings.arguments), "queue", &**name)
        }
        TopologyCommand::UpdateQueue { name, update, .. } => (check(&update.arguments), "queue", &**name),
        TopologyCommand::DeclareExchange { name, settings } => {
            let checked = match settings.alternate.as_deref().map_or(0, str::len) {
                0..=255 => check(&settings.arguments),
                length => Err(format!("alternate-exchange has {length} bytes, expected at most 255")),
            };
            (checked, "exchange", &**name)
        }
        TopologyCommand::Bind(binding) => {
            let arguments = binding.arguments.iter().map(|(name, value)| (name, value));
            (check_arguments(arguments), "a binding of exchange", binding.source.as_str())
        }
        _ => return Ok(()),
    };
    checked.map_err(|reason| Refusal::Invalid(format!("{reason}, for {what} '{name}'")))
}

/// Explains why the limit on queues refuses an exchange.
fn of_holding_queue(refusal: Refusal, exchange: &str) -> Refusal {
    let Refusal::TooMany { limit, .. } = refusal else { return refusal };
    Refusal::Invalid(format!(
        "the queue limit ({limit}) is reached, and a holding queue is needed for the delayed exchange '{exchange}'"
    ))
}

/// The settings of a quorum queue, with those arguments of a classic declaration that RabbitMQ's relaxed checks compare.
fn with_compared_arguments(existing: &QueueSettings, declared: &QueueSettings) -> QueueSettings {
    const COMPARED: [&str; 7] = [
        "x-dead-letter-exchange",
        "x-dead-letter-routing-key",
        "x-expires",
        "x-max-length",
        "x-max-length-bytes",
        "x-message-ttl",
        "x-single-active-consumer",
    ];
    let is_compared = |argument: &&Argument| COMPARED.contains(&argument.name.as_str());
    let kept = existing.arguments.iter().filter(|argument| !is_compared(argument));
    let arguments = kept.chain(declared.arguments.iter().filter(is_compared)).cloned().collect();
    QueueSettings { arguments, exclusive: declared.exclusive, ..existing.clone() }
}
