//! All queues of the broker.
//!
//! - `cell`: one queue behind its lock
//! - `registry`: the queues by id
//! - `follow_up`: the work that follows a step on a queue, after its lock is released
//! - `dead_letters`, `leaving`: messages on their way to other queues
//! - `deletion`: deletes queues
//! - `remote`: the interface to queues on other nodes
//! - `figures`, `rates`: statistics that are read without a lock
//! - `requests`, `owned`: the queue requests of sessions

pub(crate) mod cell;
pub(crate) mod consumers;
pub(crate) mod dead_letters;
pub(crate) mod delayed_confirms;
pub(crate) mod deletion;
pub(crate) mod figures;
pub(crate) mod follow_up;
pub(crate) mod leaving;
pub(crate) mod owned;
pub(crate) mod placement;
pub(crate) mod rates;
pub(crate) mod registry;
pub(crate) mod requests;
pub(crate) mod scratch;

use crate::connections::Entry;
use crate::queue::consumers::acknowledgement_timeouts::AcknowledgementTimeouts;
use crate::queue::figures::traffic::DeletedQueueTraffic;
use crate::queue::placement::RemoteQueues;
use crate::queue::scratch::Scratch;
use crate::runtime::Runtime;
use crate::runtime::counters::Counter;
use crate::runtime::log_limit::LogLimit;
use crate::runtime::outbox::Outbox;
use crate::store::Store;
use crate::store::queue_log::Log;
use crate::store::records::catalogue::outlives_restart;
use crate::topology::virtual_host::VirtualHost;
use crate::topology::virtual_hosts::VirtualHosts;
use arc_swap::Guard;
use cell::{LockedQueue, QueueCell};
use deletion::EmptyingQueues;
use fairlead_journal::Position;
use fairlead_kernel::command::{CommandLog, NewEntry};
use fairlead_kernel::queue::Queue;
use fairlead_kernel::session::Event;
use fairlead_kernel::settings::Limits;
use fairlead_kernel::topology::Topology;
use fairlead_kernel::{QueueId, Time};
use leaving::Leaving;
use parking_lot::Mutex;
use registry::{QueueMap, QueueRegistry};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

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
    remote: Arc<dyn RemoteQueues>,
    registry: QueueRegistry,
    acknowledgement_timeouts: AcknowledgementTimeouts,
    /// Deleted queues whose messages are still on their way to an alternate exchange.
    emptying_queues: EmptyingQueues,
    /// Queues with dead letters that earlier iterations have not sent. Rank: leaf.
    dead_letter_queues: Mutex<VecDeque<Arc<QueueCell>>>,
    /// Limits the log lines about dead letters that no queue has taken.
    refused_dead_letters: LogLimit,
    deleted_queue_traffic: DeletedQueueTraffic,
    /// The next transaction number.
    transactions: AtomicU64,
}

impl Queues {
    pub(crate) fn new(
        runtime: &Arc<Runtime>,
        store: Option<Arc<Store>>,
        hosts: &Arc<VirtualHosts>,
        remote: Arc<dyn RemoteQueues>,
    ) -> Queues {
        Queues {
            runtime: Arc::clone(runtime),
            store,
            hosts: Arc::clone(hosts),
            remote,
            registry: QueueRegistry::default(),
            acknowledgement_timeouts: AcknowledgementTimeouts::default(),
            emptying_queues: EmptyingQueues::default(),
            dead_letter_queues: Mutex::default(),
            refused_dead_letters: LogLimit::default(),
            deleted_queue_traffic: DeletedQueueTraffic::default(),
            transactions: AtomicU64::new(1),
        }
    }

    #[inline]
    pub(crate) fn registry(&self) -> &QueueRegistry {
        &self.registry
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
        source: Option<(Arc<QueueCell>, Leaving)>,
        now: Time,
    ) -> bool {
        self.remote.send(&self.runtime, targets, entry, source, now)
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
            self.runtime.janitor().schedule(cell.id(), &cell.deadline, now.after_milliseconds(expires));
        }
        self.registry.insert(Arc::clone(&cell));
        self.runtime.counters().add(Counter::QueuesCreated, 1);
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

    /// Give a queue new limits.
    pub(crate) fn reconfigure(&self, queue: QueueId, limits: &Limits, now: Time) {
        let Some(cell) = self.registry.get(queue) else { return };
        if cell.home.is_some() {
            // A proxy does not know its consumers. They see the new timeout in their next turn.
            self.acknowledgement_timeouts.set(queue, limits.consumer_timeout);
            return;
        }
        let outboxes: Vec<Arc<Outbox>> = Scratch::with(|scratch| {
            let outboxes = cell.enter(self, scratch, now, |q| {
                // A deletion of the queue comes after this, and removes the timeout.
                if self.take_limits(q, limits, &cell.host)
                    && self.acknowledgement_timeouts.set(queue, limits.consumer_timeout)
                {
                    q.outboxes()
                } else {
                    Vec::new()
                }
            });
            self.follow_up(scratch, now);
            outboxes
        });
        // A connection that sleeps while it holds messages has to learn when to look for them.
        outboxes.iter().for_each(|outbox| outbox.wake_reader());
    }

    /// Tell queues whose limits a change of policies has changed.
    pub(crate) fn reconfigure_changed(&self, before: &Topology, after: &Topology, now: Time) {
        for record in before.changed_limits(after) {
            self.reconfigure(record.id(), record.effective_limits(), now);
        }
    }

    /// Give a queue new limits. Returns false if the queue was deleted meanwhile and needs none.
    pub(crate) fn take_limits(&self, q: &mut LockedQueue<'_>, limits: &Limits, host: &VirtualHost) -> bool {
        let before = q.queue.backlog();
        let alive = q.queue.reconfigure(limits, &mut q.turn).is_ok();
        if let (Some(store), true) = (&self.store, q.turn.log.records()) {
            store.record_backlog(host, q.queue, before);
        }
        alive
    }

    /// Tell another task's connection an event, when the journal has reached `position`.
    pub(crate) fn tell_when_durable(&self, entry: &Arc<Entry>, position: Option<Position>, event: Event) {
        match (position, &self.store) {
            (Some(position), Some(store)) if !store.is_durable(position) => {
                store.send_when_durable(entry, position, event)
            }
            _ => {
                // A closed outbox has nobody to tell.
                if let Ok(Some(waker)) = entry.outbox.send(event) {
                    waker.wake();
                }
            }
        }
    }
}
