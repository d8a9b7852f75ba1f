//! Operator access to branches: reports, and manual completion of a branch whose transaction manager is lost.

use super::BranchCell;
use crate::management::report::{BranchEnded, BranchReport};
use crate::store::recorded_position::with_recorded_position;
use crate::transaction::Coordinator;
use fairlead_kernel::branch::{BranchFault, Xid};
use fairlead_kernel::{Refusal, Time};
use std::sync::Arc;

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

    /// End a prepared branch in place of its transaction manager.
    pub(crate) fn end_branch_by_hand(
        &self,
        vhost: &str,
        xid: &Xid,
        commit: bool,
        now: Time,
    ) -> Result<BranchEnded, Refusal> {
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
        let waits = recorded.zip(self.store.as_ref());
        Ok(BranchEnded { on_disk: waits.map(|(position, store)| store.when_durable(position)) })
    }
}
