//! All existing queues by id, as a snapshot that is read without a lock.

use crate::queue::cell::QueueCell;
use crate::runtime::MemoryAccount;
use arc_swap::ArcSwap;
use fairlead_kernel::QueueId;
use parking_lot::Mutex;
use rpds::HashTrieMapSync;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A snapshot of the queues by id.
pub(crate) type QueueMap = HashTrieMapSync<QueueId, Arc<QueueCell>>;

/// The most children of a node in a [`QueueMap`]. A change copies the nodes on its path and touches the reference count
/// of each child, which is a cache miss in a large map.
const DEGREE: u8 = 16;
/// The bytes that a queue takes in the topology, the registries and the statistics, with the allocator's losses.
const QUEUE_OVERHEAD: i64 = 8 << 10;

/// The queues of a broker, and the next id.
#[derive(Debug)]
pub(crate) struct QueueRegistry {
    queues: ArcSwap<QueueMap>,
    writer: Mutex<()>,
    next: AtomicU64,
    overhead: MemoryAccount,
}

impl Default for QueueRegistry {
    fn default() -> Self {
        QueueRegistry {
            queues: ArcSwap::from_pointee(QueueMap::new_sync_with_degree(DEGREE)),
            writer: Mutex::new(()),
            next: AtomicU64::new(1),
            overhead: MemoryAccount::default(),
        }
    }
}

impl QueueRegistry {
    /// A registry that counts the fixed memory of its queues in this account.
    pub(crate) fn counted_in(overhead: &MemoryAccount) -> QueueRegistry {
        QueueRegistry { overhead: overhead.clone(), ..QueueRegistry::default() }
    }

    /// An id that no queue has had.
    pub(crate) fn next_id(&self) -> QueueId {
        QueueId(self.next.fetch_add(1, Ordering::Relaxed))
    }

    /// Start ids at `number` or above: earlier processes have used those below.
    pub(crate) fn continue_at(&self, number: u64) {
        self.next.fetch_max(number, Ordering::Relaxed);
    }

    /// The present queues.
    pub(crate) fn load(&self) -> arc_swap::Guard<Arc<QueueMap>> {
        self.queues.load()
    }

    /// The queue with that id.
    pub(crate) fn get(&self, id: QueueId) -> Option<Arc<QueueCell>> {
        self.queues.load().get(&id).cloned()
    }

    /// The present queues, sorted by id.
    pub(crate) fn sorted_by_id(&self) -> Vec<Arc<QueueCell>> {
        let mut cells: Vec<_> = self.queues.load().values().cloned().collect();
        cells.sort_unstable_by_key(|cell| cell.id());
        cells
    }

    pub(crate) fn insert(&self, cell: Arc<QueueCell>) {
        self.change(|queues| queues.insert_mut(cell.id(), cell));
    }

    /// Adds and removes many queues with one new snapshot.
    pub(crate) fn change(&self, change: impl FnOnce(&mut QueueMap)) {
        let _writer = self.writer.lock();
        let mut next = QueueMap::clone(&self.queues.load());
        let before = next.size() as i64;
        change(&mut next);
        self.overhead.change((next.size() as i64 - before) * QUEUE_OVERHEAD);
        self.queues.store(Arc::new(next));
    }

    pub(crate) fn remove(&self, id: QueueId) {
        self.change(|queues| _ = queues.remove_mut(&id));
    }
}
