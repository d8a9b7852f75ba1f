//! Completes branches: on the transaction manager's request, on timeout, or when a session fails. Also
//! restores prepared branches during recovery.

use super::{BranchCell, BranchWork, Branches, TIMEOUT_MOST};
use crate::queue::{QueueCell, TURN};
use crate::runtime::Holder;
use crate::runtime::counters::Counter;
use crate::topology::VirtualHost;
use crate::transaction::{Coordinator, EndingTransaction, PreparedParts, SettlementsByQueue, WaitingPublish};
use fairlead_kernel::Time;
use fairlead_kernel::branch::{Branch, BranchFault, Next, Standing, Xid};
use fairlead_kernel::refusal::Refusal;
use fairlead_kernel::session::Outcome;
use std::sync::Arc;
use std::time::Duration;

/// How long a rolled back branch is remembered, if its transaction manager does not ask for it.
const KNOWN_FOR: Duration = Duration::from_secs(TIMEOUT_MOST as u64);

/// The outcome that requeues a delivery and counts it as failed.
pub(crate) const FAILED: Outcome = Outcome::Released { delivered: true };

/// The outcome of the deliveries of a refused transaction. An outage does not count as a failed delivery.
pub(crate) fn outcome_after(refusal: &Refusal) -> Outcome {
    if refusal.is_outage() { Outcome::Returned } else { FAILED }
}

/// The work of a branch that is being prepared or committed outside this component.
pub(crate) struct TakenBranch {
    pub(crate) publishes: Vec<WaitingPublish>,
    pub(crate) accepted: SettlementsByQueue,
    pub(crate) bytes: u64,
}

impl BranchCell {
    /// Take the work of the branch, and the bytes that are counted for it.
    fn take_work(&self) -> (BranchWork, u64) {
        let mut state = self.state.lock();
        (std::mem::take(&mut state.work), std::mem::take(&mut state.bytes))
    }

    fn take_prepared_parts(&self) -> (PreparedParts, u64) {
        let mut state = self.state.lock();
        (std::mem::take(&mut state.prepared_parts), std::mem::take(&mut state.bytes))
    }
}

impl Coordinator {
    /// Prepares a branch. `end` routes its work and passes the parts to the queues.
    pub(crate) fn prepare_branch(
        &self,
        cell: &Arc<BranchCell>,
        now: Time,
        end: impl FnOnce(EndingTransaction<'_>) -> Result<PreparedParts, Refusal>,
    ) -> Result<Standing, Refusal> {
        let next = cell.state.lock().branch.prepare()?;
        if let Next::Answer(standing) = next {
            return Ok(standing);
        }
        let Some(prepared_parts) = self.end_work(cell, true, now, end) else {
            return Ok(Standing::RolledBack);
        };
        let mut state = cell.state.lock();
        state.prepared_parts = prepared_parts;
        state.branch.prepared();
        self.branches.set_deadline(cell, &mut state, None);
        self.runtime.counters().add(Counter::BranchesPrepared, 1);
        Ok(Standing::Sound)
    }

    /// Commits a branch that is not prepared. `end` routes its work and commits the parts.
    pub(crate) fn commit_in_one_phase(
        &self,
        cell: &Arc<BranchCell>,
        now: Time,
        end: impl FnOnce(EndingTransaction<'_>) -> Result<PreparedParts, Refusal>,
    ) -> Result<Standing, Refusal> {
        let next = cell.state.lock().branch.commit(true)?;
        let standing = match next {
            Next::Answer(standing) => standing,
            Next::Work => self.end_work(cell, false, now, end).map_or(Standing::RolledBack, |parts| {
                self.branch_committed(cell, &parts);
                Standing::Sound
            }),
        };
        self.branches.forget(cell);
        Ok(standing)
    }

    /// Begins to prepare a branch, or to commit it in one phase, and hands over its work. The caller then calls [`Coordinator::release_branch`]. `None` if the branch is rolled back already.
    pub(crate) fn take_branch(
        &self,
        cell: &BranchCell,
        one_phase: bool,
    ) -> Result<Option<TakenBranch>, Refusal> {
        let mut state = cell.state.lock();
        if let Next::Answer(_) =
            if one_phase { state.branch.commit(true)? } else { state.branch.prepare()? }
        {
            return Ok(None);
        }
        let BranchWork { waiting_publishes, accepted, .. } = std::mem::take(&mut state.work);
        Ok(Some(TakenBranch { publishes: waiting_publishes, accepted, bytes: state.bytes }))
    }

    /// Forgets a branch whose work was taken. If `refusal` has rolled it back while it was being prepared, it is kept for its transaction manager's rollback.
    pub(crate) fn release_branch(
        &self,
        cell: &Arc<BranchCell>,
        one_phase: bool,
        refusal: Option<&Refusal>,
        now: Time,
    ) {
        match refusal {
            Some(refusal) => self.branch_refused(cell, BranchWork::default(), refusal, now),
            None => self.count_freed(cell, cell.take_work().1),
        }
        if one_phase || refusal.is_none() {
            self.branches.forget(cell);
        }
    }

    /// Passes the work of a branch to `end`. If that fails, it rolls the branch back and returns `None`.
    fn end_work(
        &self,
        cell: &Arc<BranchCell>,
        prepare: bool,
        now: Time,
        end: impl FnOnce(EndingTransaction<'_>) -> Result<PreparedParts, Refusal>,
    ) -> Option<PreparedParts> {
        let work = std::mem::take(&mut cell.state.lock().work);
        let (publishes, settlements) = (&work.waiting_publishes, work.accepted.clone());
        let ended = end(EndingTransaction {
            number: cell.number,
            publishes,
            settlements,
            prepared: prepare.then_some(cell),
        });
        ended.map_err(|refusal| self.branch_refused(cell, work, &refusal, now)).ok()
    }

    /// Commit a prepared branch.
    ///
    /// # Errors
    /// The branch is not prepared, or somebody else is ending it.
    pub(crate) fn commit_prepared(&self, cell: &Arc<BranchCell>, now: Time) -> Result<Standing, Refusal> {
        let next = cell.state.lock().branch.commit(false)?;
        let standing = match next {
            Next::Answer(standing) => standing,
            Next::Work => {
                if let Some(store) = &self.store {
                    store.record_branch_commit(cell.number);
                }
                let prepared_parts = std::mem::take(&mut cell.state.lock().prepared_parts);
                self.commit_decided(&prepared_parts, now);
                self.branch_committed(cell, &prepared_parts);
                Standing::Sound
            }
        };
        self.branches.forget(cell);
        Ok(standing)
    }

    fn branch_committed(&self, cell: &BranchCell, prepared_parts: &PreparedParts) {
        let (_, bytes) = cell.take_work();
        self.count_freed(cell, bytes);
        self.count_committed(prepared_parts);
        self.runtime.counters().add(Counter::Acknowledged, prepared_parts.settled);
        self.runtime.counters().add(Counter::BranchesCommitted, 1);
    }

    /// Roll a branch back, prepared or not. `back` is the outcome of the deliveries that it had accepted.
    ///
    /// # Errors
    /// A session works on the branch, or somebody else is ending it.
    pub(crate) fn roll_back_branch(
        &self,
        cell: &Arc<BranchCell>,
        back: Outcome,
        now: Time,
    ) -> Result<Standing, Refusal> {
        let (next, prepared) = {
            let mut state = cell.state.lock();
            let prepared = state.branch.is_prepared();
            (state.branch.roll_back()?, prepared)
        };
        let standing = match next {
            Next::Answer(standing) => standing,
            Next::Work if prepared => {
                self.undo_prepared(cell, back, now);
                Standing::Sound
            }
            Next::Work => {
                self.undo_open(cell, back, now);
                Standing::Sound
            }
        };
        self.branches.forget(cell);
        Ok(standing)
    }

    fn undo_prepared(&self, cell: &Arc<BranchCell>, back: Outcome, now: Time) {
        if let Some(store) = &self.store {
            store.record_branch_rollback(cell.host.name(), cell.number);
        }
        let (prepared_parts, bytes) = cell.take_prepared_parts();
        self.undo_parts(&prepared_parts, back, now);
        self.count_freed(cell, bytes);
        self.runtime.counters().add(Counter::BranchesRolledBack, 1);
    }

    fn undo_open(&self, cell: &Arc<BranchCell>, back: Outcome, now: Time) {
        let (work, bytes) = cell.take_work();
        self.drop_work(cell, work, back, now);
        self.count_freed(cell, bytes);
        self.runtime.counters().add(Counter::BranchesRolledBack, 1);
    }

    /// Roll a branch back because a queue has refused its work, or an exchange has gone.
    fn branch_refused(&self, cell: &Arc<BranchCell>, work: BranchWork, refusal: &Refusal, now: Time) {
        tracing::warn!(vhost = &**cell.host.name(), xid = %cell.xid, "branch rolled back: {refusal}");
        self.drop_work(cell, work, FAILED, now);
        let (_, bytes) = cell.take_work();
        self.count_freed(cell, bytes);
        self.runtime.counters().add(Counter::BranchesRolledBack, 1);
        let mut state = cell.state.lock();
        state.branch.refused();
        self.branches.set_deadline(cell, &mut state, Some(now.after(KNOWN_FOR)));
    }

    /// Roll a branch back whose work cannot be committed any more. `back` is the outcome of the deliveries
    /// that it had accepted.
    pub(crate) fn fail_branch(&self, cell: &Arc<BranchCell>, timed_out: bool, back: Outcome, now: Time) {
        let fails = {
            let mut state = cell.state.lock();
            let fails = state.branch.fail(timed_out);
            if fails {
                self.branches.set_deadline(cell, &mut state, Some(now.after(KNOWN_FOR)));
            }
            fails
        };
        if fails {
            self.undo_open(cell, back, now);
        }
    }

    /// Handle a branch whose deadline has come. An open branch is rolled back. One that was rolled back, and
    /// that its manager never asked for, is forgotten.
    pub(crate) fn branch_is_due(&self, cell: &Arc<BranchCell>, now: Time) {
        let open = {
            let mut state = cell.state.lock();
            if state.deadline.is_none_or(|deadline| deadline > now) {
                return;
            }
            self.branches.set_deadline(cell, &mut state, None);
            state.branch.takes_work()
        };
        if open {
            tracing::info!(
                vhost = &**cell.host.name(),
                xid = %cell.xid,
                "branch rolled back: it timed out"
            );
            self.runtime.counters().add(Counter::BranchesTimedOut, 1);
            self.fail_branch(cell, true, FAILED, now);
        } else if !cell.state.lock().branch.is_kept() {
            self.branches.forget(cell);
        }
    }

    /// End all branches of a virtual host that is being deleted, whoever works on them.
    pub(crate) fn end_branches_in(&self, host: &Arc<VirtualHost>, now: Time) {
        for cell in self.branches.all().into_iter().filter(|cell| Arc::ptr_eq(&cell.host, host)) {
            self.fail_branch(&cell, false, FAILED, now);
            // A branch that was not prepared is undone by now. This fails if a session still works on it.
            let _ = self.roll_back_branch(&cell, FAILED, now);
            self.branches.forget(&cell);
        }
    }

    /// The branch with that id.
    pub(crate) fn branch(&self, host: &VirtualHost, xid: &Xid) -> Result<Arc<BranchCell>, BranchFault> {
        self.branches.find(host, xid)
    }

    /// Add a prepared branch that a start has found, with the queues that hold its parts, and the bytes that
    /// are counted for each.
    pub(crate) fn add_prepared(
        &self,
        host: &Arc<VirtualHost>,
        (xid, owner): (Xid, Option<Arc<str>>),
        number: u64,
        queues: Vec<(Arc<QueueCell>, u64)>,
        after_crash: bool,
    ) {
        let cell = BranchCell::new(host, xid, owner, number, Branch::found_prepared());
        let bytes = queues.iter().map(|(_, bytes)| bytes).sum();
        {
            let mut state = cell.state.lock();
            state.bytes = bytes;
            state.prepared_parts.outlived_crash = after_crash;
            state.prepared_parts.cells = queues.into_iter().map(|(queue, _)| (queue.id(), queue)).collect();
        }
        host.branches().add_bytes(bytes);
        self.runtime.holder_changed(Holder::Transactions, bytes as i64);
        Branches::insert(&mut self.branches.known.lock(), &cell);
    }

    /// End distributed transactions whose timeout has come. Returns false if one turn cannot handle all of
    /// them.
    pub(crate) fn end_branches(&self, now: Time) -> bool {
        for _ in 0..TURN {
            let Some(branch) = self.branches.due(now) else { return true };
            self.branch_is_due(&branch, now);
        }
        false
    }
}
