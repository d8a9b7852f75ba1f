//! Applies settlements. They are grouped by queue, each queue is locked once, and session windows are
//! reopened afterwards.

use crate::queue::{LockedQueue, QueueCell};
use crate::runtime::counters::Counter;
use crate::session::caller::Caller;
use crate::session::consume::subscriptions::Subscriptions;
use crate::session::table::SessionTable;
use crate::transaction::{FAILED, QueueSettlements, SettlementsByQueue};
use fairlead_kernel::queue::Modification;
use fairlead_kernel::session::{Outcome, Unsettled};
use fairlead_kernel::{ConsumerId, QueueId, SessionId, Time};
use std::sync::Arc;

/// Applies the settlements of one connection.
pub(crate) struct Settler<'a> {
    caller: &'a Caller,
    sessions: &'a mut SessionTable,
    subscriptions: &'a Subscriptions,
}

impl<'a> Settler<'a> {
    pub(crate) fn new(
        caller: &'a Caller,
        sessions: &'a mut SessionTable,
        subscriptions: &'a Subscriptions,
    ) -> Self {
        Settler { caller, sessions, subscriptions }
    }

    /// Settles deliveries of a session. Accepts become part of the session's branch, if it has one.
    pub(crate) fn settle(
        &mut self,
        session: SessionId,
        outcome: Outcome,
        mut deliveries: Vec<Unsettled>,
        now: Time,
    ) {
        if outcome == Outcome::TimedOut {
            return self.time_out(&mut deliveries, now);
        }
        let held = count_consumed(&deliveries);
        match self.sessions.branch_of(session).filter(|_| outcome == Outcome::Accepted) {
            None => self.settle_all(outcome, &mut deliveries, now),
            Some(branch) => self.for_each_queue(&mut deliveries, |queue, of_queue| {
                let delivered = self.subscriptions.with_slots(of_queue);
                if !self
                    .caller
                    .services
                    .coordinator()
                    .accept_in_branch(branch, session, &queue, delivered, now)
                {
                    self.settle_all(FAILED, &mut of_queue.to_vec(), now);
                }
            }),
        }
        self.return_window_places(session, held, now);
    }

    /// Settles deliveries of any sessions. The caller updates the session windows.
    pub(crate) fn settle_all(&self, outcome: Outcome, deliveries: &mut [Unsettled], now: Time) {
        self.caller.services.counters().add(Counter::for_outcome(outcome), deliveries.len() as u64);
        self.for_each_queue(deliveries, |cell, of_queue| self.settle_in(&cell, outcome, of_queue, now));
    }

    /// Removes messages that have reached the node of a client that does not acknowledge. They are not part of a
    /// transaction or of a session's window, and do not count as acknowledgements of clients.
    pub(crate) fn settle_received(&self, deliveries: &mut [Unsettled], now: Time) {
        self.for_each_queue(deliveries, |cell, of_queue| {
            self.settle_in(&cell, Outcome::Accepted, of_queue, now)
        });
    }

    #[inline]
    fn settle_in(&self, cell: &Arc<QueueCell>, outcome: Outcome, deliveries: &[Unsettled], now: Time) {
        let delivered = self.subscriptions.with_slots(deliveries);
        let count =
            |q: &LockedQueue<'_>| q.queue.seldom_counters().map_or(0, |it| it.ignored_acknowledgements);
        let ignored = self.caller.services.queues().step(cell, now, |q| {
            let before = count(q);
            q.queue.settle(&delivered, outcome, &mut q.turn).map(|()| count(q) - before)
        });
        // A deleted queue has nothing left to settle.
        if let Ok(ignored @ 1..) = ignored {
            let consumer = deliveries.iter().find(|it| it.is_revoked()).and_then(|it| it.consumer);
            let text = "late acknowledgement ignored: the message was delivered again, or has left the queue";
            self.warn(cell, consumer, ignored, text, now);
        }
    }

    /// Takes overdue deliveries back. They keep their places in the session's window until the client settles them.
    #[cold]
    fn time_out(&self, deliveries: &mut [Unsettled], now: Time) {
        let requeued = deliveries.iter().filter(|delivery| !delivery.is_revoked()).count();
        self.caller.services.counters().add(Counter::for_outcome(Outcome::TimedOut), requeued as u64);
        self.for_each_queue(deliveries, |cell, of_queue| {
            self.settle_in(&cell, Outcome::TimedOut, of_queue, now);
            for batch in of_queue.chunk_by(|left, right| left.consumer == right.consumer) {
                let text = "acknowledgement timed out; raise consumer-timeout, or lower the prefetch";
                self.warn(&cell, batch[0].consumer, batch.len() as u64, text, now);
            }
        });
    }

    /// Logs a problem with some of a consumer's messages.
    #[cold]
    fn warn(&self, cell: &QueueCell, consumer: Option<ConsumerId>, messages: u64, text: &str, now: Time) {
        let lines = &self.caller.services.queues().acknowledgement_timeouts().lines;
        let Some(withheld) = lines.pass(now) else { return };
        let (queue, vhost, actor) = (&*cell.name, &**cell.host.name(), self.caller.actor());
        let consumer = consumer.and_then(|id| self.subscriptions.get(id)).map(|it| &*it.settings.tag);
        let (peer, user) = actor.as_ref().map(|it| (tracing::field::display(it.peer), &*it.user)).unzip();
        tracing::warn!(queue, vhost, consumer, peer, user, messages, withheld, "{text}");
    }

    /// Settles deliveries of a session as modified.
    pub(crate) fn modify(
        &mut self,
        session: SessionId,
        modification: Modification<'_>,
        mut deliveries: Vec<Unsettled>,
        now: Time,
    ) {
        let services = self.caller.services();
        self.for_each_queue(&mut deliveries, |cell, of_queue| {
            // Messages that are changed or copied must be in memory, and together they may not fit.
            let needs_messages = modification.undeliverable_here || !modification.annotations.is_empty();
            let pager = services.queues().pager().filter(|_| needs_messages);
            for some in
                self.subscriptions.with_slots(of_queue).chunks(if pager.is_some() { 1 } else { usize::MAX })
            {
                let modify = |q: &mut LockedQueue<'_>| q.queue.modify(some, modification, &mut q.turn);
                let modified = match &pager {
                    Some(pager) => pager.with_loaded(&cell, &[some[0].0], now, modify),
                    None => services.queues().step(&cell, now, modify),
                };
                // A deleted queue has nothing left to settle.
                modified
                    .into_iter()
                    .for_each(|it| services.counters().add(Counter::for_outcome(it), some.len() as u64));
            }
        });
        self.return_window_places(session, count_consumed(&deliveries), now);
    }

    /// Groups a transaction's settlements by queue.
    pub(crate) fn by_queue(&self, settlements: &mut [(Outcome, Vec<Unsettled>)]) -> SettlementsByQueue {
        let mut by_queue = SettlementsByQueue::new();
        for (outcome, deliveries) in settlements {
            self.for_each_queue(deliveries, |cell, of_queue| {
                let (_, settlements) =
                    by_queue.entry(cell.id()).or_insert_with(|| (cell, QueueSettlements::new()));
                settlements.push((*outcome, self.subscriptions.with_slots(of_queue)));
            });
        }
        by_queue
    }

    /// Calls `each` for every queue that still exists, with its deliveries.
    #[inline]
    fn for_each_queue(
        &self,
        deliveries: &mut [Unsettled],
        mut each: impl FnMut(Arc<QueueCell>, &[Unsettled]),
    ) {
        sort_by_queue(deliveries);
        for of_queue in deliveries.chunk_by(|left, right| left.queue == right.queue) {
            if let Some(cell) = self.subscriptions.queue_of(self.caller.registry(), &of_queue[0]) {
                each(cell, of_queue);
            }
        }
    }

    /// Frees the window capacity of `settled` deliveries, and serves the session's consumers if the window
    /// was full.
    pub(crate) fn return_window_places(&mut self, id: SessionId, settled: u64, now: Time) {
        let Some(session) = self.sessions.get_mut(id) else { return };
        session.unsettled = session.unsettled.saturating_sub(settled);
        if session.window.as_ref().is_some_and(|(window, _)| window.return_places(settled)) {
            self.window_opened(id, now);
        }
    }

    /// Serves a session's consumers, one queue after the other, until its window is full again.
    pub(crate) fn window_opened(&mut self, id: SessionId, now: Time) {
        let Some(session) = self.sessions.get_mut(id) else { return };
        let mut cells: Vec<&Arc<QueueCell>> =
            self.subscriptions.of_session(id).map(|consumer| &consumer.cell).collect();
        cells.sort_unstable_by_key(|cell| cell.id());
        cells.dedup_by_key(|cell| cell.id());
        let next = cells.partition_point(|cell| cell.id() <= session.filled_by);
        cells.rotate_left(next);
        for cell in cells {
            // A deleted queue has no consumers.
            let _ = self
                .caller
                .services
                .queues()
                .step(cell, now, |q| q.queue.window_opened(self.caller.id, id, &mut q.turn));
            if session.window.as_ref().is_some_and(|(window, _)| !window.is_open()) {
                session.filled_by = cell.id();
                break;
            }
        }
    }
}

/// The number of deliveries that went to consumers, and therefore count against a session's window.
pub(crate) fn count_consumed(deliveries: &[Unsettled]) -> u64 {
    deliveries.iter().filter(|delivery| delivery.consumer.is_some()).count() as u64
}

/// Sort deliveries by queue. Those of one queue keep their order.
pub(crate) fn sort_by_queue(deliveries: &mut [Unsettled]) {
    let first = deliveries.first().map_or(QueueId(0), |delivery| delivery.queue);
    if deliveries.iter().any(|delivery| delivery.queue != first) {
        deliveries.sort_by_key(|delivery| delivery.queue);
    }
}
