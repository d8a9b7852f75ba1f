//! The identity of a connection's user, and the permission checks and audit lines that depend on it.

use crate::access::{Action, Authorization, Owner, Purpose, Quota, reserved};
use crate::connections::{Endpoints, Entry, IdClaim, ScopedName};
use crate::model::explain;
use crate::queue::QueueCell;
use crate::queue::QueueRegistry;
use crate::runtime::audit;
use crate::runtime::events::Actor;
use crate::runtime::outbox::Outbox;
use crate::services::Services;
use crate::session::publish::routing::RouteFilter;
use crate::session::role::Role;
use crate::topology::VirtualHost;
use crate::transaction::Asker;
use fairlead_auth::needs;
use fairlead_auth::needs::{Need, Right};
use fairlead_journal::Position;
use fairlead_kernel::QueueId;
use fairlead_kernel::refusal::{Bound, Resource, Unavailable};
use fairlead_kernel::session::{
    ClaimMode, ClaimScope, ClientId, Event, Outcome, Publish, Request, SessionEnd,
};
use fairlead_kernel::settings::{Binding, Destination, Reservation};
use fairlead_kernel::topology::followed_exchange;
use fairlead_kernel::{ConnectionId, Refusal, SessionId, Time};
use std::net::{Ipv6Addr, SocketAddr};
use std::sync::Arc;

/// Who uses a connection, in which virtual host and with which rights.
#[derive(Debug)]
pub struct Caller {
    pub(super) services: Arc<Services>,
    pub(super) id: ConnectionId,
    pub(super) entry: Arc<Entry>,
    pub(super) role: Role,
    pub(super) user: Option<Arc<str>>,
    /// The user whose limits apply.
    pub(super) holder: Option<Arc<str>>,
    pub(super) host: Option<Arc<VirtualHost>>,
    pub(super) authorization: Authorization,
    /// See [`Connection::filter_routes`](crate::Connection::filter_routes).
    pub(super) route_filter: Option<Box<RouteFilter>>,
    /// See [`Connection::set_target_queue`](crate::Connection::set_target_queue).
    pub(super) target_queue: Option<Box<str>>,
    /// See [`Connection::report_duplicates`](crate::Connection::report_duplicates).
    pub(super) reports_duplicates: bool,
    /// The client's id, and the session whose requests need no permissions. See [`Request::Identify`].
    pub(super) client: Option<(Arc<ClientId>, SessionId)>,
}

impl Caller {
    pub(super) fn new(services: &Arc<Services>, entry: Arc<Entry>, role: Role) -> Caller {
        let (services, authorization) = (Arc::clone(services), Authorization::of_nobody());
        Caller {
            services,
            id: entry.id,
            entry,
            role,
            user: None,
            holder: None,
            host: None,
            authorization,
            route_filter: None,
            target_queue: None,
            reports_duplicates: false,
            client: None,
        }
    }

    /// A caller without a socket that has all rights. A forwarded connection takes the `id` of its client.
    pub(crate) fn internal(
        services: &Arc<Services>,
        host: Option<Arc<VirtualHost>>,
        role: Role,
        id: Option<ConnectionId>,
    ) -> Caller {
        let nowhere = SocketAddr::new(Ipv6Addr::UNSPECIFIED.into(), 0);
        let (peer, local) = role.actor().map_or((nowhere, nowhere), |actor| (actor.peer, actor.local));
        let entry = services
            .connections()
            .unlisted(Endpoints { peer, local, loopback: true }, services.clock().now());
        let user = role.actor().filter(|_| role.is_forwarded()).map(|actor| Arc::clone(&actor.user));
        let authorization = Authorization::of_broker();
        Caller { id: id.unwrap_or(entry.id), user, host, authorization, ..Caller::new(services, entry, role) }
    }

    #[inline]
    pub(crate) fn services(&self) -> &Services {
        &self.services
    }

    pub(crate) fn shared_services(&self) -> Arc<Services> {
        Arc::clone(&self.services)
    }

    pub(crate) fn id(&self) -> ConnectionId {
        self.id
    }

    pub(crate) fn reports_duplicates(&self) -> bool {
        self.reports_duplicates
    }

    pub(crate) fn role(&self) -> &Role {
        &self.role
    }

    #[inline]
    pub(crate) fn outbox(&self) -> &Arc<Outbox> {
        &self.entry.outbox
    }

    pub(crate) fn host(&self) -> Option<&Arc<VirtualHost>> {
        self.host.as_ref()
    }

    /// The virtual host, unless none is open or it was deleted.
    pub(crate) fn opened_host(&self) -> Result<&Arc<VirtualHost>, Refusal> {
        match &self.host {
            Some(host) if host.is_gone() => Err(Refusal::NoVirtualHost(host.name().to_string())),
            Some(host) => Ok(host),
            None => Err(Refusal::NoVirtualHost(String::new())),
        }
    }

    /// The cells that this caller works on. In a group, these are the leader's queues instead of their proxies.
    #[inline]
    pub(crate) fn registry(&self) -> &QueueRegistry {
        let queues = self.services.queues();
        if self.role.group().is_some() { queues.led() } else { queues.registry() }
    }

    /// Whether this caller settles the deliveries of a queue itself, instead of forwarding the settlements.
    pub(super) fn settles(&self, queue: QueueId) -> bool {
        self.role.group().is_some() || self.services.queues().remote().is_local(queue)
    }

    /// The queue with this name, unless it is exclusive to another connection.
    pub(crate) fn queue(&self, name: &str) -> Result<Arc<QueueCell>, Refusal> {
        let id = self.opened_host()?.topology().queue_for(name, self.id)?.id();
        self.registry().get(id).ok_or_else(|| Refusal::NotFound(Resource::Queue, name.to_owned()))
    }

    /// Like [`Caller::queue`], unless another session owns the queue.
    pub(super) fn queue_for_session(
        &self,
        session: SessionId,
        name: &str,
    ) -> Result<Arc<QueueCell>, Refusal> {
        let cell = self.queue(name)?;
        if cell.is_owned_by_other((self.id, session)) {
            Err(Refusal::Locked(name.to_owned()))
        } else {
            Ok(cell)
        }
    }

    /// The peer of this connection, for events.
    pub(super) fn own_actor(&self) -> Actor {
        let Endpoints { peer, local, .. } = self.entry.endpoints;
        Actor { peer, local, user: self.user.clone().unwrap_or_default(), is_socket: false }
    }

    /// The client that acts through this connection. `None` for the broker itself.
    #[must_use]
    pub fn actor(&self) -> Option<Actor> {
        if self.role.has_login() { Some(self.own_actor()) } else { self.role.actor().cloned() }
    }

    /// The owner of the bridges that this client creates.
    ///
    /// # Errors
    /// The client is not an administrator. The refusal names `what` it has tried, and is written to the audit log.
    pub fn as_administrator(&self, what: &str) -> Result<Owner, Refusal> {
        let subject = self.authorization.subject();
        let owner = self.services.access().authorize(subject, Action::Administer);
        let owner = owner.and_then(|()| subject.owner().ok_or(crate::access::Denial::Login));
        owner.map_err(|denial| self.refused(denial.into_refusal(what)))
    }

    /// Whether this node must have a lease to know that the client still has its access.
    pub(crate) fn needs_lease(&self) -> bool {
        self.services.access().needs_lease(self.authorization.subject())
    }

    /// Whether the client has all rights in its virtual host.
    pub(crate) fn has_all_rights(&self) -> bool {
        self.authorization.allows_everything()
            && !matches!(self.role, Role::Forwarded { is_restricted: true, .. })
    }

    pub(crate) fn asker(&self) -> Asker {
        if self.has_all_rights() { Asker::Privileged } else { Asker::User(self.user.clone()) }
    }

    /// Checks that the user has these permissions.
    ///
    /// # Errors
    /// A permission is missing. The refusal is written to the audit log.
    pub fn permit(&self, needs: &[Need<'_>]) -> Result<(), Refusal> {
        self.check(needs).map_err(|refusal| self.refused(refusal))
    }

    /// Checks that the user may look at a queue's messages over HTTP, which is also possible for a reserved queue.
    ///
    /// # Errors
    /// The permission is missing. The refusal is written to the audit log.
    pub fn permit_browsing(&self, queue: &str) -> Result<(), Refusal> {
        self.check_for(Purpose::Inspect, &[Right::Read.queue(queue)]).map_err(|refusal| self.refused(refusal))
    }

    pub(super) fn check(&self, needs: &[Need<'_>]) -> Result<(), Refusal> {
        self.check_for(Purpose::Change, needs)
    }

    /// Checks a publish to a queue by name. It needs no permission for that queue, but the queue may be reserved.
    pub(super) fn check_reserved(&self, queue: &str) -> Result<(), Refusal> {
        let is_reserved = |host: &Arc<VirtualHost>| reserved::is_reserved_queue(&host.topology(), queue);
        if self.client.is_some() || !self.host.as_ref().is_some_and(is_reserved) {
            return Ok(());
        }
        let allowed = self.services.access().authorize(self.authorization.subject(), Action::Administer);
        allowed.map_err(|_| reserved::refusal(&Right::Write.queue(queue)))
    }

    fn check_for(&self, purpose: Purpose, needs: &[Need<'_>]) -> Result<(), Refusal> {
        let purpose = if self.client.is_some() { Purpose::OwnProtocol } else { purpose };
        let vhost = self.host.as_ref().map_or("", |host| host.name());
        self.authorization.permit(self.services.access(), vhost, needs, purpose)
    }

    /// Checks that the user may run an operation on the whole broker.
    ///
    /// # Errors
    /// The user is restricted by permissions and is not an administrator. The refusal is written to the audit
    /// log.
    pub fn permit_operation(&self, what: &str) -> Result<(), Refusal> {
        self.authorization
            .permit_operation(self.services.access(), what)
            .map_err(|refusal| self.refused(refusal))
    }

    /// Checks that the user may take a queue's messages without consuming them.
    ///
    /// # Errors
    /// The permission is missing, or the queue is another connection's and the user is not an administrator.
    pub fn permit_taking(&self, queue: &str) -> Result<(), Refusal> {
        self.permit(&[Right::Read.queue(queue)])?;
        match self.queue(queue) {
            Err(locked @ Refusal::Locked(_))
                if self.authorization.permit_operation(self.services.access(), queue).is_err() =>
            {
                Err(self.refused(locked))
            }
            _ => Ok(()),
        }
    }

    /// Checks that the user may publish to an exchange with any routing key.
    ///
    /// # Errors
    /// A topic permission restricts the keys. The refusal is written to the audit log.
    pub fn permit_any_key(&self, exchange: &str) -> Result<(), Refusal> {
        let need = Right::Write.exchange(exchange);
        if self.authorization.allows_any_key(&need) {
            return self.permit(&[need]);
        }
        Err(self
            .refused(Refusal::Forbidden(format!("{need}, which this operation needs for all routing keys,"))))
    }

    #[inline]
    pub(super) fn permit_request(&self, session: SessionId, request: &Request) -> Result<(), Refusal> {
        match request {
            // Another Fairlead's bridge moves the messages of a session. The check requires an administrator.
            Request::Subscribe { queue, settings, .. }
                if settings.origin_ids && self.client.is_none() && self.is_subscription(queue) =>
            {
                self.permit(&needs::of_request(request))
            }
            Request::Subscribe { queue, .. }
            | Request::Get { queue, .. }
            | Request::Bind(Binding { destination: Destination::Queue(queue), .. })
            | Request::BindKey(Binding { destination: Destination::Queue(queue), .. })
            | Request::BindAlone(Binding { destination: Destination::Queue(queue), .. })
                if self.is_reserved_for_others(queue) =>
            {
                Err(self.refused(reserved::refusal(&Right::Read.queue(queue))))
            }
            _ if self.trusted_session() == Some(session) => Ok(()),
            Request::Subscribe { queue, settings, .. } if settings.browse && settings.observer => {
                self.permit_browsing(queue)
            }
            // The AMQP 1.0 adapter tries such a binding for every subscriber, so a refusal is not worth an audit line.
            Request::Bind(it) if followed_exchange(&it.source, &it.key, &it.arguments).is_some() => {
                self.check(&needs::to_bind(it))
            }
            // `Forbidden` removes a stored subscription, which a revoked login or an outage of a backend must not do.
            Request::CheckSubscribe { .. } if self.authorization.is_revoked() => {
                Err(Refusal::ForbiddenHost(self.opened_host()?.name().to_string()))
            }
            Request::CheckSubscribe { .. } => {
                let needs = needs::of_request(request);
                self.check(&needs).map_err(|refusal| match self.authorization.are_undecided(&needs) {
                    true => Unavailable::LoginBackend.into(),
                    false => self.refused(refusal),
                })
            }
            _ => self.permit(&needs::of_request(request)),
        }
    }

    fn is_subscription(&self, queue: &str) -> bool {
        let reservation =
            self.host.as_ref().and_then(|host| host.topology().queue(queue)?.settings().reservation);
        reservation == Some(Reservation::Subscription)
    }

    /// Not even an administrator's client may take part in a reserved queue, because it would disturb the queue's own.
    fn is_reserved_for_others(&self, queue: &str) -> bool {
        matches!(self.role, Role::Client)
            && self.client.is_none()
            && self.host.as_ref().is_some_and(|host| reserved::is_reserved_queue(&host.topology(), queue))
    }

    pub(super) fn trusted_session(&self) -> Option<SessionId> {
        self.client.as_ref().map(|(_, session)| *session)
    }

    /// Checks a publish with all its routing keys.
    pub(super) fn permit_publish(&self, publish: &Publish<'_>) -> Result<(), Refusal> {
        let message = &publish.message;
        if self.authorization.allows_everything() || (self.client.is_some() && message.exchange.is_empty()) {
            return Ok(());
        }
        let reader = self.services.readers().of(message.origin);
        let extra = if publish.extra_keys { reader.extra_keys(message.head, true) } else { Vec::new() };
        let mut keys = std::iter::once(message.routing_key).chain(extra.iter().map(String::as_str));
        keys.try_for_each(|key| self.permit(&[Right::Write.topic(message.exchange, key)]))
    }

    /// Checks the `user-id` property of a message.
    ///
    /// # Errors
    /// It names another user, and the caller is not an impersonator.
    pub fn permit_user_id(&self, claimed: &str) -> Result<(), Refusal> {
        match self.user.as_deref() {
            Some(user) if user == claimed || self.authorization.impersonates() => Ok(()),
            user => Err(self.refused(Refusal::UserId {
                claimed: claimed.to_owned(),
                user: user.unwrap_or_default().to_owned(),
            })),
        }
    }

    /// Checks that the virtual host is below its limit on bytes, unless it cannot be drained without `publishes`.
    #[inline]
    pub(super) fn check_room(
        &self,
        quota: &Quota,
        publishes: &[Publish<'_>],
        now: Time,
    ) -> Result<(), Refusal> {
        self.check_room_for(quota, publishes, || 0, now)
    }

    /// Like [`Caller::check_room`], with further `bytes`.
    #[inline]
    pub(super) fn check_room_for(
        &self,
        quota: &Quota,
        publishes: &[Publish<'_>],
        bytes: impl Fn() -> u64,
        now: Time,
    ) -> Result<(), Refusal> {
        match (quota.byte_limit(), &self.host) {
            (Some(limit), Some(host))
                if !self.stores_only_state(publishes)
                    && self.services.queues().bytes_in(host, now) + bytes() >= limit =>
            {
                host.usage().note_full(now);
                Err(self.refused(Refusal::TooMany { bound: Bound::HostBytes, limit }))
            }
            _ => Ok(()),
        }
    }

    /// Whether an adapter only replaces the state of its session, as MQTT does for each delivery with QoS 2. A client's
    /// message either names an exchange, or is committed together with that state.
    pub(super) fn stores_only_state(&self, publishes: &[Publish<'_>]) -> bool {
        matches!(publishes, [only] if self.trusted_session() == Some(only.session) && only.message.exchange.is_empty())
    }

    /// Writes a change that raises no event to the audit log.
    pub fn audit_change(&self, name: &str, what: &str) {
        if let (Some(by), Some(host)) = (self.actor(), &self.host) {
            audit::change(&by, host.name(), name, what);
        }
    }

    /// Writes a refusal to the audit log, and returns it.
    pub(super) fn refused(&self, refusal: Refusal) -> Refusal {
        self.audit_refusal(&explain(&refusal));
        refusal
    }

    pub(super) fn audit_refusal(&self, reason: &str) {
        let by = self.actor().unwrap_or_else(|| self.own_actor());
        audit::refusal(&by, self.host.as_ref().map_or("", |host| host.name()), &reason);
    }

    /// Executes [`Request::ClaimName`]. Returns `None` if the reply follows through the outbox.
    #[cold]
    pub(super) fn claim_name(
        &self,
        session: SessionId,
        name: &str,
        mode: ClaimMode,
        now: Time,
    ) -> Option<Event> {
        let (names, runtime) = (&self.services.connections().names, self.services.runtime());
        let result = names.claim(runtime, (&self.entry, session), self.scoped_name(name), mode, now)?;
        Some(Event::Reply { session, result })
    }

    #[cold]
    pub(super) fn release_name(&self, name: &str) {
        self.services.connections().names.release(self.services.runtime(), self.id, self.scoped_name(name));
    }

    /// Executes [`Request::ClaimClientId`] on this node. Returns the claim for the other nodes, and the local result.
    pub(crate) fn claim_client_id(
        &self,
        scope: ClaimScope,
        now: Time,
    ) -> Result<(IdClaim, Result<(), Refusal>), Refusal> {
        let (client, _) = self.client.as_ref().ok_or(Refusal::LoginRefused)?;
        let (vhost, id) = (Arc::clone(self.opened_host()?.name()), Arc::clone(&client.name));
        let mut claim =
            IdClaim { vhost, id, user: self.user.clone(), scope, since: now, connection: self.id };
        let result = self.services.connections().client_ids.claim(&mut claim, self.outbox(), now);
        Ok((claim, result))
    }

    pub(super) fn release_client_id(&self) {
        if let (Some((client, _)), Some(host)) = (&self.client, &self.host) {
            self.services.connections().client_ids.release(host.name(), &client.name, self.id);
        }
    }

    fn scoped_name(&self, name: &str) -> ScopedName {
        ScopedName {
            name: name.into(),
            vhost: self.host.as_ref().map(|host| Arc::clone(host.name())),
            user: self.user.clone(),
        }
    }

    /// Sends an event after all pending deliveries. Only the connection's own task may call this.
    pub(crate) fn send_later(&self, event: Event) {
        // The task is running, so it needs no wake-up. A closed outbox needs no event.
        let _ = self.outbox().send(event);
    }

    /// Returns the event if the record at `recorded` is on disk. Otherwise the event is sent when it is.
    pub(crate) fn delay_until_durable(&self, recorded: Option<Position>, event: Event) -> Option<Event> {
        match (recorded, self.services.store()) {
            (Some(position), Some(store)) if !store.is_durable(position) && self.role.waits_for_disk() => {
                store.send_when_durable(self.outbox(), position, event);
                None
            }
            _ => Some(event),
        }
    }

    /// How the end of a session counts. During a shutdown, deliveries never count as failed. The queue's node
    /// cannot know of the shutdown, so the client's node decides this.
    pub(crate) fn effective_end(&self, end: SessionEnd) -> SessionEnd {
        if self.services.connections().is_draining() { SessionEnd::InOrder } else { end }
    }

    /// The outcome of the deliveries that are requeued when a session ends.
    pub(super) fn outcome_for_end(&self, end: SessionEnd) -> Outcome {
        match self.effective_end(end) {
            SessionEnd::Broken => Outcome::Released { delivered: true },
            SessionEnd::InOrder => Outcome::Returned,
        }
    }
}
