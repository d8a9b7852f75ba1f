//! Delivers ready entries to consumers that have credit.
//!
//! Browsers come first, each at its own pace. Then the next ready entry goes to the next consumer in turn.
//! This is the hot path: batches of entries for a single consumer are handled in one tight loop.
//! `selective.rs` has the slow path for queues where a consumer does not simply take the next entry.
//!
//! - `credit.rs`: granting and revoking credit.
//! - `browse.rs`: consumers that read messages without removing them.

pub(crate) mod browse;
pub(crate) mod credit;
pub(crate) mod selective;

use super::{SharedWindows, StepSettings, Turn};
use crate::command::{Command, CommandLog, NewEntry, Settled, push_sequence};
use crate::effect::Effects;
use crate::ids::{QueueId, Sequence, SessionId};
use crate::message::Message;
use crate::queue::allowance::STEP_LIMIT;
use crate::queue::consumers::Consumers;
use crate::queue::delivery_batch::DeliveryProperties;
use crate::queue::entries::chunk::Chunks;
use crate::queue::entries::contents::{EntryIndex, StopReason};
use crate::queue::entries::entry::{Entry, MessageLocation, REDELIVERED};
use crate::queue::entries::message_memory::shared_size;
use crate::queue::{DeliveryBatch, Queue, Run};
use std::sync::Arc;

impl Queue {
    /// Deliver ready entries until there are no more, or no consumer has credit.
    pub(super) fn dispatch<L: CommandLog, W: SharedWindows>(&mut self, turn: &mut Turn<'_, L, W>) {
        if self.state.frozen || self.state.delivery_waits() || self.state.offer_awaits_store(turn.now) {
            return;
        }
        self.dispatch_ready(turn);
        if self.consumers.flushing > 0 {
            self.finish_flushes(turn);
        }
    }

    pub(super) fn dispatch_ready<L: CommandLog, W: SharedWindows>(&mut self, turn: &mut Turn<'_, L, W>) {
        if !turn.effects.allowance.is_open {
            let has_takers = self.consumers.front().is_some() || !self.consumers.browsers.is_empty();
            turn.effects.allowance.lacks_bytes |= has_takers && self.ready().messages > 0;
            return;
        }
        if !self.consumers.browsers.is_empty() {
            if self.discipline.stream().is_some() {
                return self.dispatch_readers(turn);
            }
            self.dispatch_browsers(turn);
        }
        if self.state.contents.ready.messages == 0 {
            return;
        }
        if self.is_selective() {
            self.dispatch_selective(turn);
        } else {
            // Messages that expire or are dropped while nobody takes any need not be read.
            let is_taken = self.consumers.front().is_some();
            self.dispatch_plain(turn);
            if is_taken && self.state.contents.fetch_more_at.is_some() {
                self.state.contents.read_ahead(turn.effects);
            }
        }
        // Deliveries that need no acknowledgement are settled now, which makes room for more.
        turn.effects.more |=
            turn.effects.allowance.lacks_entries && !turn.effects.scratch.accepted.is_empty();
        self.flush_accepted(turn);
    }

    /// Settle what went to consumers that do not settle.
    pub(super) fn flush_accepted<L: CommandLog, W>(&mut self, turn: &mut Turn<'_, L, W>) {
        if turn.effects.scratch.accepted.is_empty() {
            return;
        }
        let mut ids = std::mem::take(&mut turn.effects.scratch.accepted);
        self.commit(&Command::Settle { ids: &ids, outcome: Settled::Accepted }, turn);
        ids.clear();
        turn.effects.scratch.accepted = ids;
    }

    fn dispatch_plain<L: CommandLog, W: SharedWindows>(&mut self, turn: &mut Turn<'_, L, W>) {
        let mut expired = 0;
        while let Some(index) = self.consumers.front() {
            let stopped = if self.consumers.is_alone(index) {
                self.serve_one(index, turn)
            } else {
                self.serve_in_turn(turn)
            };
            match stopped {
                StopReason::Empty | StopReason::Withheld => return,
                StopReason::Refused => {}
                StopReason::Stored(sequence) => {
                    if let Some(entry_index) = self.state.contents.find(sequence) {
                        self.state.contents.fetch_for_dispatch(entry_index, usize::MAX, turn.effects);
                    }
                    return;
                }
                StopReason::Expired(sequence) => {
                    if expired == STEP_LIMIT {
                        turn.effects.more = true;
                        return;
                    }
                    expired += 1;
                    let Some(entry_index) = self.state.contents.find(sequence) else { return };
                    if !self.expire(entry_index, turn) {
                        return;
                    }
                }
            }
        }
    }

    /// Serve the only consumer of its priority until it has no credit or no entry is ready.
    fn serve_one<L, W: SharedWindows>(&mut self, index: u32, turn: &mut Turn<'_, L, W>) -> StopReason {
        let expiry = self.state.expiry_check(turn.now);
        let run = new_run(self.state.id, &self.settings, &self.consumers, index);
        let Queue { state, consumers, counters, .. } = self;
        let slot = consumers.slot(index);
        let Some(consumer) = consumers.at_mut(index) else { return StopReason::Refused };
        let mut accepted = std::mem::take(&mut turn.effects.scratch.accepted);
        let mut allowance = turn.effects.allowance;
        let batch = turn.effects.batch(slot, || run);
        let mut delivered = 0;
        let stopped = state.contents.acquire_while(expiry, &mut allowance, |chunks, entry| {
            if !consumer.can_take() {
                return false;
            }
            if !consumer.take_window_place(turn.windows, counters.delivered + delivered) {
                return false;
            }
            consumer.charge(append(batch, chunks, entry, 0));
            counters.redelivered += u64::from(entry.has(REDELIVERED));
            delivered += 1;
            if !consumer.needs_settlement {
                push_sequence(&mut accepted, entry.sequence);
            }
            true
        });
        if consumer.needs_settlement {
            counters.delivered += delivered;
        } else {
            counters.delivered_no_ack += delivered;
        }
        consumers.end_turn(index);
        (turn.effects.scratch.accepted, turn.effects.allowance) = (accepted, allowance);
        stopped
    }

    /// Serve the consumers of the highest priority in turn, one message each.
    fn serve_in_turn<L, W: SharedWindows>(&mut self, turn: &mut Turn<'_, L, W>) -> StopReason {
        let expiry = self.state.expiry_check(turn.now);
        let Queue { state, consumers, counters, settings, .. } = self;
        let mut allowance = turn.effects.allowance;
        let stopped = state.contents.acquire_while(expiry, &mut allowance, |chunks, entry| {
            while let Some(index) = consumers.front() {
                let slot = consumers.slot(index);
                let Some(consumer) = consumers.at_mut(index) else { return false };
                if !consumer.take_window_place(turn.windows, counters.delivered) {
                    consumers.end_turn(index);
                    continue;
                }
                let batch = turn.effects.batch(slot, || new_run(state.id, settings, consumers, index));
                let cost = append(batch, chunks, entry, 0);
                if consumers.charge_front(index, cost) {
                    counters.delivered += 1;
                } else {
                    counters.delivered_no_ack += 1;
                    push_sequence(&mut turn.effects.scratch.accepted, entry.sequence);
                }
                counters.redelivered += u64::from(entry.has(REDELIVERED));
                return true;
            }
            false
        });
        turn.effects.allowance = allowance;
        stopped
    }

    /// Deliver new messages at once to consumers that do not settle. Such messages never become entries. This
    /// works only if the log records nothing and no entry waits. Returns how many messages were delivered.
    pub(super) fn deliver_directly<L: CommandLog, W>(
        &mut self,
        entries: &[NewEntry<'_>],
        turn: &mut Turn<'_, L, W>,
    ) -> usize {
        if turn.log.records()
            || self.state.contents.ready.messages > 0
            || !self.consumers.browsers.is_empty()
            || self.is_selective()
            || !self.discipline.is_plain()
            || self.origins.is_used()
            || entries.is_empty()
            || turn.effects.allowance.large_bytes == 0
        {
            return 0;
        }
        let Queue { state, consumers, settings, .. } = self;
        let mut passed = 0;
        let mut bytes = 0;
        let mut sequence = state.next;
        while let Some(index) = consumers.front() {
            let alone = consumers.is_alone(index);
            let slot = consumers.slot(index);
            if consumers.get(slot).is_none_or(|consumer| consumer.needs_settlement) {
                break;
            }
            let batch = turn.effects.batch(slot, || new_run(state.id, settings, consumers, index));
            let Some(consumer) = consumers.at_mut(index) else { break };
            let before = passed;
            while let Some(entry) = entries.get(passed)
                && consumer.can_take()
                && !entry.expired_before(turn.now)
                && (alone || before == passed)
            {
                bytes += state.contents.size_of(&entry.message);
                consumer.charge(append_new(batch, sequence, entry));
                sequence.0 += 1;
                passed += 1;
            }
            consumers.end_turn(index);
            if passed == before || passed == entries.len() {
                break;
            }
        }
        state.next = sequence;
        self.state.proposed = sequence;
        self.counters.published += passed as u64;
        self.counters.delivered_no_ack += passed as u64;
        self.state.contents.entered_bytes += bytes;
        passed
    }

    /// Deliver a ready entry to a consumer that can take it. Its message is in memory.
    #[inline]
    pub(super) fn deliver<L, W>(&mut self, index: u32, entry_index: EntryIndex, turn: &mut Turn<'_, L, W>) {
        let needs_settlement = self.add_to_batch(index, entry_index, 0, turn.effects);
        self.consumers.end_turn(index);
        let entry = self.state.contents.at(entry_index);
        let sequence = entry.sequence;
        self.counters.redelivered += u64::from(entry.has(REDELIVERED));
        self.state.contents.acquire(entry_index);
        if needs_settlement {
            self.counters.delivered += 1;
        } else {
            self.counters.delivered_no_ack += 1;
            push_sequence(&mut turn.effects.scratch.accepted, sequence);
        }
    }

    /// Add an entry's message to the consumer's batch. Returns whether the delivery must be settled.
    pub(super) fn add_to_batch(
        &mut self,
        index: u32,
        entry_index: EntryIndex,
        mark: u64,
        effects: &mut Effects,
    ) -> bool {
        let slot = self.consumers.slot(index);
        let wants_id =
            self.consumers.origin_ids > 0 && self.consumers.get(slot).is_some_and(|it| it.origin_ids);
        let contents = &self.state.contents;
        let mut marked = self.extended.with_queue_headers(contents, &self.settings.readers, entry_index);
        if wants_id && let Some(id) = self.origins.origin_id(contents.at(entry_index).sequence) {
            marked = marked.or_else(|| Some(contents.message(entry_index)?.to_shared()));
            marked
                .iter_mut()
                .for_each(|it| Arc::make_mut(it).overlay.get_or_insert_default().origin_id = Some(id));
        }
        let batch = effects.batch(slot, || new_run(self.state.id, &self.settings, &self.consumers, index));
        let cost = match marked {
            Some(message) => append_marked(batch, message, contents.at(entry_index), mark),
            None => append(batch, &contents.chunks, contents.at(entry_index), mark),
        };
        effects.allowance.spend(contents.at(entry_index).size);
        let Some(consumer) = self.consumers.at_mut(index) else { return false };
        consumer.charge(cost);
        consumer.needs_settlement
    }
}

/// Add an entry's message to a batch. Returns what it costs.
#[inline]
pub(super) fn append(batch: &mut DeliveryBatch, chunks: &Chunks, entry: &Entry, mark: u64) -> u32 {
    let properties = delivery_properties(entry, mark);
    let cost = match &entry.location {
        MessageLocation::Inline { chunk, offset } => batch.push_packed(properties, chunks, (*chunk, *offset)),
        MessageLocation::Shared(message) => {
            batch.push_shared(properties, Arc::clone(message), shared_size(message))
        }
        MessageLocation::Stored | MessageLocation::Removed => return 0,
    };
    batch.expires(entry.expires);
    cost
}

fn delivery_properties(entry: &Entry, mark: u64) -> DeliveryProperties {
    DeliveryProperties {
        sequence: Sequence(entry.sequence.0 | mark),
        delivery_count: entry.delivery_count,
        redelivered: entry.has(REDELIVERED),
    }
}

/// Add a message with the queue's own headers to a batch. Returns what it costs.
pub(super) fn append_marked(
    batch: &mut DeliveryBatch,
    message: Arc<Message>,
    entry: &Entry,
    mark: u64,
) -> u32 {
    let size = shared_size(&message);
    let cost = batch.push_shared(delivery_properties(entry, mark), message, size);
    batch.expires(entry.expires);
    cost
}

/// Add a message that never becomes an entry to a batch. Returns what it costs.
#[inline]
fn append_new(batch: &mut DeliveryBatch, sequence: Sequence, entry: &NewEntry<'_>) -> u32 {
    let cost = batch.push_view(sequence, &entry.message);
    batch.expires(entry.expires);
    cost
}

pub(super) fn new_run(queue: QueueId, settings: &StepSettings, consumers: &Consumers, index: u32) -> Run {
    let slot = consumers.slot(index);
    let consumer = consumers.get(slot);
    Run {
        queue,
        slot: Some(slot),
        session: consumer.map_or(SessionId(0), |c| c.session),
        consumer: consumer.map(|c| c.id),
        acknowledge: consumer.is_some_and(|c| c.needs_settlement),
        tell_delivery_count: settings.tell_delivery_count,
        remaining: 0,
        count: 0,
        cost: 0,
    }
}
