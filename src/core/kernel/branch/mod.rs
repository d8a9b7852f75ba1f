//! Branches of distributed transactions: which sessions work on a branch, and how it may end.
//!
//! This is the same for all protocols. The caller keeps the work of a branch, which is its publishes and
//! settlements.
//!
//! ```text
//! start --> Open --prepare--> Ending --> Prepared --commit, rollback--> Ending --> (forgotten)
//!            | `--commit (one phase), rollback--> Ending --> (forgotten)
//!            `--a session fails, or it times out--> RolledBack --commit, rollback--> (forgotten)
//! ```
//!
//! The caller that moves a branch to `Ending` performs the requested operation and reports the result. No
//! other caller can change the branch meanwhile.

mod xid;

pub use xid::{NoXid, Xid};

use crate::ids::{ConnectionId, SessionId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A request to a branch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BranchStep {
    /// From now on, what the session does belongs to the branch.
    Start {
        /// Whether to join an existing branch.
        join: bool,
    },
    /// Continue to work on the branch after [`BranchStep::Suspend`].
    Resume,
    /// For a while, what the session does does not belong to the branch.
    Suspend,
    /// The session has finished its work on the branch.
    End {
        /// Whether the branch must not be committed.
        fail: bool,
    },
    /// Make sure that the branch can be committed, whatever happens.
    Prepare,
    /// Make all the work of the branch effective.
    Commit {
        /// Whether the branch is committed without having been prepared.
        one_phase: bool,
    },
    /// Drop all the work of the branch.
    RollBack,
    /// Forget a decision that was made without the transaction manager.
    Forget,
    /// Ask how many seconds the branch may take until it is prepared.
    GetTimeout,
    /// Set how many seconds the branch may take until it is prepared.
    SetTimeout {
        /// The number of seconds; 0 is the default.
        seconds: u32,
    },
}

/// The state of a branch, as its transaction manager sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Standing {
    /// The branch is as the manager wants it.
    Sound,
    /// The branch was rolled back, because a session failed or a queue refused.
    RolledBack,
    /// The branch was rolled back, because it took too long.
    TimedOut,
}

/// Why a branch refused a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum BranchFault {
    /// The branch does not exist.
    #[error("there is no such branch")]
    Unknown,
    /// The branch exists, and the request did not ask to join it.
    #[error("the branch already exists")]
    Known,
    /// The session does not work on the branch.
    #[error("the session is not associated with the branch")]
    NotAssociated,
    /// The session works on another branch.
    #[error("the session is associated with another branch")]
    OtherBranch,
    /// The session has not suspended the branch.
    #[error("the session has not suspended the branch")]
    NotSuspended,
    /// Sessions still work on the branch.
    #[error("the branch is still associated with a session")]
    StillAssociated,
    /// The branch is prepared.
    #[error("the branch is prepared")]
    IsPrepared,
    /// The branch is not prepared.
    #[error("the branch is not prepared")]
    NotPrepared,
    /// The branch is being ended.
    #[error("the branch is being ended")]
    Busy,
    /// No decision was made without the transaction manager.
    #[error("the branch was not ended heuristically")]
    NotHeuristic,
    /// The branch may not take that many seconds.
    #[error("the branch timeout must be at most {limit} seconds")]
    TimeoutTooLong {
        /// The most seconds that are allowed.
        limit: u32,
    },
}

/// A session of a connection.
pub type Member = (ConnectionId, SessionId);

/// The state of a branch: see the diagram at the top of this file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Open,
    Ending,
    Prepared,
    RolledBack { timed_out: bool },
}

/// What the caller must do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Do what was asked for, and report the result.
    Work,
    /// Give this answer, and nothing else.
    Answer(Standing),
}

/// How a session takes part in a branch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Association {
    Active,
    Suspended,
}

/// A branch of a distributed transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Branch {
    phase: Phase,
    members: BTreeMap<Member, Association>,
}

impl Branch {
    /// A new branch, with the session that starts it.
    #[must_use]
    pub fn start(by: Member) -> Branch {
        Branch { phase: Phase::Open, members: [(by, Association::Active)].into() }
    }

    /// A branch that was prepared before the broker started.
    #[must_use]
    pub fn found_prepared() -> Branch {
        Branch { phase: Phase::Prepared, members: BTreeMap::new() }
    }

    /// Whether new work for the branch counts. If not, it must be undone at once.
    #[must_use]
    pub fn takes_work(&self) -> bool {
        self.phase == Phase::Open
    }

    /// Whether the branch waits for its transaction manager to commit it or roll it back.
    #[must_use]
    pub fn is_prepared(&self) -> bool {
        self.phase == Phase::Prepared
    }

    /// Whether the branch must stay, however long it takes: its manager or whoever ends it decides next.
    #[must_use]
    pub fn is_kept(&self) -> bool {
        matches!(self.phase, Phase::Prepared | Phase::Ending)
    }

    fn standing(&self) -> Standing {
        match self.phase {
            Phase::RolledBack { timed_out: true } => Standing::TimedOut,
            Phase::RolledBack { timed_out: false } => Standing::RolledBack,
            Phase::Open | Phase::Ending | Phase::Prepared => Standing::Sound,
        }
    }

    /// Have another session work on the branch, unless it is rolled back.
    ///
    /// # Errors
    /// The branch is prepared or being ended, or the session works on it already.
    pub fn join(&mut self, by: Member) -> Result<Standing, BranchFault> {
        match self.phase {
            Phase::Open if self.members.contains_key(&by) => Err(BranchFault::Known),
            Phase::Open => {
                self.members.insert(by, Association::Active);
                Ok(Standing::Sound)
            }
            Phase::RolledBack { .. } => Ok(self.standing()),
            Phase::Prepared => Err(BranchFault::IsPrepared),
            Phase::Ending => Err(BranchFault::Busy),
        }
    }

    /// Suspend a session's work on the branch. If the branch is rolled back, the session leaves it.
    ///
    /// # Errors
    /// The session does not work on the branch.
    pub fn suspend(&mut self, by: Member) -> Result<Standing, BranchFault> {
        self.change(by, Association::Active, Association::Suspended).ok_or(BranchFault::NotAssociated)
    }

    /// Resume a session's work on the branch. If the branch is rolled back, the session leaves it.
    ///
    /// # Errors
    /// The session has not suspended the branch.
    pub fn resume(&mut self, by: Member) -> Result<Standing, BranchFault> {
        self.change(by, Association::Suspended, Association::Active).ok_or(BranchFault::NotSuspended)
    }

    fn change(&mut self, by: Member, from: Association, to: Association) -> Option<Standing> {
        let association = self.members.get_mut(&by).filter(|association| **association == from)?;
        *association = to;
        let standing = self.standing();
        if standing != Standing::Sound {
            self.members.remove(&by);
        }
        Some(standing)
    }

    /// End a session's work on the branch.
    ///
    /// # Errors
    /// The session does not work on the branch.
    pub fn end(&mut self, by: Member) -> Result<Standing, BranchFault> {
        self.members.remove(&by).ok_or(BranchFault::NotAssociated)?;
        Ok(self.standing())
    }

    /// Roll the branch back, because a session failed or its time is over. True if its work must be undone
    /// now.
    pub fn fail(&mut self, timed_out: bool) -> bool {
        let fails = self.phase == Phase::Open;
        if fails {
            self.phase = Phase::RolledBack { timed_out };
        }
        fails
    }

    /// Begin to prepare the branch. The caller gives its work to the queues, and then calls [`Branch::prepared`] or
    /// [`Branch::refused`].
    ///
    /// # Errors
    /// See [`BranchFault`].
    pub fn prepare(&mut self) -> Result<Next, BranchFault> {
        if let Some(next) = self.answer_now(Standing::RolledBack)? {
            return Ok(next);
        }
        if self.phase == Phase::Prepared {
            return Err(BranchFault::IsPrepared);
        }
        self.phase = Phase::Ending;
        Ok(Next::Work)
    }

    /// Begin to commit the branch. Unless this fails, the branch is forgotten afterwards.
    ///
    /// # Errors
    /// See [`BranchFault`].
    pub fn commit(&mut self, one_phase: bool) -> Result<Next, BranchFault> {
        if let Some(next) = self.answer_now(Standing::RolledBack)? {
            return Ok(next);
        }
        match (self.phase == Phase::Prepared, one_phase) {
            (true, true) => return Err(BranchFault::IsPrepared),
            (false, false) => return Err(BranchFault::NotPrepared),
            (true, false) | (false, true) => self.phase = Phase::Ending,
        }
        Ok(Next::Work)
    }

    /// Begin to roll the branch back. Unless this fails, the branch is forgotten afterwards.
    ///
    /// # Errors
    /// See [`BranchFault`].
    pub fn roll_back(&mut self) -> Result<Next, BranchFault> {
        if let Some(next) = self.answer_now(Standing::Sound)? {
            return Ok(next);
        }
        self.phase = Phase::Ending;
        Ok(Next::Work)
    }

    /// The answer for a branch that is rolled back already; `undone` is the answer if a session had failed.
    fn answer_now(&self, undone: Standing) -> Result<Option<Next>, BranchFault> {
        match self.phase {
            // Spec: dtx.prepare, dtx.commit, dtx.rollback: xa-rbtimeout, whoever is still associated.
            Phase::RolledBack { timed_out: true } => Ok(Some(Next::Answer(Standing::TimedOut))),
            Phase::Ending => Err(BranchFault::Busy),
            _ if !self.members.is_empty() => Err(BranchFault::StillAssociated),
            Phase::RolledBack { timed_out: false } => Ok(Some(Next::Answer(undone))),
            Phase::Open | Phase::Prepared => Ok(None),
        }
    }

    /// Note that all queues of the branch have its work.
    pub fn prepared(&mut self) {
        debug_assert_eq!(self.phase, Phase::Ending, "only then it was given to them");
        self.phase = Phase::Prepared;
    }

    /// Note that a queue has refused, and the work of the branch is undone.
    pub fn refused(&mut self) {
        debug_assert_eq!(self.phase, Phase::Ending, "only then it was given to them");
        self.phase = Phase::RolledBack { timed_out: false };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: Member = (ConnectionId(1), SessionId(1));
    const TWO: Member = (ConnectionId(2), SessionId(1));

    #[test]
    fn a_branch_is_prepared_and_then_committed() {
        let mut branch = Branch::start(ONE);
        assert_eq!(branch.join(ONE), Err(BranchFault::Known));
        assert_eq!(branch.join(TWO), Ok(Standing::Sound));
        assert_eq!(branch.prepare(), Err(BranchFault::StillAssociated));
        assert_eq!(branch.end(ONE), Ok(Standing::Sound));
        assert_eq!(branch.end(ONE), Err(BranchFault::NotAssociated));
        assert_eq!(branch.suspend(TWO), Ok(Standing::Sound));
        assert_eq!(branch.suspend(TWO), Err(BranchFault::NotAssociated));
        assert_eq!(branch.commit(true), Err(BranchFault::StillAssociated), "suspended is not ended");
        assert_eq!(branch.resume(TWO), Ok(Standing::Sound));
        assert_eq!(branch.resume(TWO), Err(BranchFault::NotSuspended));
        assert_eq!(branch.end(TWO), Ok(Standing::Sound));
        assert_eq!(branch.commit(false), Err(BranchFault::NotPrepared));
        assert_eq!(branch.prepare(), Ok(Next::Work));
        assert_eq!(branch.commit(false), Err(BranchFault::Busy));
        assert_eq!(branch.join(TWO), Err(BranchFault::Busy));
        branch.prepared();
        assert!(branch.is_prepared() && !branch.takes_work());
        assert_eq!(branch.prepare(), Err(BranchFault::IsPrepared));
        assert_eq!(branch.commit(true), Err(BranchFault::IsPrepared));
        assert_eq!(branch.join(TWO), Err(BranchFault::IsPrepared));
        assert!(!branch.fail(true), "its time does not count any more");
        assert_eq!(branch.clone().roll_back(), Ok(Next::Work));
        assert_eq!(branch.commit(false), Ok(Next::Work));
    }

    #[test]
    fn a_failed_branch_can_only_be_rolled_back() {
        let mut branch = Branch::start(ONE);
        assert!(branch.fail(false));
        assert!(!branch.fail(false) && !branch.takes_work(), "once");
        assert_eq!(branch.roll_back(), Err(BranchFault::StillAssociated));
        assert_eq!(branch.end(ONE), Ok(Standing::RolledBack));
        assert_eq!(branch.join(TWO), Ok(Standing::RolledBack));
        assert_eq!(branch.prepare(), Ok(Next::Answer(Standing::RolledBack)));
        assert_eq!(branch.commit(true), Ok(Next::Answer(Standing::RolledBack)));
        assert_eq!(branch.roll_back(), Ok(Next::Answer(Standing::Sound)));
        let mut branch = Branch::start(ONE);
        assert_eq!(branch.end(ONE), Ok(Standing::Sound));
        assert_eq!(branch.commit(true), Ok(Next::Work));
        branch.refused();
        assert_eq!(branch.commit(true), Ok(Next::Answer(Standing::RolledBack)));
    }

    #[test]
    fn a_branch_that_timed_out_says_so_to_everybody() {
        let mut branch = Branch::start(ONE);
        branch.join(TWO).expect("it is open");
        branch.suspend(TWO).expect("it is a member");
        assert!(branch.fail(true));
        for answer in [branch.clone().prepare(), branch.clone().commit(true), branch.roll_back()] {
            assert_eq!(answer, Ok(Next::Answer(Standing::TimedOut)));
        }
        assert_eq!(branch.resume(TWO), Ok(Standing::TimedOut));
        assert_eq!(branch.end(TWO), Err(BranchFault::NotAssociated), "it has left");
        assert_eq!(branch.end(ONE), Ok(Standing::TimedOut));
    }
}
