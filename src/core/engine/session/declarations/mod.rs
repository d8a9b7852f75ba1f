//! Requests that change exchanges, queues and bindings.
//!
//! A request is decided on a snapshot of the topology, its commands are committed and applied, and then the
//! request is completed with its events and its reply. On a single broker, [`Declarations::execute`] does all
//! of this. A cluster calls [`Declarations::decide`], commits the commands through its log, and calls
//! [`Declarations::complete`].

mod events;

use crate::queue::{DeleteIf, QueueCell, Queues, apply_commands};
use crate::runtime::events::Disposition;
use crate::session::caller::Caller;
use crate::session::requests::Answer;
use crate::session::table::SessionTable;
use crate::topology::{Decider, Decision, TopologyPair};
use events::TopologyEvents;
use fairlead_arguments::compatibility::Place;
use fairlead_kernel::queue::lists::reserve_sparingly;
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::session::{Reply, Request};
use fairlead_kernel::settings::{Destination, QueueSettings};
use fairlead_kernel::topology::{QueueUse, Topology};
use fairlead_kernel::{QueueId, Refusal, SessionId, Time};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// How often a declaration is retried because its queue is being deleted. Each retry means another deletion.
const DECLARE_ATTEMPTS: usize = 16;

/// What a request has done to the topology.
pub(crate) enum Effect {
    Changed(TopologyPair),
    /// Nothing. A queue declaration has found the queue with this id.
    Unchanged(Option<QueueId>),
}

/// What a connection remembers of its declarations.
#[derive(Debug, Default)]
pub(crate) struct Declared {
    /// Queues that are deleted when the connection closes, sorted by id.
    exclusive: Vec<Arc<QueueCell>>,
    /// The length of `exclusive` at which the queues that others have deleted are removed from it.
    prune_at: usize,
    /// Whether the last declaration that was completed on this node has changed the topology.
    has_changed: Option<bool>,
}

impl Declared {
    pub(crate) fn has_changed(&self) -> Option<bool> {
        self.has_changed
    }

    pub(crate) fn exclusive(&self) -> &[Arc<QueueCell>] {
        &self.exclusive
    }

    pub(super) fn delete_exclusive(&mut self, queues: &Queues, now: Time) {
        queues.delete_exclusive(std::mem::take(&mut self.exclusive), now);
    }
}

/// Executes the topology requests of one connection.
pub(crate) struct Declarations<'a> {
    pub(super) caller: &'a Caller,
    pub(super) sessions: &'a mut SessionTable,
    pub(super) declared: &'a mut Declared,
}

impl Declarations<'_> {
    /// Decides, commits and completes a request on this broker.
    pub(super) fn execute(&mut self, session: SessionId, request: &Request, now: Time) -> Answer {
        let mut name = String::new();
        for _ in 0..DECLARE_ATTEMPTS {
            let effect = self.commit(session, request, now)?;
            if let Some(reply) = self.complete(session, request, &effect, now)? {
                return Ok(reply);
            }
            // The deleting task holds the topology's lock until it has finished.
            drop(self.caller.opened_host()?.change());
            if let Request::DeclareQueue { name: queue, .. } | Request::EnsureQueue { name: queue, .. } =
                request
            {
                name.clone_from(queue);
            }
        }
        Err(Refusal::NotFound(Resource::Queue, name))
    }

    fn commit(&self, session: SessionId, request: &Request, now: Time) -> Result<Effect, Refusal> {
        let host = self.caller.opened_host()?;
        if matches!(request, Request::DeclareQueue { .. } | Request::EnsureQueue { .. }) {
            // Most queue declarations find their queue, and need neither the lock nor an id.
            if let Some(id) =
                self.decide_with_id(session, request, &host.topology(), || QueueId(0))?.existing_queue
            {
                return Ok(Effect::Unchanged(Some(id)));
            }
        }
        let change = host.change_unless_deleted()?;
        let Decision { commands, existing_queue } = self.decide(session, request, &change.current)?;
        if commands.is_empty() {
            return Ok(Effect::Unchanged(existing_queue));
        }
        Ok(Effect::Changed(apply_commands(self.caller.services.queues(), host, change, commands, now)))
    }

    /// Decides which commands fulfil a request. Nothing is changed.
    pub(crate) fn decide(
        &self,
        session: SessionId,
        request: &Request,
        topology: &Topology,
    ) -> Result<Decision, Refusal> {
        let services = &self.caller.services;
        let decision =
            self.decide_with_id(session, request, topology, || services.queues().registry().next_id())?;
        let adds = matches!(
            request,
            Request::DeclareQueue { .. }
                | Request::EnsureQueue { .. }
                | Request::DeclareExchange { .. }
                | Request::EnsureExchange { .. }
                | Request::Bind(_)
                | Request::BindKey(_)
                | Request::BindAlone(_)
                | Request::ReplaceBindings { .. }
        );
        if adds && !decision.commands.is_empty() && self.caller.role.is_refused_for_memory() {
            services.runtime().check_memory_for_declaration()?;
        }
        Ok(decision)
    }

    fn decide_with_id(
        &self,
        session: SessionId,
        request: &Request,
        topology: &Topology,
        new_id: impl FnOnce() -> QueueId,
    ) -> Result<Decision, Refusal> {
        let Caller { services, id: connection, .. } = self.caller;
        let (vhost, settings, administered) =
            (self.caller.opened_host()?.name(), services.settings(), services.metadata().load());
        let check_owner = |name: &str| self.caller.queue_for_session(session, name).map(drop);
        // An error in the binding itself is reported before the ownership of its queue.
        match request {
            Request::Bind(binding) | Request::BindKey(binding) | Request::BindAlone(binding) => {
                if let Destination::Queue(name) = &binding.destination
                    && let Err(refusal) = check_owner(name)
                {
                    return topology.decide_bind(binding, *connection).and(Err(refusal));
                }
            }
            Request::Unbind(binding) => {
                if let Destination::Queue(name) = &binding.destination
                    && topology.queue(name).is_some()
                    && let Err(refusal) = check_owner(name)
                {
                    return topology.decide_unbind(binding, *connection).and(Err(refusal));
                }
            }
            Request::UnbindKey { queue, .. } => check_owner(queue)?,
            _ => {}
        }
        Decider { vhost, topology, settings: &settings, administered: &administered, connection: *connection }
            .decide(request, new_id)
    }

    /// Raises the events of a request whose commands are applied, and returns its reply. `None` means that
    /// the queue of a declaration is being deleted, so the request must be decided again.
    pub(crate) fn complete(
        &mut self,
        session: SessionId,
        request: &Request,
        effect: &Effect,
        now: Time,
    ) -> Result<Option<Reply>, Refusal> {
        let host = self.caller.opened_host()?;
        let change = match effect {
            Effect::Changed(pair) => Some(pair),
            Effect::Unchanged(_) => None,
        };
        self.declared.has_changed = Some(change.is_some());
        let events = TopologyEvents { caller: self.caller, host, now };
        match request {
            Request::DeclareQueue { name, settings } => {
                return self.complete_queue(session, (name, settings.as_deref()), false, effect, now);
            }
            Request::EnsureQueue { name, settings } => {
                return self.complete_queue(session, (name, Some(settings)), true, effect, now);
            }
            Request::ReplaceBindings { queue: name, settings: Some(settings), .. } if change.is_some() => {
                self.complete_queue(session, (name, Some(settings)), false, effect, now)?;
            }
            Request::DeclareExchange { name, settings: Some(settings) } => {
                events.exchange_declared(name, disposition(effect));
                if change.is_some() {
                    events.warn(name, Place::ExchangeArgument, settings.arguments.iter().map(|it| &it.name));
                }
            }
            Request::EnsureExchange { name, .. } => events.exchange_declared(name, disposition(effect)),
            // The subscriptions of many devices would flood the audit log.
            _ if self.caller.client.is_some() => {}
            _ => change.into_iter().for_each(|change| events.changed(request, change)),
        }
        Ok(Some(if let Request::BindKey(_) = request {
            Reply::Bound { created: change.is_some() }
        } else {
            Reply::Done
        }))
    }

    /// With `ensures`, any existing queue is accepted, and `exclusive` asks for ownership by the session.
    fn complete_queue(
        &mut self,
        session: SessionId,
        (name, settings): (&str, Option<&QueueSettings>),
        ensures: bool,
        effect: &Effect,
        now: Time,
    ) -> Result<Option<Reply>, Refusal> {
        let caller = self.caller;
        let (queues, events) =
            (caller.services.queues(), TopologyEvents { caller, host: caller.opened_host()?, now });
        let (messages, consumers) = match effect {
            Effect::Changed((_, after)) => {
                if let Some((record, settings)) = after.queue(name).zip(settings) {
                    if settings.reservation.is_none() {
                        events.warn_about_queue(record, settings, ensures);
                    }
                    self.add_exclusive(record.settings().exclusive.and_then(|_| queues.get(record.id())));
                }
                (0, 0)
            }
            Effect::Unchanged(id) => {
                let Some(cell) = id.and_then(|id| caller.registry().get(id)) else { return Ok(None) };
                let counts = queues.step(&cell, now, |q| {
                    let counts = (q.queue.ready().messages, q.queue.consumers() as u32);
                    q.queue.touch(now).map(|()| counts)
                });
                let Ok(counts) = counts else { return Ok(None) };
                counts
            }
        };
        let exclusive = settings.is_some_and(|settings| settings.exclusive.is_some());
        if ensures {
            self.claim(session, name, exclusive, now)?;
        } else if !caller.role.is_command()
            && let Err(refusal @ Refusal::Locked(_)) = caller.queue_for_session(session, name)
        {
            return Err(refusal);
        }
        if settings.is_some_and(|settings| settings.reservation.is_none()) {
            events.queue_declared(name, exclusive, disposition(effect));
        }
        Ok(Some(Reply::Queue { name: name.to_owned(), messages, consumers }))
    }

    /// Checks that no other session owns a queue. With `exclusive`, this session becomes the owner.
    pub(crate) fn claim(
        &mut self,
        session: SessionId,
        name: &str,
        exclusive: bool,
        now: Time,
    ) -> Result<(), Refusal> {
        let (cell, owner) = (self.caller.queue_for_session(session, name)?, (self.caller.id, session));
        if !exclusive {
            return Ok(());
        }
        if (!cell.is_owned() && cell.figures.consumers.load(Ordering::Relaxed) > 0) || !cell.own(owner) {
            return Err(Refusal::Locked(name.to_owned()));
        }
        if self.sessions.open(session).owned.insert(cell.id(), Arc::clone(&cell)).is_none() {
            // A queue that was deleted meanwhile has no owner.
            let _ = self.caller.services.queues().step(&cell, now, |q| q.queue.own(owner.0));
        }
        Ok(())
    }

    fn add_exclusive(&mut self, cell: Option<Arc<QueueCell>>) {
        let Some(cell) = cell else { return };
        let Declared { exclusive, prune_at, .. } = &mut *self.declared;
        if exclusive.len() >= *prune_at {
            exclusive.retain(|cell| self.caller.services.queues().get(cell.id()).is_some());
            // Doubling keeps the average cost of a declaration constant.
            *prune_at = 2 * exclusive.len();
        }
        if let Err(index) = exclusive.binary_search_by_key(&cell.id(), |it| it.id()) {
            reserve_sparingly(exclusive);
            exclusive.insert(index, cell);
        }
    }

    /// Replaces the list of exclusive queues. A cluster may commit a declaration after its request has timed
    /// out.
    pub(crate) fn set_exclusive(&mut self, mut cells: Vec<Arc<QueueCell>>) {
        cells.sort_unstable_by_key(|cell| cell.id());
        self.declared.exclusive = cells;
    }

    pub(super) fn delete_queue(
        &mut self,
        session: SessionId,
        name: &str,
        conditions: DeleteIf,
        now: Time,
    ) -> Answer {
        let caller = self.caller;
        if caller.opened_host()?.topology().decide_delete_queue(name, caller.id)?.is_none() {
            return Ok(Reply::Removed { messages: 0 });
        }
        let cell = caller.queue_for_session(session, name)?;
        let messages = caller.services.queues().delete_cell(&cell, conditions, caller.actor(), now)?;
        if let Ok(index) = self.declared.exclusive.binary_search_by_key(&cell.id(), |it| it.id()) {
            self.declared.exclusive.remove(index);
        }
        Ok(Reply::Removed { messages })
    }

    pub(super) fn purge_queue(&self, session: SessionId, name: &str, now: Time) -> Answer {
        let cell = self.caller.queue_for_session(session, name)?;
        cell.check_use(QueueUse::Purge)?;
        let messages = self.caller.services.queues().purge_cell(&cell, now);
        self.caller.audit_change(name, "queue purged");
        Ok(Reply::Removed { messages })
    }
}

fn disposition(effect: &Effect) -> Disposition {
    match effect {
        Effect::Changed(_) => Disposition::Created,
        Effect::Unchanged(_) => Disposition::Existing,
    }
}
