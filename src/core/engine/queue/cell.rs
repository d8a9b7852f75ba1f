//! A queue as shared between tasks: the kernel's queue behind a briefly held lock, its consumers' outboxes,
//! and statistics that are read without the lock.
//!
//! [`QueueCell::enter`] locks the queue, runs one step, and puts the deliveries into outboxes. If a
//! consumer's connection has closed, the consumer is detached and its deliveries go to the next consumer. The
//! call also claims the pump for new letters, and publishes statistics. It then unlocks the queue, wakes the
//! connections, and records the remaining work in the [`Scratch`].

use super::Queues;
use crate::model::group_of;
use crate::queue::consumers::session_window::SessionWindows;
use crate::queue::delayed_confirms::{DelayedConfirms, WAITING_MOST, release_confirms};
use crate::queue::effects::note_effects;
use crate::queue::figures::Figures;
use crate::queue::memory::delivery_budget::{UNSETTLED_GROUP, add_reserve, has_reserve};
use crate::queue::memory::eviction::{Evictability, Stage};
use crate::queue::outbound::PumpState;
use crate::queue::placement::{Owner, Placement};
use crate::queue::scratch::{KEEP, Scratch};
use crate::runtime::counters::Counter;
use crate::runtime::outbox::Outbox;
use crate::runtime::{Charge, Deadline, Runtime};
use crate::store::Log;
use crate::topology::VirtualHost;
use fairlead_journal::Space;
use fairlead_kernel::command::Command;
use fairlead_kernel::effect::{Attached, DeliveryBatch, DeliveryCursor, Effects, Slot};
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::queue::lists::reserve_sparingly;
use fairlead_kernel::queue::{Queue, Turn};
use fairlead_kernel::session::{Event, Outcome, Reply};
use fairlead_kernel::settings::{QueueKind, QueueSettings};
use fairlead_kernel::topology::QueueUse;
use fairlead_kernel::{ConnectionId, QueueId, Refusal, Sequence, SessionId, Time};
use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The bytes of a deduplication id, with its part of the unused capacity.
const ID_BYTES: u64 = 64;

/// A consumer's slot, and the outbox for its deliveries.
type Link = (Slot, Arc<Outbox>);

/// A queue behind its lock, with its log and published figures.
#[derive(Debug)]
pub(crate) struct QueueCell {
    id: QueueId,
    pub(crate) name: Arc<str>,
    pub(crate) host: Arc<VirtualHost>,
    placement: Placement,
    /// See [`has_reserve`].
    has_reserve: bool,
    /// Rank: queue. Leaves may be locked under this lock. Only proxies share it; see [`ProxyQueue`].
    inner: Arc<Mutex<Inner>>,
    pub(crate) figures: Figures,
    pub(crate) deadline: Deadline,
    /// The session that owns the queue. Rank: leaf.
    owner: Mutex<Option<(ConnectionId, SessionId)>>,
}

#[derive(Debug)]
struct Inner {
    queue: Queue,
    /// The consumers' outboxes, by slot.
    links: Vec<Option<Link>>,
    windows: SessionWindows,
    pump: PumpState,
    /// Confirms that wait until the queue has room. Mostly there are none.
    waiting: Vec<Arc<DelayedConfirms>>,
    /// Bytes that the broker has counted for this queue.
    memory: i64,
    /// The unsettled deliveries and the letters that the broker has counted for this queue.
    unsettled: u64,
    /// The queue's deduplication ids in the account of all queues.
    ids: Charge,
    /// The same for its outbound list.
    letters: Charge,
    evictability: Evictability,
    /// A number that grows with each message that the queue takes, as of the start of the present step.
    intake: u64,
    log: Log,
}

/// The deleted queue that stands behind all proxies. One for each would take 1 KB per queue on every node.
pub(super) struct ProxyQueue(Arc<Mutex<Inner>>);

impl ProxyQueue {
    pub(super) fn new(readers: HeadReaders) -> ProxyQueue {
        ProxyQueue(Arc::new(Mutex::new(Inner::deleted(QueueId(0), readers))))
    }
}

/// A queue locked for one step.
pub(crate) struct LockedQueue<'a> {
    pub(crate) queue: &'a mut Queue,
    pub(crate) turn: Turn<'a, Log, SessionWindows>,
    links: &'a mut Vec<Option<Link>>,
    pub(super) evictability: &'a mut Evictability,
}

impl LockedQueue<'_> {
    /// Send the deliveries of the consumer in that slot to `outbox`.
    pub(crate) fn link(&mut self, slot: Slot, outbox: &Arc<Outbox>) {
        if self.links.len() <= slot.index() {
            reserve_sparingly(self.links);
            self.links.resize_with(slot.index() + 1, || None);
        }
        self.links[slot.index()] = Some((slot, Arc::clone(outbox)));
    }

    /// Forget the outbox of a consumer that has gone.
    pub(crate) fn unlink(&mut self, slot: Slot) {
        if let Some(link) = self.links.get_mut(slot.index()) {
            // A later consumer may have the slot by now.
            link.take_if(|(holder, _)| *holder == slot);
        }
        // Only the end of the list is cut. So when many consumers go one after the other, the list is not
        // searched for each.
        while let Some(None) = self.links.last() {
            self.links.pop();
        }
        if self.links.is_empty() {
            *self.links = Vec::new();
        }
    }

    /// The outboxes of all consumers.
    pub(crate) fn outboxes(&self) -> Vec<Arc<Outbox>> {
        self.links.iter().flatten().map(|(_, outbox)| Arc::clone(outbox)).collect()
    }
}

impl QueueCell {
    /// Create the cell of a queue in that virtual host. Its commands go into `log`.
    pub(crate) fn new(queue: Queue, log: Log, host: Arc<VirtualHost>) -> QueueCell {
        let (id, name) = (queue.id(), Arc::clone(queue.name()));
        let figures = Figures::default();
        // Figures of a recovered queue are published before anybody uses it.
        figures.publish(&queue, 0);
        figures.note_recovered(&queue);
        QueueCell {
            id,
            host,
            placement: Placement::Local,
            has_reserve: has_reserve(&name),
            inner: Arc::new(Mutex::new(Inner::new(queue, log))),
            name,
            figures,
            deadline: Deadline::default(),
            owner: Mutex::default(),
        }
    }

    /// Create the proxy of a queue on another node. It answers every step as a deleted queue does.
    pub(crate) fn proxy(
        queues: &Queues,
        (id, name): (QueueId, Arc<str>),
        host: &Arc<VirtualHost>,
        owner: Owner,
    ) -> Arc<QueueCell> {
        Arc::new(QueueCell {
            id,
            name,
            host: Arc::clone(host),
            placement: Placement::Remote(owner),
            has_reserve: false,
            inner: Arc::clone(&queues.proxy_queue.0),
            figures: Figures::of_empty_queue(),
            deadline: Deadline::default(),
            owner: Mutex::default(),
        })
    }

    pub(crate) fn id(&self) -> QueueId {
        self.id
    }

    #[inline]
    pub(crate) fn placement(&self) -> Placement {
        self.placement
    }

    #[inline]
    pub(crate) fn is_local(&self) -> bool {
        matches!(self.placement, Placement::Local)
    }

    pub(crate) fn is_stream(&self) -> bool {
        self.host.topology().queue(&self.name).is_some_and(|it| it.settings().kind == QueueKind::Stream)
    }

    /// See [`QueueRecord::check_use`](fairlead_kernel::topology::QueueRecord::check_use).
    pub(crate) fn check_use(&self, wanted: QueueUse) -> Result<(), Refusal> {
        self.host.topology().queue(&self.name).map_or(Ok(()), |record| record.check_use(wanted))
    }

    /// Takes the queue and its log out of the cell. Whoever still has the cell finds a deleted queue.
    pub(crate) fn surrender(&self, queues: &Queues) -> (Queue, Log) {
        let gone = Inner::deleted(self.id, *queues.runtime.readers());
        let Inner { queue, log, memory, unsettled, .. } = std::mem::replace(&mut *self.inner.lock(), gone);
        queues.runtime.memory_changed(-memory);
        queues.delivery_budget.replace_unsettled(unsettled, 0);
        self.count_delayed_memory(queues, 0);
        queues.runtime.janitor().remove(self.id, &self.deadline);
        (queue, log)
    }

    /// Take one step on the queue, with all that has to be done before the next.
    pub(crate) fn enter<R>(
        self: &Arc<Self>,
        queues: &Queues,
        scratch: &mut Scratch,
        now: Time,
        step: impl FnOnce(&mut LockedQueue<'_>) -> R,
    ) -> R {
        let mut guard = self.begin_step(queues, scratch);
        let result = step(&mut guard.entered(&mut scratch.effects, now));
        self.finish_step(guard, queues, scratch, now);
        result
    }

    // This and `finish_step` are separate from `enter`, which is compiled again for each of its many callers.
    fn begin_step(&self, queues: &Queues, scratch: &mut Scratch) -> MutexGuard<'_, Inner> {
        scratch.effects.clear(KEEP);
        let mut guard = self.inner.lock();
        let inner = &mut *guard;
        inner.log.before_step(&mut inner.queue, queues.runtime.memory());
        if inner.log.has_store() {
            inner.intake = inner.intake_now();
            scratch.effects.allowance =
                queues.delivery_budget.allowance(&queues.runtime, inner.unsettled, inner.queue.letters());
            if self.has_reserve {
                add_reserve(&mut scratch.effects.allowance, queues.runtime.memory());
            }
        } else if inner.queue.limits().dead_letter_exchange.is_some() {
            // Without a journal, every message is in memory anyway, but a letter takes several times as much as a small one.
            scratch.effects.allowance.max_letters = queues.runtime.memory().max_unsettled();
        }
        inner.queue.set_delay_admission(queues.runtime.memory().delay_admission());
        guard
    }

    fn finish_step(
        self: &Arc<Self>,
        mut guard: MutexGuard<'_, Inner>,
        queues: &Queues,
        scratch: &mut Scratch,
        now: Time,
    ) {
        let inner = &mut *guard;
        let delivered = inner.deliver(scratch, now);
        if inner.queue.letters_due().is_some_and(|due| inner.pump.claim(due)) {
            scratch.dead_letter_queues.push(Arc::clone(self));
        }
        let has_taken = inner.log.has_store() && inner.intake_now() > inner.intake;
        if inner.queue.contents().delayed_memory() > 0 {
            self.spill_delayed_if_short(inner, queues);
        }
        inner.log.after_step(&mut inner.queue);
        let memory = inner.memory_now();
        let grown = memory - std::mem::replace(&mut inner.memory, memory);
        if inner.log.has_store() {
            let unsettled = if inner.queue.is_gone() {
                0
            } else {
                inner.queue.unsettled().messages + inner.queue.letters()
            };
            let unsettled = unsettled - unsettled % UNSETTLED_GROUP;
            queues
                .delivery_budget
                .replace_unsettled(std::mem::replace(&mut inner.unsettled, unsettled), unsettled);
            inner.ids.set(queues.runtime.memory().ids(), inner.queue.deduplication().known_ids() * ID_BYTES);
            inner.letters.set(queues.runtime.memory().letters(), inner.queue.letters_memory() as u64);
            if inner.evictability.note_memory(memory) {
                queues.evictor.add(Stage::Evict, self);
            }
        }
        let redelivered = if self.is_local() { self.figures.publish(&inner.queue, memory) } else { 0 };
        self.count_delayed_memory(
            queues,
            if inner.queue.is_gone() { 0 } else { inner.queue.contents().delayed_memory() },
        );
        let waiting = inner.take_delayed_confirms();
        drop(guard);
        queues.note_step(now);
        if redelivered > 0 {
            queues.runtime.counters().add(Counter::Redelivered, redelivered);
        }
        queues.runtime.memory_changed(grown);
        queues.runtime.note_intake(delivered);
        scratch.wake();
        note_effects(self, queues, scratch, now);
        if !waiting.is_empty() {
            release_confirms(queues, waiting);
        }
        // A replica's messages were written with their entries, and its thread must not wait.
        if has_taken && group_of(self.id).is_none() {
            queues.keep_pace_with_disk();
        }
        if grown > 0 {
            queues.free_memory_if_short();
        }
    }

    #[inline(never)]
    fn spill_delayed_if_short(&self, inner: &mut Inner, queues: &Queues) {
        let memory = queues.runtime.memory();
        self.count_delayed_memory(queues, inner.queue.contents().delayed_memory());
        let Some(store) = queues.store.as_ref().filter(|_| memory.are_delays_short()) else { return };
        if store.space() == Space::Enough
            && queues.runtime.settings().spill_transient
            && !inner.queue.is_gone()
        {
            inner.log.spill_delayed(store, &mut inner.queue);
        }
        inner.log.before_step(&mut inner.queue, memory);
    }

    /// Lets `free` reduce the memory of the queue between two steps.
    pub(super) fn shrink(
        &self,
        runtime: &Runtime,
        free: impl FnOnce(&mut Queue, &mut Log, &mut Evictability),
    ) {
        let inner = &mut *self.inner.lock();
        if !inner.queue.is_gone() {
            free(&mut inner.queue, &mut inner.log, &mut inner.evictability);
            let memory = inner.memory_now();
            runtime.memory_changed(memory - std::mem::replace(&mut inner.memory, memory));
            self.figures.publish_memory(memory);
        }
    }

    #[inline]
    fn count_delayed_memory(&self, queues: &Queues, bytes: usize) {
        if bytes > 0 || self.figures.has_rare() {
            let before = self.figures.rare_for_update().delayed_memory.swap(bytes as u64, Ordering::Relaxed);
            if before != bytes as u64 {
                queues.runtime.memory().delays().change((bytes as u64).wrapping_sub(before).cast_signed());
            }
        }
    }

    /// Whether a session owns the queue.
    pub(crate) fn is_owned(&self) -> bool {
        self.owner.lock().is_some()
    }

    /// Whether another session owns the queue.
    pub(crate) fn is_owned_by_other(&self, session: (ConnectionId, SessionId)) -> bool {
        self.owner.lock().is_some_and(|owner| owner != session)
    }

    /// Make a session the owner. Returns false if another session owns the queue.
    pub(crate) fn own(&self, session: (ConnectionId, SessionId)) -> bool {
        *self.owner.lock().get_or_insert(session) == session
    }

    /// Take the queue from its owner.
    pub(crate) fn disown(&self) {
        *self.owner.lock() = None;
    }

    /// Have confirms wait at this queue. Returns false if it has room by now, or if too many wait.
    pub(crate) fn delay_confirms(&self, waiting: &Arc<DelayedConfirms>) -> bool {
        let mut inner = self.inner.lock();
        let Inner { queue, waiting: all, .. } = &mut *inner;
        if all.len() == WAITING_MOST {
            all.retain(|waiting| !waiting.is_abandoned());
        }
        let waits = queue.is_stopped() && all.len() < WAITING_MOST;
        if waits {
            all.push(Arc::clone(waiting));
        }
        waits
    }

    /// Call this after local queues have received messages that this queue is about to drop.
    pub(crate) fn wait_for_local_targets(&self) {
        if group_of(self.id).is_some() {
            self.with_log(|_, log| log.wait_for_local_records());
        }
    }

    /// Access the queue and its log between steps.
    pub(crate) fn with_log<R>(&self, look: impl FnOnce(&mut Queue, &mut Log) -> R) -> R {
        let mut inner = self.inner.lock();
        let Inner { queue, log, .. } = &mut *inner;
        look(queue, log)
    }

    /// Whether messages wait although there are consumers, as of the last step: no consumer can take more
    /// now.
    pub(crate) fn is_behind(&self) -> bool {
        let holds = |figure: &AtomicU64| figure.load(Ordering::Relaxed) > 0;
        holds(&self.figures.ready) && holds(&self.figures.consumers)
    }

    /// Whether the queue has consumers and no message for them, as of the last step.
    pub(crate) fn is_awaiting_messages(&self) -> bool {
        self.figures.consumers.load(Ordering::Relaxed) > 0 && !self.is_behind()
    }

    /// Accesses the state of the queue's pump, between steps.
    pub(super) fn with_pump<R>(&self, look: impl FnOnce(&mut PumpState, &Queue) -> R) -> R {
        let Inner { queue, pump, .. } = &mut *self.inner.lock();
        look(pump, queue)
    }
}

impl Inner {
    fn new(queue: Queue, log: Log) -> Inner {
        Inner {
            queue,
            links: Vec::new(),
            windows: SessionWindows::default(),
            pump: PumpState::default(),
            waiting: Vec::new(),
            memory: 0,
            unsettled: 0,
            ids: Charge::default(),
            letters: Charge::default(),
            intake: 0,
            evictability: Evictability::default(),
            log,
        }
    }

    fn deleted(id: QueueId, readers: HeadReaders) -> Inner {
        let settings = QueueSettings::default();
        let mut queue = Queue::new(id, Arc::default(), &settings, &settings.limits, readers, Time(0));
        queue.apply(&Command::Delete, &[]);
        Inner::new(queue, Log::Memory)
    }

    fn entered<'a>(&'a mut self, effects: &'a mut Effects, now: Time) -> LockedQueue<'a> {
        LockedQueue {
            queue: &mut self.queue,
            turn: Turn { now, log: &mut self.log, windows: &mut self.windows, effects },
            links: &mut self.links,
            evictability: &mut self.evictability,
        }
    }

    /// Puts deliveries into outboxes, and returns their bytes.
    fn deliver(&mut self, scratch: &mut Scratch, now: Time) -> u64 {
        let (Scratch { effects, wakers, undeliverable, .. }, mut bytes) = (scratch, 0);
        loop {
            let links = &self.links;
            effects.drain_deliveries(|slot, batch| {
                bytes += batch.runs().iter().map(|run| run.cost).sum::<u64>();
                match outbox_of(links, slot).map(|outbox| outbox.deliver(batch)) {
                    Some(Ok(waker)) => wakers.extend(waker),
                    _ => undeliverable.push(std::mem::take(batch)),
                }
            });
            for flushed in effects.flushed.drain(..) {
                wakers.extend(send_event(
                    links,
                    &flushed,
                    Event::Reply { session: flushed.session, result: Ok(Reply::Done) },
                ));
            }
            for drained in effects.drained.drain(..) {
                let event = Event::Drained { session: drained.session, consumer: drained.consumer };
                wakers.extend(send_event(links, &drained, event));
            }
            for gone in effects.cancelled.drain(..) {
                wakers.extend(send_event(
                    links,
                    &gone,
                    Event::ConsumerCancelled { session: gone.session, consumer: gone.consumer },
                ));
            }
            let Some(batch) = undeliverable.pop() else { break };
            self.return_undeliverable(&batch, effects, now);
        }
        if self.queue.is_gone() {
            self.links = Vec::new();
            self.windows = SessionWindows::default();
        }
        bytes
    }

    /// Take the waiting confirms, if the queue has room or has been deleted.
    #[inline]
    fn take_delayed_confirms(&mut self) -> Vec<Arc<DelayedConfirms>> {
        if self.waiting.is_empty() || self.queue.is_stopped() {
            return Vec::new();
        }
        std::mem::take(&mut self.waiting)
    }

    /// The parts of transactions are stored before their messages enter the queue.
    #[inline]
    fn intake_now(&self) -> u64 {
        self.queue.contents().entered_bytes() + self.log.stored_messages()
    }

    /// The memory that the queue takes. A deleted queue counts for nothing.
    fn memory_now(&self) -> i64 {
        if self.queue.is_gone() { 0 } else { self.queue.memory() as i64 }
    }

    /// Take deliveries back whose connection had gone before they could reach it.
    fn return_undeliverable(&mut self, batch: &DeliveryBatch, effects: &mut Effects, now: Time) {
        let mut entered = self.entered(effects, now);
        for slot in batch.runs().iter().filter_map(|run| run.slot) {
            entered.unlink(slot);
            let _ = entered.queue.detach(slot, &mut entered.turn);
        }
        let held = unsettled_of(batch);
        let released = Outcome::Released { delivered: false };
        // A queue that is gone has nothing to take back.
        let _ = entered.queue.settle(&held, released, &mut entered.turn);
    }
}

/// The deliveries of a batch that need settling, without their consumers.
fn unsettled_of(batch: &DeliveryBatch) -> Vec<(Sequence, Option<Slot>)> {
    let mut cursor = DeliveryCursor::default();
    std::iter::from_fn(|| batch.next(&mut cursor))
        .filter(|delivery| delivery.acknowledge)
        .map(|delivery| (delivery.sequence, None))
        .collect()
}

fn outbox_of(links: &[Option<Link>], slot: Slot) -> Option<&Outbox> {
    let (holder, outbox) = links.get(slot.index())?.as_ref()?;
    (*holder == slot).then_some(outbox)
}

/// Send an event to a consumer's connection, if it is there.
fn send_event(links: &[Option<Link>], consumer: &Attached, event: Event) -> Option<std::task::Waker> {
    outbox_of(links, consumer.slot)?.send(event).ok()?
}
