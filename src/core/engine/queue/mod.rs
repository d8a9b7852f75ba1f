//! All queues of the broker.
//!
//! - `cell`, `registry`: one queue behind its lock, and the queues by id
//! - `placement`: where a queue is stored, and the interface to other nodes
//! - `apply`: applies topology commands to queues
//! - `effects`, `follow_up`, `scratch`: the work that follows a step on a queue, after its lock is released
//! - `outbound`, `death_headers`: messages on their way to other queues
//! - `observers`: copies for the queues of observing bindings
//! - `deletion`: deletes queues
//! - `closing`: the queues in the last phase of a move
//! - `paging`, `stream_reads`: load messages that are only on disk
//! - `memory`: keeps the queues and their deliveries within the memory budget
//! - `delayed_confirms`: producer flow control
//! - `consumers`: timeouts, session windows, and the queues outside the topology
//! - `figures`: statistics that are read without a lock

mod apply;
mod cell;
mod closing;
mod consumers;
mod death_headers;
mod delayed_confirms;
mod deletion;
mod effects;
mod figures;
mod follow_up;
mod memory;
mod observers;
mod outbound;
mod paging;
mod placement;
mod registry;
mod scratch;
mod stream_reads;

pub(crate) use apply::{apply_commands, send_last_message, update_limits, update_queues};
pub(crate) use cell::{LockedQueue, QueueCell};
pub(crate) use closing::{ClosingQueues, Passage};
pub use consumers::internal::Addressed;
pub(crate) use consumers::internal::{INTERNAL_BYTES, INTERNAL_MESSAGES, InternalQueue};
pub(crate) use consumers::reply_to::REPLY_BYTES;
pub use consumers::reply_to::REPLY_PREFIX;
pub(crate) use consumers::session_window::SessionWindow;
pub use death_headers::WithDeaths;
pub(crate) use delayed_confirms::{ConfirmsToDelay, add_confirm_to_delay, queues_to_wait_for};
pub use deletion::DeleteIf;
pub(crate) use deletion::{EmptyingQueue, is_other_half};
pub(crate) use figures::arrivals::{Arrivals, Mark};
pub use figures::discards::Balance;
pub use figures::traffic::{TotalTraffic, Traffic};
pub(crate) use figures::{Figures, RareCounters};
pub(crate) use memory::eviction::Eviction;
pub(crate) use outbound::{Effect, Flight, Hold, Load, disk_bytes};
pub(crate) use paging::{Pager, ReadRequest};
pub(crate) use placement::{NoRemoteQueues, Owner, Placement, RemoteQueues};
pub(crate) use registry::{QueueMap, QueueRegistry};
pub(crate) use scratch::{BatchScratch, Group, KEEP, Scratch, recycle};

use crate::metadata::Metadata;
use crate::queue::consumers::acknowledgement_timeouts::AcknowledgementTimeouts;
use crate::queue::consumers::reply_to::ReplyAddresses;
use crate::queue::figures::traffic::DeletedQueueTraffic;
use crate::queue::memory::delivery_budget::DeliveryBudget;
use crate::queue::memory::eviction::Evictor;
use crate::queue::paging::ReadRequests;
use crate::queue::paging::postponed::PostponedReads;
use crate::runtime::counters::Counter;
use crate::runtime::outbox::Outbox;
use crate::runtime::{Charge, Holder, Janitor, MEMORY_RETRY, Runtime, budget, run_blocking};
use crate::store::{Log, Store, outlives_restart};
use crate::topology::{VirtualHost, VirtualHosts};
use arc_swap::Guard;
use deletion::EmptyingQueues;
use fairlead_journal::{Position, Space};
use fairlead_kernel::command::{CommandLog, NewEntry};
use fairlead_kernel::effect::Fetch;
use fairlead_kernel::queue::{Queue, QueueGone, Source, StreamRead};
use fairlead_kernel::session::Event;
use fairlead_kernel::settings::{Limits, QueueSettings};
use fairlead_kernel::topology::Topology;
use fairlead_kernel::{QueueId, Time};
use parking_lot::{Mutex, MutexGuard};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use stream_reads::StreamPager;

/// The most queues that the timer task handles in one iteration.
pub(crate) const TURN: usize = 256;

/// All queues, and the work that passes from one queue to another.
///
/// To work on a queue, call [`QueueCell::enter`] and then [`Queues::follow_up`]. The second call does what must not
/// happen under a queue's lock: it sends dead letters, deletes queues that have ended, and emits events.
pub(crate) struct Queues {
    runtime: Arc<Runtime>,
    store: Option<Arc<Store>>,
    hosts: Arc<VirtualHosts>,
    metadata: Arc<Metadata>,
    remote: Arc<dyn RemoteQueues>,
    registry: QueueRegistry,
    /// The queues of the groups that this node leads. `registry` has proxies with the same ids.
    led: QueueRegistry,
    proxy_queue: cell::ProxyQueue,
    closing: ClosingQueues,
    /// No queue has taken a step after this time.
    quiet_from: AtomicU64,
    acknowledgement_timeouts: AcknowledgementTimeouts,
    /// Deleted queues whose messages are still on their way to an alternate exchange.
    emptying_queues: EmptyingQueues,
    pumps: outbound::Pumps,
    deleted_queue_traffic: DeletedQueueTraffic,
    /// The next transaction number.
    transactions: AtomicU64,
    replies: ReplyAddresses,
    internal: OnceLock<InternalQueue>,
    delivery_budget: DeliveryBudget,
    evictor: Evictor,
    /// Rank: above the evictor's turn.
    searching: Mutex<()>,
    read_requests: ReadRequests,
    stream_reads: ReadRequests<StreamRead>,
    postponed: PostponedReads,
    /// Recovered queues that must not act until all their settings are applied. Rank: leaf.
    paused: Mutex<Vec<Arc<QueueCell>>>,
}

impl Queues {
    pub(crate) fn new(
        runtime: &Arc<Runtime>,
        store: Option<Arc<Store>>,
        (hosts, metadata): (&Arc<VirtualHosts>, &Arc<Metadata>),
        remote: Arc<dyn RemoteQueues>,
    ) -> Queues {
        Queues {
            runtime: Arc::clone(runtime),
            store,
            hosts: Arc::clone(hosts),
            metadata: Arc::clone(metadata),
            remote,
            registry: QueueRegistry::counted_in(runtime.memory().queue_overhead()),
            led: QueueRegistry::default(),
            proxy_queue: cell::ProxyQueue::new(*runtime.readers()),
            closing: ClosingQueues::default(),
            quiet_from: AtomicU64::new(0),
            acknowledgement_timeouts: AcknowledgementTimeouts::default(),
            emptying_queues: EmptyingQueues::default(),
            pumps: outbound::Pumps::default(),
            deleted_queue_traffic: DeletedQueueTraffic::default(),
            transactions: AtomicU64::new(1),
            replies: ReplyAddresses::default(),
            internal: OnceLock::new(),
            delivery_budget: DeliveryBudget::default(),
            evictor: Evictor::default(),
            searching: Mutex::default(),
            read_requests: ReadRequests::new(),
            stream_reads: ReadRequests::new(),
            postponed: PostponedReads::default(),
            paused: Mutex::default(),
        }
    }

    #[inline]
    pub(crate) fn registry(&self) -> &QueueRegistry {
        &self.registry
    }

    #[inline]
    pub(crate) fn led(&self) -> &QueueRegistry {
        &self.led
    }

    #[inline]
    pub(crate) fn closing(&self) -> &ClosingQueues {
        &self.closing
    }

    /// The cell that has a queue's messages if this node stores or leads the queue, and otherwise its proxy.
    pub(crate) fn serving(&self, id: QueueId) -> Option<Arc<QueueCell>> {
        self.led.get(id).or_else(|| self.registry.get(id))
    }

    #[inline]
    pub(crate) fn acknowledgement_timeouts(&self) -> &AcknowledgementTimeouts {
        &self.acknowledgement_timeouts
    }

    #[inline]
    pub(crate) fn emptying_queues(&self) -> &EmptyingQueues {
        &self.emptying_queues
    }

    #[inline]
    pub(crate) fn deleted_queue_traffic(&self) -> &DeletedQueueTraffic {
        &self.deleted_queue_traffic
    }

    pub(crate) fn remote(&self) -> &dyn RemoteQueues {
        &*self.remote
    }

    #[inline]
    pub(crate) fn replies(&self) -> &ReplyAddresses {
        &self.replies
    }

    #[inline]
    pub(crate) fn internal(&self) -> &OnceLock<InternalQueue> {
        &self.internal
    }

    pub(crate) fn read_requests(&self) -> &ReadRequests {
        &self.read_requests
    }

    pub(crate) fn postponed_reads(&self) -> &PostponedReads {
        &self.postponed
    }

    /// A request for stored messages, which reserves their memory.
    pub(crate) fn read_request_for(&self, fetches: Vec<Fetch>) -> ReadRequest {
        let bytes = fetches.iter().map(|fetch| u64::from(fetch.length)).sum();
        ReadRequest::Messages {
            fetches,
            _reserved: Charge::new(self.runtime.memory().account(Holder::Deliveries), bytes),
        }
    }

    /// Lets one search at a time read messages.
    pub(crate) fn lock_for_search(&self) -> MutexGuard<'_, ()> {
        self.searching.lock()
    }

    pub(crate) fn delivery_budget(&self) -> &DeliveryBudget {
        &self.delivery_budget
    }

    /// The bytes that are left of the share for consumers' transfer windows.
    pub(crate) fn window_room(&self) -> usize {
        let room = self
            .runtime
            .memory()
            .share(budget::WINDOWS)
            .saturating_sub(self.delivery_budget.windows().bytes());
        usize::try_from(room).unwrap_or(usize::MAX)
    }

    /// Leaves messages and entries to the journal if message memory is above its threshold. No queue may be locked.
    #[inline]
    pub(crate) fn free_memory_if_short(&self) -> Eviction {
        let memory = self.runtime.memory();
        match &self.store {
            Some(store) if memory.used() > memory.evict_above() => {
                self.evictor.free_memory(&self.runtime, store)
            }
            _ => Eviction::Done,
        }
    }

    /// Blocks while far more waits for the disk than pauses publishers. One batch or transaction can write that much if
    /// it reaches many queues. No queue may be locked.
    #[inline]
    pub(crate) fn keep_pace_with_disk(&self) {
        let (memory, pending) = (self.runtime.memory(), self.runtime.pressure().pending_most());
        let bound = pending.saturating_mul(if memory.used() > memory.evict_above() { 2 } else { 3 });
        // Tests and simulations that measure no memory run the journal's writer on this thread.
        if let Some(store) = self.store.as_ref().filter(|store| store.is_behind(bound))
            && store.space() != Space::Full
            && memory.process().is_measured()
        {
            self.runtime.counters().add(Counter::JournalWaits, 1);
            run_blocking(|| store.wait_until_within(pending));
        }
    }

    /// `None` for a broker without a journal.
    pub(crate) fn pager(&self) -> Option<Pager<'_>> {
        Some(Pager { store: self.store.as_deref()?, queues: self })
    }

    /// `None` for a broker without a journal.
    pub(crate) fn stream_pager(&self) -> Option<StreamPager<'_>> {
        Some(StreamPager { store: self.store.as_deref()?, queues: self })
    }

    /// Ends the threads that read for queues and streams.
    pub(crate) fn stop_reading(&self) {
        self.read_requests.close();
        self.stream_reads.close();
    }

    /// Runs one step on a queue, and then the work that follows from it. No lock may be held.
    pub(crate) fn step<R>(
        &self,
        cell: &Arc<QueueCell>,
        now: Time,
        step: impl FnOnce(&mut LockedQueue<'_>) -> R,
    ) -> R {
        Scratch::with(|scratch| {
            let result = cell.enter(self, scratch, now, step);
            self.follow_up(scratch, now);
            result
        })
    }

    /// Gives a queue a batch of publishes.
    #[inline]
    pub(crate) fn admit(
        &self,
        q: &mut LockedQueue<'_>,
        entries: &mut [NewEntry<'_>],
        source: Source,
    ) -> Result<(), QueueGone> {
        q.queue.admit(entries, source, &mut q.turn)
    }

    /// A snapshot of all queues by id.
    #[inline]
    pub(crate) fn load(&self) -> Guard<Arc<QueueMap>> {
        self.registry.load()
    }

    #[inline]
    pub(crate) fn get(&self, id: QueueId) -> Option<Arc<QueueCell>> {
        self.registry.get(id)
    }

    /// See [`RemoteQueues::has_registered_queues`].
    pub(crate) fn has_its_queues(&self) -> bool {
        self.remote.has_registered_queues()
    }

    /// See [`RemoteQueues::send`].
    pub(crate) fn depart(
        &self,
        targets: &[Arc<QueueCell>],
        entry: &NewEntry<'_>,
        flight: Option<&Flight>,
        now: Time,
    ) -> bool {
        self.remote.send((&self.runtime, self.store.as_deref()), targets, entry, flight, now)
    }

    /// The value is moved a second ahead, because all threads would contend for a store at every step.
    #[inline]
    pub(crate) fn note_step(&self, now: Time) {
        if self.quiet_from.load(Ordering::Relaxed) < now.0 {
            self.quiet_from.fetch_max(now.after_milliseconds(1000).0, Ordering::Relaxed);
        }
    }

    /// Whether the statistics of any queue may have changed since this time. A step is dated by its start, so the longest ones get a generous allowance.
    pub(crate) fn may_have_changed_since(&self, time: Time) -> bool {
        time <= Time(self.quiet_from.load(Ordering::Relaxed)).after_milliseconds(5000)
    }

    pub(crate) fn next_transaction(&self) -> u64 {
        self.transactions.fetch_add(1, Ordering::Relaxed)
    }

    /// Start transaction numbers at `number` or above: earlier processes have used those below.
    pub(crate) fn continue_transactions_at(&self, number: u64) {
        self.transactions.fetch_max(number, Ordering::Relaxed);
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
        let queue = Queue::new(id, name, settings, limits, *self.runtime.readers(), now);
        let log = match &self.store {
            Some(store) if outlives_restart(settings) => Log::new(store, &queue),
            Some(_) => Log::Transient(None),
            None => Log::Memory,
        };
        Some(self.add_cell(queue, log, host, now))
    }

    /// Creates an unregistered queue outside the topology, whose messages stay in memory.
    pub(crate) fn create_private(
        &self,
        host: Arc<VirtualHost>,
        name: Arc<str>,
        limits: &Limits,
        now: Time,
    ) -> Arc<QueueCell> {
        let queue = Queue::new(
            self.registry.next_id(),
            name,
            &QueueSettings::default(),
            limits,
            *self.runtime.readers(),
            now,
        );
        Arc::new(QueueCell::new(queue, Log::Memory, host))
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
        self.acknowledgement_timeouts.set(queue.id(), Some(queue.limits()));
        let cell = Arc::new(QueueCell::new(queue, log, Arc::clone(host)));
        if let Some(expires) = expires {
            self.runtime.janitor().schedule(cell.id(), &cell.deadline, now.after_milliseconds(expires));
        }
        self.registry.insert(Arc::clone(&cell));
        self.runtime.counters().add(Counter::QueuesCreated, 1);
        cell
    }

    /// Drop a queue's ready and delayed messages, except those that come meanwhile. Returns how many.
    pub(crate) fn purge_cell(&self, cell: &Arc<QueueCell>, now: Time) -> u64 {
        Scratch::with(|scratch| {
            let mut mark = None;
            let mut purged = 0;
            loop {
                let step = cell.enter(self, scratch, now, |q| {
                    if mark.is_none() {
                        purged += q.queue.purge_delayed(&mut q.turn)?;
                        purged +=
                            q.queue.purge_letters(self.runtime.memory().holds_back_letters(), &mut q.turn);
                    }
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

    /// Give a queue new limits.
    pub(crate) fn reconfigure(&self, queue: QueueId, limits: &Limits, now: Time) {
        let Some(cell) = self.serving(queue) else { return };
        if !cell.is_local() {
            // A proxy does not know its consumers. They see the new timeout in their next turn.
            self.acknowledgement_timeouts.set(queue, Some(limits));
            return;
        }
        let outboxes = self.step(&cell, now, |q| {
            // A deletion of the queue comes after this, and removes the timeout.
            if self.take_limits(q, limits, &cell.host)
                && self.acknowledgement_timeouts.set(queue, Some(limits))
            {
                q.outboxes()
            } else {
                Vec::new()
            }
        });
        // A connection that sleeps while it holds messages has to learn when to look for them.
        outboxes.iter().for_each(|outbox| outbox.wake_reader());
    }

    /// Give a queue new limits. Returns false if the queue was deleted meanwhile and needs none.
    pub(crate) fn take_limits(&self, q: &mut LockedQueue<'_>, limits: &Limits, host: &VirtualHost) -> bool {
        let before = q.queue.state().backlog();
        let alive = q.queue.reconfigure(limits, &mut q.turn).is_ok();
        if let (Some(store), true) = (&self.store, q.turn.log.records() && q.turn.log.open_entry().is_none())
        {
            store.record_backlog(host.name(), q.queue, before);
        }
        alive
    }

    /// Tell another task's connection an event, when the journal has reached `position`.
    pub(crate) fn tell_when_durable(&self, outbox: &Arc<Outbox>, position: Option<Position>, event: Event) {
        match (position, &self.store) {
            (Some(position), Some(store)) if !store.is_durable(position) => {
                store.send_when_durable(outbox, position, event)
            }
            _ => outbox.send_and_wake(event),
        }
    }

    /// Makes a direct reply-to address lead to this queue.
    pub(crate) fn add_reply_address(&self, token: &str, cell: Arc<QueueCell>) {
        let id = cell.id();
        self.replies.insert(token, cell);
        self.remote.announce_reply_address(token, Some(id));
    }

    /// Removes a direct reply-to address, and drops the replies in its queue.
    pub(crate) fn remove_reply_address(&self, token: &str, now: Time) {
        let Some(cell) = self.replies.remove(token) else { return };
        self.remote.announce_reply_address(token, None);
        // The deletion has no conditions and happens only once, so it cannot fail.
        let _ = self.step(&cell, now, |q| q.queue.delete(false, false, &mut q.turn));
        self.runtime.janitor().remove(cell.id(), &cell.deadline);
    }

    /// The approximate bytes of the messages in a virtual host's queues, including delayed and prepared messages.
    pub(crate) fn bytes_in(&self, host: &VirtualHost, now: Time) -> u64 {
        let topology = host.topology();
        host.usage().bytes(topology.queue_count(), now, || {
            let queues = self.load();
            let figures = topology.queues().filter_map(|queue| Some(&queues.get(&queue.id())?.figures));
            figures
                .map(|it| {
                    it.depth.bytes.load(Ordering::Relaxed) + it.rare().prepared_bytes.load(Ordering::Relaxed)
                })
                .sum()
        })
    }

    /// Lists queues that were registered in the paused state, for [`Queues::resume_paused`].
    pub(crate) fn add_paused(&self, cells: impl IntoIterator<Item = Arc<QueueCell>>) {
        self.paused.lock().extend(cells);
    }

    /// Whether recovered queues still wait for [`Queues::resume_paused`].
    pub(crate) fn has_paused(&self) -> bool {
        !self.paused.lock().is_empty()
    }

    pub(crate) fn resume_paused(&self, now: Time) {
        let paused = std::mem::take(&mut *self.paused.lock());
        // All are resumed before the first one acts, because its dead letters go to the others.
        paused.iter().for_each(|cell| cell.with_log(|queue, _| queue.set_frozen(false)));
        for cell in paused {
            // A queue that was deleted meanwhile has nothing to do.
            let _ = self.step(&cell, now, |q| q.queue.tick(&mut q.turn));
        }
    }

    /// Sends pending dead letters, and ticks the queues whose deadlines have passed. Returns whether work
    /// remains.
    pub(crate) fn run_due(&self, now: Time) -> bool {
        let has_dead_letters =
            self.left_dead_letters_due(now) == Some(now) && self.send_left_dead_letters(now);
        if !self.has_its_queues() {
            return has_dead_letters;
        }
        self.serve_waiting(now);
        for _ in 0..TURN {
            let Some(id) = self.runtime.janitor().due(now) else { return has_dead_letters };
            let Some(cell) = self.serving(id).or_else(|| self.replies.get_by_id(id)) else { continue };
            Janitor::clear(&cell.deadline);
            self.step(&cell, now, |q| {
                // A deleted queue has nothing to do.
                let _ = q.queue.tick(&mut q.turn);
                effects::postpone_stale_deadline(q.turn.effects, now);
            });
        }
        true
    }

    /// Ticks the queues that wait for memory for their deliveries, as far as there is some.
    fn serve_waiting(&self, now: Time) {
        self.delivery_budget.serve_waiting(self.runtime.memory(), (TURN, now), |id, room| {
            let Some(cell) = self.serving(id) else { return };
            // A deleted queue has nothing to do.
            let _ = self.step(&cell, now, |q| {
                q.turn.effects.allowance.extend(room.bytes, room.largest);
                q.queue.tick(&mut q.turn)
            });
        });
    }

    /// When [`Queues::run_due`] next has work.
    pub(crate) fn next_due(&self, now: Time) -> Option<Time> {
        let deadline = self.runtime.janitor().next().filter(|_| self.has_its_queues());
        // Half the usual interval, because consumers wait for this.
        let retry = self.delivery_budget.has_waiting().then(|| now.after_milliseconds(MEMORY_RETRY / 2));
        [self.left_dead_letters_due(now), deadline, retry].into_iter().flatten().min()
    }
}
