//! The calls of the commit protocol. Each names its transaction by number, and a
//! number names the incarnation that coordinates it.

use crate::session::RoutedTargets;
use crate::store::group::{BranchRecord, Decision, Verdict};
use crate::transaction::Asker;
use fairlead_cluster_api::replication::GroupId;
use fairlead_kernel::branch::Xid;
use fairlead_kernel::session::Unsettled;
use fairlead_kernel::{ConnectionId, Refusal, SessionId};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Step {
    /// To a place. The record has the part's publishes. A transaction may send several parts to one place.
    Prepare(Box<Part>),
    /// To a place. It has no effect if the place holds nothing of the transaction.
    Finish(u64, Verdict),
    /// To the decider, which also finishes its own part.
    Decide(u64, Box<Decision>),
    /// To the decider: all places have finished.
    Forget(u64),
    /// To the decider, which answers with its decision. With `fence`, the coordinator's incarnation has
    /// ended, and gets no further decision.
    Resolve { number: u64, fence: bool },
    /// To the coordinator's node: whether it may still ask for a commit.
    IsOpen(u64),
    /// To the decider: ends a prepared branch, or only finds it if there is no verdict.
    Complete { host: Arc<str>, xid: Xid, asker: Asker, verdict: Option<Verdict> },
    /// To a decider: lists the prepared branches of a virtual host, or of all.
    Recover(Option<Arc<str>>),
}

/// What one place does in a transaction.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Part {
    pub(crate) number: u64,
    /// `None` if this group has the whole transaction, and commits it at once.
    pub(crate) decider: Option<GroupId>,
    pub(crate) targets: RoutedTargets,
    /// The session that holds the accepted deliveries.
    pub(crate) client: (ConnectionId, SessionId),
    pub(crate) accepted: Vec<Unsettled>,
}

/// The answer to a step that has more to say than that it has succeeded.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum StepAnswer {
    Decided(u64, Box<Decision>),
    Closed,
    Branches(Vec<BranchRecord>),
}

pub(crate) type StepResult = Result<Option<StepAnswer>, Refusal>;
