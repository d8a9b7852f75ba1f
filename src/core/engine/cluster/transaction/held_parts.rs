//! The parts that this node's own queues hold of transactions that a group decides. The journal keeps each as
//! it keeps a prepared branch, under a name that says which group that is.

use super::follow_up::{Retries, resolve};
use super::{Transactions, finish_parts};
use crate::cluster::context::Node;
use crate::model::{DEFAULT_HOST, Place};
use crate::services::Services;
use crate::store::group::Verdict;
use crate::store::{PendingWrite, RecoveredQueues};
use crate::transaction::PreparedParts;
use fairlead_cluster_api::replication::GroupId;
use fairlead_kernel::branch::Xid;
use fairlead_kernel::{QueueId, Time};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The owner of a part in the journal. No user has this name, so no client's branch is taken for a part.
const NO_USER: &str = "";

/// Whether a prepared branch with this owner is the part of a transaction that a group decides.
pub(crate) fn is_part(owner: Option<&str>) -> bool {
    owner == Some(NO_USER)
}

#[derive(Default)]
pub(crate) struct HeldParts {
    /// By transaction, each with its decider. Rank: above the queues.
    parts: Mutex<BTreeMap<u64, (GroupId, PreparedParts)>>,
    /// Rank: above `parts`.
    inquiries: Mutex<Retries>,
}

/// The parts that the journal has.
pub(crate) struct RecoveredParts {
    /// By transaction, each with its decider and its queues.
    parts: BTreeMap<u64, (GroupId, Vec<QueueId>)>,
    after_crash: bool,
}

impl RecoveredParts {
    /// Takes the parts out of the recovered branches.
    pub(crate) fn take_from(recovered: &mut RecoveredQueues) -> RecoveredParts {
        let records = recovered.prepared.extract_if(.., |_, (_, _, owner)| is_part(owner.as_deref()));
        let mut parts: BTreeMap<_, _> =
            records.map(|(number, (_, xid, _))| (number, (GroupId(xid.format as u8), Vec::new()))).collect();
        for (queue, number, _) in &recovered.transactions {
            parts.get_mut(number).into_iter().for_each(|(_, queues)| queues.push(*queue));
        }
        RecoveredParts { parts, after_crash: recovered.after_crash }
    }
}

/// A result that waits until everything in this node's journal is on disk.
pub(crate) fn pending_write<T: Copy>(services: &Services, result: T) -> PendingWrite<T> {
    PendingWrite::new(result, services.store(), services.store().map(|store| store.last_appended()))
}

impl HeldParts {
    /// Call this when the recovered queues are registered.
    pub(crate) fn restore(&self, services: &Services, recovered: RecoveredParts) {
        for (number, (decider, queues)) in recovered.parts {
            let mut held =
                PreparedParts::held_by(number, queues.into_iter().filter_map(|id| services.queues().get(id)));
            held.outlived_crash = recovered.after_crash;
            self.parts.lock().insert(number, (decider, held));
        }
    }

    /// Lets `add` add to a transaction's parts, and records them whatever it returns.
    pub(crate) fn prepare<R>(
        &self,
        services: &Services,
        number: u64,
        decider: GroupId,
        add: impl FnOnce(&mut PreparedParts) -> R,
    ) -> R {
        let mut parts = self.parts.lock();
        let result =
            add(&mut parts.entry(number).or_insert_with(|| (decider, PreparedParts::held_by(number, []))).1);
        let name = Xid { format: decider.0.into(), global: Box::default(), branch: Box::default() };
        services.store().inspect(|store| {
            store.record_prepared(&DEFAULT_HOST.into(), number, &name, Some(&NO_USER.into()))
        });
        result
    }

    pub(crate) fn finish(&self, services: &Services, number: u64, verdict: Verdict) {
        // The lock is held to the end, so that a second call does not return before the records are appended.
        let mut parts = self.parts.lock();
        let Some(((_, held), store)) = parts.remove(&number).zip(services.store()) else { return };
        match verdict {
            Verdict::Commit => store.record_branch_commit(number),
            Verdict::Fail | Verdict::Return => store.record_branch_rollback(&Arc::from(DEFAULT_HOST), number),
        }
        finish_parts(services, &held, verdict, services.clock().now());
    }

    /// Asks what has become of the transactions whose parts have been held for a while.
    pub(crate) fn run_due(&self, node: &Node, transactions: &Arc<Transactions>, now: Time) {
        let Some(own) = node.cluster.nodes().own else { return };
        let mut inquiries = self.inquiries.lock();
        let due = inquiries
            .take_due(self.parts.lock().iter().map(|(number, (decider, _))| (*number, *decider)), now);
        due.into_iter()
            .for_each(|(number, decider)| resolve(node, transactions, Place::Node(own), number, decider));
    }
}
