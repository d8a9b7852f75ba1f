//! Creates the components of the engine, admits connections, and runs the timer task.

mod components;

use crate::access::AccessControl;
use crate::access::logins::Logins;
use crate::administration::reload::SettingsError;
use crate::cluster::Cluster;
use crate::connections::{Connections, Endpoints};
use crate::metadata::Metadata;
use crate::model::administered::AdministeredState;
use crate::model::settings::Settings;
use crate::queue::consumers::reply_to::ReplyAddresses;
use crate::queue::placement::{NoRemoteQueues, RemoteQueues};
use crate::queue::scratch::Scratch;
use crate::queue::{Queues, TURN};
use crate::runtime::Runtime;
use crate::runtime::clock::Clock;
use crate::runtime::counters::{Counter, Counters};
use crate::runtime::delays::Delays;
use crate::runtime::janitor::Janitor;
use crate::runtime::log_limit::LogLimit;
use crate::runtime::pressure::Alarms;
use crate::session::Connection;
use crate::session::internal::InternalQueue;
use crate::session::role::Role;
use crate::store::Store;
use crate::store::startup::gate::StartupGate;
use crate::topology::setting_warnings::SettingWarnings;
use crate::topology::virtual_hosts::VirtualHosts;
use crate::transaction::Coordinator;
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::session::{Event, Transport};
use fairlead_kernel::{Refusal, Time};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};

/// Wires the engine's components together, and is their interface to the outside.
///
/// Each component uses only those that are listed before it.
pub struct Broker {
    runtime: Arc<Runtime>,
    /// `None` for a broker in memory.
    store: Option<Arc<Store>>,
    metadata: Arc<Metadata>,
    hosts: Arc<VirtualHosts>,
    logins: Arc<Logins>,
    access: AccessControl,
    queues: Arc<Queues>,
    coordinator: Coordinator,
    delays: Delays,
    connections: Connections,
    replies: ReplyAddresses,
    internal_queue: OnceLock<InternalQueue>,
    /// `None` for a single broker.
    cluster: Option<Arc<Cluster>>,
    startup_gate: StartupGate,
    /// Administrative commands open connections, which need an `Arc`.
    this: Weak<Broker>,
    /// Limits the log lines about refused logins.
    refused_logins: LogLimit,
    /// Limits the log lines about sessions that were closed because of a client's error.
    session_faults: LogLimit,
    setting_warnings: SettingWarnings,
    /// Whether adapters add a timestamp to messages.
    stamps: AtomicBool,
    /// Whether the broker is shutting down. [`Connections`] decides who may still connect.
    draining: AtomicBool,
}

impl std::fmt::Debug for Broker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Broker").field("connections", &self.connections.len()).finish_non_exhaustive()
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        // Waiting read requests hold their queues, and these hold the store. If nobody has closed it, all of them
        // would stay in memory for ever.
        if let Some(store) = &self.store {
            store.read_requests.close();
        }
    }
}

impl Broker {
    /// Create a broker in memory, with what its settings declare. `readers` read the heads of all protocols.
    ///
    /// # Errors
    /// The settings contradict themselves.
    pub fn new(settings: Settings, readers: HeadReaders) -> Result<Arc<Broker>, SettingsError> {
        let broker = Broker::empty(
            &settings,
            readers,
            Clock::from_machine(),
            None,
            AdministeredState::default(),
            None,
        );
        broker.reload(settings)?;
        Ok(broker)
    }

    /// Create a broker without virtual hosts.
    pub(crate) fn empty(
        settings: &Settings,
        readers: HeadReaders,
        clock: Clock,
        store: Option<Arc<Store>>,
        administered: AdministeredState,
        cluster: Option<Cluster>,
    ) -> Arc<Broker> {
        let janitor =
            store.as_ref().map_or_else(Janitor::default, |store| Janitor::woken_by(store.space_changed()));
        let runtime = Arc::new(Runtime::new(settings, readers, clock, janitor));
        let metadata = Arc::new(Metadata::new(&runtime, store.clone(), administered));
        let hosts = Arc::new(VirtualHosts::new(&runtime, store.clone()));
        let logins = Arc::new(Logins::new(&runtime, &metadata));
        let cluster = cluster.map(Arc::new);
        let remote =
            cluster.clone().map_or(Arc::new(NoRemoteQueues) as Arc<dyn RemoteQueues>, |cluster| cluster);
        let queues = Arc::new(Queues::new(&runtime, store.clone(), &hosts, remote));
        Arc::new_cyclic(|this| Broker {
            access: AccessControl::new(&runtime, &metadata, &logins, &hosts),
            coordinator: Coordinator::new(&runtime, store.clone(), &hosts, &queues),
            delays: Delays::new(&runtime),
            runtime,
            store,
            metadata,
            hosts,
            logins,
            queues,
            cluster,
            connections: Connections::default(),
            replies: ReplyAddresses::default(),
            internal_queue: OnceLock::new(),
            startup_gate: StartupGate::new(settings.awaits_definitions),
            this: Weak::clone(this),
            refused_logins: LogLimit::default(),
            session_faults: LogLimit::default(),
            setting_warnings: SettingWarnings::default(),
            stamps: AtomicBool::new(false),
            draining: AtomicBool::new(false),
        })
    }

    /// The clock. Callers read `now` once a batch and pass it down.
    #[must_use]
    pub fn clock(&self) -> &Clock {
        self.runtime.clock()
    }

    /// Whether messages are to tell when they came. Only AMQP 0-10 lets the broker add that.
    #[must_use]
    pub fn stamps_messages(&self) -> bool {
        self.stamps.load(Ordering::Relaxed)
    }

    /// Choose whether messages tell when they came. The choice does not outlive the process.
    pub fn stamp_messages(&self, stamp: bool) {
        self.stamps.store(stamp, Ordering::Relaxed);
    }

    /// Readers of message heads, one for each protocol.
    #[must_use]
    pub fn readers(&self) -> &HeadReaders {
        self.runtime.readers()
    }

    /// Limits log lines about sessions that were closed for their clients' faults.
    #[must_use]
    pub fn session_faults(&self) -> &LogLimit {
        &self.session_faults
    }

    /// The broker's counters.
    #[must_use]
    pub fn counters(&self) -> &Counters {
        self.runtime.counters()
    }

    /// The settings in force.
    #[must_use]
    pub fn settings(&self) -> arc_swap::Guard<Arc<Settings>> {
        self.runtime.settings()
    }

    /// Open a connection without TLS.
    ///
    /// # Errors
    /// Too many connections are open, or the broker is stopping.
    pub fn connect(self: &Arc<Self>, endpoints: Endpoints, now: Time) -> Result<Connection, Refusal> {
        self.connect_over(endpoints, Transport::plain(endpoints.loopback), now)
    }

    /// Open a connection with or without TLS.
    ///
    /// # Errors
    /// Too many connections are open, or the broker is stopping.
    pub fn connect_over(
        self: &Arc<Self>,
        endpoints: Endpoints,
        transport: Transport,
        now: Time,
    ) -> Result<Connection, Refusal> {
        let entry = self
            .connections
            .open(endpoints, transport, now, self.settings().connections)
            .inspect_err(|_| self.runtime.counters().add(Counter::ConnectionsRefused, 1))?;
        self.runtime.counters().add(Counter::ConnectionsOpened, 1);
        if let Some(reason) = self.runtime.pressure().reason() {
            entry.outbox.send_first(Event::Blocked { reason });
        }
        Ok(Connection::new(Arc::clone(self), entry))
    }

    pub(crate) fn disconnect(&self, connection: &Connection) {
        if !matches!(connection.role, Role::Client) {
            return;
        }
        self.connections.close(connection.id, connection.user.as_ref());
        self.runtime.counters().add(Counter::ConnectionsClosed, 1);
    }

    /// The number of open connections.
    #[must_use]
    pub fn connection_count(&self) -> usize {
        self.connections.len()
    }

    /// Whether the broker is stopping.
    #[must_use]
    pub fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Acquire)
    }

    /// Why publishers are stopped, if they are.
    #[must_use]
    pub fn blocked(&self) -> Option<&'static str> {
        self.runtime.pressure().reason().or_else(|| self.cluster.as_ref()?.blocked())
    }

    /// Bytes that messages take in memory.
    #[must_use]
    pub fn message_memory(&self) -> u64 {
        self.runtime.memory().used()
    }

    /// Do what is due at `now`. Returns when to call again: at once if that is not after `now`.
    pub fn run_due(&self, now: Time) -> Option<Time> {
        let settled_at = Alarms::new(&self.runtime, self.store(), &self.connections).announce_pressure(now);
        self.access.announce_access(&self.connections);
        let delayed = self.delays.end_delays(now);
        let mut more =
            self.queues.left_dead_letters_due(now) == Some(now) && self.queues.send_left_dead_letters(now);
        for turn in (0..).take_while(|_| self.queues.has_its_queues()) {
            if turn == TURN {
                more = true;
                break;
            }
            let Some(id) = self.runtime.janitor().due(now) else { break };
            let Some(cell) = self.queues.get(id).or_else(|| self.replies.get_by_id(id)) else { continue };
            Janitor::clear(&cell.deadline);
            Scratch::with(|scratch| {
                cell.enter(&self.queues, scratch, now, |q| {
                    // A queue that is gone has nothing due.
                    let _ = q.queue.tick(&mut q.turn);
                });
                self.queues.follow_up(scratch, now);
            });
        }
        more |= !self.coordinator.end_branches(now);
        let cluster = self.cluster.as_ref().map(|cluster| cluster.run_due(self, now));
        if cluster.is_some() {
            self.startup_gate.open_if_ready(self, now);
        }
        let dead_letters = self.queues.left_dead_letters_due(now);
        if more {
            Some(now)
        } else {
            [
                dead_letters,
                self.runtime.janitor().next().filter(|_| self.queues.has_its_queues()),
                self.coordinator.branches().next(),
                settled_at,
                delayed,
                cluster,
            ]
            .into_iter()
            .flatten()
            .min()
        }
    }

    /// Run what is due, for as long as the broker lives.
    pub async fn run_janitor(self: Arc<Self>) {
        loop {
            let now = self.runtime.clock().now();
            match self.run_due(now) {
                Some(next) if next <= now => tokio::task::yield_now().await,
                Some(next) => {
                    let sleep = tokio::time::sleep_until(self.runtime.clock().instant(next).into());
                    tokio::select! {
                        () = sleep => {}
                        () = self.runtime.janitor().woken() => {}
                    }
                }
                None => self.runtime.janitor().woken().await,
            }
        }
    }
}
