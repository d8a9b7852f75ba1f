//! The broker: virtual hosts, queues, connections, and what belongs to all of them.

use crate::Clock;
use crate::access::AccessControl;
use crate::administration::{AdministeredChange, AdministeredState, VerifiedPasswords};
use crate::cluster::Cluster;
use crate::connection::Connection;
use crate::connection::internal::InternalQueue;
use crate::connection::registry::{Connections, Endpoints};
use crate::consume::acknowledgement_timeouts::AcknowledgementTimeouts;
use crate::consume::reply_to::ReplyAddresses;
use crate::management::counters::{Counter, Counters};
use crate::management::events::Events;
use crate::management::traffic::DeletedQueueTraffic;
use crate::pressure::Pressure;
use crate::pressure::memory::Memory;
use crate::queue::cell::QueueCell;
use crate::queue::deletion::EmptyingQueues;
use crate::queue::registry::QueueRegistry;
use crate::reload::SettingsError;
use crate::runtime::janitor::Janitor;
use crate::runtime::log_limit::LogLimit;
use crate::runtime::scratch::Scratch;
use crate::settings::Settings;
use crate::store::StartupGate;
use crate::store::{Log, Store, outlives_restart};
use crate::topology::setting_warnings::SettingWarnings;
use crate::topology::virtual_host::VirtualHost;
use crate::transaction::distributed::Branches;
use arc_swap::ArcSwap;
use fairlead_auth::scram::KeyCache;
use fairlead_kernel::command::CommandLog;
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::queue::Queue;
use fairlead_kernel::session::{Event, Transport};
use fairlead_kernel::topology::Topology;
use fairlead_kernel::{Refusal, Time};
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

/// Most queues, or queues with dead letters, that the janitor handles in one turn.
pub(crate) const TURN: usize = 256;

/// Virtual hosts by name.
pub(crate) type Hosts = BTreeMap<Arc<str>, Arc<VirtualHost>>;

/// The broker: its virtual hosts, queues and connections, and what all of them share.
pub struct Broker {
    pub(crate) clock: Clock,
    pub(crate) counters: Counters,
    pub(crate) events: Events,
    pub(crate) internal_queue: OnceLock<InternalQueue>,
    pub(crate) deleted_queue_traffic: DeletedQueueTraffic,
    pub(crate) memory: Memory,
    pub(crate) readers: HeadReaders,
    pub(crate) settings: ArcSwap<Settings>,
    pub(crate) hosts: ArcSwap<Hosts>,
    pub(crate) queues: QueueRegistry,
    /// The journal and what belongs to it; `None` for a broker in memory.
    pub(crate) store: Option<Arc<Store>>,
    /// `None` for a single broker.
    pub(crate) cluster: Option<Arc<Cluster>>,
    pub(crate) replies: ReplyAddresses,
    pub(crate) connections: Connections,
    pub(crate) branches: Branches,
    pub(crate) janitor: Janitor,
    /// Acknowledgement timeouts that queues set for themselves.
    pub(crate) acknowledgement_timeouts: AcknowledgementTimeouts,
    /// Deleted queues whose messages are still on their way to an alternate exchange.
    pub(crate) emptying_queues: EmptyingQueues,
    /// Queues with dead letters that earlier turns have not sent. Rank: leaf.
    pub(crate) dead_letter_queues: Mutex<VecDeque<Arc<QueueCell>>>,
    /// Held during a reload, so that there is one at a time. Rank: above the topology writer.
    pub(crate) reloading: Mutex<()>,
    pub(crate) access: AccessControl,
    /// Keys derived from passwords, for SCRAM logins.
    pub(crate) login_keys: KeyCache,
    /// Passwords that were found right, so that they need not be derived again.
    pub(crate) verified_passwords: VerifiedPasswords,
    /// What administrators have made that no topology holds.
    pub(crate) administered: ArcSwap<AdministeredState>,
    /// Like `administered`, with the change that is being recorded. Checkpoints read it.
    pub(crate) newest_administered: ArcSwap<AdministeredState>,
    /// Held during a change of `administered`. A copy that only decides collects its changes here. Rank: below the
    /// topology writer.
    pub(crate) changing_administered: Mutex<Option<Vec<AdministeredChange>>>,
    /// A reference to this broker, for administrators' work that is done as a connection does it.
    pub(crate) this: Weak<Broker>,
    /// Limits log lines about refused logins.
    pub(crate) refused_logins: LogLimit,
    /// Limits log lines about sessions that were closed for their clients' faults.
    pub(crate) session_faults: LogLimit,
    /// Limits log lines about dead letters that no queue has taken.
    pub(crate) refused_dead_letters: LogLimit,
    pub(crate) setting_warnings: SettingWarnings,
    pub(crate) startup_gate: StartupGate,
    transactions: AtomicU64,
    /// Whether adapters note in messages when they came.
    stamps: AtomicBool,
    pub(crate) pressure: Pressure,
    /// Whether the broker is stopping, for those who ask. [`Connections`] decides who may still come in.
    pub(crate) draining: AtomicBool,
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
        let seed = administered.basis.map_or_else(|| clock.seed(), |basis| basis.seed);
        let administered = Arc::new(administered);
        Arc::new_cyclic(|this| Broker {
            access: AccessControl::default(),
            login_keys: KeyCache::new(seed),
            verified_passwords: VerifiedPasswords::default(),
            newest_administered: ArcSwap::new(Arc::clone(&administered)),
            administered: ArcSwap::new(administered),
            changing_administered: Mutex::default(),
            this: Weak::clone(this),
            clock,
            store,
            cluster: cluster.map(Arc::new),
            counters: Counters::default(),
            events: Events::default(),
            internal_queue: OnceLock::new(),
            deleted_queue_traffic: DeletedQueueTraffic::default(),
            memory: Memory::new(settings),
            readers,
            settings: ArcSwap::from_pointee(settings.clone()),
            hosts: ArcSwap::default(),
            queues: QueueRegistry::default(),
            replies: ReplyAddresses::default(),
            connections: Connections::default(),
            branches: Branches::default(),
            janitor,
            acknowledgement_timeouts: AcknowledgementTimeouts::default(),
            emptying_queues: EmptyingQueues::default(),
            dead_letter_queues: Mutex::default(),
            reloading: Mutex::default(),
            refused_logins: LogLimit::default(),
            session_faults: LogLimit::default(),
            refused_dead_letters: LogLimit::default(),
            setting_warnings: SettingWarnings::default(),
            startup_gate: StartupGate::new(settings.awaits_definitions),
            transactions: AtomicU64::new(1),
            stamps: AtomicBool::new(false),
            pressure: Pressure::new(settings.journal_pending),
            draining: AtomicBool::new(false),
        })
    }

    /// The clock. Callers read `now` once a batch and pass it down.
    #[must_use]
    pub fn clock(&self) -> &Clock {
        &self.clock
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
        &self.readers
    }

    /// Limits log lines about sessions that were closed for their clients' faults.
    #[must_use]
    pub fn session_faults(&self) -> &LogLimit {
        &self.session_faults
    }

    /// The broker's counters.
    #[must_use]
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// The settings in force.
    #[must_use]
    pub fn settings(&self) -> arc_swap::Guard<Arc<Settings>> {
        self.settings.load()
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
            .inspect_err(|_| self.counters.add(Counter::ConnectionsRefused, 1))?;
        self.counters.add(Counter::ConnectionsOpened, 1);
        if let Some(reason) = self.pressure.reason() {
            entry.outbox.send_first(Event::Blocked { reason });
        }
        Ok(Connection::new(Arc::clone(self), entry))
    }

    pub(crate) fn disconnect(&self, connection: &Connection) {
        if connection.internal.is_some() || !connection.counted {
            return;
        }
        self.connections.close(connection.id, connection.user.as_ref());
        self.counters.add(Counter::ConnectionsClosed, 1);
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
        self.pressure.reason().or_else(|| self.cluster.as_ref()?.blocked())
    }

    pub(crate) fn host(&self, name: &str) -> Option<Arc<VirtualHost>> {
        self.hosts.load().get(name).cloned()
    }

    /// Create a virtual host in which nothing is declared.
    pub(crate) fn new_host(&self, name: Arc<str>) -> Arc<VirtualHost> {
        Arc::new(VirtualHost::new(name, Topology::new(self.settings().topology), self.store.clone()))
    }

    pub(crate) fn next_transaction(&self) -> u64 {
        self.transactions.fetch_add(1, Ordering::Relaxed)
    }

    /// Start transaction numbers at `number` or above: earlier processes have used those below.
    pub(crate) fn continue_transactions_at(&self, number: u64) {
        self.transactions.fetch_max(number, Ordering::Relaxed);
    }

    /// Bytes that messages take in memory.
    #[must_use]
    pub fn message_memory(&self) -> u64 {
        self.memory.used()
    }

    /// Note that messages take `difference` bytes more, or less if it is negative.
    #[inline]
    pub(crate) fn memory_changed(&self, difference: i64) {
        self.memory.change(difference);
        let stopped = self.pressure.memory();
        if self.memory.alarm(stopped) != stopped {
            self.janitor.wake();
        }
    }

    /// Create the cell of a queue that the topology has and that is not published yet.
    pub(crate) fn create_cell(
        &self,
        host: &Arc<VirtualHost>,
        topology: &Topology,
        name: &str,
        now: Time,
    ) -> Option<Arc<QueueCell>> {
        let record = topology.queue(name)?;
        let (settings, limits) = (record.settings(), record.effective_limits());
        let (id, name) = (record.id(), Arc::clone(record.name()));
        let queue = Queue::new(id, name, settings, limits, self.readers, now);
        let log = match &self.store {
            Some(store) if outlives_restart(settings) => Log::new(store, &queue),
            _ => Log::Memory,
        };
        Some(self.add_cell(queue, log, host, now))
    }

    /// Register a new queue and start its expiry.
    pub(crate) fn add_cell(
        &self,
        queue: Queue,
        log: Log,
        host: &Arc<VirtualHost>,
        now: Time,
    ) -> Arc<QueueCell> {
        let expires = queue.limits().expires;
        self.acknowledgement_timeouts.set(queue.id(), queue.limits().consumer_timeout);
        let cell = Arc::new(QueueCell::new(queue, log, Arc::clone(host)));
        if let Some(expires) = expires {
            self.janitor.schedule(cell.id(), &cell.deadline, now.after_milliseconds(expires));
        }
        self.queues.insert(Arc::clone(&cell));
        self.counters.add(Counter::QueuesCreated, 1);
        cell
    }

    /// Drop a queue's ready messages, except those that come meanwhile. Returns how many.
    pub(crate) fn purge_cell(&self, cell: &Arc<QueueCell>, now: Time) -> u64 {
        Scratch::with(|scratch| {
            let mut mark = None;
            let mut purged = 0;
            loop {
                let step = cell.enter(self, scratch, now, |q| {
                    let mark = *mark.get_or_insert(q.queue.next_sequence());
                    q.queue.purge(mark, &mut q.turn)
                });
                purged += step.unwrap_or(0);
                if step.is_err() || !scratch.effects.more {
                    break;
                }
            }
            self.follow_up(scratch, now);
            if let (0, Some(store)) = (purged, &self.store)
                && cell.with_log(|_, log| log.records())
            {
                store.depend_on_appended_records();
            }
            purged
        })
    }

    /// Do what is due at `now`. Returns when to call again: at once if that is not after `now`.
    pub fn run_due(&self, now: Time) -> Option<Time> {
        let settled_at = self.announce_pressure(now);
        self.announce_access();
        let delayed = self.end_delays(now);
        let mut more = self.left_dead_letters_due(now) == Some(now) && self.send_left_dead_letters(now);
        for turn in (0..).take_while(|_| self.has_its_queues()) {
            if turn == TURN {
                more = true;
                break;
            }
            let Some(id) = self.janitor.due(now) else { break };
            let Some(cell) = self.queues.get(id).or_else(|| self.replies.get_by_id(id)) else { continue };
            Janitor::clear(&cell.deadline);
            Scratch::with(|scratch| {
                cell.enter(self, scratch, now, |q| {
                    // A queue that is gone has nothing due.
                    let _ = q.queue.tick(&mut q.turn);
                });
                self.follow_up(scratch, now);
            });
        }
        more |= !self.end_branches(now);
        let cluster = self.cluster.as_ref().map(|cluster| cluster.run_due(self, now));
        if cluster.is_some() {
            self.startup_gate.open_if_ready(self, now);
        }
        let dead_letters = self.left_dead_letters_due(now);
        if more {
            Some(now)
        } else {
            [
                dead_letters,
                self.janitor.next().filter(|_| self.has_its_queues()),
                self.branches.next(),
                settled_at,
                delayed,
                cluster,
            ]
            .into_iter()
            .flatten()
            .min()
        }
    }

    /// End distributed transactions whose timeout has come. Returns false if one turn cannot handle all of
    /// them.
    fn end_branches(&self, now: Time) -> bool {
        for _ in 0..TURN {
            let Some(branch) = self.branches.due(now) else { return true };
            self.branch_is_due(&branch, now);
        }
        false
    }

    /// Run what is due, for as long as the broker lives.
    pub async fn run_janitor(self: Arc<Self>) {
        loop {
            let now = self.clock.now();
            match self.run_due(now) {
                Some(next) if next <= now => tokio::task::yield_now().await,
                Some(next) => {
                    let sleep = tokio::time::sleep_until(self.clock.instant(next).into());
                    tokio::select! {
                        () = sleep => {}
                        () = self.janitor.woken() => {}
                    }
                }
                None => self.janitor.woken().await,
            }
        }
    }
}
