//! Operator access to branches: reports, and manual completion of a branch whose transaction manager is lost.

use super::BranchCell;
use crate::store::{PendingWrite, with_recorded_position};
use crate::transaction::Coordinator;
use fairlead_kernel::branch::{BranchFault, Xid};
use fairlead_kernel::{Refusal, Time};
use std::sync::Arc;

/// A prepared branch of a distributed transaction.
#[derive(Clone, Debug)]
pub struct BranchReport {
    /// The virtual host.
    pub vhost: Arc<str>,
    /// The branch's id.
    pub xid: Xid,
    /// Queues that hold parts of the branch.
    pub queues: Vec<Arc<str>>,
    /// Bytes that are counted for the branch.
    pub bytes: u64,
}

impl BranchCell {
    fn report(&self) -> BranchReport {
        let state = self.state.lock();
        BranchReport {
            vhost: Arc::clone(self.host.name()),
            xid: self.xid.clone(),
            queues: state.prepared_parts.cells.values().map(|queue| Arc::clone(&queue.name)).collect(),
            bytes: state.bytes,
        }
    }
}

impl Coordinator {
    pub(crate) fn branch_reports(&self) -> Vec<BranchReport> {
        self.branches.prepared(None).iter().map(|cell| cell.report()).collect()
    }

    /// Whether a branch that is not prepared has accepted deliveries of a queue.
    pub(crate) fn has_accepted_from(&self, queue: fairlead_kernel::QueueId) -> bool {
        self.branches.have_accepted_from(queue)
    }

    /// End a prepared branch in place of its transaction manager.
    pub(crate) fn end_branch_by_hand(
        &self,
        vhost: &str,
        xid: &Xid,
        commit: bool,
        now: Time,
    ) -> Result<PendingWrite<()>, Refusal> {
        let host = self.hosts.host(vhost).ok_or_else(|| Refusal::NoVirtualHost(vhost.to_owned()))?;
        let cell = self.branch(&host, xid)?;
        if !cell.state.lock().branch.is_prepared() {
            return Err(BranchFault::NotPrepared.into());
        }
        let (ended, recorded) = with_recorded_position(|| match commit {
            true => self.commit_prepared(&cell, now),
            false => self.roll_back_branch(&cell, fairlead_kernel::session::Outcome::Returned, now),
        });
        ended?;
        Ok(PendingWrite::new((), self.store.as_ref(), recorded))
    }
}
