//! Queue traffic as AMQP 0-10 management counts it: the published statistics plus the final counters of
//! deleted queues.

use crate::queue::cell::QueueCell;
use crate::queue::figures::Figures;
use crate::queue::registry::QueueMap;
use fairlead_cluster_api::NodeId;
use fairlead_kernel::queue::Volume;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::AddAssign;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Messages that have gone through one queue or several, since this process knows of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Traffic {
    /// Messages that ever were in the queue: found by a start, or let in.
    pub entered: Volume,
    /// Messages in the queue, including those that are acquired or on their way out.
    pub depth: Volume,
    /// Messages that transactions have published.
    pub transacted_in: Volume,
    /// Messages that transactions have accepted.
    pub transacted_out: Volume,
    /// Messages given to consumers, except to browsers.
    pub acquired: u64,
    /// Messages returned by consumers.
    pub returned: u64,
    /// Messages dropped because their time to live ran out.
    pub expired: u64,
    /// Messages dropped to make room.
    pub displaced: u64,
    /// Messages dropped because a newer one has the same key.
    pub replaced: u64,
    /// Messages refused by the queue's limit.
    pub refused: u64,
    /// Messages rejected by consumers.
    pub rejected: u64,
    /// Messages purged.
    pub purged: u64,
    /// Messages that an operator moved to another queue or exchange.
    pub moved: u64,
}

impl Traffic {
    /// Messages that are not in the queue any more.
    #[must_use]
    pub fn left(&self) -> Volume {
        Volume {
            messages: self.entered.messages.saturating_sub(self.depth.messages),
            bytes: self.entered.bytes.saturating_sub(self.depth.bytes),
        }
    }
}

impl AddAssign for Traffic {
    fn add_assign(&mut self, other: Traffic) {
        self.entered += other.entered;
        self.depth += other.depth;
        self.transacted_in += other.transacted_in;
        self.transacted_out += other.transacted_out;
        self.acquired += other.acquired;
        self.returned += other.returned;
        self.expired += other.expired;
        self.displaced += other.displaced;
        self.replaced += other.replaced;
        self.refused += other.refused;
        self.rejected += other.rejected;
        self.purged += other.purged;
        self.moved += other.moved;
    }
}

/// The traffic of all queues, including deleted ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct TotalTraffic {
    /// The traffic through queues.
    pub queues: Traffic,
    /// Messages that were dropped with their queues.
    pub abandoned: u64,
    /// Messages that deleted queues have left to alternate exchanges.
    pub emptying: u64,
}

/// The traffic of deleted queues.
#[derive(Debug, Default)]
pub(crate) struct DeletedQueueTraffic {
    /// Rank: leaf.
    total: Mutex<TotalTraffic>,
    /// The same of other nodes. Rank: leaf.
    elsewhere: Mutex<BTreeMap<NodeId, TotalTraffic>>,
    /// The messages that consumers have removed from the deleted queues of this node.
    consumed: AtomicU64,
}

impl Figures {
    /// The queue's traffic so far.
    pub(crate) fn traffic(&self) -> Traffic {
        let read = |figure: &AtomicU64| figure.load(Ordering::Relaxed);
        let rare = self.rare();
        Traffic {
            entered: self.total_entered(),
            depth: self.depth.get(),
            transacted_in: rare.transacted_in.get(),
            transacted_out: rare.transacted_out.get(),
            acquired: (read(&self.delivered) + read(&rare.acquired)).saturating_sub(read(&rare.browsed)),
            returned: read(&self.returned),
            expired: read(&rare.unconsumed.expired),
            displaced: read(&rare.unconsumed.displaced),
            replaced: read(&rare.replaced),
            refused: read(&rare.unconsumed.refused),
            rejected: read(&rare.unconsumed.rejected),
            purged: read(&rare.unconsumed.purged),
            moved: read(&rare.moved),
        }
    }
}

impl DeletedQueueTraffic {
    /// Keep the traffic of a queue that is being removed.
    pub(crate) fn keep_traffic(&self, cell: &QueueCell) {
        // A replicated queue has its messages until its group has committed the deletion.
        self.total.lock().queues += Traffic { depth: Volume::default(), ..cell.figures.traffic() };
        self.consumed.fetch_add(cell.with_log(|queue, _| queue.consumed()), Ordering::Relaxed);
    }

    pub(super) fn consumed(&self) -> u64 {
        self.consumed.load(Ordering::Relaxed)
    }

    /// Count the messages of a deleted queue. They are dropped with it, or go to its alternate exchange.
    pub(crate) fn count_abandoned(&self, messages: u64, emptying: bool) {
        let mut total = self.total.lock();
        *if emptying { &mut total.emptying } else { &mut total.abandoned } += messages;
    }

    /// The traffic of this broker's deleted queues.
    pub(crate) fn deleted_traffic(&self) -> TotalTraffic {
        *self.total.lock()
    }

    /// Keep the traffic of another node's deleted queues.
    pub(crate) fn set_deleted_traffic(&self, node: NodeId, traffic: TotalTraffic) {
        self.elsewhere.lock().insert(node, traffic);
    }

    /// The traffic of all queues.
    #[must_use]
    pub(crate) fn total_traffic(&self, queues: &QueueMap) -> TotalTraffic {
        // In this order, a queue that is removed meanwhile is missed, which is better than counting it twice.
        let mut total = self.deleted_traffic();
        for other in self.elsewhere.lock().values() {
            total.queues += other.queues;
            total.abandoned += other.abandoned;
            total.emptying += other.emptying;
        }
        let cells: Vec<Arc<QueueCell>> = queues.values().cloned().collect();
        for cell in cells {
            total.queues += cell.figures.traffic();
        }
        total
    }
}
