//! Prepared branches whose decision a group keeps. A branch's name says which group that is, so its
//! transaction manager can use any node.

use super::coordinator::complete;
use super::{Transactions, send_step};
use crate::cluster::context::{Cluster, Node};
use crate::cluster::map::layout::REPLICAS;
use crate::cluster::wire::step::{Step, StepAnswer};
use crate::model::Place;
use crate::runtime::counters::Counter;
use crate::session::Answer;
use crate::store::group::{BranchRecord, Verdict};
use crate::transaction::{Asker, BRANCH_TIMEOUT};
use fairlead_cluster_api::replication::GroupId;
use fairlead_kernel::Refusal;
use fairlead_kernel::branch::{BranchFault, BranchStep, Standing, Xid};
use fairlead_kernel::refusal::Bound;
use fairlead_kernel::session::Reply;
use std::sync::Arc;

/// The number of groups that every cluster with groups has.
fn first_groups(cluster: &Cluster) -> u8 {
    (REPLICAS * cluster.settings.groups_per_node()) as u8
}

/// The group that decides a branch. Stored decisions depend on this function, so it must never change.
pub(crate) fn decider_of(cluster: &Cluster, xid: &Xid) -> GroupId {
    GroupId(
        (crc32c::crc32c_append(crc32c::crc32c(&xid.global), &xid.branch) % u32::from(first_groups(cluster)))
            as u8,
    )
}

/// Refuses a branch with which the prepared branches of its virtual host would exceed their limit on bytes.
pub(super) async fn admit(node: &Node, branch: &BranchRecord) -> Result<(), Refusal> {
    let limit = {
        let settings = node.services.settings();
        settings.branch_bytes.min(settings.transaction_memory)
    };
    let host = node.services.hosts().host(&branch.host);
    let Some(host) = host.filter(|host| host.branches().add_uncounted(branch.bytes, limit)) else {
        return Ok(());
    };
    let others = prepared_branches(&node.cluster, Some(&branch.host)).await?;
    let bytes = others.iter().map(|it| it.bytes).sum::<u64>() + branch.bytes;
    host.branches().set_counted(bytes);
    if bytes > limit { Err(Refusal::TooMany { bound: Bound::BranchBytes, limit }) } else { Ok(()) }
}

/// Gives a prepared branch its verdict. Without one, this only checks that the asker may use the branch.
pub(crate) async fn end_prepared(
    node: &Node,
    transactions: &Transactions,
    (host, xid): (Arc<str>, Xid),
    asker: Asker,
    verdict: Option<Verdict>,
) -> Result<(), Refusal> {
    let decider = decider_of(&node.cluster, &xid);
    if let Some(StepAnswer::Decided(number, decision)) =
        send_step(&node.cluster, Place::Group(decider), Step::Complete { host, xid, asker, verdict }, &[])
            .await?
    {
        complete(node, transactions, decider, number, &decision).await;
    }
    match verdict {
        Some(Verdict::Commit) => node.services.counters().add(Counter::BranchesCommitted, 1),
        Some(Verdict::Fail | Verdict::Return) => node.services.counters().add(Counter::BranchesRolledBack, 1),
        None => {}
    }
    Ok(())
}

/// Executes a transaction manager's step for a branch that a group may have.
pub(crate) async fn step_prepared(
    node: Node,
    transactions: Arc<Transactions>,
    name: (Arc<str>, Xid),
    asker: Asker,
    step: BranchStep,
) -> Answer {
    let (verdict, answer) = match step {
        BranchStep::Commit { one_phase: false } => {
            (Some(Verdict::Commit), Ok(Reply::Branch(Standing::Sound)))
        }
        BranchStep::RollBack => (Some(Verdict::Fail), Ok(Reply::Branch(Standing::Sound))),
        BranchStep::GetTimeout => (None, Ok(Reply::BranchTimeout(BRANCH_TIMEOUT))),
        BranchStep::SetTimeout { .. } => (None, Ok(Reply::Done)),
        BranchStep::Forget => (None, Err(BranchFault::NotHeuristic.into())),
        BranchStep::Start { .. } | BranchStep::Prepare | BranchStep::Commit { one_phase: true } => {
            (None, Err(BranchFault::IsPrepared.into()))
        }
        BranchStep::Resume => return Err(BranchFault::NotSuspended.into()),
        BranchStep::Suspend | BranchStep::End { .. } => return Err(BranchFault::NotAssociated.into()),
    };
    end_prepared(&node, &transactions, name, asker, verdict).await.and(answer)
}

/// Asks the groups for the prepared branches of a virtual host, or of all.
pub(crate) fn prepared_branches(
    cluster: &Cluster,
    host: Option<&Arc<str>>,
) -> impl Future<Output = Result<Vec<BranchRecord>, Refusal>> + use<> {
    let deciders = (0..first_groups(cluster)).filter(|_| cluster.groups.exist());
    let calls: Vec<_> = deciders
        .map(|group| send_step(cluster, Place::Group(GroupId(group)), Step::Recover(host.cloned()), &[]))
        .collect();
    async {
        let mut branches = Vec::new();
        for call in calls {
            if let Some(StepAnswer::Branches(more)) = call.await? {
                branches.extend(more);
            }
        }
        Ok(branches)
    }
}
