//! The effects of a queue step: actions that the caller must carry out.
//!
//! Each step of a queue adds to an [`Effects`] buffer that the caller owns. Before the caller unlocks the
//! queue, it moves the deliveries into outboxes. Then it carries out the other effects, and calls
//! [`Effects::clear`].

pub(crate) mod scratch;
pub(crate) mod stream_read;

pub use crate::queue::delivery_batch::{DeliveryBatch, DeliveryCursor, Run, Slot};

use crate::effect::stream_read::StreamRead;
use crate::ids::{ConnectionId, ConsumerId, Sequence, SessionId, Time};
use crate::queue::allowance::Allowance;
use crate::queue::discards::DiscardReason;
use crate::queue::entries::volume::Volume;
use std::time::Duration;

/// What identifies an attached consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Attached {
    /// The consumer's place in its queue.
    pub slot: Slot,
    /// The consumer's connection.
    pub connection: ConnectionId,
    /// The consumer's session.
    pub session: SessionId,
    /// The consumer's number in its connection.
    pub consumer: ConsumerId,
}

/// A message that the store should read. The answer is [`crate::queue::Queue::loaded`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fetch {
    /// The sequence of the entry.
    pub sequence: Sequence,
    /// Where the store has the message.
    pub position: u64,
    /// The length of the body.
    pub length: u32,
}

/// Whether publishers of a queue have to wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flow {
    /// Publishers have to wait from now on.
    Stopped,
    /// Publishers need not wait any more.
    Resumed,
}

/// The queue has crossed a mark of [`crate::extensions::Alerts`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Crossing {
    /// Whether the queue is full now. False if it no longer is.
    pub upward: bool,
    /// What the queue has, including what consumers hold.
    pub volume: Volume,
    /// Listeners for the older kind of alert must be told too.
    pub legacy: bool,
}

/// Bytes that an empty batch may keep: what one exchange with an outbox needs.
const BATCH_MEMORY_KEPT: usize = 640 * 1024;
/// The further batches keep a sixteenth of that, because each thread has a set of them.
const LARGE_BATCHES_KEPT: usize = 8;
/// The number of batches that are kept. A queue with more consumers allocates the others each time.
const BATCHES_KEPT: usize = 64;

/// Everything that one or more steps of a queue ask for.
#[derive(Debug, Default)]
pub struct Effects {
    /// Deliveries for the consumers in `touched`: by slot for the first [`BATCHES_KEPT`] slots, then in any order.
    batches: Vec<DeliveryBatch>,
    /// By slot: the index in `batches` for the higher slots, or 0. So a step costs nothing for consumers that it skips.
    batch_indexes: Vec<u32>,
    touched: Vec<Slot>,
    pub(crate) scratch: scratch::Scratch,
    /// What the step may deliver and read. The caller sets this after [`Effects::clear`].
    pub allowance: Allowance,
    /// The message that a Get found.
    pub got: DeliveryBatch,
    /// The entries of the last publish or transaction part that the queue's limit refused, by index, in
    /// rising order.
    pub refused: Vec<u32>,
    /// The entries of the same batch whose ids the queue has known, by index, in rising order.
    pub duplicates: Vec<u32>,
    /// The numbers of messages that have ended without reaching a consumer or another queue.
    pub discarded: Vec<(DiscardReason, u64)>,
    /// Consumers that must be told that they are cancelled.
    pub cancelled: Vec<Attached>,
    /// Consumers that have got everything and have no credit any more. These are late answers to
    /// [`crate::queue::Queue::flush`].
    pub flushed: Vec<Attached>,
    /// Consumers whose drain is complete: see [`crate::queue::Queue::set_credit`].
    pub drained: Vec<Attached>,
    /// Messages that the store should read.
    pub fetches: Vec<Fetch>,
    /// The page that the store should read: see [`crate::queue::Queue::page_loaded`].
    pub page: Option<u64>,
    /// The store should read the page of delayed entries at this position.
    pub delayed_page: Option<u64>,
    /// What the store should read for the readers of a stream.
    pub stream_reads: Vec<StreamRead>,
    /// Call [`crate::queue::Queue::tick`] when the log has synced everything before this position.
    pub synced_to: Option<u64>,
    /// The queue should be deleted, because its last consumer is gone or nobody has used it for too long.
    pub delete_me: bool,
    /// A deleted queue has handed on all its messages, and nothing is left of it.
    pub emptied: bool,
    /// There is more to do than one step may: call [`crate::queue::Queue::tick`] soon, or purge again.
    pub more: bool,
    /// The queue should be deleted, even if it is in use, because it has reached its limit.
    pub destroy: bool,
    /// The first entry of the last publish whose publisher must wait for [`Flow::Resumed`], if any must.
    pub withheld: Option<u32>,
    /// Whether publishers were stopped or resumed by the last step.
    pub flow: Option<Flow>,
    /// The number of entries of the last publish that the queue did not want, and dropped.
    pub ignored: u32,
    /// The number of delayed messages that have become due.
    pub activated: u64,
    /// The sum of the times by which those messages were overdue.
    pub lateness: Duration,
    /// Alert marks that the queue has crossed.
    pub crossings: Vec<Crossing>,
    /// When [`crate::queue::Queue::tick`] must be called next, as of the last step; `None` is never.
    pub deadline: Option<Time>,
}

impl Effects {
    /// Give each consumer's deliveries to `take`, in the order in which consumers were first served. What
    /// `take` leaves in a batch is dropped.
    pub fn drain_deliveries(&mut self, mut take: impl FnMut(Slot, &mut DeliveryBatch)) {
        for slot in self.touched.drain(..) {
            let index = match slot.index() {
                low @ ..BATCHES_KEPT => low,
                high => std::mem::take(&mut self.batch_indexes[high]) as usize,
            };
            let batch = &mut self.batches[index];
            if !batch.is_empty() {
                take(slot, batch);
            }
            batch.clear(if index < LARGE_BATCHES_KEPT { BATCH_MEMORY_KEPT } else { BATCH_MEMORY_KEPT / 16 });
        }
        self.batches.truncate(BATCHES_KEPT);
    }

    /// Reports discarded messages.
    pub(crate) fn discard(&mut self, reason: DiscardReason, messages: u64) {
        if messages > 0 {
            self.discarded.push((reason, messages));
        }
    }

    /// Make the buffer ready for the next queue. Buffers keep up to `keep` bytes each.
    pub fn clear(&mut self, keep: usize) {
        self.drain_deliveries(|_, batch| batch.clear(keep));
        self.allowance = Allowance::default();
        self.got.clear(keep);
        self.refused.clear();
        self.duplicates.clear();
        self.discarded.clear();
        self.cancelled.clear();
        self.flushed.clear();
        self.drained.clear();
        self.fetches.clear();
        self.page = None;
        self.delayed_page = None;
        self.stream_reads.clear();
        self.synced_to = None;
        self.delete_me = false;
        self.destroy = false;
        self.withheld = None;
        self.flow = None;
        self.ignored = 0;
        self.activated = 0;
        self.lateness = Duration::ZERO;
        self.crossings.clear();
        self.emptied = false;
        self.more = false;
        self.deadline = None;
    }

    fn find_or_add_batch(&mut self, slot: usize) -> usize {
        if slot < BATCHES_KEPT {
            self.batches.resize_with(slot + 1, DeliveryBatch::default);
            return slot;
        }
        if self.batch_indexes.len() <= slot {
            self.batch_indexes.resize(slot + 1, 0);
        }
        if self.batch_indexes[slot] == 0 {
            let index = self.batches.len().max(BATCHES_KEPT);
            self.batches.resize_with(index + 1, DeliveryBatch::default);
            self.batch_indexes[slot] = u32::try_from(index).unwrap_or(u32::MAX);
        }
        self.batch_indexes[slot] as usize
    }

    /// The batch of a consumer. `run` describes its deliveries, if this is the first.
    #[inline]
    pub(crate) fn batch(&mut self, slot: Slot, run: impl FnOnce() -> Run) -> &mut DeliveryBatch {
        let mut index = slot.index();
        if index >= self.batches.len().min(BATCHES_KEPT) {
            index = self.find_or_add_batch(index);
        }
        let batch = &mut self.batches[index];
        if batch.is_unused() {
            batch.begin(run());
            self.touched.push(slot);
        }
        batch
    }
}
