//! Completes the transactions that their coordinators have left unfinished.

use super::coordinator::finish_at;
use super::{Transactions, send_step};
use crate::cluster::context::{Cluster, Node};
use crate::cluster::wire::step::{Step, StepAnswer};
use crate::model::Place;
use crate::store::group::Verdict;
use fairlead_cluster_api::RunId;
use fairlead_cluster_api::replication::GroupId;
use fairlead_kernel::Time;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Milliseconds before the first attempt. A coordinator normally finishes long before that.
const FIRST_DELAY: u64 = 500;
const LONGEST_DELAY: u64 = 8000;

/// When to try again for each unfinished transaction, and the delay before that attempt. The delay doubles
/// each time.
#[derive(Default)]
pub(crate) struct Retries(BTreeMap<u64, (Time, u64)>);

impl Retries {
    /// The unfinished transactions whose next attempt is due. Those that are not listed are forgotten.
    pub(crate) fn take_due<T>(
        &mut self,
        unfinished: impl Iterator<Item = (u64, T)>,
        now: Time,
    ) -> Vec<(u64, T)> {
        let (before, mut due) = (std::mem::take(&mut self.0), Vec::new());
        for (number, value) in unfinished {
            let after = |delay| (now.after_milliseconds(delay), delay);
            let mut next = before.get(&number).copied().unwrap_or(after(FIRST_DELAY));
            if next.0 <= now {
                next = after(LONGEST_DELAY.min(2 * next.1));
                due.push((number, value));
            }
            self.0.insert(number, next);
        }
        due
    }
}

/// Whether this node coordinates a transaction and will never ask for its commit. It cannot promise that for
/// an earlier incarnation, whose request may still be under way.
pub(crate) fn is_closed_here(cluster: &Cluster, transactions: &Transactions, number: u64) -> bool {
    cluster.nodes().run.as_ref().is_some_and(|(run, _)| *run == RunId::of_number(number))
        && !transactions.open.lock().contains(&number)
}

async fn is_closed(cluster: &Cluster, transactions: &Transactions, number: u64) -> bool {
    let coordinator = cluster.nodes().other_node_of(RunId::of_number(number));
    match coordinator {
        Some(place) => {
            matches!(send_step(cluster, place, Step::IsOpen(number), &[]).await, Ok(Some(StepAnswer::Closed)))
        }
        None => is_closed_here(cluster, transactions, number),
    }
}

/// Finishes a place's part if its coordinator no longer works on the transaction. Without a decision, the
/// part is rolled back.
pub(crate) fn resolve(
    node: &Node,
    transactions: &Arc<Transactions>,
    place: Place,
    number: u64,
    decider: GroupId,
) {
    let (Node { services, cluster }, transactions) = (node.clone(), Arc::clone(transactions));
    node.cluster.tasks.spawn(Box::pin(async move {
        let fence = cluster.groups.has_ended(RunId::of_number(number));
        if !fence && !is_closed(&cluster, &transactions, number).await {
            return;
        }
        let verdict =
            match send_step(&cluster, Place::Group(decider), Step::Resolve { number, fence }, &[]).await {
                Ok(Some(StepAnswer::Decided(_, decision))) => decision.verdict,
                Ok(_) => Some(Verdict::Return),
                Err(_) => None,
            };
        verdict.into_iter().for_each(|verdict| {
            drop(finish_at(&cluster, &transactions, Some(&services), place, number, verdict))
        });
    }));
}
