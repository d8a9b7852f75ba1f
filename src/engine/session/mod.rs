//! A client connection: its sessions, its consumers and its pending output.
//!
//! A connection belongs to one task, which submits publishes and requests and collects the output. The task
//! calls [`Connection::next_urgent`], then [`Connection::next_event`] and [`Connection::walk_deliveries`]
//! until both are exhausted, then [`Connection::delivered`], which returns the consumers' credit. Calling
//! [`Connection::end`] or dropping the connection releases all its resources, whether or not it closed
//! cleanly.

pub(crate) mod consume;
pub(crate) mod declarations;
pub(crate) mod events;
pub(crate) mod internal;
pub(crate) mod login;
pub(crate) mod publish;
pub(crate) mod queries;
pub(crate) mod requests;
pub(crate) mod role;
pub(crate) mod session_handle;

pub(crate) use role::Role;

use crate::access::connection::Access;
use crate::broker::Broker;
use crate::cluster::client::Client;
use crate::connections::{Description, Entry, Transactions};
use crate::queue::cell::QueueCell;
use crate::queue::consumers::session_window::SessionWindow;
use crate::queue::deletion::DeleteIf;
use crate::queue::scratch::Scratch;
use crate::runtime::counters::Counter;
use crate::runtime::outbox::{Outbox, TakenEvents};
use crate::session::consume::held_requeues::HeldRequeues;
use crate::session::login::Login;
use crate::session::publish::confirms::HeldConfirms;
use crate::session::publish::route_cache::RouteCache;
use crate::topology::virtual_host::VirtualHost;
use crate::transaction::WaitingPublish;
use crate::transaction::distributed::BranchCell;
use fairlead_journal::Position;
use fairlead_kernel::effect::Slot;
use fairlead_kernel::session::{CloseReason, Delivery, Event, SessionEnd, Unsettled};
use fairlead_kernel::settings::ConsumerSettings;
use fairlead_kernel::{ConnectionId, ConsumerId, QueueId, SessionId, Time};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll};

/// A client's connection, with all that the engine knows of it.
#[derive(Debug)]
pub struct Connection {
    pub(crate) broker: Arc<Broker>,
    pub(crate) id: ConnectionId,
    pub(crate) entry: Arc<Entry>,

    pub(crate) role: Role,
    pub(crate) user: Option<Arc<str>>,
    pub(crate) access: Access,
    /// The state of a login of several steps.
    pub(crate) login: Option<Box<Login>>,
    pub(crate) host: Option<Arc<VirtualHost>>,
    /// Open sessions, sorted by id.
    pub(crate) sessions: Vec<Session>,
    /// Consumers, sorted by id.
    pub(crate) consumers: Vec<Consumer>,
    /// Whether some consumers may be cancelled. They are forgotten with the next reply.
    pub(crate) some_cancelled: bool,
    /// Queues that are deleted with this connection.
    pub(crate) exclusive: Vec<Arc<QueueCell>>,
    pub(crate) routes: RouteCache,
    /// The number of the current batch of publishes.
    pub(crate) batches: u64,
    /// Whether the current batch is a transaction's commit.
    pub(crate) committing: bool,
    /// Whether a queue fell behind its publisher; see [`Connection::take_outpaces`].
    pub(crate) outpaces: bool,
    /// Confirms that wait until the rest of what was read with their publishes is done.
    pub(crate) held_confirms: HeldConfirms,
    pub(crate) held_requeues: Option<Box<HeldRequeues>>,
    /// The position of its last record in the journal, unless that is known to be on disk.
    pub(crate) recorded: Option<Position>,
    /// Whether the connection is not read because it waits for the disk; see [`Connection::poll_caught_up`].
    pub(crate) waits_for_disk: bool,
    pub(crate) taken_events: TakenEvents,
    /// Whether the connection has changed exchanges or bindings.
    pub(crate) has_changed_topology: AtomicBool,
    /// `None` on a single broker.
    pub(crate) client: Option<Arc<Client>>,
    /// Bytes of messages that have not arrived completely.
    incomplete: u64,
    /// Bytes of incomplete messages on all connections of its user.
    pub(crate) user_incomplete: Arc<AtomicU64>,

    /// Whether an event has told of the connection's opening.
    pub(crate) announced: bool,
    /// Whether its consumers get nothing more because it is about to end.
    pub(crate) leaving: bool,
    ended: bool,
}

/// A session, with its transaction and what it owns.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) id: SessionId,
    /// The window of the whole session, and its size.
    pub(crate) window: Option<(Arc<SessionWindow>, u32)>,
    /// The queue that filled the window last. Other queues have their turn before it.
    pub(crate) filled_by: QueueId,
    /// Deliveries that its consumers have still to settle.
    pub(crate) unsettled: u64,
    /// Publishes of the open transaction.
    pub(crate) waiting_publishes: Vec<WaitingPublish>,
    /// Bytes of those publishes, heads and bodies.
    pub(crate) waiting_bytes: u64,
    /// The branch of a distributed transaction that the session works on.
    pub(crate) branch: Option<Arc<BranchCell>>,
    /// Branches that the session has suspended.
    pub(crate) suspended: Vec<Arc<BranchCell>>,
    /// The address for direct replies.
    pub(crate) reply_token: Option<Box<str>>,
    /// Queues that the session owns.
    pub(crate) owned: Vec<Arc<QueueCell>>,
    /// Set when the session ends, for its delayed confirms if it has some.
    pub(crate) ended: Option<Arc<AtomicBool>>,
    /// Ended transactions, counted for operators.
    pub(crate) transactions: Transactions,
}

/// A consumer, with its place at its queue.
#[derive(Debug)]
pub(crate) struct Consumer {
    pub(crate) id: ConsumerId,
    pub(crate) session: SessionId,
    pub(crate) cell: Arc<QueueCell>,
    pub(crate) slot: Slot,
    pub(crate) settings: Arc<ConsumerSettings>,
    /// Most bytes that may lie in the outbox at a time.
    pub(crate) transfer_window: u32,
    /// Bytes that have left the outbox and are not granted again yet.
    pub(crate) owed: u64,
    /// Whether the consumer is detached. Its client is told behind its last delivery.
    pub(crate) cancelled: bool,
    /// Deliveries so far, for operators. Only the consumer's connection writes it.
    pub(crate) delivered: Arc<AtomicU64>,
}

impl Connection {
    pub(crate) fn new(broker: Arc<Broker>, entry: Arc<Entry>) -> Connection {
        Connection {
            client: broker.cluster().map(|cluster| Client::new(cluster, &entry.outbox)),
            broker,
            id: entry.id,
            entry,
            role: Role::Client,
            has_changed_topology: AtomicBool::new(false),
            user: None,
            access: Access::default(),
            login: None,
            host: None,
            sessions: Vec::new(),
            consumers: Vec::new(),
            some_cancelled: false,
            exclusive: Vec::new(),
            routes: RouteCache::default(),
            batches: 0,
            committing: false,
            outpaces: false,
            held_confirms: HeldConfirms::default(),
            held_requeues: None,
            recorded: None,
            waits_for_disk: false,
            taken_events: TakenEvents::default(),
            incomplete: 0,
            user_incomplete: Arc::default(),
            announced: false,
            leaving: false,
            ended: false,
        }
    }

    /// The connection's id.
    #[must_use]
    pub fn id(&self) -> ConnectionId {
        self.id
    }

    /// What operators can see of the connection.
    #[must_use]
    pub fn entry(&self) -> &Arc<Entry> {
        &self.entry
    }

    /// Why publishers are to stop, if they are.
    #[must_use]
    pub fn blocked(&self) -> Option<&'static str> {
        self.broker.blocked()
    }

    /// Ready when events or deliveries wait. Otherwise the task is woken when they do.
    pub fn poll_filled(&self, context: &mut Context<'_>) -> Poll<()> {
        if self.taken_events.is_empty() { self.outbox().poll_filled(context) } else { Poll::Ready(()) }
    }

    /// The next event that must not wait behind anything, not even behind output that the peer does not read:
    /// the connection's end.
    pub fn next_urgent(&mut self) -> Option<Event> {
        self.outbox().take_urgent()
    }

    /// Ready when there is an urgent event. Otherwise the task is woken when there is.
    pub fn poll_urgent(&self, context: &mut Context<'_>) -> Poll<()> {
        self.outbox().poll_urgent(context)
    }

    /// Note how many bytes the adapter holds of messages that have not arrived completely. They count as
    /// memory of messages. If the user's connections together hold half of what stops publishers, the
    /// connection whose share grew is closed: else nobody would be read any more, and such messages would
    /// never end. A connection that alone holds them has its own limit. The whole broker has a bound too.
    pub fn holds_incomplete(&mut self, bytes: u64) {
        let before = std::mem::replace(&mut self.incomplete, bytes);
        if bytes == before {
            return;
        }
        self.broker.runtime().memory_changed(bytes as i64 - before as i64);
        if !self.role.is_unlisted() {
            self.broker.connections().note_arriving(
                &self.entry,
                bytes,
                self.broker.runtime().memory().arriving_most(),
            );
        }
        if bytes < before {
            self.user_incomplete.fetch_sub(before - bytes, Ordering::Relaxed);
            return;
        }
        let more = bytes - before;
        let user_total = self.user_incomplete.fetch_add(more, Ordering::Relaxed) + more;
        let most = self.broker.runtime().memory().stop_above() / 2;
        if user_total > most && user_total > bytes {
            let reason = CloseReason::IncompleteMessages(most);
            self.outbox().send_urgently(Event::Close { reason });
        }
    }

    /// Whether a queue fell behind its publisher since the last call: messages wait although it has
    /// consumers. The publisher then gives way, so that queues stay short and their messages stay in the
    /// processor's cache.
    pub fn take_outpaces(&mut self) -> bool {
        std::mem::take(&mut self.outpaces)
    }

    /// Whether events or deliveries wait.
    #[must_use]
    pub fn is_filled(&self) -> bool {
        !self.taken_events.is_empty() || self.outbox().is_filled()
    }

    /// The next event, unless deliveries come before it.
    pub fn next_event(&mut self) -> Option<Event> {
        if self.taken_events.is_empty() && !self.take_outbox() {
            return None;
        }
        let event = self.taken_events.next_event()?;
        match event {
            Event::ConsumerCancelled { consumer, .. } => drop(self.forget_consumer(consumer)),
            Event::Reply { session, .. } => self.forget_cancelled(session),
            _ => {}
        }
        Some(event)
    }

    /// Walk the deliveries that come before the next event, until `each` breaks off. Deliveries of consumers
    /// that went with their session are skipped, because they have been returned to their queues.
    #[inline]
    pub fn walk_deliveries<'a>(&'a mut self, each: impl FnMut(&Delivery<'a>) -> ControlFlow<()>) {
        if self.taken_events.is_empty() && !self.take_outbox() {
            return;
        }
        let Connection { taken_events, consumers, .. } = self;
        taken_events.walk(|id| consumers.binary_search_by_key(&id, |consumer| consumer.id).is_ok(), each);
    }

    /// Take the outbox's contents. The last ones have been walked.
    fn take_outbox(&mut self) -> bool {
        debug_assert!(self.taken_events.is_empty());
        if self.access_has_changed() {
            self.renew_access(self.broker.clock().now());
        }
        if self.outbox().take_nudge() {
            if let Some(client) = self.client.clone() {
                client.resume(self, self.broker.clock().now());
            }
            self.release_due_requeues();
        }
        let mut taken_events = std::mem::take(&mut self.taken_events);
        self.count_walked(&mut taken_events);
        let filled = self.outbox().take(&mut taken_events);
        self.taken_events = taken_events;
        filled
    }

    /// Note that all deliveries given so far have been encoded. Their bytes are granted to their consumers
    /// again, in portions of at least half a window.
    pub fn delivered(&mut self, now: Time) {
        self.check_access(now);
        self.count_all_walked();
        for at in 0..self.consumers.len() {
            let Consumer { cell, slot, transfer_window, owed, .. } = &mut self.consumers[at];
            if *owed < u64::from(*transfer_window / 2) {
                continue;
            }
            let bytes = std::mem::take(owed);
            let (cell, slot) = (Arc::clone(cell), *slot);
            if let (Some(home), Some(client)) = (cell.home, &self.client) {
                client.grant(self, home, self.consumers[at].id, bytes);
                continue;
            }
            self.enter(&cell, now, |q| {
                // A queue that is gone has no consumers to grant to.
                let _ = q.queue.grant(slot, 0, bytes, &mut q.turn);
            });
        }
    }

    pub(crate) fn count_all_walked(&mut self) {
        let mut taken_events = std::mem::take(&mut self.taken_events);
        self.count_walked(&mut taken_events);
        self.taken_events = taken_events;
    }

    fn count_walked(&mut self, taken_events: &mut TakenEvents) {
        let (mut waiting, mut settled, mut bytes) = (0, 0, 0);
        taken_events.walked_runs(|run| {
            let count = u64::from(run.count);
            bytes += run.cost;
            let Some(consumer) = run.consumer else { return };
            let Ok(at) = self.consumers.binary_search_by_key(&consumer, |consumer| consumer.id) else {
                return;
            };
            let consumer = &mut self.consumers[at];
            consumer.owed += run.cost;
            let delivered = consumer.delivered.load(Ordering::Relaxed) + count;
            consumer.delivered.store(delivered, Ordering::Relaxed);
            if run.acknowledge {
                waiting += count;
                if let Some(session) = self.sessions.iter_mut().find(|session| session.id == run.session)
                    && consumer.cell.home.is_none()
                {
                    session.unsettled += count;
                }
            } else if !consumer.settings.observer {
                settled += count;
            }
        });
        if self.is_forwarded() {
            return;
        }
        if waiting + settled > 0 {
            self.entry.delivered(waiting + settled);
        }
        let counters = self.broker.counters();
        counters.add(Counter::Delivered, waiting);
        counters.add(Counter::DeliveredSettled, settled);
        counters.add(Counter::DeliveredBytes, bytes);
    }

    pub(crate) fn outbox(&self) -> &Arc<Outbox> {
        &self.entry.outbox
    }

    /// Put an event of this connection's own behind all deliveries.
    pub(crate) fn send_later(&self, event: Event) {
        // Nobody need be woken: this is the connection's own task. A closed outbox needs no event.
        let _ = self.outbox().send(event);
    }

    /// Take one step on a queue, and do what follows from it.
    pub(crate) fn enter<R>(
        &self,
        cell: &Arc<QueueCell>,
        now: Time,
        step: impl FnOnce(&mut crate::queue::cell::LockedQueue<'_>) -> R,
    ) -> R {
        Scratch::with(|scratch| {
            let result = cell.enter(self.broker.queues(), scratch, now, step);
            self.broker.queues().follow_up(scratch, now);
            result
        })
    }

    pub(crate) fn session(&mut self, id: SessionId) -> &mut Session {
        match self.sessions.binary_search_by_key(&id, |session| session.id) {
            Ok(at) => &mut self.sessions[at],
            Err(at) => {
                self.sessions.insert(
                    at,
                    Session {
                        id,
                        window: None,
                        filled_by: QueueId(0),
                        unsettled: 0,
                        waiting_publishes: Vec::new(),
                        waiting_bytes: 0,
                        branch: None,
                        suspended: Vec::new(),
                        reply_token: None,
                        owned: Vec::new(),
                        ended: None,
                        transactions: Transactions::default(),
                    },
                );
                &mut self.sessions[at]
            }
        }
    }

    pub(crate) fn consumer(&self, id: ConsumerId) -> Option<&Consumer> {
        let at = self.consumers.binary_search_by_key(&id, |consumer| consumer.id).ok()?;
        Some(&self.consumers[at])
    }

    pub(crate) fn forget_consumer(&mut self, id: ConsumerId) -> Option<Consumer> {
        let at = self.consumers.binary_search_by_key(&id, |consumer| consumer.id).ok()?;
        let consumer = self.consumers.remove(at);
        if self.consumers.is_empty() {
            self.consumers = Vec::new();
        }
        Some(consumer)
    }

    /// Forget a session's cancelled consumers. The reply to the cancellation has passed, and so have all
    /// their deliveries.
    fn forget_cancelled(&mut self, session: SessionId) {
        if self.some_cancelled {
            self.consumers.retain(|consumer| !consumer.cancelled || consumer.session != session);
            self.some_cancelled = self.consumers.iter().any(|consumer| consumer.cancelled);
        }
    }

    /// Detach a consumer from its queue. It stays known until it is forgotten.
    pub(crate) fn detach(&self, consumer: &Consumer, now: Time) {
        let Consumer { slot, session, ref cell, .. } = *consumer;
        let alone = !self.consumers.iter().any(|other| {
            other.session == session && other.id != consumer.id && Arc::ptr_eq(&other.cell, cell)
        });
        self.enter(cell, now, |q| {
            // If the queue is gone, the consumer is detached already.
            let _ = q.queue.detach(slot, &mut q.turn);
            q.unlink(slot);
            if alone {
                q.turn.windows.set(self.id, session, None);
            }
        });
    }

    /// Publish the connection's description for operators. Its consumers and its sessions' transactions are
    /// added here.
    pub fn describe(&self, mut description: Description) {
        for session in &mut description.sessions {
            let own = self.transactions(SessionId(session.number));
            session.transactions = own.unwrap_or(session.transactions);
        }
        description.consumers.extend(self.describe_consumers(None));
        self.broker.connections().describe(&self.entry, description);
    }

    /// Give up memory that only a busy connection needs.
    pub fn rest(&mut self) {
        self.routes = RouteCache::default();
        self.taken_events.shrink();
        self.outbox().shrink();
    }

    /// End the connection, in order or not. What it held is returned to its queues, and queues of its own are
    /// deleted. `unsettled` is what its adapter had delivered and not settled.
    pub fn end(&mut self, unsettled: &[Unsettled], end: SessionEnd, now: Time) {
        if self.ended {
            return;
        }
        self.begin_leaving();
        self.release_requeues(now);
        if self.client.clone().is_some_and(|client| !client.end(self, unsettled, end, now)) {
            return;
        }
        self.ended = true;
        self.outbox().close();
        if let Some(store) = self.broker.store().filter(|_| self.waits_for_disk) {
            store.forget_waker(self.id);
        }
        self.holds_incomplete(0);
        let consumers = std::mem::take(&mut self.consumers);
        let sessions = std::mem::take(&mut self.sessions);
        let outcome = self.outcome_for_end(end);
        self.leave_queues(&consumers, || self.waiting(|_| true), unsettled, outcome, now);
        consumers.iter().for_each(|consumer| self.emit_unsubscribed(consumer));
        for session in sessions {
            self.end_session(&session, outcome, now);
        }
        for cell in std::mem::take(&mut self.exclusive) {
            // If somebody else has deleted the queue, all is well.
            let _ = self.broker.queues().delete_cell(&cell, DeleteIf::ALWAYS, None, now);
        }
        self.close_accounts(now);
        self.announce_end();
        self.broker.disconnect(self);
    }

    /// Take the connection from its task, which is left with one that has ended.
    pub(crate) fn take_over(&mut self) -> Connection {
        let mut ended = Connection::new(Arc::clone(&self.broker), Arc::clone(&self.entry));
        (ended.id, ended.ended) = (self.id, true);
        std::mem::replace(self, ended)
    }

    /// Deliveries of the chosen sessions that have not been sent yet and need settling.
    pub(crate) fn waiting(&self, which: impl Fn(SessionId) -> bool) -> Vec<Unsettled> {
        let mut waiting = Vec::new();
        let mut look = |delivery: &Delivery<'_>| {
            let Delivery { session, queue, sequence, consumer, .. } = *delivery;
            if delivery.acknowledge && which(session) && self.broker.is_home_of(queue) {
                waiting.push(Unsettled { queue, sequence, consumer });
            }
        };
        self.taken_events.for_each_delivery(&mut look);
        self.outbox().for_each_delivery(&mut look);
        waiting
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        // Reached only after a fault in the broker. A task that ends as it should has called `end`.
        let now = self.broker.clock().now();
        self.end(&[], SessionEnd::Broken, now);
    }
}
