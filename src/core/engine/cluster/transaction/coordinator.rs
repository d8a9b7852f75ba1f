//! Takes one transaction from its first part to its decision, on the node of its client.

use super::shares::{Share, Shares};
use super::{Transactions, send_step, verdict_for};
use crate::cluster::context::{Cluster, Node};
use crate::cluster::wire::step::{Part, Step, StepResult};
use crate::model::Place;
use crate::services::Services;
use crate::session::Connection;
use crate::store::group::{BranchRecord, Decision, Verdict};
use crate::transaction::{SettlementsByQueue, outcome_after};
use fairlead_cluster_api::replication::{Boxed, GroupId};
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::session::Unsettled;
use fairlead_kernel::{ConnectionId, QueueId, Refusal, SessionId, Time};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The refusal of a call to a group that may still have been carried out.
const NO_ANSWER: Refusal = Refusal::Unavailable(Unavailable::Leader);

/// Why a transaction has not ended as its client asked.
pub(crate) enum Failure {
    RolledBack(Refusal),
    /// A group has lost its leader. The transaction takes effect in all places or in none.
    Unknown,
}

impl From<Failure> for Refusal {
    fn from(failure: Failure) -> Refusal {
        if let Failure::RolledBack(refusal) = failure { refusal } else { NO_ANSWER }
    }
}

/// While this value exists, the places keep their parts of the transaction.
pub(crate) struct Transaction {
    number: u64,
    decider: GroupId,
    places: BTreeSet<Place>,
    /// The results of the parts that were sent.
    parts: Vec<Boxed<StepResult>>,
    /// The queues whose deliveries an open branch has accepted.
    accepted_from: BTreeSet<QueueId>,
    all: Arc<Transactions>,
}

impl Drop for Transaction {
    fn drop(&mut self) {
        self.all.open.lock().remove(&self.number);
    }
}

impl Transaction {
    pub(crate) fn begin(transactions: &Arc<Transactions>, number: u64, decider: GroupId) -> Transaction {
        transactions.open.lock().insert(number);
        Transaction {
            number,
            decider,
            places: BTreeSet::new(),
            parts: Vec::new(),
            accepted_from: BTreeSet::new(),
            all: Arc::clone(transactions),
        }
    }

    pub(crate) fn accepted_from(&self) -> impl Iterator<Item = QueueId> {
        self.accepted_from.iter().copied()
    }

    fn send_part(
        &mut self,
        cluster: &Cluster,
        place: Place,
        client: (ConnectionId, SessionId),
        share: Share,
        decider: Option<GroupId>,
    ) {
        let publishes: Vec<_> = share.publishes.iter().map(|publish| publish.as_publish(client.1)).collect();
        let part =
            Part { number: self.number, decider, targets: share.targets, client, accepted: share.accepted };
        self.places.insert(place);
        repeat_commits(cluster, &self.all, place);
        self.parts.push(send_step(cluster, place, Step::Prepare(part.into()), &publishes));
    }

    fn prepare_here(
        &mut self,
        node: &Node,
        (connection, session): (&mut Connection, SessionId),
        share: Share,
        mut accepted: SettlementsByQueue,
        now: Time,
    ) {
        let publishes: Vec<_> = share.publishes.iter().map(|publish| publish.as_publish(session)).collect();
        let mut transacting = connection.routed_transacting();
        accepted.append(&mut transacting.take_accepted(session, share.accepted, now));
        let result = self.all.held.prepare(&node.services, self.number, self.decider, |parts| {
            transacting.prepare(parts, accepted, (&publishes, &share.targets), now)
        });
        self.places.extend(node.cluster.nodes().own.map(Place::Node));
        self.parts.push(if result.is_ok() {
            on_disk(&node.services)
        } else {
            Box::pin(std::future::ready(result.map(|()| None)))
        });
    }

    /// Sends each place its share now. The future commits the transaction, or records it as the prepared
    /// `branch`. `accepted` are deliveries of this node's queues that a branch has already taken from their
    /// sessions.
    pub(crate) fn end(
        mut self,
        node: Node,
        (connection, session): (&mut Connection, SessionId),
        (mut shares, accepted): (Shares, SettlementsByQueue),
        branch: Option<BranchRecord>,
        now: Time,
    ) -> impl Future<Output = Result<(), Failure>> + use<> {
        if let Some(share) = shares.remove(&None).or_else(|| (!accepted.is_empty()).then(Share::default)) {
            self.prepare_here(&node, (connection, session), share, accepted, now);
        }
        let is_one_entry = branch.is_none()
            && self.places.is_empty()
            && shares.keys().eq([&Some(Place::Group(self.decider))]);
        let decider = (!is_one_entry).then_some(self.decider);
        for (place, share) in shares.into_iter().filter_map(|(place, share)| Some((place?, share))) {
            self.send_part(&node.cluster, place, (connection.id(), session), share, decider);
        }
        async move {
            let mut prepared = Ok(());
            for part in std::mem::take(&mut self.parts) {
                prepared = prepared.and(part.await.map(drop));
            }
            if let (Ok(()), Some(branch)) = (&prepared, &branch) {
                prepared = super::branches::admit(&node, branch).await;
            }
            match prepared {
                Err(NO_ANSWER) if is_one_entry => Err(Failure::Unknown),
                result if is_one_entry => result.map_err(Failure::RolledBack),
                Err(refusal) => Err(self.fail(&node, refusal)),
                Ok(()) => self.decide(node, branch).await,
            }
        }
    }

    async fn decide(self, node: Node, branch: Option<BranchRecord>) -> Result<(), Failure> {
        let (number, decider) = (self.number, Place::Group(self.decider));
        let decision = Decision {
            places: self.places.clone(),
            verdict: branch.is_none().then_some(Verdict::Commit),
            branch,
        };
        match send_step(&node.cluster, decider, Step::Decide(number, decision.clone().into()), &[]).await {
            Ok(_) => {
                complete(&node, &self.all, self.decider, number, &decision).await;
                Ok(())
            }
            Err(NO_ANSWER) => {
                // A leader may still read the request. That is over when the group has answered a later one.
                let cluster = Arc::clone(&node.cluster);
                node.cluster.tasks.spawn(Box::pin(async move {
                    while let Err(NO_ANSWER) =
                        send_step(&cluster, decider, Step::Resolve { number, fence: false }, &[]).await
                    {
                    }
                    drop(self);
                }));
                Err(Failure::Unknown)
            }
            Err(refusal) => Err(self.fail(&node, refusal)),
        }
    }

    pub(crate) fn fail(self, node: &Node, refusal: Refusal) -> Failure {
        self.roll_back(&node.cluster, Some(&node.services), verdict_for(outcome_after(&refusal)));
        Failure::RolledBack(refusal)
    }

    /// Nobody waits for the answers, because a place that misses this call finds out by asking. `services` is
    /// needed if this node has a part.
    pub(crate) fn roll_back(self, cluster: &Cluster, services: Option<&Services>, verdict: Verdict) {
        self.places
            .iter()
            .for_each(|place| drop(finish_at(cluster, &self.all, services, *place, self.number, verdict)));
    }
}

/// The open branches that have accepted deliveries of other places. Rank: below a branch, above a peer.
#[derive(Default)]
pub(crate) struct OpenBranches(Mutex<BTreeMap<u64, Transaction>>);

impl OpenBranches {
    /// Passes deliveries that an open branch has accepted to their place. They must leave their session now,
    /// because the branch may outlive it.
    pub(crate) fn accept(
        &self,
        cluster: &Cluster,
        transactions: &Arc<Transactions>,
        (number, decider): (u64, GroupId),
        place: Place,
        client: (ConnectionId, SessionId),
        accepted: Vec<Unsettled>,
    ) {
        let mut branches = self.0.lock();
        let transaction =
            branches.entry(number).or_insert_with(|| Transaction::begin(transactions, number, decider));
        transaction.accepted_from.extend(accepted.iter().map(|delivery| delivery.queue));
        transaction.send_part(cluster, place, client, Share { accepted, ..Share::default() }, Some(decider));
    }

    pub(crate) fn take(&self, number: u64) -> Option<Transaction> {
        self.0.lock().remove(&number)
    }
}

/// Repeats the commits that a place has missed, so that a client's next transaction does not overtake them.
pub(crate) fn repeat_commits(cluster: &Cluster, transactions: &Arc<Transactions>, place: Place) {
    let missed: Vec<_> =
        transactions.unfinished.lock().range((place, 0)..=(place, u64::MAX)).copied().collect();
    for (_, number) in missed {
        let (call, transactions) = (
            finish_at(cluster, transactions, None, place, number, Verdict::Commit),
            Arc::clone(transactions),
        );
        cluster.tasks.spawn(Box::pin(async move {
            if call.await.is_ok() {
                transactions.unfinished.lock().remove(&(place, number));
            }
        }));
    }
}

/// Waits until everything in this node's journal is on disk.
fn on_disk(services: &Services) -> Boxed<StepResult> {
    let written = super::held_parts::pending_write(services, ());
    Box::pin(async { written.on_disk().await.map(|()| None).map_err(|_| Refusal::ShuttingDown) })
}

/// Tells a place the verdict now. The future has the result.
pub(super) fn finish_at(
    cluster: &Cluster,
    transactions: &Transactions,
    services: Option<&Services>,
    place: Place,
    number: u64,
    verdict: Verdict,
) -> Boxed<StepResult> {
    let nodes = cluster.nodes();
    match (place, services) {
        (Place::Node(node), Some(services)) if Some(node) == nodes.own => {
            transactions.held.finish(services, number, verdict);
            on_disk(services)
        }
        // The part was lost with its node.
        (Place::Node(node), _) if !nodes.names.contains_key(&node) => Box::pin(std::future::ready(Ok(None))),
        _ => send_step(cluster, place, Step::Finish(number, verdict), &[]),
    }
}

/// Carries out a logged decision, if it has a verdict. The decider's leader repeats this until every place
/// has answered.
pub(crate) async fn complete(
    node: &Node,
    transactions: &Transactions,
    decider: GroupId,
    number: u64,
    decision: &Decision,
) {
    let (Some(verdict), decider) = (decision.verdict, Place::Group(decider)) else { return };
    let others = decision.places.iter().filter(|place| **place != decider);
    let calls: Vec<_> = others
        .map(|place| {
            (*place, finish_at(&node.cluster, transactions, Some(&node.services), *place, number, verdict))
        })
        .collect();
    let mut have_finished = true;
    for (place, call) in calls {
        let has_finished = call.await.is_ok();
        let mut unfinished = transactions.unfinished.lock();
        if has_finished {
            unfinished.remove(&(place, number));
        } else if verdict == Verdict::Commit {
            unfinished.insert((place, number));
        }
        have_finished &= has_finished;
    }
    if have_finished {
        drop(send_step(&node.cluster, decider, Step::Forget(number), &[]));
    }
}
