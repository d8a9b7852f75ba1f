//! The registry of open connections, with their outboxes and their latest descriptions.
//!
//! Each connection's task publishes a [`Description`]. Management reads the latest description without
//! waiting.

mod activity;
pub(crate) mod client_ids;
mod holdings;
pub(crate) mod large_senders;
mod names;

pub(crate) use activity::{ConsumerCounters, PublisherName};
pub use activity::{MAX_PUBLISHERS, Settlements, client_name};
pub(crate) use client_ids::IdClaim;
pub use holdings::LargestHolder;
pub(crate) use names::ScopedName;

use crate::model::UserId;
use crate::queue::QueueCell;
use crate::runtime::MemoryAccount;
use crate::runtime::outbox::Outbox;
use crate::topology::VirtualHost;
use arc_swap::ArcSwapOption;
use fairlead_kernel::effect::Slot;
use fairlead_kernel::refusal::Bound;
use fairlead_kernel::session::{CloseReason, Event, Properties, Transport};
use fairlead_kernel::settings::ConsumerSettings;
use fairlead_kernel::{ConnectionId, Refusal, Time};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering, fence};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::Notify;

/// The two addresses of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Endpoints {
    /// The client's address; behind a proxy, as the proxy told it.
    pub peer: SocketAddr,
    /// The broker's address.
    pub local: SocketAddr,
    /// Whether the client is on this machine, with no proxy between.
    pub loopback: bool,
}

impl Endpoints {
    pub(crate) fn name(&self) -> String {
        format!("{} -> {}", self.peer, self.local)
    }
}

/// A connection as its task shares it with all others.
#[derive(Debug)]
pub struct Entry {
    pub(crate) id: ConnectionId,
    pub(crate) endpoints: Endpoints,
    pub(crate) transport: Transport,
    pub(crate) connected_at: Time,
    pub(crate) outbox: Arc<Outbox>,
    pub(crate) description: ArcSwapOption<Description>,
    pub(crate) holdings: holdings::Holdings,
    bytes_in: AtomicU64,
    bytes_out: AtomicU64,
    messages_in: AtomicU64,
    messages_out: AtomicU64,
    /// The SASL mechanism of the client's login.
    pub(crate) mechanism: OnceLock<&'static str>,
    /// The user of the broker whose permissions apply, unless a token or a backend decides.
    pub(crate) member: OnceLock<(Arc<str>, UserId)>,
    /// Until when the connection is shown as slowed down by a rate limit, in nanoseconds.
    pub(crate) limited_until: AtomicU64,
    /// The virtual host that the connection has opened.
    pub(crate) vhost: OnceLock<Arc<VirtualHost>>,
    /// Whether the connection has changed since its last description.
    changed: AtomicBool,
}

/// A connection's description of itself, for operators.
#[derive(Clone, Debug, Default)]
pub struct Description {
    /// The user's name.
    pub user: String,
    /// The virtual host.
    pub vhost: String,
    /// The protocol, for example `AMQP 0-9-1`.
    pub protocol: &'static str,
    /// `running`, `blocked` or `closing`.
    pub state: &'static str,
    /// The largest frame, in bytes.
    pub frame_max: u32,
    /// The heartbeat interval in seconds; 0 is none.
    pub heartbeat: u16,
    /// The properties that the client sent.
    pub client_properties: Properties,
    /// The sessions, by number.
    pub sessions: Vec<SessionDescription>,
    /// Consumers. The engine adds those that it knows by this connection.
    pub consumers: Vec<ConsumerDescription>,
}

/// A session's description, for operators.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SessionDescription {
    /// The session's number.
    pub number: u16,
    /// The session's name, where its protocol gives it one.
    pub name: String,
    /// Deliveries that wait to be settled.
    pub unsettled: u64,
    /// Publishes that wait for their confirm. Only AMQP 0-9-1 counts them.
    pub unconfirmed: u64,
    /// The window of new consumers; 0 is without bound.
    pub prefetch: u32,
    /// The window of the session; 0 is without bound.
    pub global_prefetch: u32,
    /// Whether publishes are confirmed.
    pub confirm: bool,
    /// Whether publishes and settlements are transacted.
    pub transactional: bool,
    /// Ended transactions. The engine adds those that it knows by this connection.
    pub transactions: Transactions,
}

/// Transactions that a session has ended. Distributed ones are not counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Transactions {
    /// Committed transactions.
    pub committed: u64,
    /// Transactions that the client rolled back.
    pub rolled_back: u64,
}

/// A consumer's description, for operators.
#[derive(Clone, Debug)]
pub struct ConsumerDescription {
    /// The session's number.
    pub session: u16,
    /// The queue's virtual host.
    pub vhost: Arc<str>,
    /// The queue's name.
    pub queue: Arc<str>,
    /// Settings that the client asked for.
    pub settings: Arc<ConsumerSettings>,
    /// The counters continue after the description is made.
    pub(crate) counters: Arc<ConsumerCounters>,
    pub(crate) cell: Arc<QueueCell>,
    pub(crate) slot: Slot,
}

impl ConsumerDescription {
    /// Whether the consumer is served now. One that stands by for another consumer is not.
    #[must_use]
    pub fn is_active(&self) -> bool {
        self.cell.figures.serves(self.slot)
    }

    /// Whether this is the exclusive or the single active consumer of its queue.
    #[must_use]
    pub fn is_served_alone(&self) -> bool {
        self.is_active() && (self.settings.exclusive || !self.cell.figures.serves_all())
    }
}

impl Entry {
    /// The connection's name, `PEER:PORT -> HOST:PORT`.
    #[must_use]
    pub fn name(&self) -> String {
        self.endpoints.name()
    }

    /// Count bytes that were read.
    pub fn read(&self, bytes: u64) {
        self.bytes_in.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Count bytes that were written.
    pub fn written(&self, bytes: u64) {
        self.bytes_out.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Note that the last description is out of date. Another follows soon.
    pub fn changed(&self) {
        self.changed.store(true, Ordering::Release);
    }

    /// Count messages that the connection has published.
    pub(crate) fn published(&self, messages: u64) {
        self.messages_in.fetch_add(messages, Ordering::Relaxed);
    }

    /// Count messages that were delivered to the connection.
    pub(crate) fn delivered(&self, messages: u64) {
        self.messages_out.fetch_add(messages, Ordering::Relaxed);
    }

    /// Messages published by the connection and delivered to it so far.
    pub(crate) fn messages(&self) -> (u64, u64) {
        (self.messages_in.load(Ordering::Relaxed), self.messages_out.load(Ordering::Relaxed))
    }

    /// Bytes read and written so far.
    pub(crate) fn bytes(&self) -> (u64, u64) {
        (self.bytes_in.load(Ordering::Relaxed), self.bytes_out.load(Ordering::Relaxed))
    }
}

/// All open connections, with their number for each user.
#[derive(Debug, Default)]
pub(crate) struct Connections {
    /// Rank: leaf.
    open: Mutex<OpenConnections>,
    /// Notified when a connection that had changed has described itself, or has gone.
    described: Notify,
    /// Rank: above `open`.
    reclaiming: Mutex<holdings::Reclaiming>,
    /// Whether the broker is shutting down.
    draining: AtomicBool,
    pub(crate) large_senders: large_senders::LargeSenders,
    pub(crate) publishers: activity::RecentPublishers,
    pub(crate) names: names::ClaimedNames,
    pub(crate) client_ids: client_ids::ClientIds,
}

#[derive(Debug, Default)]
struct OpenConnections {
    /// Whether no more connections are let in.
    closing: bool,
    next: u64,
    entries: BTreeMap<ConnectionId, Arc<Entry>>,
    /// The number of each user's connections.
    users: HashMap<Arc<str>, u64>,
    /// The account of all outboxes.
    deliveries: MemoryAccount,
}

impl OpenConnections {
    fn entry(&mut self, endpoints: Endpoints, transport: Transport, now: Time) -> Arc<Entry> {
        self.next += 1;
        Arc::new(Entry {
            id: ConnectionId(self.next),
            endpoints,
            transport,
            connected_at: now,
            outbox: Arc::new(Outbox::new(self.deliveries.clone(), self.next)),
            description: ArcSwapOption::empty(),
            holdings: holdings::Holdings::default(),
            bytes_in: AtomicU64::new(0),
            bytes_out: AtomicU64::new(0),
            messages_in: AtomicU64::new(0),
            messages_out: AtomicU64::new(0),
            mechanism: OnceLock::new(),
            member: OnceLock::new(),
            limited_until: AtomicU64::new(0),
            vhost: OnceLock::new(),
            changed: AtomicBool::new(false),
        })
    }
}

impl Connections {
    pub(crate) fn new(deliveries: MemoryAccount) -> Connections {
        let open = Mutex::new(OpenConnections { deliveries, ..OpenConnections::default() });
        Connections { open, ..Connections::default() }
    }

    /// Start ids above `number`: other nodes use those below.
    pub(crate) fn continue_at(&self, number: u64) {
        self.open.lock().next = number;
    }

    /// Open a connection, if fewer than `limit` are open and they are not being closed.
    pub(crate) fn open(
        &self,
        endpoints: Endpoints,
        transport: Transport,
        now: Time,
        limit: u64,
    ) -> Result<Arc<Entry>, Refusal> {
        let mut open = self.open.lock();
        if open.closing {
            return Err(Refusal::ShuttingDown);
        }
        if open.entries.len() as u64 >= limit {
            return Err(Refusal::TooMany { bound: Bound::Connections, limit });
        }
        let entry = open.entry(endpoints, transport, now);
        open.entries.insert(entry.id, Arc::clone(&entry));
        Ok(entry)
    }

    /// Create a connection that is neither counted nor listed.
    pub(crate) fn unlisted(&self, endpoints: Endpoints, now: Time) -> Arc<Entry> {
        self.unlisted_over(endpoints, Transport::default(), now)
    }

    pub(crate) fn unlisted_over(&self, endpoints: Endpoints, transport: Transport, now: Time) -> Arc<Entry> {
        self.open.lock().entry(endpoints, transport, now)
    }

    /// Count a login of this user, if fewer than `limit` of the user's connections are logged in.
    pub(crate) fn log_in(&self, user: &Arc<str>, limit: u64) -> Result<(), Refusal> {
        let mut open = self.open.lock();
        let connections = open.users.entry(Arc::clone(user)).or_default();
        if *connections >= limit {
            return Err(Refusal::TooMany { bound: Bound::UserConnections, limit });
        }
        *connections += 1;
        Ok(())
    }

    /// Store a connection's new description.
    pub(crate) fn describe(&self, entry: &Entry, description: Description) {
        entry.description.store(Some(Arc::new(description)));
        // The flag is cleared after the store, else a waiting reader could look too early. No change comes in
        // between, because one task does both.
        if entry.changed.swap(false, Ordering::AcqRel) {
            self.described.notify_waiters();
        }
    }

    /// Wait until every connection that has changed by now has described itself, but no longer than
    /// `patience`.
    pub(crate) async fn wait_for_descriptions(&self, patience: Duration) {
        let changed = |entries: &[Arc<Entry>]| entries.iter().any(|it| it.changed.load(Ordering::Acquire));
        let entries = self.all();
        let wait = async {
            loop {
                let described = self.described.notified();
                if !changed(&entries) {
                    return;
                }
                described.await;
            }
        };
        // The last description of a connection that is too busy is as good an answer as there is.
        let _ = tokio::time::timeout(patience, wait).await;
    }

    /// Remove a connection that has ended.
    pub(crate) fn close(&self, id: ConnectionId, user: Option<&Arc<str>>) {
        let mut open = self.open.lock();
        if let Some(entry) = open.entries.get(&id) {
            entry.changed.store(false, Ordering::Release);
            self.described.notify_waiters();
        }
        open.entries.remove(&id);
        if let Some(user) = user
            && let Some(connections) = open.users.get_mut(user)
        {
            *connections -= 1;
            if *connections == 0 {
                open.users.remove(user);
            }
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.open.lock().entries.len()
    }

    /// The connection with that id, if it is open.
    pub(crate) fn get(&self, id: ConnectionId) -> Option<Arc<Entry>> {
        self.open.lock().entries.get(&id).cloned()
    }

    /// All open connections, oldest first.
    pub(crate) fn all(&self) -> Vec<Arc<Entry>> {
        self.open.lock().entries.values().cloned().collect()
    }

    /// Send an event to all connections.
    pub(crate) fn send_to_all(&self, event: &Event) {
        for entry in self.all() {
            entry.outbox.send_and_wake(event.clone());
        }
    }

    /// Close all connections, ahead of anything else that waits for them, and let no more in.
    pub(crate) fn close_all(&self, reason: &CloseReason) {
        self.open.lock().closing = true;
        self.close_open(reason);
    }

    /// Closes the connections that are open now, ahead of anything else that waits for them.
    pub(crate) fn close_open(&self, reason: &CloseReason) {
        for entry in self.all() {
            entry.outbox.send_urgently(Event::Close { reason: reason.clone() });
        }
    }

    /// Wakes all connections, so that idle ones also notice a change.
    pub(crate) fn wake_all(&self) {
        self.all().iter().for_each(|entry| entry.outbox.wake_reader());
    }

    /// Closes the connections that have opened a deleted virtual host.
    pub(crate) fn close_in(&self, host: &Arc<VirtualHost>) {
        // A connection registers its virtual host and then checks whether that is deleted. With a fence on
        // both sides, at least one side sees the other's write.
        fence(Ordering::SeqCst);
        for entry in
            self.all().iter().filter(|entry| entry.vhost.get().is_some_and(|it| Arc::ptr_eq(it, host)))
        {
            let reason = CloseReason::Operator(format!("virtual host '{}' was deleted", host.name()));
            entry.outbox.send_urgently(Event::Close { reason });
        }
    }

    pub(crate) fn begin_draining(&self) {
        self.draining.store(true, Ordering::Release);
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Acquire)
    }
}
