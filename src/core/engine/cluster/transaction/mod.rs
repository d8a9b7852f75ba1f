//! Transactions whose queues are in a group, or in several places. They use a two-phase commit with presumed
//! rollback.
//!
//! The client's node coordinates. Each place prepares its part, one group (the *decider*) logs the decision,
//! and then the places finish. If the coordinator fails, the decider's leader completes what was decided, and
//! the places ask the decider about the rest. A transaction in a single group is one entry of its log.
//!
//! - `step`: the calls between coordinators, places and deciders
//! - `shares`: divides a transaction's work among its places
//! - `coordinator`: takes one transaction to its decision
//! - `branches`: the prepared branches that groups keep for transaction managers
//! - `held_parts`: the parts in this node's own queues; `group::leader::transactions` has those of a group
//! - `follow_up`: completes the transactions that their coordinators have left unfinished

pub(super) mod branches;
pub(super) mod coordinator;
pub(super) mod follow_up;
pub(super) mod held_parts;
pub(super) mod shares;

use crate::model::Place;

use crate::runtime::counters::Counter;
use crate::services::Services;
use crate::store::group::Verdict;
use crate::transaction::{FAILED, PreparedParts};
use coordinator::Transaction;
use fairlead_kernel::Time;
use fairlead_kernel::session::Outcome;
use held_parts::HeldParts;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// This node's share in such transactions.
#[derive(Default)]
pub(super) struct Transactions {
    /// The transactions for which this node may still ask for a commit. Rank: leaf.
    open: Arc<Mutex<BTreeSet<u64>>>,
    /// The open branches that have accepted deliveries of other places. Rank: below a branch, above a peer.
    branches: Mutex<BTreeMap<u64, Transaction>>,
    /// The commits that a place has not confirmed, although their clients may have been answered. Rank: leaf.
    unfinished: Arc<Mutex<BTreeSet<(Place, u64)>>>,
    held: HeldParts,
}

impl Transactions {
    pub(super) fn held(&self) -> &HeldParts {
        &self.held
    }

    pub(super) fn take_branch(&self, number: u64) -> Option<Transaction> {
        self.branches.lock().remove(&number)
    }
}

/// The rollback that gives accepted deliveries this outcome.
pub(super) fn verdict_for(back: Outcome) -> Verdict {
    if back == FAILED { Verdict::Fail } else { Verdict::Return }
}

/// Commits or rolls back the parts in queues of this node, or of a group that it leads.
pub(super) fn finish_parts(services: &Services, parts: &PreparedParts, verdict: Verdict, now: Time) {
    let coordinator = services.coordinator();
    match verdict {
        Verdict::Commit => {
            coordinator.commit_decided(parts, now);
            coordinator.count_committed(parts);
            services.counters().add(Counter::Acknowledged, parts.settled());
        }
        Verdict::Fail => coordinator.undo_parts(parts, FAILED, now),
        Verdict::Return => coordinator.undo_parts(parts, Outcome::Returned, now),
    }
}
