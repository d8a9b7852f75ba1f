//! The consumers of a connection, and their credit.

use crate::access::Use;
use crate::connections::{ConsumerCounters, ConsumerDescription};
use crate::queue::QueueRegistry;
use crate::queue::{Placement, QueueCell, Queues};
use crate::runtime::events::BrokerEvent;
use crate::runtime::{Charge, MemoryAccount};
use crate::session::caller::Caller;
use crate::session::consume::leaving::stop_serving;
use crate::session::dispatcher::Dispatcher;
use fairlead_kernel::effect::{Run, Slot};
use fairlead_kernel::queue::Delivered;
use fairlead_kernel::queue::lists::reserve_sparingly;
use fairlead_kernel::session::{Outcome, Request, Unsettled};
use fairlead_kernel::settings::ConsumerSettings;
use fairlead_kernel::{ConsumerId, QueueId, SessionId, Time};
use std::sync::Arc;

/// The bytes that all deliveries of a connection may occupy in its outbox. Its consumers share them.
const TRANSFER_BYTES: usize = 4 << 20;
/// The smallest and the largest share of one consumer. A share is returned in halves, and the largest one
/// must hold the messages of a 256 KiB read. Otherwise they would be sent in two writes, and wait in the
/// queue in between.
const TRANSFER_LEAST: usize = 16 << 10;
const TRANSFER_MOST: usize = 384 << 10;

/// A consumer and its slot in its queue.
#[derive(Debug)]
pub(crate) struct Consumer {
    pub(super) id: ConsumerId,
    pub(super) session: SessionId,
    pub(super) cell: Arc<QueueCell>,
    pub(super) slot: Slot,
    pub(super) settings: Arc<ConsumerSettings>,
    /// The most bytes that may be in the outbox at a time.
    transfer_window: u32,
    /// Bytes that have left the outbox and are not returned as credit yet.
    owed: u64,
    /// Counts `owed` while an adapter or another node holds the deliveries, and has not returned their credit in time.
    overdraft: Charge,
    /// The window's part of the broker's sum of windows.
    _window: Charge,
    /// Whether the adapter buffers the deliveries, so that `owed` must not be returned yet.
    is_held: bool,
    /// Whether the client has set its credit as a delivery count.
    pub(super) has_credit_limit: bool,
    /// The number of deliveries that the adapter has taken, in serial number arithmetic.
    encoded: u32,
    /// Whether the consumer is detached. Its client is told after its last delivery.
    pub(super) cancelled: bool,
    counters: Arc<ConsumerCounters>,
}

impl Consumer {
    pub(crate) fn cell(&self) -> &Arc<QueueCell> {
        &self.cell
    }

    pub(crate) fn slot(&self) -> Slot {
        self.slot
    }

    /// Sets the slot that the queue's node has assigned.
    pub(crate) fn set_slot(&mut self, slot: Slot) {
        self.slot = slot;
    }

    pub(crate) fn acknowledges(&self) -> bool {
        self.settings.acknowledge
    }

    pub(crate) fn is_observer(&self) -> bool {
        self.settings.observer
    }

    pub(crate) fn encoded(&self) -> u32 {
        self.encoded
    }

    #[inline]
    fn is_credit_due(&self) -> bool {
        self.owed >= u64::from(self.transfer_window / 2) && !self.is_held
    }

    /// Returns the credit for bytes that have left the outbox to a local queue.
    pub(crate) fn return_credit(&mut self, queues: &Queues, bytes: u64, now: Time) {
        self.owed = self.owed.saturating_sub(bytes);
        if self.owed < u64::from(self.transfer_window / 2) {
            self.overdraft.clear();
        }
        // A deleted queue has no consumers.
        let _ = queues.step(&self.cell, now, |q| q.queue.grant(self.slot, 0, bytes, &mut q.turn));
    }

    /// Stops counting the deliveries that the client's node has moved to its disk.
    pub(crate) fn note_spilled(&mut self) {
        self.overdraft.clear();
    }

    /// Raises the event that the consumer has stopped. The queue's node does that, once.
    pub(super) fn emit_unsubscribed(&self, caller: &Caller) {
        if !self.cancelled && self.cell.is_local() {
            caller.services.runtime().emit(|| BrokerEvent::Unsubscribed {
                actor: caller.own_actor(),
                vhost: Arc::clone(self.cell.host.name()),
                queue: Arc::clone(&self.cell.name),
                settings: Arc::clone(&self.settings),
            });
        }
    }
}

/// The consumers of a connection.
#[derive(Debug, Default)]
pub(crate) struct Subscriptions {
    /// Sorted by id.
    consumers: Vec<Consumer>,
    /// The cancelled consumers. They are removed with their session's next reply.
    cancelled: Vec<(SessionId, ConsumerId)>,
    /// The consumers that may have credit to return, so that idle consumers cost nothing.
    credit_due: Vec<ConsumerId>,
    /// Whether the large answer to a Get was encoded since credit was last returned.
    has_large_get: bool,
    /// Whether all deliveries are stopped because the connection is closing.
    is_leaving: bool,
    /// The number of consumers and gets so far, up to 255. With only one, settlements need not be told apart.
    sources: u8,
}

impl Subscriptions {
    #[inline]
    fn index(&self, id: ConsumerId) -> Option<usize> {
        self.consumers.binary_search_by_key(&id, |consumer| consumer.id).ok()
    }

    #[inline]
    pub(crate) fn get(&self, id: ConsumerId) -> Option<&Consumer> {
        Some(&self.consumers[self.index(id)?])
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, id: ConsumerId) -> Option<&mut Consumer> {
        let index = self.index(id)?;
        Some(&mut self.consumers[index])
    }

    pub(crate) fn len(&self) -> usize {
        self.consumers.len()
    }

    pub(super) fn of_session(&self, session: SessionId) -> impl Iterator<Item = &Consumer> {
        self.consumers.iter().filter(move |consumer| consumer.session == session)
    }

    /// The queues of the consumers that are not cancelled.
    pub(crate) fn queues(&self) -> impl Iterator<Item = QueueId> {
        self.consumers.iter().filter(|it| !it.cancelled).map(|consumer| consumer.cell.id())
    }

    /// What the consumers use of which queues. Direct reply-to addresses need no permission.
    pub(crate) fn uses<'a>(
        &'a self,
        queues: &'a Queues,
        except: Option<SessionId>,
    ) -> impl Iterator<Item = (Use, &'a str)> {
        let active = self.consumers.iter().filter(|it| !it.cancelled && queues.get(it.cell.id()).is_some());
        active.filter(move |it| Some(it.session) != except).flat_map(|it| {
            let kinds =
                std::iter::once(Use::Messages).chain(it.settings.is_subscription.then_some(Use::Bindings));
            kinds.map(|kind| (kind, &*it.cell.name))
        })
    }

    pub(crate) fn next_transfer_window(&self, caller: &Caller, id: ConsumerId) -> u32 {
        // The client's node returns credit in halves of its own window, so this one must not be smaller. A new leader
        // restores consumers in another order, and therefore counts only those that the client has started earlier.
        let (earlier, room) = if caller.role.is_forwarded() {
            (self.consumers.partition_point(|it| it.id < id), usize::MAX)
        } else {
            (self.consumers.len(), caller.services.queues().window_room())
        };
        let share = (TRANSFER_BYTES / (earlier + 1)).min(room);
        share.clamp(TRANSFER_LEAST, TRANSFER_MOST) as u32
    }

    pub(crate) fn add(
        &mut self,
        queues: &Queues,
        (session, id): (SessionId, ConsumerId),
        cell: Arc<QueueCell>,
        (slot, transfer_window): (Slot, u32),
        settings: Arc<ConsumerSettings>,
    ) {
        self.sources = self.sources.saturating_add(1);
        let consumer = Consumer {
            id,
            session,
            cell,
            slot,
            settings,
            transfer_window,
            owed: 0,
            overdraft: Charge::default(),
            _window: Charge::new(queues.delivery_budget().windows(), transfer_window.into()),
            is_held: false,
            has_credit_limit: false,
            encoded: 0,
            cancelled: false,
            counters: Arc::default(),
        };
        reserve_sparingly(&mut self.consumers);
        self.consumers.insert(self.consumers.partition_point(|other| other.id < id), consumer);
    }

    pub(crate) fn forget(&mut self, id: ConsumerId) {
        if let Some(index) = self.index(id) {
            self.consumers.remove(index);
            if self.consumers.is_empty() {
                self.consumers = Vec::new();
            }
        }
    }

    pub(crate) fn mark_cancelled(&mut self, id: ConsumerId) {
        if let Some(consumer) = self.get_mut(id) {
            consumer.cancelled = true;
            let session = consumer.session;
            self.cancelled.push((session, id));
        }
    }

    /// Removes a session's cancelled consumers. Call this when a reply is sent, which follows their last
    /// deliveries.
    pub(crate) fn forget_cancelled(&mut self, session: SessionId) {
        while let Some(at) = self.cancelled.iter().position(|(other, _)| *other == session) {
            let (_, id) = self.cancelled.swap_remove(at);
            if self.get(id).is_some_and(|consumer| consumer.cancelled && consumer.session == session) {
                self.forget(id);
            }
        }
    }

    /// See [`Queue::require_receipts`](fairlead_kernel::queue::Queue::require_receipts).
    pub(crate) fn require_receipts(&self) {
        for consumer in &self.consumers {
            consumer.cell.with_log(|queue, _| queue.require_receipts(consumer.slot));
        }
    }

    /// Stops deliveries to all consumers. Returns false if they are already stopped.
    pub(crate) fn begin_leaving(&mut self) -> bool {
        let is_first = !std::mem::replace(&mut self.is_leaving, true);
        if is_first {
            stop_serving(&self.consumers);
        }
        is_first
    }

    /// Removes the consumers of the selected sessions from the list, and stops their deliveries.
    pub(crate) fn take(&mut self, selects: impl Fn(SessionId) -> bool) -> Vec<Consumer> {
        let (taken, kept): (Vec<_>, _) =
            std::mem::take(&mut self.consumers).into_iter().partition(|it| selects(it.session));
        self.consumers = kept;
        if !self.is_leaving {
            stop_serving(&taken);
        }
        taken
    }

    /// Counts deliveries that have left the outbox. With `returns_credit`, their bytes are owed to the queue.
    #[inline]
    pub(crate) fn count_encoded(
        &mut self,
        run: &Run,
        returns_credit: bool,
        account: &MemoryAccount,
    ) -> Option<&Consumer> {
        self.has_large_get |= run.is_large_get();
        let index = self.index(run.consumer?)?;
        let consumer = &mut self.consumers[index];
        let was_due = consumer.is_credit_due();
        consumer.owed += run.cost;
        if (consumer.is_held || !returns_credit) && consumer.owed >= u64::from(consumer.transfer_window / 2) {
            // On their way to another node, the deliveries are copied into a response, and that into a link's frame.
            consumer.overdraft.set(account, if returns_credit { consumer.owed } else { 2 * consumer.owed });
        }
        consumer.encoded = consumer.encoded.wrapping_add(run.count);
        consumer.counters.count_delivered(run.count.into());
        if returns_credit && !was_due && consumer.is_credit_due() {
            self.credit_due.push(consumer.id);
        }
        Some(consumer)
    }

    /// Begins or ends the time in which a consumer's bytes are not returned as credit.
    pub(crate) fn hold_output(&mut self, id: ConsumerId, hold: bool, account: &MemoryAccount) {
        let Some(consumer) = self.get_mut(id) else { return };
        consumer.is_held = hold;
        consumer.overdraft.set(account, if hold { consumer.owed } else { 0 });
        if consumer.is_credit_due() {
            self.credit_due.push(id);
        }
    }

    /// Returns the credit for sent bytes, in portions of at least half a window.
    #[inline]
    pub(crate) fn return_credit(&mut self, caller: &Caller, dispatcher: &dyn Dispatcher, now: Time) {
        if std::mem::take(&mut self.has_large_get) {
            dispatcher.report_read_gets(caller.id);
        }
        for id in self.credit_due.drain(..) {
            let index = self.consumers.binary_search_by_key(&id, |consumer| consumer.id).ok();
            let Some(consumer) = index.map(|at| &mut self.consumers[at]).filter(|it| it.is_credit_due())
            else {
                continue;
            };
            let bytes = std::mem::take(&mut consumer.owed);
            match consumer.cell.placement() {
                Placement::Local => consumer.return_credit(caller.services.queues(), bytes, now),
                Placement::Remote(owner) => dispatcher.grant(caller.id, owner, consumer.id, bytes),
            }
        }
    }

    /// Tells the nodes of the queues that the deliveries which owe credit take no memory any more.
    pub(crate) fn report_spilled(&mut self, caller: &Caller, dispatcher: &dyn Dispatcher) {
        if std::mem::take(&mut self.has_large_get) {
            dispatcher.report_read_gets(caller.id);
        }
        for consumer in self.consumers.iter().filter(|it| it.owed > 0 && !it.is_held) {
            if let Placement::Remote(owner) = consumer.cell.placement() {
                dispatcher.grant(caller.id, owner, consumer.id, 0);
            }
        }
    }

    /// Counts a request's settlements for their consumers, whichever node has the queues.
    #[inline]
    pub(crate) fn count_settlements(&mut self, request: &Request, now: Time) {
        match request {
            // The consumer has yet to settle these.
            Request::Settle { outcome: Outcome::TimedOut, .. } => {}
            Request::Settle { outcome, deliveries } => self.count_settled(*outcome, deliveries, now),
            Request::Commit { settlements } => {
                settlements
                    .iter()
                    .for_each(|(outcome, deliveries)| self.count_settled(*outcome, deliveries, now));
            }
            Request::Modify { deliveries, failed, .. } => {
                self.count_settled(Outcome::requeued(*failed), deliveries, now)
            }
            Request::SetCredit { consumer, .. } => {
                self.get_mut(*consumer).into_iter().for_each(|it| it.has_credit_limit = true)
            }
            Request::Get { .. } => self.sources = self.sources.saturating_add(1),
            _ => {}
        }
    }

    fn count_settled(&self, outcome: Outcome, deliveries: &[Unsettled], now: Time) {
        if let (1, [only]) = (self.sources, &self.consumers[..]) {
            return only.counters.count_settled(outcome, deliveries.len() as u64, now);
        }
        for batch in deliveries.chunk_by(|left, right| left.consumer == right.consumer) {
            if let Some(consumer) = batch[0].consumer.and_then(|id| self.get(id)) {
                consumer.counters.count_settled(outcome, batch.len() as u64, now);
            }
        }
    }

    /// The queue of a delivery, if it still exists.
    pub(crate) fn queue_of(&self, queues: &QueueRegistry, delivery: &Unsettled) -> Option<Arc<QueueCell>> {
        match delivery.consumer.and_then(|id| self.get(id)) {
            Some(consumer) if consumer.cell.id() == delivery.queue => Some(Arc::clone(&consumer.cell)),
            _ => queues.get(delivery.queue),
        }
    }

    /// The deliveries as their queue identifies them.
    pub(crate) fn with_slots(&self, deliveries: &[Unsettled]) -> Vec<Delivered> {
        let mut last: (Option<ConsumerId>, Option<Slot>) = (None, None);
        let with_slot = |delivery: &Unsettled| {
            if delivery.consumer != last.0 {
                last = (delivery.consumer, delivery.consumer.and_then(|id| self.get(id)).map(|it| it.slot));
            }
            (delivery.sequence, last.1)
        };
        deliveries.iter().map(with_slot).collect()
    }

    /// Describes the consumers for operators. If `session` is given, it replaces their session numbers.
    pub(crate) fn describe(&self, session: Option<u16>) -> impl Iterator<Item = ConsumerDescription> + '_ {
        self.consumers.iter().filter(|consumer| !consumer.cancelled).map(move |consumer| {
            ConsumerDescription {
                session: session.unwrap_or(consumer.session.0),
                vhost: Arc::clone(consumer.cell.host.name()),
                queue: Arc::clone(&consumer.cell.name),
                settings: Arc::clone(&consumer.settings),
                counters: Arc::clone(&consumer.counters),
                cell: Arc::clone(&consumer.cell),
                slot: consumer.slot,
            }
        })
    }
}
