//! Sessions' requests about branches.

use super::ending::FAILED;
use super::{BranchCell, TIMEOUT, TIMEOUT_MOST};
use crate::session::requests::Answer;
use crate::session::{Connection, Session};
use fairlead_cluster_api::NodeId;
use fairlead_kernel::branch::{BranchFault, BranchStep, Member, Standing, Xid};
use fairlead_kernel::session::{Outcome, Reply};
use fairlead_kernel::{Refusal, SessionId, Time};
use std::sync::Arc;
use std::time::Duration;

impl Connection {
    /// The branch that a session works on.
    #[inline]
    pub(crate) fn branch_of(&self, session: SessionId) -> Option<Arc<BranchCell>> {
        let at = self.sessions.binary_search_by_key(&session, |session| session.id).ok()?;
        self.sessions[at].branch.clone()
    }

    /// Take one step of the protocol on a branch.
    pub(crate) fn branch_step(
        &mut self,
        session: SessionId,
        xid: &Xid,
        step: BranchStep,
        now: Time,
    ) -> Answer {
        let standing = match step {
            BranchStep::Start { join } => self.start_branch(session, xid, join, now)?,
            BranchStep::Resume => self.resume_branch(session, xid)?,
            BranchStep::Suspend => self.suspend_branch(session, xid)?,
            BranchStep::End { fail } => self.end_branch(session, xid, fail, now)?,
            BranchStep::Prepare => {
                let cell = self.known_branch(xid)?;
                self.prepare_branch(session, &cell, now)?
            }
            BranchStep::Commit { one_phase } => {
                let cell = self.known_branch(xid)?;
                self.commit_branch(session, &cell, one_phase, now)?
            }
            BranchStep::RollBack => {
                let cell = self.known_branch(xid)?;
                self.broker.coordinator().roll_back_branch(&cell, super::ending::FAILED, now)?
            }
            // The broker never decides without the transaction manager. Only an operator may, and answers for
            // it.
            BranchStep::Forget => {
                self.known_branch(xid)?;
                return Err(BranchFault::NotHeuristic.into());
            }
            BranchStep::GetTimeout => {
                let cell = self.known_branch(xid)?;
                let seconds = cell.state.lock().timeout;
                return Ok(Reply::BranchTimeout(seconds));
            }
            BranchStep::SetTimeout { seconds } => {
                let cell = self.known_branch(xid)?;
                self.set_branch_timeout(&cell, seconds, now)?;
                return Ok(Reply::Done);
            }
        };
        Ok(Reply::Branch(standing))
    }

    /// The branches that wait for their transaction manager.
    pub(crate) fn recover_branches(&self) -> Answer {
        let prepared = self.broker.coordinator().branches().prepared(Some(self.opened_host()?.name()));
        Ok(Reply::Branches(
            prepared.iter().filter(|cell| self.may_touch(cell)).map(|cell| cell.xid.clone()).collect(),
        ))
    }

    fn known_branch(&self, xid: &Xid) -> Result<Arc<BranchCell>, Refusal> {
        let cell = self.broker.coordinator().branch(self.opened_host()?, xid)?;
        if !self.may_touch(&cell) {
            return Err(self.refused(Refusal::Forbidden(format!("access to branch {xid} of another user"))));
        }
        Ok(cell)
    }

    /// Whoever ends a branch decides about messages, so only its own user may, and those who may do everything.
    fn may_touch(&self, cell: &BranchCell) -> bool {
        cell.owner.is_none() || cell.owner == self.user || self.has_all_rights()
    }

    /// Let the session's branch go on on another node, unless it has work elsewhere. `tell` tells that node, and
    /// gets the timeout if no other session of the branch has done so.
    pub(crate) fn move_branch(
        &mut self,
        session: SessionId,
        to: NodeId,
        tell: impl FnOnce(&Xid, Option<u32>),
    ) -> Option<Xid> {
        let cell = self.branch_of(session)?;
        let mut state = cell.state.lock();
        if state.bytes > 0 || !state.branch.takes_work() || state.moved_to.is_some_and(|node| node != to) {
            return None;
        }
        tell(&cell.xid, state.moved_to.replace(to).is_none().then_some(state.timeout));
        drop(state);
        self.broker.coordinator().branches().forget(&cell);
        self.session(session).branch = None;
        Some(cell.xid.clone())
    }

    fn member(&self, session: SessionId) -> Member {
        (self.id, session)
    }

    fn start_branch(
        &mut self,
        session: SessionId,
        xid: &Xid,
        join: bool,
        now: Time,
    ) -> Result<Standing, Refusal> {
        if self.session(session).branch.is_some() {
            return Err(BranchFault::OtherBranch.into());
        }
        let by = self.member(session);
        let (cell, standing) = if join {
            let cell = self.known_branch(xid)?;
            let standing = cell.state.lock().branch.join(by)?;
            (cell, standing)
        } else {
            let limit = self.broker.settings().branches;
            let host = Arc::clone(self.opened_host()?);
            let number = self.broker.queues().next_transaction();
            let cell = self.broker.coordinator().branches().start(
                (&host, xid),
                number,
                (by, self.user.clone()),
                limit,
            )?;
            self.set_branch_timeout(&cell, 0, now)?;
            (cell, Standing::Sound)
        };
        if standing == Standing::Sound {
            self.session(session).branch = Some(cell);
        }
        Ok(standing)
    }

    fn suspend_branch(&mut self, session: SessionId, xid: &Xid) -> Result<Standing, Refusal> {
        let by = self.member(session);
        let session = self.session(session);
        let cell = current(session, xid)?;
        let standing = cell.state.lock().branch.suspend(by)?;
        session.branch = None;
        if standing == Standing::Sound {
            session.suspended.push(cell);
        }
        Ok(standing)
    }

    fn resume_branch(&mut self, session: SessionId, xid: &Xid) -> Result<Standing, Refusal> {
        let by = self.member(session);
        let session = self.session(session);
        if session.branch.is_some() {
            return Err(BranchFault::OtherBranch.into());
        }
        let at = session.suspended.iter().position(|cell| cell.xid == *xid);
        let cell = session.suspended.swap_remove(at.ok_or(BranchFault::NotSuspended)?);
        let standing = cell.state.lock().branch.resume(by)?;
        if standing == Standing::Sound {
            session.branch = Some(cell);
        }
        Ok(standing)
    }

    fn end_branch(
        &mut self,
        session: SessionId,
        xid: &Xid,
        fail: bool,
        now: Time,
    ) -> Result<Standing, Refusal> {
        let by = self.member(session);
        let session = self.session(session);
        let cell = match session.suspended.iter().position(|cell| cell.xid == *xid) {
            Some(at) => session.suspended.swap_remove(at),
            None => {
                let cell = current(session, xid)?;
                session.branch = None;
                cell
            }
        };
        if fail {
            self.broker.coordinator().fail_branch(&cell, false, FAILED, now);
        }
        let standing = cell.state.lock().branch.end(by)?;
        Ok(standing)
    }

    fn set_branch_timeout(&self, cell: &Arc<BranchCell>, seconds: u32, now: Time) -> Result<(), Refusal> {
        if seconds > TIMEOUT_MOST {
            return Err(BranchFault::TimeoutTooLong { limit: TIMEOUT_MOST }.into());
        }
        let seconds = if seconds == 0 { TIMEOUT } else { seconds };
        let mut state = cell.state.lock();
        state.timeout = seconds;
        if !state.branch.takes_work() {
            return Ok(());
        }
        let deadline = now.after(Duration::from_secs(seconds.into()));
        let is_first = self.broker.coordinator().branches().set_deadline(cell, &mut state, Some(deadline));
        drop(state);
        if is_first {
            self.broker.runtime().janitor().wake();
        }
        Ok(())
    }

    /// End a session's work on its branches. They can only be rolled back then, and what they accepted gets
    /// `outcome`.
    pub(crate) fn leave_branches(&self, session: &Session, outcome: Outcome, now: Time) {
        for cell in session.branch.iter().chain(&session.suspended) {
            self.broker.coordinator().fail_branch(cell, false, outcome, now);
            // The branch may be forgotten already.
            let _ = cell.state.lock().branch.end((self.id, session.id));
        }
    }
}

/// The branch that the session works on, if it is the one with that id.
fn current(session: &Session, xid: &Xid) -> Result<Arc<BranchCell>, BranchFault> {
    match &session.branch {
        Some(cell) if cell.xid == *xid => Ok(Arc::clone(cell)),
        Some(_) => Err(BranchFault::OtherBranch),
        None => Err(BranchFault::NotAssociated),
    }
}
