//! Transactions over several queues. Publishes are buffered until the commit, and settlements are buffered in
//! the session's adapter.
//!
//! A commit first passes each queue its part. The queues commit only after all of them have accepted their
//! parts, so recovery applies either all parts or none. A branch of a distributed transaction (`distributed`)
//! may leave its parts with the queues until its transaction manager decides the outcome.

mod buffered;
mod distributed;

pub(crate) use distributed::asker::Asker;
pub(crate) use distributed::ending::{FAILED, TakenBranch, outcome_after};
pub(crate) use distributed::membership::SessionBranches;
pub use distributed::operator::BranchReport;
pub(crate) use distributed::{BranchCell, TIMEOUT as BRANCH_TIMEOUT};

use self::distributed::Branches;
use crate::queue::{QueueCell, Queues, Scratch};
use crate::runtime::Runtime;
use crate::runtime::counters::Counter;
use crate::store::Store;
use crate::topology::VirtualHosts;
pub(crate) use buffered::BufferedPublishes;
use buffered::buffered_size;
use fairlead_kernel::command::NewEntry;
use fairlead_kernel::message::Message;
use fairlead_kernel::queue::{Delivered, QueueError, Source, Volume};
use fairlead_kernel::session::{Outcome, Publish};
use fairlead_kernel::{QueueId, Refusal, SessionId, Time};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Settlements for each queue.
pub(crate) type SettlementsByQueue = BTreeMap<QueueId, (Arc<QueueCell>, QueueSettlements)>;

/// A publish that waits for its transaction's end.
#[derive(Clone, Debug)]
pub(crate) struct WaitingPublish {
    message: Arc<Message>,
    time_to_live: Option<u64>,
    due: Option<Time>,
    priority: u8,
    mandatory: bool,
    extra_keys: bool,
}

/// Settlements for one queue.
pub(crate) type QueueSettlements = Vec<(Outcome, Vec<Delivered>)>;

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
    fn commit_parts(&self, prepared_parts: &PreparedParts, scratch: &mut Scratch, now: Time) {
        for cell in prepared_parts.cells.values() {
            cell.enter(&self.queues, scratch, now, |q| {
                // If the queue was deleted, its part went with it.
                let _ = q.queue.commit_transaction(
                    prepared_parts.number,
                    prepared_parts.outlived_crash,
                    &mut q.turn,
                );
            });
        }
    }

    /// Passes a queue its part of a transaction. Returns false if the queue is deleted.
    pub(crate) fn prepare_part(
        &self,
        parts: &mut PreparedParts,
        cell: &Arc<QueueCell>,
        (entries, settlements): (&mut [NewEntry<'_>], QueueSettlements),
        scratch: &mut Scratch,
        now: Time,
    ) -> Result<bool, Refusal> {
        match cell.enter(&self.queues, scratch, now, |q| {
            q.queue.prepare_transaction(parts.number, (entries, Source::Client), settlements, &mut q.turn)
        }) {
            Ok(()) => {
                parts.enqueued += entries.len() as u64;
                parts.cells.entry(cell.id()).or_insert_with(|| Arc::clone(cell));
                Ok(true)
            }
            Err(QueueError::QueueGone(_)) => Ok(false),
            Err(QueueError::Refused(refusal)) => {
                self.runtime.counters().add(Counter::Refused, scratch.effects.refused.len() as u64);
                Err(refusal)
            }
        }
    }

    /// Commits a transaction whose queues have all accepted their parts. `is_recorded` says whether any part is in the
    /// journal.
    pub(crate) fn commit(&self, parts: &PreparedParts, is_recorded: bool, scratch: &mut Scratch, now: Time) {
        if let (Some(store), true) = (&self.store, is_recorded) {
            store.record_commit(parts.number);
        }
        self.commit_parts(parts, scratch, now);
    }

    /// Commits prepared parts whose commit is recorded elsewhere.
    pub(crate) fn commit_decided(&self, parts: &PreparedParts, now: Time) {
        Scratch::with(|scratch| {
            self.commit_parts(parts, scratch, now);
            self.queues.follow_up(scratch, now);
        });
    }

    /// Drops prepared parts. `back` is the outcome of the deliveries that they would have accepted.
    pub(crate) fn undo_parts(&self, parts: &PreparedParts, back: Outcome, now: Time) {
        Scratch::with(|scratch| {
            for cell in parts.cells.values() {
                // If the queue was deleted, its part went with it.
                let _ = cell.enter(&self.queues, scratch, now, |q| {
                    q.queue.undo_transaction(parts.number, back, &mut q.turn)
                });
            }
            self.queues.follow_up(scratch, now);
        });
    }

    /// Records that all queues have accepted the parts of a branch. They keep them until its second phase.
    pub(crate) fn record_prepared(&self, branch: &BranchCell) {
        if let Some(store) = &self.store {
            store.record_prepared(branch.host.name(), branch.number, &branch.xid, branch.owner.as_ref());
        }
    }

    /// Withdraws the parts after a queue has refused its own. Deliveries stay with the consumers that hold them.
    pub(crate) fn withdraw_parts(&self, parts: &PreparedParts, scratch: &mut Scratch, now: Time) {
        for cell in parts.cells.values() {
            // A deleted queue has dropped its part.
            let _ = cell.enter(&self.queues, scratch, now, |q| {
                q.queue.roll_back_transaction(parts.number, &mut q.turn)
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

/// The parts of a transaction that queues hold.
#[derive(Debug, Default)]
pub(crate) struct PreparedParts {
    number: u64,
    /// Queues that hold a part.
    cells: BTreeMap<QueueId, Arc<QueueCell>>,
    /// Entries in these parts.
    enqueued: u64,
    published: u64,
    published_bytes: u64,
    /// Deliveries that these parts settle.
    settled: u64,
    /// Whether the parts were recovered after a crash, which may have lost their commit.
    pub(crate) outlived_crash: bool,
}

impl PreparedParts {
    /// A transaction whose queues have no parts yet. `published` counts its messages and the bytes of their bodies.
    pub(crate) fn new(work: &EndingTransaction<'_>, published: Volume) -> PreparedParts {
        let settlements = work.settlements.values().flat_map(|(_, settlements)| settlements);
        let settled = settlements.map(|(_, deliveries)| deliveries.len() as u64).sum();
        PreparedParts {
            published: published.messages,
            published_bytes: published.bytes,
            settled,
            ..PreparedParts::held_by(work.number, [])
        }
    }

    /// The parts that these queues already hold.
    pub(crate) fn held_by(number: u64, cells: impl IntoIterator<Item = Arc<QueueCell>>) -> PreparedParts {
        PreparedParts {
            number,
            cells: cells.into_iter().map(|cell| (cell.id(), cell)).collect(),
            ..PreparedParts::default()
        }
    }

    pub(crate) fn queues(&self) -> impl Iterator<Item = QueueId> {
        self.cells.keys().copied()
    }

    /// The number of deliveries that these parts settle.
    pub(crate) fn settled(&self) -> u64 {
        self.settled
    }

    pub(crate) fn count_settled(&mut self, settlements: &QueueSettlements) {
        self.settled += settlements.iter().map(|(_, deliveries)| deliveries.len() as u64).sum::<u64>();
    }
}

impl WaitingPublish {
    fn from_publish(publish: &Publish<'_>) -> WaitingPublish {
        WaitingPublish {
            message: publish.message.to_shared(),
            time_to_live: publish.time_to_live,
            due: publish.due,
            priority: publish.priority,
            mandatory: publish.mandatory,
            extra_keys: publish.extra_keys,
        }
    }

    pub(crate) fn body_bytes(&self) -> usize {
        Message::view(&self.message).body.len()
    }

    pub(crate) fn content_bytes(&self) -> usize {
        Message::view(&self.message).content_bytes()
    }

    /// The same publish with the message that its exchange has made of it.
    pub(crate) fn with_message(&self, message: Arc<Message>) -> WaitingPublish {
        WaitingPublish { message, ..*self }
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
            due: self.due,
            independent: false,
            source: Source::Client,
            user_id: None,
            confirm: None,
        }
    }
}

/// A transaction that is about to be committed or prepared.
pub(crate) struct EndingTransaction<'w> {
    pub(crate) number: u64,
    pub(crate) publishes: &'w [WaitingPublish],
    pub(crate) settlements: SettlementsByQueue,
    /// The branch of a distributed transaction, if the queues are only to prepare their parts.
    pub(crate) prepared: Option<&'w BranchCell>,
}
