//! Clients as transaction managers. A client does the work of a branch in one go, and prepares, commits or
//! rolls it back. Any client may end a prepared branch later.

use super::{Ask, Client, Context};
use crate::client::SESSION;
use crate::cluster::model::{Branch, Phase, queue_name};
use crate::cluster::world::pick;
use crate::oracle::Checked;
use crate::oracle::cluster::tokens;
use fairlead_kernel::Refusal;
use fairlead_kernel::branch::{BranchFault, BranchStep, Standing, Xid};
use fairlead_kernel::session::{Outcome, Reply, Request};

pub(crate) fn xid(branch: usize) -> Xid {
    Xid { format: 1, global: branch.to_le_bytes().into(), branch: Box::default() }
}

impl Client {
    /// Ends a prepared branch, or begins a new one.
    pub fn manage_branch(&mut self, context: &mut Context<'_>) -> Checked {
        let branches = &mut context.model.branches;
        let prepared = (0..branches.len()).filter(|branch| branches[*branch].phase == Phase::Prepared);
        if let Some(branch) = pick(context.random, prepared) {
            return self.end_branch(branch, context);
        }
        branches.push(Branch { phase: Phase::Open, messages: 0..0, accepted: Vec::new() });
        self.step(branches.len() - 1, BranchStep::Start { join: false }, context)
    }

    /// Commits or rolls back a branch. A manager never changes a verdict that it has given.
    pub fn end_branch(&mut self, branch: usize, context: &mut Context<'_>) -> Checked {
        let phase = &mut context.model.branches[branch].phase;
        let commits = *phase == Phase::Committing || (*phase == Phase::Prepared && !context.random.one_in(3));
        *phase = if commits { Phase::Committing } else { Phase::RollingBack };
        self.step(
            branch,
            if commits { BranchStep::Commit { one_phase: false } } else { BranchStep::RollBack },
            context,
        )
    }

    fn step(&mut self, branch: usize, step: BranchStep, context: &mut Context<'_>) -> Checked {
        self.ask(Ask::Branch(branch, step), Request::Branch { xid: xid(branch).into(), step }, context)
    }

    /// Publishes to some queues, and accepts some deliveries.
    fn work_in_branch(&mut self, branch: usize, context: &mut Context<'_>) -> Checked {
        let count = if self.may_publish() { context.random.below(4) } else { 0 };
        let keys: Vec<_> = (0..count).filter_map(|_| self.pick_queue(context)).map(queue_name).collect();
        // A branch is committed after its client's later publishes, so its messages have their own order.
        let messages = self.send(&keys, (u64::MAX - branch as u64, true), context)?;
        let (accepted, deliveries) = self.accept_in_transaction(context);
        messages
            .clone()
            .for_each(|message| context.model.messages[message as usize].accepted.clone_from(&accepted));
        context.model.branches[branch] = Branch { phase: Phase::Open, messages, accepted };
        let request = Request::Settle { outcome: Outcome::Accepted, deliveries };
        if let Some(event) = self.connection.execute(SESSION, request, context.now) {
            self.on_event(event, context)?;
        }
        self.step(branch, BranchStep::End { fail: false }, context)
    }

    fn conclude_work(&mut self, branch: usize, context: &mut Context<'_>) -> Checked {
        let (phase, step) = match context.random.below(6) {
            0 => return self.end_branch(branch, context),
            1 => (Phase::CommittingUnprepared, BranchStep::Commit { one_phase: true }),
            _ => (Phase::Preparing, BranchStep::Prepare),
        };
        context.model.branches[branch].phase = phase;
        self.step(branch, step, context)
    }

    pub fn on_branch_answer(
        &mut self,
        (branch, step): (usize, BranchStep),
        answer: Result<Reply, Refusal>,
        context: &mut Context<'_>,
    ) -> Checked {
        let (model, may_fail) = (&mut *context.model, !context.plan.is_mild());
        let kind = match (step, &answer) {
            (BranchStep::Prepare, Ok(Reply::Branch(Standing::Sound))) => "prepared branch",
            (BranchStep::Commit { .. }, Ok(Reply::Branch(Standing::Sound))) => "committed branch",
            _ => "branch",
        };
        context
            .witness
            .note(kind, format_args!("client {}, branch {branch}, {step:?}, {answer:?}", self.number));
        match (step, answer) {
            (_, Ok(Reply::Branch(Standing::Sound))) => match step {
                BranchStep::Start { .. } => self.work_in_branch(branch, context),
                BranchStep::End { .. } => self.conclude_work(branch, context),
                BranchStep::Prepare => {
                    model.branches[branch].phase = Phase::Prepared;
                    Ok(())
                }
                _ => tokens::ended(model, branch, step != BranchStep::RollBack),
            },
            // A queue is full or unavailable, or the branch has timed out.
            (
                BranchStep::Prepare | BranchStep::Commit { one_phase: true } | BranchStep::RollBack,
                Ok(Reply::Branch(_)),
            ) => tokens::ended(model, branch, false),
            (BranchStep::End { .. }, Ok(Reply::Branch(_))) if may_fail => self.end_branch(branch, context),
            // The branch has ended with the connection that worked on it.
            (BranchStep::RollBack, Err(Refusal::Branch(BranchFault::Unknown))) => {
                tokens::ended(model, branch, false)
            }
            (BranchStep::Commit { one_phase: false }, Err(Refusal::Branch(BranchFault::Unknown))) => {
                tokens::missing(model, branch)
            }
            (_, Err(Refusal::Unavailable(_))) if may_fail && !model.at_peace => {
                // A refusal ends the session.
                self.closed = true;
                Ok(())
            }
            (_, answer) => self.unexpected((branch, step, answer)),
        }
    }
}
