//! Transactions whose queues are in a group, or in several places. They use a two-phase commit with presumed
//! rollback.
//!
//! The client's node coordinates. Each place prepares its part, one group (the *decider*) logs the decision,
//! and then the places finish. If the coordinator fails, the decider's leader completes what was decided, and
//! the places ask the decider about the rest. A transaction in a single group is one entry of its log.
//!
//! - `shares`: divides a transaction's work among its places
//! - `coordinator`: takes one transaction to its decision
//! - `branches`: the prepared branches that groups keep for transaction managers
//! - `held_parts`: the parts in this node's own queues; `replication::leader::transactions` has those of a group
//! - `follow_up`: completes the transactions that their coordinators have left unfinished

pub(super) mod branches;
pub(super) mod coordinator;
pub(super) mod follow_up;
pub(super) mod held_parts;
pub(super) mod shares;

use crate::cluster::context::Cluster;
use crate::cluster::wire::calls::Call;
use crate::cluster::wire::step::{Step, StepResult};
use crate::model::Place;
use crate::runtime::counters::Counter;
use crate::services::Services;
use crate::store::group::Verdict;
use crate::transaction::{FAILED, PreparedParts};
use fairlead_cluster_api::replication::Boxed;
use fairlead_kernel::Time;
use fairlead_kernel::session::{Outcome, Publish};
use held_parts::HeldParts;
use parking_lot::Mutex;
use std::collections::BTreeSet;

/// This node's share in such transactions.
#[derive(Default)]
pub(crate) struct Transactions {
    /// The transactions for which this node may still ask for a commit. Rank: leaf.
    open: Mutex<BTreeSet<u64>>,
    /// The commits that a place has not confirmed, although their clients may have been answered. Rank: leaf.
    unfinished: Mutex<BTreeSet<(Place, u64)>>,
    pub(crate) held: HeldParts,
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

/// Sends a step now. The future has its result.
pub(crate) fn send_step(
    cluster: &Cluster,
    place: Place,
    step: Step,
    publishes: &[Publish<'_>],
) -> Boxed<StepResult> {
    let call = cluster.nodes().peer(place).map(|peer| peer.call_with(Call::Transaction(step), publishes));
    Box::pin(async { Ok(call?.await?.transaction) })
}
