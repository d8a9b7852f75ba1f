//! The branches that a session works on or has suspended.

use crate::model::Place;
use crate::topology::VirtualHost;
use crate::transaction::Coordinator;
use crate::transaction::distributed::BranchCell;
use crate::transaction::distributed::ending::FAILED;
use fairlead_kernel::branch::{BranchFault, Member, Standing, Xid};
use fairlead_kernel::session::Outcome;
use fairlead_kernel::{Refusal, Time};
use std::sync::Arc;

/// A session's membership in branches.
#[derive(Debug, Default)]
pub(crate) struct SessionBranches {
    current: Option<Arc<BranchCell>>,
    suspended: Vec<Arc<BranchCell>>,
}

impl SessionBranches {
    /// The branch that receives the session's publishes and accepts.
    #[inline]
    pub(crate) fn current(&self) -> Option<&Arc<BranchCell>> {
        self.current.as_ref()
    }

    /// Checks that the session does not work on a branch.
    pub(crate) fn check_free(&self) -> Result<(), BranchFault> {
        if self.current.is_some() { Err(BranchFault::OtherBranch) } else { Ok(()) }
    }

    fn current_with(&self, xid: &Xid) -> Result<Arc<BranchCell>, BranchFault> {
        match &self.current {
            Some(cell) if cell.xid == *xid => Ok(Arc::clone(cell)),
            Some(_) => Err(BranchFault::OtherBranch),
            None => Err(BranchFault::NotAssociated),
        }
    }

    fn take_suspended(&mut self, xid: &Xid) -> Option<Arc<BranchCell>> {
        let index = self.suspended.iter().position(|cell| cell.xid == *xid)?;
        Some(self.suspended.swap_remove(index))
    }

    /// Starts a new branch that belongs to the user `owner`.
    pub(crate) fn start(
        &mut self,
        coordinator: &Coordinator,
        id: (&Arc<VirtualHost>, &Xid),
        (by, owner): (Member, Option<Arc<str>>),
        now: Time,
    ) -> Result<Standing, Refusal> {
        let (number, limit) =
            (coordinator.queues.next_transaction(), coordinator.runtime.settings().branches);
        let cell = coordinator.branches.start(id, number, (by, owner), limit)?;
        cell.set_timeout(coordinator, 0, now)?;
        self.current = Some(cell);
        Ok(Standing::Sound)
    }

    pub(crate) fn join(&mut self, cell: Arc<BranchCell>, by: Member) -> Result<Standing, Refusal> {
        let standing = cell.state.lock().branch.join(by)?;
        self.current = (standing == Standing::Sound).then_some(cell);
        Ok(standing)
    }

    pub(crate) fn suspend(&mut self, xid: &Xid, by: Member) -> Result<Standing, Refusal> {
        let cell = self.current_with(xid)?;
        let standing = cell.state.lock().branch.suspend(by)?;
        self.current = None;
        self.suspended.extend((standing == Standing::Sound).then_some(cell));
        Ok(standing)
    }

    pub(crate) fn resume(&mut self, xid: &Xid, by: Member) -> Result<Standing, Refusal> {
        self.check_free()?;
        let cell = self.take_suspended(xid).ok_or(BranchFault::NotSuspended)?;
        let standing = cell.state.lock().branch.resume(by)?;
        self.current = (standing == Standing::Sound).then_some(cell);
        Ok(standing)
    }

    /// Ends the session's work on a branch. With `fail`, the branch can only be rolled back afterwards.
    pub(crate) fn end(
        &mut self,
        coordinator: &Coordinator,
        xid: &Xid,
        by: Member,
        fail: bool,
        now: Time,
    ) -> Result<Standing, Refusal> {
        let cell = match self.take_suspended(xid) {
            Some(cell) => cell,
            None => self.current_with(xid).inspect(|_| self.current = None)?,
        };
        if fail {
            coordinator.fail_branch(&cell, false, FAILED, now);
        }
        let standing = cell.state.lock().branch.end(by)?;
        Ok(standing)
    }

    /// Fails all branches of a session that has closed. The deliveries that they have accepted get `outcome`.
    pub(crate) fn leave(self, coordinator: &Coordinator, by: Member, outcome: Outcome, now: Time) {
        for cell in self.current.iter().chain(&self.suspended) {
            coordinator.fail_branch(cell, false, outcome, now);
            // The branch may already be forgotten.
            let _ = cell.state.lock().branch.end(by);
        }
    }

    /// Hands the current branch over to another node, unless it has work elsewhere. `notify` informs that
    /// node, and receives the timeout unless another session has already moved the branch.
    pub(crate) fn move_to(
        &mut self,
        coordinator: &Coordinator,
        node: Place,
        notify: impl FnOnce(&Xid, Option<u32>),
    ) -> Option<Xid> {
        let cell = self.current.clone()?;
        let mut state = cell.state.lock();
        if state.bytes > 0 || !state.branch.takes_work() || state.moved_to.is_some_and(|other| other != node)
        {
            return None;
        }
        notify(&cell.xid, state.moved_to.replace(node).is_none().then_some(state.timeout));
        drop(state);
        coordinator.branches.forget(&cell);
        self.current = None;
        Some(cell.xid.clone())
    }
}
