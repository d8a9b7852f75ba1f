//! The outbox of a connection: its pending deliveries and events, in insertion order.
//!
//! Queues add whole batches while they are locked. The outbox's lock is a leaf lock that is held only for a
//! swap. The connection's task takes all entries at once by swapping with an empty [`TakenEvents`], and
//! iterates over them. A caller that adds to an empty outbox receives a waker, which it must call with no
//! lock held.

use crate::runtime::{Charge, MemoryAccount};
use fairlead_journal::Position;
use fairlead_kernel::ConsumerId;
use fairlead_kernel::effect::{DeliveryBatch, DeliveryCursor, Run};
use fairlead_kernel::session::{Delivery, Event};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};

/// Bytes of memory that emptied contents keep for the next exchange: two consumers' transfer windows and some
/// more. With less, a busy connection would free and allocate memory at every exchange. An idle one keeps
/// none.
const KEEP: usize = 640 * 1024;

/// Events and deliveries that wait for a connection.
#[derive(Debug, Default)]
pub struct Outbox {
    /// Rank: leaf.
    inner: Mutex<Inner>,
    /// Whether `inner` holds anything. It spares the reader the lock.
    filled: AtomicBool,
    /// Whether `inner` holds an urgent event. It spares the reader the lock.
    urgent: AtomicBool,
    /// Whether the connection's wait for its cluster is over.
    nudged: AtomicBool,
    /// Whether `inner` holds a remote alarm. It spares the reader the lock.
    has_remote_alarm: AtomicBool,
    /// Events that wait for the disk, with their journal positions in ascending order. Rank: leaf.
    held: Mutex<VecDeque<(Position, Event)>>,
    /// Counts the deliveries until they are encoded.
    account: MemoryAccount,
    /// The id of its connection.
    pub(crate) connection: u64,
}

#[derive(Debug, Default)]
struct Inner {
    closed: bool,
    waker: Option<Waker>,
    /// The event that does not wait until the peer reads.
    urgent: Option<Box<Event>>,
    /// The waker of a task that only an urgent event may wake.
    urgent_waker: Option<Waker>,
    /// Describes the alarm of another node that blocks the connection.
    remote_alarm: Option<Arc<str>>,
    contents: Contents,
}

#[derive(Debug, Default)]
struct Contents {
    deliveries: DeliveryBatch,
    /// Events, each with the number of deliveries that go before it.
    events: VecDeque<(usize, Event)>,
    /// What the deliveries cost, in bytes.
    cost: u64,
    charge: Charge,
}

impl Contents {
    fn is_empty(&self) -> bool {
        self.deliveries.is_empty() && self.events.is_empty()
    }

    fn for_each_delivery(&self, mut from: DeliveryCursor, each: &mut impl FnMut(&Delivery<'_>)) {
        while let Some(delivery) = self.deliveries.next(&mut from) {
            each(&delivery);
        }
    }
}

/// The connection has gone. What was to be put in stays with the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Closed;

impl Outbox {
    pub(crate) fn new(account: MemoryAccount, connection: u64) -> Outbox {
        Outbox { account, connection, ..Outbox::default() }
    }

    pub(crate) fn account(&self) -> &MemoryAccount {
        &self.account
    }

    /// Put deliveries in; all of `batch` is taken. Call the returned waker once no queue is locked.
    pub(crate) fn deliver(&self, batch: &mut DeliveryBatch) -> Result<Option<Waker>, Closed> {
        self.put(|contents| {
            contents.cost += batch.runs().iter().map(|run| run.cost).sum::<u64>();
            contents.charge.set(&self.account, contents.cost);
            contents.deliveries.append(batch);
        })
    }

    /// Put an event behind all that is there.
    pub(crate) fn send(&self, event: Event) -> Result<Option<Waker>, Closed> {
        self.put(|contents| contents.events.push_back((contents.deliveries.len(), event)))
    }

    /// Adds an event after all others, and wakes the reader. No queue may be locked.
    pub(crate) fn send_and_wake(&self, event: Event) {
        if let Ok(Some(waker)) = self.send(event) {
            waker.wake();
        }
    }

    /// Like [`Outbox::send`], for several events.
    pub(crate) fn send_all(&self, events: impl Iterator<Item = Event>) -> Result<Option<Waker>, Closed> {
        self.put(|contents| contents.events.extend(events.map(|event| (contents.deliveries.len(), event))))
    }

    /// Holds an event until the record at `position` is on disk. Returns true if no other event is held.
    pub(crate) fn hold(&self, position: Position, event: Event) -> bool {
        let mut held = self.held.lock();
        // Events keep their order, even if a later one waits for an older record.
        let position = held.back().map_or(position, |(last, _)| position.max(*last));
        held.push_back((position, event));
        held.len() == 1
    }

    /// Sends the held events whose records are before `durable`. Returns whether others are still held.
    pub(crate) fn release_before(&self, durable: Position) -> bool {
        let mut held = self.held.lock();
        let count = held.partition_point(|(position, _)| *position < durable);
        let ready: Vec<Event> = held.drain(..count).map(|(_, event)| event).collect();
        let has_more = !held.is_empty();
        if !has_more {
            held.shrink_to(0);
        }
        drop(held);
        let mut waker = None;
        for event in ready {
            // A closed connection needs no event.
            waker = self.send(event).ok().flatten().or(waker);
        }
        waker.into_iter().for_each(Waker::wake);
        has_more
    }

    /// The number of deliveries that wait.
    pub(crate) fn deliveries(&self) -> usize {
        self.inner.lock().contents.deliveries.len()
    }

    /// Put an event behind that many deliveries. Only the connection's own task may call this.
    pub(crate) fn send_behind(&self, deliveries: usize, event: Event) {
        // A closed outbox needs no event.
        let _ = self.put(|Contents { events, .. }| {
            events.insert(events.partition_point(|(before, _)| *before <= deliveries), (deliveries, event));
        });
    }

    /// Count as filled until [`Outbox::take_nudge`], and wake the reader.
    pub(crate) fn nudge(&self) {
        self.nudged.store(true, Ordering::Release);
        self.wake_reader();
    }

    #[inline]
    pub(crate) fn take_nudge(&self) -> bool {
        self.nudged.load(Ordering::Relaxed) && self.nudged.swap(false, Ordering::AcqRel)
    }

    /// Records that another node's alarm blocks the connection, or no longer does, and wakes the reader.
    pub(crate) fn set_remote_alarm(&self, reason: Option<Arc<str>>) {
        let mut inner = self.inner.lock();
        self.has_remote_alarm.store(reason.is_some(), Ordering::Release);
        inner.remote_alarm = reason;
        drop(inner);
        self.nudge();
    }

    #[inline]
    pub(crate) fn remote_alarm(&self) -> Option<Arc<str>> {
        if self.has_remote_alarm.load(Ordering::Acquire) {
            self.inner.lock().remote_alarm.clone()
        } else {
            None
        }
    }

    /// Put an event in front of all that is there, and wake the reader.
    pub(crate) fn send_first(&self, event: Event) {
        if let Ok(Some(waker)) = self.put(|contents| contents.events.push_front((0, event))) {
            waker.wake();
        }
    }

    /// Put in an event that must not wait behind anything, not even output that the peer does not read, and
    /// wake the reader. It replaces an urgent event that nobody has taken yet.
    pub(crate) fn send_urgently(&self, event: Event) {
        let mut inner = self.inner.lock();
        if inner.closed {
            return;
        }
        inner.urgent = Some(Box::new(event));
        self.urgent.store(true, Ordering::Release);
        let wakers = [inner.waker.take(), inner.urgent_waker.take()];
        drop(inner);
        wakers.into_iter().flatten().for_each(Waker::wake);
    }

    /// The urgent event, if there is one.
    pub(crate) fn take_urgent(&self) -> Option<Event> {
        if !self.urgent.load(Ordering::Acquire) {
            return None;
        }
        let mut inner = self.inner.lock();
        self.urgent.store(false, Ordering::Release);
        inner.urgent.take().map(|event| *event)
    }

    fn put(&self, put: impl FnOnce(&mut Contents)) -> Result<Option<Waker>, Closed> {
        let mut inner = self.inner.lock();
        if inner.closed {
            return Err(Closed);
        }
        put(&mut inner.contents);
        self.filled.store(true, Ordering::Release);
        Ok(inner.waker.take())
    }

    /// Wake the reader although there is nothing to take, because something may be due.
    pub(crate) fn wake_reader(&self) {
        let waker = self.inner.lock().waker.take();
        waker.into_iter().for_each(Waker::wake);
    }

    /// Refuse all that comes from now on.
    pub(crate) fn close(&self) {
        self.inner.lock().closed = true;
    }

    /// Whether there is something to take.
    #[must_use]
    pub fn is_filled(&self) -> bool {
        self.filled.load(Ordering::Acquire) || self.nudged.load(Ordering::Acquire)
    }

    /// Exchange the contents for empty ones. Returns false if there are none. Only the connection's own
    /// task may call this.
    pub fn take(&self, taken_events: &mut TakenEvents) -> bool {
        debug_assert!(taken_events.is_empty());
        if !self.is_filled() {
            return false;
        }
        taken_events.reset(KEEP);
        let mut inner = self.inner.lock();
        std::mem::swap(&mut inner.contents, &mut taken_events.contents);
        self.filled.store(false, Ordering::Release);
        !taken_events.contents.is_empty()
    }

    /// Ready when there is something to take, urgent or not. Otherwise the task is woken when there is.
    pub fn poll_filled(&self, context: &mut Context<'_>) -> Poll<()> {
        let ready = || self.is_filled() || self.urgent.load(Ordering::Acquire);
        self.poll(context, ready, |inner| &mut inner.waker)
    }

    /// Ready when there is an urgent event. Otherwise the task is woken when there is.
    pub(crate) fn poll_urgent(&self, context: &mut Context<'_>) -> Poll<()> {
        self.poll(context, || self.urgent.load(Ordering::Acquire), |inner| &mut inner.urgent_waker)
    }

    fn poll(
        &self,
        context: &mut Context<'_>,
        ready: impl Fn() -> bool,
        waker: fn(&mut Inner) -> &mut Option<Waker>,
    ) -> Poll<()> {
        if ready() {
            return Poll::Ready(());
        }
        let mut inner = self.inner.lock();
        // It may have been filled between the first check and the lock.
        if ready() {
            return Poll::Ready(());
        }
        match waker(&mut inner) {
            Some(waker) => waker.clone_from(context.waker()),
            none => *none = Some(context.waker().clone()),
        }
        Poll::Pending
    }

    /// Show `each` the deliveries that wait.
    pub(crate) fn for_each_delivery(&self, each: &mut impl FnMut(&Delivery<'_>)) {
        self.inner.lock().contents.for_each_delivery(DeliveryCursor::default(), each);
    }

    /// Give up buffers of earlier exchanges, if nothing is in them.
    pub(crate) fn shrink(&self) {
        let mut inner = self.inner.lock();
        if inner.contents.is_empty() {
            inner.contents = Contents::default();
        }
    }
}

/// Events and deliveries taken out of an outbox, while their connection walks them.
#[derive(Debug, Default)]
pub struct TakenEvents {
    contents: Contents,
    cursor: DeliveryCursor,
    walked: usize,
    /// How far the window's credit has been given back.
    credited: DeliveryCursor,
}

impl TakenEvents {
    /// Whether everything has been walked.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.contents.events.is_empty() && self.contents.deliveries.is_walked(&self.cursor)
    }

    /// The next event, if it comes before the next delivery.
    pub fn next_event(&mut self) -> Option<Event> {
        match self.contents.events.front() {
            Some((before, _)) if *before <= self.walked => {
                self.contents.events.pop_front().map(|(_, event)| event)
            }
            _ => None,
        }
    }

    /// The number of deliveries before the next event.
    #[inline]
    fn before_event(&self) -> usize {
        self.contents.events.front().map_or(usize::MAX, |(before, _)| before.saturating_sub(self.walked))
    }

    /// Walk the deliveries before the next event, run by run, until `each` breaks off. Deliveries to
    /// consumers that are not `known` are skipped. The answer to a Get has no consumer and is never skipped.
    #[inline]
    pub(crate) fn walk<'a>(
        &'a mut self,
        known: impl Fn(ConsumerId) -> bool,
        mut each: impl FnMut(&Delivery<'a>) -> ControlFlow<()>,
    ) {
        let mut left = self.before_event();
        let TakenEvents { contents, cursor, walked, .. } = self;
        let deliveries = &contents.deliveries;
        let mut flow = ControlFlow::Continue(());
        while left > 0 && flow.is_continue() && deliveries.enter_run(cursor) {
            let consumer = deliveries.runs()[cursor.run].consumer;
            let count = if consumer.is_none_or(&known) {
                deliveries.walk_run(cursor, left, |delivery| {
                    flow = each(delivery);
                    flow
                })
            } else {
                deliveries.walk_run(cursor, left, |_| ControlFlow::Continue(()))
            };
            *walked += count;
            left -= count;
        }
    }

    /// The run of the next delivery, unless an event comes first.
    pub(crate) fn next_run(&mut self) -> Option<Run> {
        let deliveries = &self.contents.deliveries;
        (self.before_event() > 0 && deliveries.enter_run(&mut self.cursor))
            .then(|| deliveries.runs()[self.cursor.run])
    }

    /// Walk that run up to the next event. Returns the part that was walked.
    pub(crate) fn walk_run<'a>(&'a mut self, run: Run, mut each: impl FnMut(&Delivery<'a>)) -> Run {
        let (most, cost) = (self.before_event(), self.cursor.cost);
        let count = self.contents.deliveries.walk_run(&mut self.cursor, most, |delivery| {
            each(delivery);
            ControlFlow::Continue(())
        });
        self.walked += count;
        Run { count: count as u32, cost: self.cursor.cost - cost, ..run }
    }

    /// Pass on what has been walked since the last call, as runs.
    pub(crate) fn walked_runs(&mut self, account: &MemoryAccount, mut each: impl FnMut(Run)) {
        let runs = self.contents.deliveries.runs();
        for (index, run) in runs.iter().enumerate().take(self.cursor.run + 1).skip(self.credited.run) {
            let (count, cost) = if index < self.cursor.run {
                (run.count, run.cost)
            } else {
                (self.cursor.taken, self.cursor.cost)
            };
            let (before, cost_before) =
                if index == self.credited.run { (self.credited.taken, self.credited.cost) } else { (0, 0) };
            if count > before {
                each(Run { count: count - before, cost: cost - cost_before, ..*run });
            }
        }
        let Contents { deliveries, cost, charge, .. } = &mut self.contents;
        if deliveries.is_walked(&self.cursor) {
            // The settlements may arrive before the next batch does, and their queue can reuse only unshared chunks.
            deliveries.release_chunks();
            charge.clear();
        } else {
            // With their credit, other nodes send more, however long the rest of this batch takes.
            *cost -= deliveries.release_messages(&self.credited, &self.cursor);
            charge.set(account, *cost);
        }
        self.credited = self.cursor;
    }

    /// Show `each` the deliveries that have not been walked.
    pub(crate) fn for_each_delivery(&self, each: &mut impl FnMut(&Delivery<'_>)) {
        self.contents.for_each_delivery(self.cursor, each);
    }

    /// Give up all memory, if nothing is in it.
    pub(crate) fn shrink(&mut self) {
        if self.is_empty() {
            self.reset(0);
        }
    }

    fn reset(&mut self, keep: usize) {
        self.contents.deliveries.clear(keep);
        self.contents.charge.clear();
        self.contents.cost = 0;
        self.contents.events.clear();
        self.contents.events.shrink_to(keep / size_of::<Event>());
        self.cursor = DeliveryCursor::default();
        self.credited = DeliveryCursor::default();
        self.walked = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use fairlead_kernel::message::{Body, Message};
    use fairlead_kernel::session::CloseReason;
    use fairlead_kernel::{MessageView, QueueId, SessionId};
    use std::sync::atomic::AtomicUsize;

    #[derive(Default)]
    struct Count(AtomicUsize);

    impl std::task::Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn a_large_message_is_freed_before_the_rest_of_its_batch_is_sent() {
        let (outbox, mut taken, mut batch) =
            (Outbox::default(), TakenEvents::default(), DeliveryBatch::default());
        let message = MessageView { body: Body::Slice(&vec![0; 1 << 20]), ..MessageView::EMPTY }.to_shared();
        let run = Run {
            queue: QueueId(1),
            slot: None,
            session: SessionId(1),
            consumer: None,
            acknowledge: false,
            tell_delivery_count: false,
            remaining: 0,
            count: 0,
            cost: 0,
        };
        batch.begin(run);
        for _ in 0..3 {
            batch.push_remote(&Delivery { message: Message::view(&message), ..run.delivery() }, 1 << 20);
        }
        outbox.deliver(&mut batch).unwrap();
        assert!(outbox.take(&mut taken));
        for left in [2, 1, 0] {
            taken.walk(|_| true, |_| ControlFlow::Break(()));
            taken.walked_runs(outbox.account(), |run| assert_eq!(run.count, 1));
            assert_eq!(
                (Arc::strong_count(&message) as u64 - 1, outbox.account().bytes()),
                (left, left << 20)
            );
        }
    }

    #[test]
    fn only_something_urgent_wakes_a_task_that_cannot_take_more() {
        let outbox = Outbox::default();
        let woken = Arc::new(Count::default());
        let waker = Waker::from(Arc::clone(&woken));
        let mut context = Context::from_waker(&waker);
        outbox.send_first(Event::Unblocked);
        assert_eq!(outbox.poll_filled(&mut context), Poll::Ready(()));
        assert_eq!(outbox.poll_urgent(&mut context), Poll::Pending);
        assert_eq!(outbox.send(Event::Unblocked).map(|waker| waker.is_some()), Ok(false));
        let close = Event::Close { reason: CloseReason::Shutdown };
        outbox.send_urgently(close.clone());
        assert_eq!(woken.0.load(Ordering::Relaxed), 1);
        assert_eq!(outbox.poll_urgent(&mut context), Poll::Ready(()));
        assert_eq!((outbox.take_urgent(), outbox.take_urgent()), (Some(close.clone()), None));

        let mut taken_events = TakenEvents::default();
        assert!(outbox.take(&mut taken_events));
        assert_eq!(outbox.poll_filled(&mut context), Poll::Pending);
        outbox.send_urgently(close);
        assert_eq!(woken.0.load(Ordering::Relaxed), 2, "an idle task hears of it too");
        assert_eq!(outbox.poll_filled(&mut context), Poll::Ready(()));
    }
}
