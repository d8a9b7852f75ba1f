//! Flat lists of queues, with which requests filter, sort and add up many queues without building their reports.
//!
//! An index holds references and no statistics, so what it returns is always current. Requests share it until the
//! topology changes. The sampler frees it when requests stop.

use super::Reports;
use super::report::QueueReport;
use crate::model::group_of;
use crate::queue::{Figures, QueueCell, QueueMap};
use crate::topology::VirtualHost;
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::topology::{QueueRecord, Topology};
use fairlead_kernel::{Origin, QueueId, Time};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

/// An index is freed when it has not been used for this many milliseconds.
const RETENTION: u64 = 10_000;
const MAX_DEAD_LETTER_SOURCES: usize = 20;

/// An index with the time of its last use.
type Cached = (Arc<QueueIndex>, Time);

/// The index of each virtual host. Rank: leaf.
#[derive(Default)]
pub(super) struct Indexes(Mutex<BTreeMap<Arc<str>, Cached>>);

impl Indexes {
    pub(super) fn free_unused(&self, now: Time) {
        self.0.lock().retain(|_, (_, used)| now < used.after_milliseconds(RETENTION));
    }
}

/// The queues of one version of a virtual host. Its parts are built on first use.
pub struct QueueIndex {
    host: Arc<VirtualHost>,
    topology: Arc<Topology>,
    cells: Arc<QueueMap>,
    led: Arc<QueueMap>,
    readers: HeadReaders,
    queues: OnceLock<Vec<IndexedQueue>>,
    dead_letter_sources: OnceLock<BTreeMap<QueueId, Vec<Arc<str>>>>,
}

/// Gives access to the settings and the current statistics of a queue.
pub struct IndexedQueue {
    record: Arc<QueueRecord>,
    cell: Arc<QueueCell>,
    /// A leader has newer statistics than its own proxy.
    led: Option<Arc<QueueCell>>,
}

impl QueueIndex {
    /// The name of the virtual host.
    #[must_use]
    pub fn vhost(&self) -> &Arc<str> {
        self.host.name()
    }

    /// The topology that is indexed.
    #[must_use]
    pub fn topology(&self) -> &Topology {
        &self.topology
    }

    fn look_up(&self, record: &Arc<QueueRecord>) -> Option<IndexedQueue> {
        let id = record.id();
        let led = group_of(id).and_then(|_| self.led.get(&id).cloned());
        Some(IndexedQueue { record: Arc::clone(record), cell: Arc::clone(self.cells.get(&id)?), led })
    }

    /// The queue with this name, if it exists.
    #[must_use]
    pub fn queue(&self, name: &str) -> Option<IndexedQueue> {
        self.look_up(self.topology.queue(name)?)
    }

    /// All queues, by name.
    pub fn queues(&self) -> &[IndexedQueue] {
        self.queues.get_or_init(|| self.topology.queues().filter_map(|record| self.look_up(record)).collect())
    }

    /// At most 20 of the queues whose dead letters can reach this queue, by name.
    pub fn dead_letter_sources(&self, queue: &IndexedQueue) -> &[Arc<str>] {
        let find = || {
            self.topology.dead_letter_sources(self.readers.of(Origin::OF_EMPTY_HEAD), MAX_DEAD_LETTER_SOURCES)
        };
        self.dead_letter_sources.get_or_init(find).get(&queue.record.id()).map_or(&[], Vec::as_slice)
    }
}

impl IndexedQueue {
    fn figures(&self) -> &Figures {
        &self.led.as_ref().unwrap_or(&self.cell).figures
    }

    /// The name and the settings.
    #[must_use]
    pub fn record(&self) -> &QueueRecord {
        &self.record
    }

    /// Whether the queue belongs to a group.
    #[must_use]
    pub fn is_replicated(&self) -> bool {
        group_of(self.record.id()).is_some()
    }

    /// The number of ready messages.
    #[must_use]
    pub fn ready(&self) -> u64 {
        self.figures().ready.load(Ordering::Relaxed)
    }

    /// The bytes of the ready messages.
    #[must_use]
    pub fn ready_bytes(&self) -> u64 {
        self.figures().ready_bytes.load(Ordering::Relaxed)
    }

    /// The number of messages that were delivered and not settled.
    #[must_use]
    pub fn unacknowledged(&self) -> u64 {
        self.figures().unsettled.load(Ordering::Relaxed)
    }

    /// Whether a message has an expiry. The middle of a long backlog is on disk, and is not examined.
    #[must_use]
    pub fn has_expiring_messages(&self) -> bool {
        self.figures().rare().expiring.load(Ordering::Relaxed) > 0
    }

    /// The number of consumers on all nodes.
    #[must_use]
    pub fn consumers(&self) -> u64 {
        self.figures().consumers.load(Ordering::Relaxed)
    }

    /// The changes per second, in the order of [`QueueHistory`](crate::samples::QueueHistory).
    #[must_use]
    pub fn rates(&self) -> [f64; 7] {
        self.cell.figures.samples.lock().rates()
    }

    /// The time by which the oldest ready message of the last sample had arrived, in milliseconds since 1970. `None` if no
    /// message was ready then, or none is now.
    #[must_use]
    pub fn oldest_ready_since(&self) -> Option<u64> {
        super::ages::oldest_ready_since(&self.cell, self.led.as_deref())
    }

    /// See [`Role::has_backlog`](fairlead_kernel::settings::Role::has_backlog).
    #[must_use]
    pub fn has_backlog(&self) -> bool {
        self.cell.has_backlog()
    }
}

impl Reports {
    /// The index of a virtual host's queues. `None` if the virtual host does not exist.
    pub fn queue_index(&self, vhost: &str) -> Option<Arc<QueueIndex>> {
        let (host, queues) = (self.services.hosts().host(vhost)?, self.services.queues());
        let (topology, cells, led) =
            (Arc::clone(&host.topology()), Arc::clone(&queues.load()), Arc::clone(&queues.led().load()));
        let now = self.services.clock().now();
        let mut indexes = self.indexes.0.lock();
        if let Some((index, used)) = indexes.get_mut(vhost)
            && Arc::ptr_eq(&index.topology, &topology)
            && Arc::ptr_eq(&index.cells, &cells)
            && Arc::ptr_eq(&index.led, &led)
        {
            *used = now;
            return Some(Arc::clone(index));
        }
        let (readers, queues, dead_letter_sources) =
            (*self.services.readers(), OnceLock::new(), OnceLock::new());
        let index = Arc::new(QueueIndex { host, topology, cells, led, readers, queues, dead_letter_sources });
        indexes.insert(Arc::clone(index.vhost()), (Arc::clone(&index), now));
        Some(index)
    }

    /// The full report of a queue of an index.
    pub fn indexed_queue(&self, queue: &IndexedQueue) -> QueueReport {
        self.queue_report(&queue.cell.host, &queue.record, &queue.cell)
    }
}
