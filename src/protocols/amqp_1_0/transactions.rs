//! The local transactions of a connection.
//!
//! Each transaction buffers its publishes in an engine session of its own, so a session can have several transactions,
//! and a transaction can span sessions. Its settlements wait here until the commit.

use crate::codec::{Composite, Encoded};
use crate::context::{Context, Requests};
use crate::error::Fault;
use crate::nodes::Resolver;
use crate::procedure::Procedure;
use crate::session::{Action, Transfers};
use crate::spec::{TransactionalState, transaction_error};
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::session::{Outcome, Request, Unsettled};
use fairlead_kernel::{ConsumerId, Refusal, SessionId};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

/// The lowest engine session that is used for transactions.
pub(crate) const FIRST_SESSION: u16 = 0x8000;
/// The most queues that a transaction sends to, and the most links that acquire messages for it.
const MAX_NODES: usize = 10_000;

/// Identifies a transaction within its connection. Ids are not reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TransactionId(pub(crate) [u8; 8]);

impl TransactionId {
    /// Bytes of the wrong length give an id that no transaction has.
    pub(crate) fn read(bytes: &[u8]) -> TransactionId {
        TransactionId(bytes.try_into().unwrap_or_default())
    }

    /// The encoded delivery state that ties a delivery, or its outcome, to this transaction.
    pub(crate) fn state(self, outcome: Option<&[u8]>) -> Vec<u8> {
        TransactionalState { txn_id: &self.0, outcome: outcome.map(Encoded) }.to_bytes()
    }
}

/// A delivery whose outcome is part of a transaction.
pub(crate) struct Retired {
    pub(crate) tag: u64,
    pub(crate) delivery: Unsettled,
    pub(crate) outcome: Outcome,
    pub(crate) is_settled: bool,
}

/// What a transaction has done with the deliveries of one session.
#[derive(Default)]
pub(crate) struct DeliveryWork {
    pub(crate) retired: Vec<Retired>,
    /// The tags within which each link has acquired its messages for the transaction.
    pub(crate) acquired: BTreeMap<ConsumerId, RangeInclusive<u64>>,
}

/// How a transaction has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ending {
    Committed,
    /// The engine has refused the commit, and has returned the retired deliveries to their queues.
    Refused,
    RolledBack,
}

pub(crate) struct Transaction {
    pub(crate) session: SessionId,
    pub(crate) last_confirm: u64,
    /// Messages of which only some frames have arrived.
    pub(crate) incomplete: u64,
    /// The link that has declared the transaction.
    coordinator: ConsumerId,
    /// Why the transaction can only be rolled back.
    failure: Option<Fault>,
    queues: BTreeSet<String>,
    by_channel: BTreeMap<u16, DeliveryWork>,
}

impl Transaction {
    pub(crate) fn retire(&mut self, channel: u16, retired: Retired) {
        self.by_channel.entry(channel).or_default().retired.push(retired);
    }

    pub(crate) fn acquire(&mut self, channel: u16, link: ConsumerId, tag: u64) {
        let acquired = &mut self.by_channel.entry(channel).or_default().acquired;
        if acquired.len() >= MAX_NODES {
            return self.failure =
                Some(Fault::limit(format_args!("{MAX_NODES} links have acquired messages")));
        }
        acquired.entry(link).and_modify(|tags| *tags = *tags.start()..=tag).or_insert(tag..=tag);
    }

    /// Records a queue that must still exist at the commit. The engine would drop its messages as unroutable.
    pub(crate) fn require_queue(&mut self, queue: &str) {
        if self.queues.len() >= MAX_NODES {
            self.failure = Some(Fault::limit(format_args!("messages were sent to {MAX_NODES} queues")));
        } else if !self.queues.contains(queue) {
            self.queues.insert(queue.to_owned());
        }
    }

    fn settlements(&self) -> Vec<(Outcome, Vec<Unsettled>)> {
        let runs = self
            .by_channel
            .values()
            .flat_map(|work| work.retired.chunk_by(|left, right| left.outcome == right.outcome));
        runs.map(|run| (run[0].outcome, run.iter().map(|retired| retired.delivery).collect())).collect()
    }
}

#[derive(Default)]
pub(crate) struct Transactions {
    open: BTreeMap<TransactionId, Transaction>,
    last_id: u64,
    sessions: u16,
    /// Engine sessions whose transactions have ended, each with its last confirm number.
    idle_sessions: Vec<(SessionId, u64)>,
}

impl Transactions {
    pub(crate) fn declare(
        &mut self,
        coordinator: ConsumerId,
        limit: u16,
        requests: &mut Requests,
    ) -> Result<TransactionId, Fault> {
        let (session, last_confirm) = match self.idle_sessions.pop() {
            Some(idle) => idle,
            None if self.sessions >= limit => {
                return Err(Fault::limit(format_args!("a connection may have {limit} open transactions")));
            }
            None => {
                let session = SessionId(FIRST_SESSION + self.sessions);
                self.sessions += 1;
                requests.send(session, Request::OpenTransaction);
                (session, 0)
            }
        };
        self.last_id += 1;
        let id = TransactionId(self.last_id.to_be_bytes());
        let (queues, by_channel) = Default::default();
        self.open.insert(
            id,
            Transaction {
                session,
                last_confirm,
                incomplete: 0,
                coordinator,
                failure: None,
                queues,
                by_channel,
            },
        );
        Ok(id)
    }

    pub(crate) fn get(&mut self, id: TransactionId) -> Result<&mut Transaction, Fault> {
        self.open.get_mut(&id).ok_or_else(unknown_id)
    }

    /// Makes a transaction's commit fail. Clients commit without waiting for the outcomes of their transfers.
    pub(crate) fn fail(&mut self, id: Option<TransactionId>, fault: &Fault) {
        if let Some(transaction) = id.and_then(|id| self.open.get_mut(&id)) {
            transaction.failure.get_or_insert_with(|| fault.clone());
        }
    }

    pub(crate) fn declared_by(&self, coordinator: ConsumerId) -> Vec<TransactionId> {
        self.open
            .iter()
            .filter(|(_, transaction)| transaction.coordinator == coordinator)
            .map(|(id, _)| *id)
            .collect()
    }

    /// Returns the deliveries of an ending session that wait for a commit. Their tags become 0, which no delivery
    /// has, because the next session on the channel uses the same tags again.
    pub(crate) fn end_session(&mut self, channel: u16) -> Vec<Unsettled> {
        self.retired_on(channel).for_each(|retired| retired.tag = 0);
        self.retired_on(channel).map(|retired| retired.delivery).collect()
    }

    /// Records that the client has settled deliveries whose outcome is already part of a transaction. The client
    /// has forgotten them, so a rollback must return them to their queues.
    #[cold]
    pub(crate) fn mark_settled(&mut self, channel: u16, tags: RangeInclusive<u64>) {
        // A settlement usually follows its outcome at once, so the search starts at the end and stops early.
        let found = self.retired_on(channel).rev().filter(|retired| tags.contains(&retired.tag));
        found.take(tags.clone().count()).for_each(|retired| retired.is_settled = true);
    }

    fn retired_on(&mut self, channel: u16) -> impl DoubleEndedIterator<Item = &mut Retired> {
        let work = self.open.values_mut().filter_map(move |it| it.by_channel.get_mut(&channel));
        work.flat_map(|work| &mut work.retired)
    }

    /// The tags of a session's deliveries that wait for the commit of any transaction but `id`.
    pub(crate) fn retired_by_others(&self, id: TransactionId, channel: u16) -> impl Iterator<Item = u64> {
        let others = self.open.iter().filter(move |(other, _)| **other != id);
        let work = others.filter_map(move |(_, transaction)| transaction.by_channel.get(&channel));
        work.flat_map(|work| &work.retired).map(|retired| retired.tag)
    }

    /// The number of deliveries that wait for a commit.
    pub(crate) fn unfinished(&self) -> u64 {
        self.open
            .values()
            .flat_map(|transaction| transaction.by_channel.values())
            .map(|work| work.retired.len() as u64)
            .sum()
    }

    pub(crate) fn take_unsettled(&mut self) -> Vec<(SessionId, Vec<Unsettled>)> {
        let open = std::mem::take(&mut self.open).into_values();
        open.map(|it| {
            (it.session, it.settlements().into_iter().flat_map(|(_, deliveries)| deliveries).collect())
        })
        .collect()
    }
}

fn unknown_id() -> Fault {
    Fault::new(transaction_error::UNKNOWN_ID, "expected the id of an open transaction of this connection")
}

/// The end of a transaction. Its steps are [`check`](Self::check), [`execute`](Self::execute) and [`finish`].
pub(crate) struct Discharge {
    pub(crate) id: TransactionId,
    pub(crate) commits: bool,
    /// The client's request, unless its coordinator link has ended.
    pub(crate) request: Option<Transfers>,
}

/// The result of [`Discharge::execute`].
pub(crate) struct Discharged {
    pub(crate) request: Option<Transfers>,
    pub(crate) failure: Option<Fault>,
    transaction: Transaction,
}

impl Discharge {
    /// Checks that the queues of a commit still exist.
    pub(crate) fn check(self, session: SessionId, cx: &mut Context) -> Result<Procedure<Action>, Fault> {
        let queues = std::mem::take(&mut cx.transactions.get(self.id)?.queues);
        Ok(Procedure::new(session, |engine| async move {
            let resolver = Resolver { engine, creates_queues: false };
            for queue in queues {
                if self.commits && resolver.has_queue(&queue).await == Ok(false) {
                    return Action::Discharge(self, Some(Refusal::NotFound(Resource::Queue, queue).into()));
                }
            }
            Action::Discharge(self, None)
        }))
    }

    /// Commits or rolls back. A commit must start at once, because its deliveries are not recorded anywhere else.
    pub(crate) fn execute(
        self,
        failure: Option<Fault>,
        cx: &mut Context,
    ) -> Result<Procedure<Action>, Fault> {
        let mut transaction = cx.transactions.open.remove(&self.id).ok_or_else(unknown_id)?;
        let incomplete =
            (transaction.incomplete > 0).then(|| Fault::invalid("a message was not transferred completely"));
        let failure = failure.or(transaction.failure.take()).or(incomplete).filter(|_| self.commits);
        let request = if self.commits && failure.is_none() {
            Request::Commit { settlements: transaction.settlements() }
        } else {
            notify_sessions(&mut transaction, Ending::RolledBack, cx);
            Request::Rollback
        };
        Ok(Procedure::new(transaction.session, |engine| async move {
            let failure = failure.or(engine.ask(request).await.err().map(Fault::from)).map(|cause| {
                Fault::new(
                    transaction_error::TRANSACTION_ROLLBACK,
                    format_args!("the transaction was rolled back: {}", cause.description),
                )
            });
            Action::Discharged(Box::new(Discharged { request: self.request, failure, transaction }))
        }))
    }
}

/// Frees the engine session of a discharged transaction, and tells the sessions of its deliveries.
pub(crate) fn finish(discharged: &mut Discharged, cx: &mut Context) {
    let Discharged { transaction, failure, .. } = discharged;
    notify_sessions(transaction, if failure.is_some() { Ending::Refused } else { Ending::Committed }, cx);
    cx.transactions.idle_sessions.push((transaction.session, transaction.last_confirm));
}

fn notify_sessions(transaction: &mut Transaction, ending: Ending, cx: &mut Context) {
    for (channel, work) in std::mem::take(&mut transaction.by_channel) {
        cx.schedule(channel, Action::TransactionEnded(transaction.session, work, ending));
    }
}
