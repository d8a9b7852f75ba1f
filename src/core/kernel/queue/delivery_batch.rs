//! Deliveries in transit from queues to one connection.
//!
//! A queue's dispatch fills a batch for each consumer. The engine moves whole batches into the outbox of the
//! connection, by swapping them if the outbox is empty. The connection's task then reads them as
//! [`Delivery`]s. The fields that consecutive deliveries share are stored once, as a [`Run`].
//!
//! A batch copies its first small messages. Once it is long, it refers to the queue's full chunks instead.

use crate::delivery::Delivery;
use crate::ids::{ConsumerId, QueueId, Sequence, SessionId, Time};
use crate::message::{Message, MessageView};
use crate::queue::entries::chunk::Chunks;
use crate::queue::entries::message_memory::shared_size;
use crate::queue::entries::packed::{self, Lengths, PackedMessages};
use serde::{Deserialize, Serialize};
use std::ops::ControlFlow;
use std::sync::Arc;

/// Bytes that a delivery takes of its consumer's transfer window besides its message: the record here, and
/// the frames of its protocol.
const OVERHEAD: u32 = 64;
/// A batch may refer to one chunk per this many bytes of its deliveries. A client that stops reading can therefore keep
/// only a fixed multiple of its transfer window in memory, even if each of its messages lies in another chunk.
const COST_PER_CHUNK: u64 = 16 << 10;

pub(crate) const BROWSED: u64 = Sequence::BROWSED;

/// The place of a consumer in its queue. A later consumer in the same place has a different `Slot`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Slot {
    pub(crate) index: u32,
    pub(crate) generation: u32,
}

impl Slot {
    /// The slot of a consumer on another node, until that node has told it.
    pub const REMOTE: Slot = Slot { index: 0, generation: 0 };

    /// A small number, unique among the attached consumers. It can be an index for tables.
    #[must_use]
    pub fn index(self) -> usize {
        self.index as usize
    }
}

/// Consecutive deliveries from one queue to one consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// The queue that the deliveries come from.
    pub queue: QueueId,
    /// The slot of the consumer; `None` for a Get.
    pub slot: Option<Slot>,
    /// The session that gets the deliveries.
    pub session: SessionId,
    /// The consumer that gets them; `None` for a Get.
    pub consumer: Option<ConsumerId>,
    /// The deliveries must be settled.
    pub acknowledge: bool,
    /// The client is told how many deliveries failed before.
    pub tell_delivery_count: bool,
    /// For a Get: the number of ready messages left in the queue.
    pub remaining: u64,
    /// The number of deliveries.
    pub count: u32,
    /// Bytes that the deliveries take of the consumer's transfer window.
    pub cost: u64,
}

/// Where the message of a delivery is.
#[derive(Debug)]
enum Source {
    /// In the batch's bytes.
    Packed {
        /// Where the message begins in the batch's bytes.
        offset: u32,
        /// The number of its label.
        label: u32,
    },
    /// In a chunk of the queue.
    Chunk {
        /// The index in the batch's chunks.
        chunk: u32,
        offset: u32,
        label: u32,
    },
    /// On its own.
    Shared(Arc<Message>),
}

#[derive(Debug)]
struct Record {
    sequence: Sequence,
    source: Source,
    cost: u32,
    delivery_count: u16,
    redelivered: bool,
}

/// Drops the shared messages of these records, and returns their cost.
fn release_shared(records: &mut [Record]) -> u64 {
    let mut cost = 0;
    for record in records {
        if let Source::Shared(_) = record.source {
            record.source = Source::Packed { offset: 0, label: 0 };
            cost += u64::from(record.cost);
        }
    }
    cost
}

/// Properties of an entry that its delivery tells.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DeliveryProperties {
    pub(crate) sequence: Sequence,
    pub(crate) delivery_count: u16,
    pub(crate) redelivered: bool,
}

/// Deliveries in order. A [`DeliveryCursor`] reads them once.
#[derive(Debug, Default)]
pub struct DeliveryBatch {
    runs: Vec<Run>,
    records: Vec<Record>,
    copied: PackedMessages,
    chunks: Vec<Arc<PackedMessages>>,
    /// The expiry of deliveries that have one, by index. Most have none.
    expiries: Vec<(usize, Time)>,
    /// Whether a record may have a shared message. Without one, a release need not visit the records.
    has_shared: bool,
}

/// How far a batch has been read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeliveryCursor {
    /// The index of the run with the next delivery. The runs before it are done.
    pub run: usize,
    /// The number of deliveries that were read from that run.
    pub taken: u32,
    /// What these deliveries cost, in bytes.
    pub cost: u64,
    record: usize,
}

impl DeliveryBatch {
    /// The number of deliveries in the batch.
    #[must_use]
    pub fn len(&self) -> usize {
        self.records.len()
    }

    /// Whether the batch has no deliveries.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// The runs in order.
    #[must_use]
    pub fn runs(&self) -> &[Run] {
        &self.runs
    }

    /// Bytes that the batch takes: its buffers as allocated, and the chunks and messages that it shares.
    #[must_use]
    pub fn memory(&self) -> usize {
        let shared =
            |record: &Record| if let Source::Shared(it) = &record.source { shared_size(it) } else { 0 };
        self.runs.capacity() * size_of::<Run>()
            + self.records.capacity() * size_of::<Record>()
            + self.copied.memory()
            + self.chunks.iter().map(|chunk| chunk.memory()).sum::<usize>()
            + self.expiries.capacity() * size_of::<(usize, Time)>()
            + self.records.iter().map(shared).sum::<usize>()
    }

    /// Remove all deliveries. Buffers larger than `keep` bytes are freed.
    pub fn clear(&mut self, keep: usize) {
        self.runs.clear();
        self.records.clear();
        self.copied.bytes.clear();
        self.expiries.clear();
        self.copied.labels.clear(keep);
        self.release_chunks();
        self.runs.shrink_to(keep / size_of::<Run>());
        self.records.shrink_to(keep / size_of::<Record>());
        self.copied.bytes.shrink_to(keep);
        self.expiries.shrink_to(keep / size_of::<(usize, Time)>());
    }

    /// Lets go of the chunks and messages that the batch shares. No delivery of the batch may be read afterwards.
    pub fn release_chunks(&mut self) {
        self.chunks = Vec::new();
        if std::mem::take(&mut self.has_shared) {
            release_shared(&mut self.records);
        }
    }

    /// Lets go of the shared messages between two cursors, and returns their cost. They may not be read afterwards.
    pub fn release_messages(&mut self, from: &DeliveryCursor, to: &DeliveryCursor) -> u64 {
        if self.has_shared { release_shared(&mut self.records[from.record..to.record]) } else { 0 }
    }

    /// Move all deliveries of `other` to the end of this batch. An empty batch takes the other's buffers.
    pub fn append(&mut self, other: &mut DeliveryBatch) {
        if self.is_empty() {
            std::mem::swap(self, other);
            return;
        }
        let before = self.records.len();
        self.expiries.extend(other.expiries.drain(..).map(|(at, time)| (before + at, time)));
        let base = self.merge_bytes(&mut other.copied.bytes);
        let labels = self.copied.labels.append(&mut other.copied.labels);
        let chunks = to_u32(self.chunks.len());
        self.chunks.append(&mut other.chunks);
        self.records.append(&mut other.records);
        for record in &mut self.records[before..] {
            match &mut record.source {
                Source::Packed { offset, label } => (*offset, *label) = (*offset + base, *label + labels),
                Source::Chunk { chunk, .. } => *chunk += chunks,
                Source::Shared(_) => {}
            }
        }
        match (self.runs.last_mut(), other.runs.first()) {
            (Some(last), Some(first)) if last.continues_with(first) => {
                last.count += first.count;
                last.cost += first.cost;
                self.runs.extend(other.runs.drain(..).skip(1));
            }
            _ => self.runs.append(&mut other.runs),
        }
        self.has_shared |= std::mem::take(&mut other.has_shared);
    }

    /// Takes the bytes of another batch, and returns their offset. Only the shorter buffer is copied: a large batch
    /// often follows the single message that was split between two socket reads.
    fn merge_bytes(&mut self, other: &mut Vec<u8>) -> u32 {
        let mut base = to_u32(self.copied.bytes.len());
        if self.records.len() * size_of::<Record>() + self.copied.bytes.len() < other.len() {
            std::mem::swap(&mut self.copied.bytes, other);
            for record in &mut self.records {
                if let Source::Packed { offset, .. } = &mut record.source {
                    *offset += to_u32(self.copied.bytes.len());
                }
            }
            base = 0;
        }
        self.copied.bytes.append(other);
        base
    }

    /// The delivery at the cursor, which moves on; `None` at the end.
    pub fn next<'a>(&'a self, cursor: &mut DeliveryCursor) -> Option<Delivery<'a>> {
        let mut found = None;
        while found.is_none() && self.enter_run(cursor) {
            self.walk_run(cursor, 1, |delivery| {
                found = Some(*delivery);
                ControlFlow::Break(())
            });
        }
        found
    }

    /// Move the cursor to a run with deliveries left. False if there is none.
    #[inline]
    pub fn enter_run(&self, cursor: &mut DeliveryCursor) -> bool {
        loop {
            match self.runs.get(cursor.run..).unwrap_or_default() {
                [run, ..] if cursor.taken < run.count => return true,
                [_, _, ..] => {
                    cursor.run += 1;
                    cursor.taken = 0;
                    cursor.cost = 0;
                }
                [_] | [] => return false,
            }
        }
    }

    /// Read the rest of the cursor's run, at most `most` deliveries, until `each` breaks off. Returns how
    /// many were read. This is the hot path: what the deliveries of a run have in common is read once.
    #[inline]
    pub fn walk_run<'a>(
        &'a self,
        cursor: &mut DeliveryCursor,
        most: usize,
        mut each: impl FnMut(&Delivery<'a>) -> ControlFlow<()>,
    ) -> usize {
        let Some(run) = self.runs.get(cursor.run) else { return 0 };
        let most = most.min((run.count - cursor.taken) as usize);
        let rest = self.records.get(cursor.record..).unwrap_or_default();
        let mut delivery = run.delivery();
        let (mut walked, mut cost) = (0, 0);
        for record in rest.iter().take(most) {
            if !self.expiries.is_empty() {
                delivery.expires = self.expiry_of(cursor.record + walked);
            }
            delivery.sequence = record.sequence;
            delivery.redelivered = record.redelivered;
            delivery.delivery_count = record.delivery_count;
            delivery.message = match &record.source {
                Source::Packed { offset, label } => self.copied.view(*offset, *label),
                Source::Chunk { chunk, offset, label } => self.chunks[*chunk as usize].view(*offset, *label),
                Source::Shared(message) => Message::view(message),
            };
            walked += 1;
            cost += u64::from(record.cost);
            if each(&delivery).is_break() {
                break;
            }
        }
        cursor.record += walked;
        cursor.taken += to_u32(walked);
        cursor.cost += cost;
        walked
    }

    #[cold]
    fn expiry_of(&self, record: usize) -> Time {
        let found = self.expiries.binary_search_by_key(&record, |(at, _)| *at);
        found.map_or(Time(0), |at| self.expiries[at].1)
    }

    /// Set the expiry of the delivery that was added last; `Time(0)` is never.
    #[inline]
    pub(crate) fn expires(&mut self, expires: Time) {
        if expires.0 != 0 {
            self.note_expiry(expires);
        }
    }

    #[cold]
    fn note_expiry(&mut self, expires: Time) {
        self.expiries.push((self.records.len().saturating_sub(1), expires));
    }

    /// Whether `cursor` has read every delivery.
    #[must_use]
    pub fn is_walked(&self, cursor: &DeliveryCursor) -> bool {
        cursor.record == self.records.len()
    }

    /// Begin a run. Deliveries that are added next belong to it.
    pub fn begin(&mut self, run: Run) {
        self.runs.push(run);
    }

    /// Whether the batch has no run.
    #[inline]
    pub(crate) fn is_unused(&self) -> bool {
        self.runs.is_empty()
    }

    /// Add a message that is packed in a chunk. Returns its cost.
    #[inline]
    pub(crate) fn push_packed(
        &mut self,
        properties: DeliveryProperties,
        chunks: &Chunks,
        (chunk, offset): (u32, u32),
    ) -> u32 {
        if let Some(full) = chunks.full(chunk)
            && let Some(chunk) = self.refer_to(full)
        {
            let (label, lengths) = full.header(offset);
            return self.push(properties, Source::Chunk { chunk, offset, label }, cost_of(lengths));
        }
        let message = chunks.view(chunk, offset);
        let lengths = packed::lengths(&message).unwrap_or_else(|| unreachable!("the message is packed"));
        self.push_new(properties, &message, lengths)
    }

    /// The index of a chunk in this batch. `None` if the batch is too short to refer to a further chunk.
    #[inline]
    fn refer_to(&mut self, chunk: &Arc<PackedMessages>) -> Option<u32> {
        if !self.chunks.last().is_some_and(|last| Arc::ptr_eq(last, chunk)) {
            if self.runs.last()?.cost / COST_PER_CHUNK <= self.chunks.len() as u64 {
                return None;
            }
            self.chunks.push(Arc::clone(chunk));
        }
        Some(to_u32(self.chunks.len() - 1))
    }

    /// Add the first delivery of a message, which is copied if it is small. Returns its cost.
    #[inline(always)]
    pub(crate) fn push_view(&mut self, sequence: Sequence, message: &MessageView<'_>) -> u32 {
        let properties = DeliveryProperties { sequence, delivery_count: 0, redelivered: false };
        match packed::lengths(message) {
            Some(lengths) => self.push_new(properties, message, lengths),
            None => {
                let shared = message.to_shared();
                let bytes = shared_size(&shared);
                self.push_shared(properties, shared, bytes)
            }
        }
    }

    /// Add a copy of a small message with these lengths. Returns its cost.
    #[inline]
    pub(crate) fn push_new(
        &mut self,
        properties: DeliveryProperties,
        message: &MessageView<'_>,
        lengths: Lengths,
    ) -> u32 {
        let source = self.pack(message, lengths);
        self.push(properties, source, cost_of(lengths))
    }

    #[inline(always)]
    fn pack(&mut self, message: &MessageView<'_>, lengths: Lengths) -> Source {
        let (offset, label) = self.copied.push(message, lengths);
        Source::Packed { offset, label }
    }

    /// Add a delivery that another node has made, with what it has cost there.
    pub fn push_remote(&mut self, delivery: &Delivery<'_>, cost: u32) {
        let Delivery { sequence, delivery_count, redelivered, ref message, .. } = *delivery;
        let source = if let Some(lengths) = packed::lengths(message) {
            self.pack(message, lengths)
        } else {
            self.has_shared = true;
            Source::Shared(message.to_shared())
        };
        self.push(DeliveryProperties { sequence, delivery_count, redelivered }, source, cost);
        self.expires(delivery.expires);
    }

    /// Add a shared message of that many bytes. Returns its cost.
    #[inline(never)]
    pub(crate) fn push_shared(
        &mut self,
        properties: DeliveryProperties,
        message: Arc<Message>,
        bytes: usize,
    ) -> u32 {
        self.has_shared = true;
        self.push(properties, Source::Shared(message), to_u32(bytes).saturating_add(OVERHEAD))
    }

    #[inline]
    fn push(&mut self, properties: DeliveryProperties, source: Source, cost: u32) -> u32 {
        self.records.push(Record {
            sequence: properties.sequence,
            source,
            cost,
            delivery_count: properties.delivery_count,
            redelivered: properties.redelivered,
        });
        if let Some(run) = self.runs.last_mut() {
            run.count += 1;
            run.cost += u64::from(cost);
        }
        cost
    }
}

impl Run {
    /// Whether this is the answer to a Get with a [large](crate::queue::LARGE_MESSAGE) message.
    #[inline]
    #[must_use]
    pub fn is_large_get(&self) -> bool {
        self.consumer.is_none() && self.cost > u64::from(crate::queue::allowance::LARGE_MESSAGE)
    }

    /// A delivery of this run, without a message yet.
    #[must_use]
    pub fn delivery<'a>(&self) -> Delivery<'a> {
        Delivery {
            session: self.session,
            consumer: self.consumer,
            queue: self.queue,
            sequence: Sequence(0),
            acknowledge: self.acknowledge,
            redelivered: false,
            delivery_count: 0,
            tell_delivery_count: self.tell_delivery_count,
            expires: Time(0),
            remaining: self.remaining,
            message: MessageView::EMPTY,
        }
    }

    fn continues_with(&self, next: &Run) -> bool {
        Run { count: next.count, cost: next.cost, ..*self } == *next && self.slot.is_some()
    }
}

#[inline]
fn cost_of(lengths: Lengths) -> u32 {
    to_u32(lengths.packed()) + OVERHEAD
}

/// Transfer windows keep batches far below 4 GiB, so lengths fit.
#[inline]
fn to_u32(length: usize) -> u32 {
    u32::try_from(length).unwrap_or(u32::MAX)
}
