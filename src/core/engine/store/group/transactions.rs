//! A group's share in transactions over several places: its prepared parts, and the decisions that it
//! records.

use crate::model::Place;
use fairlead_cluster_api::RunId;
use fairlead_cluster_api::replication::GroupId;
use fairlead_kernel::QueueId;
use fairlead_kernel::branch::Xid;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A prepared branch, as its transaction manager and operators know it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct BranchRecord {
    pub(crate) host: Arc<str>,
    pub(crate) xid: Xid,
    /// The user that began the branch.
    pub(crate) owner: Option<Arc<str>>,
    /// The names of the queues that hold its parts.
    pub(crate) queues: Vec<Arc<str>>,
    pub(crate) bytes: u64,
}

/// How a transaction ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Verdict {
    Commit,
    /// It is rolled back, and its accepted deliveries count as failed.
    Fail,
    /// It is rolled back through no fault of its client.
    Return,
}

/// The record of a transaction that all its places have prepared.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Decision {
    pub(crate) places: BTreeSet<Place>,
    /// `None` while a prepared branch waits for its transaction manager.
    pub(crate) verdict: Option<Verdict>,
    pub(crate) branch: Option<BranchRecord>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum TransactionItem {
    /// These queues hold parts of a transaction whose decision that group records.
    Prepared(u64, GroupId, BTreeSet<QueueId>),
    /// The queues have committed or rolled back their parts.
    Finished(u64),
    Decided(u64, Decision),
    /// All places have finished.
    Forgotten(u64),
    /// Transactions of this incarnation that have no decision never get one.
    Fenced(RunId),
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct GroupTransactions {
    pub(crate) prepared: BTreeMap<u64, (GroupId, BTreeSet<QueueId>)>,
    pub(crate) decisions: BTreeMap<u64, Decision>,
    pub(crate) fenced: BTreeSet<RunId>,
}

impl GroupTransactions {
    pub(crate) fn apply(&mut self, item: TransactionItem) {
        match item {
            TransactionItem::Prepared(transaction, decider, queues) => {
                self.prepared.entry(transaction).or_insert((decider, BTreeSet::new())).1.extend(queues);
            }
            TransactionItem::Finished(transaction) => drop(self.prepared.remove(&transaction)),
            TransactionItem::Decided(transaction, decision) => {
                drop(self.decisions.insert(transaction, decision))
            }
            TransactionItem::Forgotten(transaction) => drop(self.decisions.remove(&transaction)),
            TransactionItem::Fenced(run) => drop(self.fenced.insert(run)),
        }
    }
}
