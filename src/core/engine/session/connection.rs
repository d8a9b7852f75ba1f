//! The interface through which a protocol adapter uses the engine. `requests` executes its requests.

use super::output;
use crate::access::{Quota, Subject};
use crate::connections::{ConsumerDescription, Description, Entry, Transactions};
use crate::model::explain;
use crate::runtime::counters::Counter;
use crate::runtime::events::{Actor, BrokerEvent};
use crate::runtime::outbox::TakenEvents;
use crate::runtime::{Charge, MemoryLevel, NEVER, audit};
use crate::session::caller::Caller;
use crate::session::consume::get::WaitingGets;
use crate::session::consume::held_requeues::HeldRequeues;
use crate::session::consume::leaving::leave_queues;
use crate::session::consume::subscriptions::Subscriptions;
use crate::session::declarations::Declared;
use crate::session::dispatcher::Dispatcher;
use crate::session::login::ScramLogin;
use crate::session::memory::arriving::Arriving;
use crate::session::memory::permits::Permits;
use crate::session::publish::Publisher;
use crate::session::publish::routing::RouteFilter;
use crate::session::queries::Queries;
use crate::session::requests::Answer;
use crate::session::role::Role;
use crate::session::table::SessionTable;
use crate::topology::VirtualHost;
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::session::{
    CloseReason, Delivery, Event, Outcome, Properties, Publish, Reply, Request, SessionEnd, Unsettled,
};
use fairlead_kernel::topology::Topology;
use fairlead_kernel::{ConnectionId, Refusal, SessionId, Time};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{Ordering, fence};
use std::task::{Context, Poll, ready};

/// The milliseconds for which a connection is still shown as limited after a pause, so that its state does not flicker.
const LIMITED_FOR: u64 = 1000;

/// A connection with its sessions, its consumers and its pending output.
///
/// A connection belongs to one task, which submits publishes and requests and collects the output. The task
/// calls [`Connection::next_urgent`], then [`Connection::next_event`] and [`Connection::walk_deliveries`]
/// until both are exhausted, then [`Connection::delivered`], which returns the consumers' credit. Calling
/// [`Connection::end`] or dropping the connection releases all its resources, whether or not it closed
/// cleanly.
#[derive(Debug)]
pub struct Connection {
    pub(super) caller: Caller,
    pub(super) dispatcher: Arc<dyn Dispatcher>,
    pub(super) quota: Quota,
    /// The state of a SCRAM login that is in progress.
    pub(super) login: Option<Box<ScramLogin>>,
    pub(super) sessions: SessionTable,
    pub(super) permits: Permits,
    pub(super) declared: Declared,
    pub(super) publisher: Publisher,
    pub(super) arriving: Arriving,
    pub(super) subscriptions: Subscriptions,
    pub(super) held_requeues: Option<Box<HeldRequeues>>,
    pub(super) waiting_gets: WaitingGets,
    pub(super) taken: TakenEvents,
    /// The encoded deliveries that the socket has not accepted yet.
    pub(super) unwritten: Charge,
    /// Whether an event has reported the opening of the connection.
    is_announced: bool,
    has_ended: bool,
    /// Set if the connection exists only to tell its client why it is refused.
    pub(super) refused: Option<Box<(Refusal, Charge)>>,
}

impl Connection {
    pub(crate) fn new(caller: Caller, dispatcher: Arc<dyn Dispatcher>) -> Connection {
        Connection {
            quota: Quota::new(caller.id),
            permits: Permits::new(&caller),
            caller,
            dispatcher,
            login: None,
            sessions: SessionTable::default(),
            declared: Declared::default(),
            publisher: Publisher::default(),
            arriving: Arriving::default(),
            subscriptions: Subscriptions::default(),
            held_requeues: None,
            waiting_gets: WaitingGets::default(),
            taken: TakenEvents::default(),
            unwritten: Charge::default(),
            is_announced: false,
            has_ended: false,
            refused: None,
        }
    }

    /// Creates a connection for a session that may outlive this one, with the same user and virtual host. The
    /// broker does not count, list or close it, so its owner must end it.
    #[must_use]
    pub fn session_handle(&self, now: Time) -> Connection {
        let Caller { services, entry, user, holder, host, authorization, .. } = &self.caller;
        let entry = services.connections().unlisted(entry.endpoints, now);
        let (user, holder, host, authorization) =
            (user.clone(), holder.clone(), host.clone(), authorization.clone());
        let dispatcher = self.dispatcher.for_outbox(&entry.outbox);
        let mut handle = Connection::new(
            Caller { user, holder, host, authorization, ..Caller::new(services, entry, Role::Unlisted) },
            dispatcher,
        );
        handle.quota = self.quota.share_with(handle.id());
        handle
    }

    /// The connection's id.
    #[must_use]
    pub fn id(&self) -> ConnectionId {
        self.caller.id
    }

    /// What operators can see of the connection.
    #[must_use]
    pub fn entry(&self) -> &Arc<Entry> {
        &self.caller.entry
    }

    /// The connection's user, for permission checks.
    #[must_use]
    pub fn caller(&self) -> &Caller {
        &self.caller
    }

    /// Read-only access to the connection's virtual host.
    #[must_use]
    pub fn queries(&self) -> Queries<'_> {
        Queries { caller: &self.caller }
    }

    /// Publishes messages in order. Returns and refusals, and then confirms, are appended to `events`.
    /// Confirms of recorded messages come from [`Connection::tell_confirms`]. Nothing is published before the
    /// virtual host is open. Returns the number of entries that the queues have received, as a measure of the
    /// work.
    pub fn publish_batch(&mut self, publishes: &[Publish<'_>], now: Time, events: &mut Vec<Event>) -> usize {
        if publishes.is_empty() {
            return 0;
        }
        self.check_access(now);
        self.release_requeues(now);
        self.publishing().publish(publishes, now, events)
    }

    /// Keeps this connection's publishes out of some queues and exchanges, whatever their bindings are.
    pub fn filter_routes(&mut self, filter: RouteFilter) {
        self.caller.route_filter = Some(Box::new(filter));
        self.publisher.forget_routes();
    }

    /// Sends this connection's publishes to this queue alone. They keep their exchange and routing key, but are not
    /// routed by them, so the exchange need not exist. A publish needs write access to the default exchange, and also to
    /// its own exchange and key, because consumers may trust those.
    pub fn set_target_queue(&mut self, name: &str) {
        self.caller.target_queue = Some(name.into());
        self.publisher.forget_routes();
    }

    /// Asks for an [`Event::Verdict`] whenever a queue drops a publish with a confirm number as a duplicate.
    pub fn report_duplicates(&mut self) {
        self.caller.reports_duplicates = true;
    }

    /// Undoes [`Connection::set_target_queue`].
    pub fn clear_target_queue(&mut self) {
        self.caller.target_queue = None;
    }

    /// Releases the confirms of a batch. Call this after every [`Connection::publish_batch`] and the
    /// settlements that arrived with it. Confirms whose records are on disk are appended to `events`, and the
    /// others are sent later.
    #[inline]
    pub fn tell_confirms(&mut self, events: &mut Vec<Event>) {
        let held = self.publisher.held_confirms();
        if held.is_waiting() {
            held.release(&self.caller, events);
        }
    }

    /// Counts bytes that were read from the socket.
    #[inline]
    pub fn note_input(&self, bytes: u64) {
        self.caller.entry.read(bytes);
        self.caller.services.counters().add(Counter::BytesIn, bytes);
        self.caller.services.runtime().note_intake(bytes);
    }

    /// Whether a queue's consumers have fallen behind this publisher since the last call. The publisher
    /// should then yield, so that queues stay short and their messages stay in the CPU cache.
    pub fn take_outpaces(&mut self) -> bool {
        self.publisher.take_outpaces()
    }

    /// Why publishers are blocked, if they are.
    #[must_use]
    pub fn blocked(&self) -> Option<&'static str> {
        self.caller.services.blocked()
    }

    /// Whether the connection must not be read because it has exceeded a rate limit.
    #[must_use]
    pub fn is_paused(&self) -> bool {
        self.quota.paused_until().is_some()
    }

    /// The messages per second that the user and the virtual host may publish, if that is limited.
    #[inline]
    #[must_use]
    pub fn rate_limit(&self) -> Option<u64> {
        self.quota.rate_limit()
    }

    /// Pauses the connection if a rate limit is exceeded, and returns whether it is. The publishes may have been those of
    /// its session handles.
    #[cold]
    pub fn pause_if_over_rate(&mut self, now: Time) -> bool {
        self.quota.count_publishes(self.caller.services.runtime(), 0, now);
        let Some(until) = self.quota.paused_until().filter(|until| now < *until) else { return false };
        self.caller.entry.limited_until.store(until.after_milliseconds(LIMITED_FOR).0, Ordering::Relaxed);
        true
    }

    /// Whether [`Connection::poll_caught_up`] may have to wait for the disk or for another node.
    #[must_use]
    pub fn has_recorded(&self) -> bool {
        self.publisher.has_recorded() || self.dispatcher.has_published()
    }

    /// Ready when the peer may be read: it is within its rate limits, there is memory for what it sends, and neither
    /// the disk nor another node is too far behind its publishes.
    pub fn poll_caught_up(&mut self, context: &mut Context<'_>) -> Poll<()> {
        ready!(self.arriving.poll(&self.caller, context));
        ready!(self.quota.poll_rate(self.caller.services.runtime(), context));
        // MQTT's adapter reads acknowledgements during an alarm. It publishes a session's state for each one with QoS 2.
        let obeys_alarms = self.caller.client.is_some() && matches!(self.caller.role(), Role::Client);
        ready!(self.dispatcher.poll_room(self.caller.id, obeys_alarms, context));
        self.publisher.backlog().poll(&self.caller, context)
    }

    /// The current topology of the connection's virtual host. Returns `None` until that is opened.
    #[must_use]
    pub fn topology(&self) -> Option<Arc<Topology>> {
        Some(arc_swap::Guard::into_inner(self.caller.host()?.topology()))
    }

    /// Whether events or deliveries are pending.
    #[must_use]
    pub fn is_filled(&self) -> bool {
        !self.taken.is_empty() || self.caller.outbox().is_filled()
    }

    /// Ready when events or deliveries are pending.
    pub fn poll_filled(&self, context: &mut Context<'_>) -> Poll<()> {
        if self.taken.is_empty() { self.caller.outbox().poll_filled(context) } else { Poll::Ready(()) }
    }

    /// The event that closes the connection, if there is one. It must not wait for output that the peer does
    /// not read.
    pub fn next_urgent(&mut self) -> Option<Event> {
        self.caller.outbox().take_urgent()
    }

    /// Ready when there is an urgent event.
    pub fn poll_urgent(&self, context: &mut Context<'_>) -> Poll<()> {
        self.caller.outbox().poll_urgent(context)
    }

    /// The next event, unless deliveries come before it.
    pub fn next_event(&mut self) -> Option<Event> {
        if self.taken.is_empty() && !self.take_outbox() {
            return None;
        }
        let event = self.taken.next_event()?;
        match event {
            Event::ConsumerCancelled { consumer, .. } => self.subscriptions.forget(consumer),
            Event::Reply { session, .. } => self.subscriptions.forget_cancelled(session),
            _ => {}
        }
        Some(event)
    }

    /// Passes the deliveries before the next event to `each`, until it breaks. Deliveries to the consumers of
    /// closed sessions are skipped, because they have been requeued.
    #[inline]
    pub fn walk_deliveries<'a>(&'a mut self, each: impl FnMut(&Delivery<'a>) -> ControlFlow<()>) {
        if self.taken.is_empty() && !self.take_outbox() {
            return;
        }
        let Connection { taken, subscriptions, .. } = self;
        taken.walk(|id| subscriptions.get(id).is_some(), each);
    }

    /// Takes the outbox's contents, after the previous ones are exhausted.
    fn take_outbox(&mut self) -> bool {
        debug_assert!(self.taken.is_empty());
        if self.access_has_changed() {
            self.renew_access(self.caller.services.clock().now());
        }
        if self.caller.outbox().take_nudge() {
            let now = self.caller.services.clock().now();
            Arc::clone(&self.dispatcher).resume(self, now);
            if self.held_requeues.as_ref().is_some_and(|held| held.is_due()) {
                self.release_requeues(now);
            }
            self.waiting_gets.retry(&self.caller, now);
        }
        self.count_encoded();
        if self.caller.services.runtime().memory().process().level() > MemoryLevel::Ample {
            self.taken.shrink();
        }
        self.caller.outbox().take(&mut self.taken)
    }

    /// Reports that all deliveries so far are encoded, so that their consumers regain credit.
    pub fn delivered(&mut self, now: Time) {
        self.check_access(now);
        self.count_encoded();
        self.subscriptions.return_credit(&self.caller, &*self.dispatcher, now);
    }

    /// Like [`Connection::delivered`], but keeps the credit for a later call of that.
    pub fn count_encoded(&mut self) {
        output::count_encoded(&self.caller, &mut self.taken, &mut self.subscriptions, &mut self.sessions);
    }

    /// Frees the memory that only a busy connection needs.
    pub fn rest(&mut self) {
        self.update_permits();
        self.publisher.forget_routes();
        self.free_output_buffers();
    }

    pub(crate) fn free_output_buffers(&mut self) {
        self.taken.shrink();
        self.caller.outbox().shrink();
    }

    /// When the token expires. [`Connection::check_access`] must be called then.
    #[must_use]
    pub fn access_ends(&self) -> Option<Time> {
        Some(self.caller.authorization.expires()).filter(|expires| *expires != NEVER)
    }

    /// Whether permissions may have changed since the last [`Connection::check_access`].
    #[inline]
    #[must_use]
    pub fn access_has_changed(&self) -> bool {
        self.caller.authorization.version() != self.caller.services.metadata().version()
    }

    /// Applies changed permissions and the expiry of a token. A connection that loses its access gets
    /// [`Event::Close`].
    #[inline]
    pub fn check_access(&mut self, now: Time) {
        if self.access_has_changed() || now >= self.caller.authorization.expires() {
            self.renew_access(now);
        }
    }

    /// Checks a request that has waited, because its permission may have been withdrawn meanwhile.
    pub(crate) fn permit_again(
        &mut self,
        session: SessionId,
        request: &Request,
        now: Time,
    ) -> Result<(), Refusal> {
        self.check_access(now);
        self.caller.permit_request(session, request)
    }

    /// Gives a session handle the login of the connection that resumes it, which may have another token.
    pub fn resume_on(&mut self, connection: &Connection, now: Time) {
        self.caller.authorization.take_login_of(&connection.caller.authorization);
        self.renew_access(now);
    }

    /// Watches the access of a session handle that is being detached.
    #[must_use]
    pub fn watch_access(&self) -> super::AccessWatch {
        let Caller { services, host, authorization, .. } = &self.caller;
        let uses = super::access_watch::uses(
            (&self.subscriptions, &self.declared, &self.sessions),
            services.queues(),
            None,
        );
        super::AccessWatch {
            services: Arc::clone(services),
            host: host.clone(),
            authorization: authorization.clone(),
            uses: uses.map(|(kind, queue)| (kind, queue.to_owned())).collect(),
        }
    }

    /// Makes the internal connection act for a client that has sent it a message. It takes that client's
    /// rights, or none if the client is unknown, and events name that client.
    pub fn act_for(&mut self, connection: ConnectionId) {
        let Caller { services, role, host, authorization, .. } = &mut self.caller;
        let (actor, subject) =
            services.queues().internal().get().and_then(|queue| queue.sender(connection)).unzip();
        authorization.act_as(subject.unwrap_or(Subject::Nobody), services.access(), host.as_deref());
        *role = Role::Internal(actor);
        self.publisher.forget_routes();
    }

    /// Opens a virtual host, if the user may use it and it has capacity.
    pub(super) fn open_host(&mut self, name: String, now: Time) -> Answer {
        let caller = &self.caller;
        if let Some(refused) = &self.refused {
            return Err(refused.0.clone());
        }
        self.dispatcher.admit(caller.id)?;
        let Some(host) = caller.services.hosts().host(&name) else {
            return Err(Refusal::NoVirtualHost(name));
        };
        caller.entry.vhost.get_or_init(|| Arc::clone(&host));
        // See `Connections::close_in`.
        fence(Ordering::SeqCst);
        if host.is_gone() {
            return Err(Refusal::NoVirtualHost(name));
        }
        if caller.services.queues().remote().is_cut_off() && caller.needs_lease() {
            return Err(Unavailable::Majority.into());
        }
        let (access, login) = (caller.services.access(), caller.authorization.subject().login());
        caller
            .authorization
            .rights_in(access, &host)
            .and_then(|_| access.count_connection(&host))
            .map_err(|refusal| access.record_refused_connection(login, refusal, now))
            .inspect_err(|refusal| audit::refusal(&caller.own_actor(), host.name(), &explain(refusal)))?;
        self.enter_host(host, now);
        Ok(Reply::Done)
    }

    /// Applies the rights and limits of a virtual host.
    pub(crate) fn enter_host(&mut self, host: Arc<VirtualHost>, now: Time) {
        self.caller.host = Some(host);
        self.renew_access(now);
        // A client must not evade its rate limit by reconnecting.
        self.quota.count_publishes(self.caller.services.runtime(), 0, now);
    }

    #[cold]
    pub(super) fn renew_access(&mut self, now: Time) {
        let trusted = self.caller.trusted_session();
        let Caller { services, role, holder, host, authorization, .. } = &mut self.caller;
        let is_valid = authorization.begin_renewal(services.access());
        // The deletion of a virtual host closes its connections.
        let Some(host) = host.as_ref().filter(|host| is_valid && role.has_login() && !host.is_gone()) else {
            return;
        };
        if let Some(holder) = holder {
            self.quota.renew(services.access(), holder, host, now);
        }
        let parts = (&self.subscriptions, &self.declared, &self.sessions);
        let uses = super::access_watch::uses(parts, services.queues(), trusted);
        match authorization.renew(services.access(), host, uses, now) {
            Ok(true) => self.publisher.forget_routes(),
            Ok(false) => {}
            Err(reason) => self.revoke_access(reason, now),
        }
    }

    /// Removes all rights, and has the connection closed.
    pub(super) fn revoke_access(&mut self, reason: String, now: Time) {
        self.caller.audit_refusal(&reason);
        self.caller.authorization.revoke();
        self.publisher.forget_routes();
        let close = Event::Close { reason: CloseReason::NotAllowed(reason) };
        if !self.caller.role.is_unlisted() {
            return self.caller.outbox().send_urgently(close);
        }
        // A session handle outlives its connection, and must receive nothing more when it is resumed.
        self.dispatcher.drop_consumers(&self.caller);
        self.remove_consumers(None, &[], Outcome::Released { delivered: false }, now);
        // Otherwise the end of the connection would requeue them again, when others may hold them.
        output::drop_deliveries(&self.caller, &mut self.taken);
        self.caller.outbox().send_first(close);
    }

    /// Removes the consumers of one session or of all, and requeues their deliveries.
    pub(super) fn remove_consumers(
        &mut self,
        session: Option<SessionId>,
        unsettled: &[Unsettled],
        outcome: Outcome,
        now: Time,
    ) {
        let selects = |other| session.is_none_or(|session| session == other);
        self.waiting_gets.give_up(&self.caller, selects);
        let consumers = self.subscriptions.take(selects);
        let mut unsent = output::unsent_deliveries(&self.caller, &self.taken, selects);
        // The unsent reply to a get still reaches the adapter of an open connection, which then requeues it.
        unsent.retain(|delivery| session.is_none() || delivery.consumer.is_some());
        leave_queues(&self.caller, &consumers, (unsent, unsettled), outcome, now);
    }

    /// Publishes the first description, and raises the event that the client has connected.
    pub fn announce(&mut self, description: Description) {
        self.describe(description);
        // Sessions come next. Many clients ask for them over another connection without waiting for their
        // own.
        self.caller.entry.changed();
        if self.caller.host.is_some() && !std::mem::replace(&mut self.is_announced, true) {
            self.emit(|actor, vhost, properties| BrokerEvent::ClientConnected { actor, vhost, properties });
        }
    }

    fn emit(&self, event: fn(Actor, Arc<str>, Properties) -> BrokerEvent) {
        let Some(host) = &self.caller.host else { return };
        let description = self.caller.entry.description.load_full().unwrap_or_default();
        let event =
            || event(self.caller.own_actor(), Arc::clone(host.name()), description.client_properties.clone());
        self.caller.services.runtime().emit(event);
    }

    /// Publishes the connection's description for operators, after adding its consumers and transaction
    /// counts.
    pub fn describe(&self, mut description: Description) {
        for session in &mut description.sessions {
            session.transactions =
                self.transactions(SessionId(session.number)).unwrap_or(session.transactions);
        }
        description.consumers.extend(self.describe_consumers(None));
        description.consumers.shrink_to_fit();
        self.caller.services.connections().describe(&self.caller.entry, description);
    }

    /// Describes the consumers for operators. If `session` is given, it replaces their session numbers.
    pub fn describe_consumers(&self, session: Option<u16>) -> impl Iterator<Item = ConsumerDescription> + '_ {
        self.subscriptions.describe(session)
    }

    /// The transactions that a session has ended. `None` if there is no such session.
    #[must_use]
    pub fn transactions(&self, session: SessionId) -> Option<Transactions> {
        self.sessions.get(session).map(|session| session.transactions)
    }

    /// Stops deliveries to all consumers. Call this before closing the sessions one by one.
    pub fn begin_leaving(&mut self) {
        if self.subscriptions.begin_leaving() {
            self.dispatcher.begin_leaving(self.caller.id);
        }
    }

    /// Ends the connection: its deliveries are requeued and its exclusive queues are deleted. `unsettled`
    /// lists the deliveries that its adapter has sent and that are not settled.
    pub fn end(&mut self, unsettled: &[Unsettled], end: SessionEnd, now: Time) {
        if self.has_ended {
            return;
        }
        self.begin_leaving();
        self.release_requeues(now);
        if !Arc::clone(&self.dispatcher).end(self, unsettled, end, now) {
            return;
        }
        self.has_ended = true;
        self.caller.outbox().close();
        self.publisher.backlog().close(&self.caller);
        self.holds_incomplete(0);
        self.unwritten.clear();
        self.permits = Permits::default();
        let outcome = self.caller.outcome_for_end(end);
        self.remove_consumers(None, unsettled, outcome, now);
        let (caller, services) = (&self.caller, self.caller.services());
        self.sessions.take_all().into_iter().for_each(|session| session.end(caller, outcome, now));
        self.declared.delete_exclusive(services.queues(), now);
        self.quota.close(services.runtime(), !caller.role.is_unlisted());
        if self.is_announced {
            self.emit(|actor, vhost, properties| BrokerEvent::ClientDisconnected {
                actor,
                vhost,
                properties,
            });
        }
        if matches!(caller.role, Role::Client) {
            services.connections().names.release_all(services.runtime(), caller.id);
            caller.release_client_id();
            services.connections().close(caller.id, caller.holder.as_ref());
            services.counters().add(Counter::ConnectionsClosed, self.refused.is_none().into());
        }
    }

    /// Takes the connection from its task, and leaves one that has ended in its place.
    pub(crate) fn take_over(&mut self) -> Connection {
        let Caller { services, id, entry, .. } = &self.caller;
        let caller = Caller { id: *id, ..Caller::new(services, Arc::clone(entry), Role::Client) };
        let mut ended = Connection::new(caller, self.dispatcher.for_outbox(&entry.outbox));
        (ended.has_ended, ended.permits) = (true, Permits::default());
        std::mem::replace(self, ended)
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        // A task normally calls `end`. This covers panics and internal connections.
        let now = self.caller.services.clock().now();
        self.end(&[], SessionEnd::Broken, now);
    }
}
