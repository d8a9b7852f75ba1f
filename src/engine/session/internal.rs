//! The broker's internal connection, which has no client, and messages that the broker itself publishes.
//!
//! Messages are addressed to the internal connection by exchange and key. Routing adds the connection's
//! queue, which is outside the topology, to the targets of such a message. The queue rejects messages above
//! its limit, and the internal connection is its only consumer. [`Broker::publish_own`] publishes the
//! broker's own messages, which are routed like a client's.

use crate::access::connection::Access;
use crate::broker::Broker;
use crate::connections::Endpoints;
use crate::queue::cell::QueueCell;
use crate::queue::scratch::Scratch;
use crate::runtime::counters::Counter;
use crate::runtime::events::Actor;
use crate::session::Connection;
use crate::session::role::Role;
use crate::store::queue_log::Log;
use crate::topology::virtual_host::VirtualHost;
use fairlead_kernel::command::NewEntry;
use fairlead_kernel::message::Message;
use fairlead_kernel::queue::Queue;
use fairlead_kernel::router::Routable;
use fairlead_kernel::settings::{ConsumerSettings, Limits, Overflow, QueueSettings};
use fairlead_kernel::{ConnectionId, ConsumerId, Refusal, SessionId, Time};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::{Ipv6Addr, SocketAddr};
use std::sync::Arc;

/// The internal connection's only session.
const SESSION: SessionId = SessionId(1);
/// Most messages, and most bytes, that wait for the internal connection. More are refused, and their
/// publisher is told.
const WAITING_MESSAGES: u64 = 4096;
const WAITING_BYTES: u64 = 16 << 20;

/// Says whether a message to that exchange with that key is for the internal connection.
pub type Addressed = fn(exchange: &str, key: &str) -> bool;

/// The queue of messages for the internal connection.
#[derive(Debug)]
pub(crate) struct InternalQueue {
    cell: Arc<QueueCell>,
    addressed: Addressed,
    /// Who has sent messages lately, and before that. A client may be gone when its message is read. Rank: leaf.
    senders: Mutex<[BTreeMap<ConnectionId, (Actor, Access)>; 2]>,
}

impl InternalQueue {
    /// The queue, if a message of that connection with that exchange and key is for it.
    pub(crate) fn for_message(&self, from: &Connection, exchange: &str, key: &str) -> Option<Arc<QueueCell>> {
        if !Arc::ptr_eq(from.host.as_ref()?, &self.cell.host) || !(self.addressed)(exchange, key) {
            return None;
        }
        let [senders, earlier] = &mut *self.senders.lock();
        if senders.len() >= WAITING_MESSAGES as usize {
            *earlier = std::mem::take(senders);
        }
        senders.insert(from.id, (from.own_actor(), from.access.clone()));
        Some(Arc::clone(&self.cell))
    }
}

impl Broker {
    /// Open the internal connection in a virtual host. It is not counted among connections, and its
    /// deliveries need no settling. A broker has one in its life.
    ///
    /// # Errors
    /// `NoVirtualHost`; `InExclusiveUse` when there is one already.
    pub fn open_inner(self: &Arc<Self>, vhost: &str, addressed: Addressed) -> Result<Connection, Refusal> {
        let now = self.clock().now();
        let host = self.hosts().host(vhost).ok_or_else(|| Refusal::NoVirtualHost(vhost.to_owned()))?;
        let mut connection = Connection::acting_for(self, Some(Arc::clone(&host)), None, None);
        let limits = Limits {
            max_messages: Some(WAITING_MESSAGES),
            max_bytes: Some(WAITING_BYTES),
            overflow: Some(Overflow::Reject),
            ..Limits::default()
        };
        let (id, settings) = (self.queues().registry().next_id(), QueueSettings::default());
        let queue = Queue::new(id, "".into(), &settings, &limits, *self.readers(), now);
        let cell = Arc::new(QueueCell::new(queue, Log::Memory, host));
        connection.attach(SESSION, ConsumerId(1), Arc::clone(&cell), ConsumerSettings::default(), now)?;
        match self.internal_queue().set(InternalQueue { cell, addressed, senders: Mutex::default() }) {
            Ok(()) => Ok(connection),
            Err(_) => Err(Refusal::InExclusiveUse("the broker's internal inbox".to_owned())),
        }
    }

    /// Whether one of these exchanges has a binding or an alternate.
    #[must_use]
    pub fn any_has_routes(&self, vhost: &str, exchanges: &[&str]) -> bool {
        let Some(host) = self.hosts().host(vhost) else { return false };
        let topology = host.topology();
        let mut exchanges = exchanges.iter().filter_map(|name| topology.exchange(name));
        exchanges.any(|exchange| exchange.binding_count() > 0 || exchange.alternate().is_some())
    }

    /// Whether a message that the broker itself publishes would reach any queue.
    #[must_use]
    pub fn would_reach(&self, vhost: &str, exchange: &str, key: &str) -> bool {
        let Some(host) = self.hosts().host(vhost) else { return false };
        let reader = self.readers().amqp_0_10;
        let routable = Routable { keys: &[key], reader, head: &[], seed: 0 };
        Scratch::with(|scratch| {
            scratch.targets.clear();
            let routed = host.topology().route(exchange, &routable, &mut scratch.targets);
            routed.is_ok() && !scratch.targets.queues().is_empty()
        })
    }

    /// Publish a message of the broker's own to the exchange and with the key that it names. Returns how many
    /// queues took it. `time_to_live` is in milliseconds; without it the message does not expire.
    pub fn publish_own(
        &self,
        vhost: &str,
        message: &Arc<Message>,
        time_to_live: Option<u64>,
        now: Time,
    ) -> usize {
        let Some(host) = self.hosts().host(vhost) else { return 0 };
        let reader = self.readers().of(message.origin);
        let seed = self.clock().seed();
        let routable = Routable { keys: &[&message.routing_key], reader, head: &message.head, seed };
        Scratch::with(|scratch| {
            scratch.targets.clear();
            // A message to an exchange that does not exist goes nowhere.
            let routed = host.topology().route(&message.exchange, &routable, &mut scratch.targets);
            let queues = self.queues().load();
            let found = scratch.targets.queues().iter().filter_map(|id| queues.get(id).cloned());
            let cells: Vec<Arc<QueueCell>> = routed.map(|_| found.collect()).unwrap_or_default();
            let expires = time_to_live.map_or(Time(0), |time| now.after_milliseconds(time));
            let mut taken = 0;
            for cell in cells {
                let priority = reader.priority(&message.head);
                let mut entries = [NewEntry { message: Message::view(message), expires, priority }];
                taken +=
                    usize::from(self.queues().depart(std::slice::from_ref(&cell), &entries[0], None, now));
                let entered =
                    cell.enter(self.queues(), scratch, now, |q| q.queue.publish(&mut entries, &mut q.turn));
                taken += usize::from(entered.is_ok() && scratch.effects.refused.is_empty());
            }
            self.counters().add(Counter::Enqueued, taken as u64);
            self.queues().follow_up(scratch, now);
            taken
        })
    }
}

impl Connection {
    /// Create an internal connection with all rights, which acts for a client or for the broker itself.
    pub(crate) fn acting_for(
        broker: &Arc<Broker>,
        host: Option<Arc<VirtualHost>>,
        actor: Option<Actor>,
        id: Option<ConnectionId>,
    ) -> Connection {
        let nowhere = SocketAddr::new(Ipv6Addr::UNSPECIFIED.into(), 0);
        let (peer, local) = actor.as_ref().map_or((nowhere, nowhere), |actor| (actor.peer, actor.local));
        let entry =
            broker.connections().unlisted(Endpoints { peer, local, loopback: true }, broker.clock().now());
        let mut connection = Connection::new(Arc::clone(broker), entry);
        connection.id = id.unwrap_or(connection.id);
        connection.role = Role::Internal(actor);
        connection.host = host;
        connection
    }

    /// Turns an internal connection into one that works for another node.
    pub(crate) fn become_forwarded(&mut self, is_restricted: bool) {
        self.role = Role::Forwarded { actor: self.actor(), is_restricted };
    }

    #[inline]
    pub(crate) fn is_forwarded(&self) -> bool {
        self.role.is_forwarded()
    }

    /// Whether the client has all rights in its virtual host.
    pub(crate) fn has_all_rights(&self) -> bool {
        self.access.allows_everything() && !matches!(self.role, Role::Forwarded { is_restricted: true, .. })
    }

    /// Let the internal connection act for one that has sent it a message: it has that client's rights from now on,
    /// and events name that client.
    pub fn act_for(&mut self, connection: ConnectionId) {
        let sender =
            self.broker.internal_queue().get().and_then(|queue| {
                queue.senders.lock().iter().find_map(|some| some.get(&connection)).cloned()
            });
        let (actor, access) = sender.unzip();
        self.role = Role::Internal(actor);
        self.take_rights_of(access.as_ref());
    }

    /// The client that acts through this connection; `None` for the broker itself.
    pub(crate) fn actor(&self) -> Option<Actor> {
        match &self.role {
            Role::Internal(actor) | Role::Forwarded { actor, .. } => actor.clone(),
            Role::Client | Role::Unlisted => Some(self.own_actor()),
        }
    }
}
