//! Session transactions. Publishes are buffered here until the commit, and settlements are buffered in the
//! session's adapter.
//!
//! A commit first passes each queue its part. The queues commit only after all of them have accepted their
//! parts, so recovery applies either all parts or none. A branch of a distributed transaction (`distributed`)
//! may leave its parts with the queues until its transaction manager decides the outcome.

pub(crate) mod distributed;

use self::distributed::Branches;
use crate::queue::Queues;
use crate::queue::cell::QueueCell;
use crate::queue::scratch::{Scratch, recycle};
use crate::runtime::Runtime;
use crate::runtime::counters::Counter;
use crate::session::consume::settle::sort_by_queue;
use crate::session::publish::batch::Batch;
use crate::session::{Connection, Session};
use crate::store::Store;
use crate::store::recorded_position::with_recorded_position;
use crate::topology::virtual_hosts::VirtualHosts;
use crate::transaction::distributed::BranchCell;
use fairlead_kernel::command::NewEntry;
use fairlead_kernel::message::Message;
use fairlead_kernel::queue::{Delivered, QueueError};
use fairlead_kernel::refusal::Bound;
use fairlead_kernel::session::{Event, Outcome, Publish, Unsettled};
use fairlead_kernel::{QueueId, Refusal, SessionId, Time};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Bytes that a waiting publish takes besides its message.
pub(crate) const OVERHEAD: u64 = 128;

/// Settlements for each queue.
pub(crate) type SettlementsByQueue = BTreeMap<QueueId, (Arc<QueueCell>, QueueSettlements)>;

/// A publish that waits for its transaction's end.
#[derive(Debug)]
pub(crate) struct WaitingPublish {
    message: Arc<Message>,
    time_to_live: Option<u64>,
    priority: u8,
    mandatory: bool,
    extra_keys: bool,
}

/// Settlements in the order in which they came.
type Settlements = Vec<(Outcome, Vec<Unsettled>)>;

/// Settlements for one queue.
pub(crate) type QueueSettlements = Vec<(Outcome, Vec<Delivered>)>;

impl Session {
    /// Drop the open transaction's publishes. Returns how many bytes that frees.
    pub(crate) fn roll_back(&mut self) -> u64 {
        self.waiting_publishes = Vec::new();
        std::mem::take(&mut self.waiting_bytes)
    }
}

impl Connection {
    /// Keep a publish until its transaction ends.
    pub(crate) fn hold_publish(&mut self, publish: &Publish<'_>) -> Result<(), Refusal> {
        let limit = self.broker.settings().transaction_bytes;
        self.permit_publish(publish)?;
        // A publish that cannot be routed is refused now, and not at the commit.
        self.opened_host()?.topology().check_publish(publish.message.exchange)?;
        if let Some(client) = self.client.clone()
            && client.publish_in_branch(self, publish)?
        {
            return Ok(());
        }
        let bytes = (publish.message.body.len() + publish.message.head.len()) as u64 + OVERHEAD;
        let session = self.session(publish.session);
        if let Some(branch) = session.branch.clone() {
            return self.broker.coordinator().hold_in_branch(
                &branch,
                WaitingPublish::from_publish(publish),
                bytes,
            );
        }
        if session.waiting_bytes + bytes > limit {
            return Err(Refusal::TooMany { bound: Bound::Transaction, limit });
        }
        session.waiting_bytes += bytes;
        session.waiting_publishes.push(WaitingPublish::from_publish(publish));
        self.broker.runtime().memory_changed(bytes as i64);
        Ok(())
    }

    /// Drop the open transaction's publishes.
    pub(crate) fn roll_back(&mut self, session: SessionId) {
        let bytes = self.session(session).roll_back();
        self.broker.runtime().memory_changed(-(bytes as i64));
    }

    /// Commit a session's transaction: all of it, or nothing and a refusal. Returned messages are in the
    /// outbox before the reply.
    pub(crate) fn commit(
        &mut self,
        id: SessionId,
        mut settlements: Settlements,
        now: Time,
    ) -> Result<(), Refusal> {
        let session = self.session(id);
        let waiting_publishes = std::mem::take(&mut session.waiting_publishes);
        let bytes = session.roll_back();
        self.broker.runtime().memory_changed(-(bytes as i64));
        let settled: u64 = settlements
            .iter()
            .flat_map(|(_, deliveries)| deliveries)
            .filter(|delivery| delivery.consumer.is_some())
            .count() as u64;
        let (parts, number) = (self.parts(&mut settlements), self.broker.queues().next_transaction());
        let work = EndingTransaction {
            number,
            session: id,
            waiting_publishes: &waiting_publishes,
            parts,
            prepared: None,
        };
        let mut events = Vec::new();
        let outcome = self.end_transaction(work, &mut events, now);
        match &outcome {
            Ok(prepared_parts) => {
                self.broker.coordinator().count_committed(prepared_parts);
                for (outcome, deliveries) in &settlements {
                    self.broker.counters().add(Counter::for_outcome(*outcome), deliveries.len() as u64);
                }
                events.into_iter().for_each(|event| self.send_later(event));
            }
            Err(refusal) => {
                // The refusal ends the channel, and its adapter does not have these deliveries any more.
                let deliveries = settlements.into_iter().flat_map(|(_, deliveries)| deliveries).collect();
                let back = if refusal.is_outage() {
                    Outcome::Returned
                } else {
                    Outcome::Released { delivered: true }
                };
                self.settle_all(back, deliveries, now);
            }
        }
        self.return_window_places(id, settled, now);
        outcome.map(drop)
    }

    /// Give each queue its part, and have all of them commit, or none. A prepared branch's parts stay with
    /// the queues. `events` gets returned messages, and the first refusal.
    pub(crate) fn end_transaction(
        &mut self,
        work: EndingTransaction<'_>,
        events: &mut Vec<Event>,
        now: Time,
    ) -> Result<PreparedParts, Refusal> {
        let EndingTransaction { number, session, waiting_publishes, parts, prepared } = work;
        let publishes: Vec<Publish<'_>> =
            waiting_publishes.iter().map(|publish| publish.as_publish(session)).collect();
        let bytes = publishes.iter().map(|publish| publish.message.body.len() as u64).sum();
        let Some(mut batch) = Batch::new(self, &publishes, now, events) else {
            return Ok(PreparedParts::default());
        };
        Scratch::with(|scratch| {
            if !publishes.is_empty()
                && let Err(refusal) = self.check_room(now)
            {
                batch.refuse_all(&refusal);
            }
            self.committing = true;
            let published = self.place_batch(&mut batch, scratch);
            self.committing = false;
            let settled = parts.values().flat_map(|(_, part)| part).map(|(_, list)| list.len() as u64).sum();
            let cells = BTreeMap::new();
            let mut prepared_parts =
                PreparedParts { number, cells, enqueued: 0, published, published_bytes: bytes, settled };
            let outcome = self.enqueue_in_order(&mut batch, scratch, |this, batch, scratch| {
                let (outcome, recorded) =
                    with_recorded_position(|| this.prepare(&mut prepared_parts, batch, parts, scratch));
                match (this.broker.store(), &outcome, prepared) {
                    (Some(store), Ok(()), Some(branch)) => store.record_prepared(branch),
                    (Some(store), Ok(()), None) if recorded.is_some() => store.record_commit(number),
                    _ => {}
                }
                match (&outcome, prepared) {
                    (Ok(()), Some(_)) => {}
                    (Ok(()), None) => this.broker.coordinator().commit_parts(&prepared_parts, scratch, now),
                    (Err(_), _) => this.broker.coordinator().withdraw_parts(&prepared_parts, scratch, now),
                }
                outcome
            });
            scratch.batch.clear();
            self.broker.queues().follow_up(scratch, now);
            outcome.map(|()| prepared_parts)
        })
    }

    fn prepare(
        &mut self,
        prepared_parts: &mut PreparedParts,
        batch: &mut Batch<'_, '_>,
        mut parts: SettlementsByQueue,
        scratch: &mut Scratch,
    ) -> Result<(), Refusal> {
        // An exchange may have gone since the publish.
        batch.first_refusal()?;
        if let Some(client) = &self.client {
            client.check_transaction(batch.publishes.len(), scratch)?;
        }
        scratch.batch.order();
        let mut from = 0;
        for at in 0..scratch.batch.groups.len() {
            let (cell, to, mut entries) = batch.group_entries(&mut scratch.batch, at, from);
            let part = parts.remove(&cell.id()).map(|(_, part)| part).unwrap_or_default();
            let taken = prepared_parts.prepare(self, &cell, &mut entries, part, (&mut *scratch, batch.now));
            scratch.batch.entries = recycle(entries);
            if !taken? {
                let lists = &mut scratch.batch;
                lists.missed.extend_from_slice(&lists.ordered[from..to]);
            }
            from = to;
        }
        for (cell, part) in parts.into_values() {
            prepared_parts.prepare(self, &cell, &mut [], part, (&mut *scratch, batch.now))?;
        }
        if scratch.batch.missed.is_empty() {
            return Ok(());
        }
        let again = self.route_again(batch, scratch);
        batch.first_refusal()?;
        if again.iter().flat_map(|(_, cells)| cells).any(|cell| cell.home.is_some()) {
            return Err(Refusal::SeveralNodes);
        }
        for (index, cells) in again {
            let mut reached = false;
            for cell in cells {
                let mut entries = [batch.entry(index)];
                reached |= prepared_parts.prepare(
                    self,
                    &cell,
                    &mut entries,
                    QueueSettlements::new(),
                    (&mut *scratch, batch.now),
                )?;
            }
            if !reached {
                batch.unroutable(index as usize, self);
            }
        }
        Ok(())
    }

    /// Group settlements by queue.
    fn parts(&self, settlements: &mut Settlements) -> SettlementsByQueue {
        let mut parts = SettlementsByQueue::new();
        for (outcome, deliveries) in settlements {
            sort_by_queue(deliveries);
            for of_queue in deliveries.chunk_by(|left, right| left.queue == right.queue) {
                let Some(cell) = self.queue_of_delivery(&of_queue[0]) else { continue };
                let mut delivered = Vec::new();
                self.with_slots(of_queue, &mut delivered);
                let (_, part) = parts.entry(cell.id()).or_insert_with(|| (cell, QueueSettlements::new()));
                part.push((*outcome, delivered));
            }
        }
        parts
    }
}

/// Commits and rolls back transactions over several queues, and keeps the branches of distributed transactions.
pub(crate) struct Coordinator {
    runtime: Arc<Runtime>,
    store: Option<Arc<Store>>,
    hosts: Arc<VirtualHosts>,
    queues: Arc<Queues>,
    branches: Branches,
}

impl Coordinator {
    /// Commit the parts of all queues. The end of the transaction has been recorded.
    pub(crate) fn commit_parts(&self, prepared_parts: &PreparedParts, scratch: &mut Scratch, now: Time) {
        for cell in prepared_parts.cells.values() {
            cell.enter(&self.queues, scratch, now, |q| {
                // If the queue was deleted, its part went with it.
                let _ = q.queue.commit_transaction(prepared_parts.number, &mut q.turn);
            });
        }
    }

    /// Withdraw the parts, because not all queues have taken theirs. Deliveries stay with the consumers that
    /// hold them.
    fn withdraw_parts(&self, prepared_parts: &PreparedParts, scratch: &mut Scratch, now: Time) {
        for cell in prepared_parts.cells.values() {
            cell.enter(&self.queues, scratch, now, |q| {
                // If the queue was deleted, its part went with it.
                let _ = q.queue.roll_back_transaction(prepared_parts.number, &mut q.turn);
            });
        }
    }

    /// Count the messages of a committed transaction.
    pub(crate) fn count_committed(&self, prepared_parts: &PreparedParts) {
        self.runtime.counters().add(Counter::Published, prepared_parts.published);
        self.runtime.counters().add(Counter::PublishedBytes, prepared_parts.published_bytes);
        self.runtime.counters().add(Counter::Enqueued, prepared_parts.enqueued);
    }

    pub(crate) fn new(
        runtime: &Arc<Runtime>,
        store: Option<Arc<Store>>,
        hosts: &Arc<VirtualHosts>,
        queues: &Arc<Queues>,
    ) -> Coordinator {
        Coordinator {
            runtime: Arc::clone(runtime),
            store,
            hosts: Arc::clone(hosts),
            queues: Arc::clone(queues),
            branches: Branches::default(),
        }
    }

    #[inline]
    pub(crate) fn branches(&self) -> &Branches {
        &self.branches
    }
}

/// A transaction that is to commit or to be prepared.
pub(crate) struct EndingTransaction<'w> {
    pub(crate) number: u64,
    /// The session that ends it.
    pub(crate) session: SessionId,
    pub(crate) waiting_publishes: &'w [WaitingPublish],
    pub(crate) parts: SettlementsByQueue,
    /// The branch of a distributed transaction, if its queues are only to prepare their parts.
    pub(crate) prepared: Option<&'w BranchCell>,
}

/// The parts of a transaction that queues hold.
#[derive(Debug, Default)]
pub(crate) struct PreparedParts {
    pub(crate) number: u64,
    /// Queues that hold a part.
    pub(crate) cells: BTreeMap<QueueId, Arc<QueueCell>>,
    /// Entries in these parts.
    enqueued: u64,
    published: u64,
    published_bytes: u64,
    /// Deliveries that these parts settle.
    pub(crate) settled: u64,
}

impl PreparedParts {
    /// A transaction that a start has found. Its queues are added later.
    pub(crate) fn recovered(number: u64) -> PreparedParts {
        PreparedParts { number, ..PreparedParts::default() }
    }

    /// Give a queue its part. Returns false if the queue is gone.
    fn prepare(
        &mut self,
        connection: &Connection,
        cell: &Arc<QueueCell>,
        entries: &mut [NewEntry<'_>],
        part: QueueSettlements,
        (scratch, now): (&mut Scratch, Time),
    ) -> Result<bool, Refusal> {
        let taken = cell.enter(connection.broker.queues(), scratch, now, |q| {
            q.queue.prepare_transaction(self.number, entries, part, &mut q.turn)
        });
        match taken {
            Ok(()) => {
                self.enqueued += entries.len() as u64;
                self.cells.entry(cell.id()).or_insert_with(|| Arc::clone(cell));
                Ok(true)
            }
            Err(QueueError::QueueGone(_)) => Ok(false),
            Err(QueueError::Refused(refusal)) => {
                connection.broker.counters().add(Counter::Refused, scratch.effects.refused.len() as u64);
                Err(refusal)
            }
        }
    }
}

impl WaitingPublish {
    fn from_publish(publish: &Publish<'_>) -> WaitingPublish {
        WaitingPublish {
            message: publish.message.to_shared(),
            time_to_live: publish.time_to_live,
            priority: publish.priority,
            mandatory: publish.mandatory,
            extra_keys: publish.extra_keys,
        }
    }

    pub(crate) fn as_publish(&self, session: SessionId) -> Publish<'_> {
        Publish {
            session,
            message: Message::view(&self.message),
            time_to_live: self.time_to_live,
            priority: self.priority,
            mandatory: self.mandatory,
            transacted: true,
            extra_keys: self.extra_keys,
            user_id: None,
            confirm: None,
        }
    }
}
