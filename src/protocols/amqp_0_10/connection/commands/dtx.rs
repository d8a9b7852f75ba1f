//! Commands for branches of distributed transactions. Spec: class `dtx`. The error codes are those that
//! Qpid's test suite expects.

use super::{CommandContext, CommandResult, Connection, Progress};
use crate::codec::Array;
use crate::connection::replies::OnReply;
use crate::error::Fault;
use crate::spec::dtx::{
    Commit, End, Forget, GetTimeout, GetTimeoutResult, Prepare, RecoverResult, Rollback, SetTimeout, Start,
    XaResult, XaStatus, Xid,
};
use crate::spec::execution::ErrorCode;
use fairlead_kernel::branch::{self, BranchStep, Standing};
use fairlead_kernel::session::{Reply, Request};

/// The type code of `struct32`.
const STRUCT32: u8 = 0xab;

fn invalid(text: &str) -> Fault {
    Fault::new(ErrorCode::COMMAND_INVALID, text)
}

fn xid_of(xid: Option<&Xid<'_>>) -> Result<branch::Xid, Fault> {
    let xid = xid.ok_or_else(|| Fault::new(ErrorCode::ILLEGAL_ARGUMENT, "the xid is missing"))?;
    Ok(branch::Xid {
        format: xid.format.unwrap_or(0),
        global: xid.global_id.unwrap_or_default().into(),
        branch: xid.branch_id.unwrap_or_default().into(),
    })
}

impl Connection {
    pub(super) fn dtx_select(&mut self, context: CommandContext) -> CommandResult {
        let Some(session) = self.sessions.get_mut(&context.channel) else { return Ok(Progress::Complete) };
        if session.transaction.is_some() {
            return Err(invalid(
                "cannot select distributed transactions: the session already uses tx.select",
            ));
        }
        session.selects_branches = true;
        Ok(Progress::Complete)
    }

    fn step(&mut self, context: CommandContext, xid: Option<&Xid<'_>>, step: BranchStep) -> CommandResult {
        let xid = Box::new(xid_of(xid)?);
        self.ask_for(context, Request::Branch { xid, step }, OnReply::Branch { step: Some(step) })
    }

    fn check_selected(&self, context: CommandContext) -> Result<(), Fault> {
        match self.sessions.get(&context.channel) {
            Some(session) if !session.selects_branches => {
                Err(invalid("the session has not enabled distributed transactions with dtx.select"))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn dtx_start(&mut self, context: CommandContext, command: &Start<'_>) -> CommandResult {
        self.check_selected(context)?;
        let step = match (command.join, command.resume) {
            (true, true) => return Err(invalid("join and resume are both set")),
            (_, true) => BranchStep::Resume,
            (join, false) => BranchStep::Start { join },
        };
        self.step(context, command.xid.as_ref(), step)
    }

    pub(super) fn dtx_end(&mut self, context: CommandContext, command: &End<'_>) -> CommandResult {
        let step = match (command.suspend, command.fail) {
            (true, true) => return Err(invalid("suspend and fail are both set")),
            (true, false) => BranchStep::Suspend,
            (false, fail) => BranchStep::End { fail },
        };
        self.step(context, command.xid.as_ref(), step)
    }

    pub(super) fn dtx_prepare(&mut self, context: CommandContext, command: &Prepare<'_>) -> CommandResult {
        self.step(context, command.xid.as_ref(), BranchStep::Prepare)
    }

    pub(super) fn dtx_commit(&mut self, context: CommandContext, command: &Commit<'_>) -> CommandResult {
        self.step(context, command.xid.as_ref(), BranchStep::Commit { one_phase: command.one_phase })
    }

    pub(super) fn dtx_rollback(&mut self, context: CommandContext, command: &Rollback<'_>) -> CommandResult {
        self.step(context, command.xid.as_ref(), BranchStep::RollBack)
    }

    pub(super) fn dtx_forget(&mut self, context: CommandContext, command: &Forget<'_>) -> CommandResult {
        self.step(context, command.xid.as_ref(), BranchStep::Forget)
    }

    pub(super) fn dtx_get_timeout(
        &mut self,
        context: CommandContext,
        command: &GetTimeout<'_>,
    ) -> CommandResult {
        self.step(context, command.xid.as_ref(), BranchStep::GetTimeout)
    }

    pub(super) fn dtx_set_timeout(
        &mut self,
        context: CommandContext,
        command: &SetTimeout<'_>,
    ) -> CommandResult {
        let seconds = command.timeout.unwrap_or(0);
        self.step(context, command.xid.as_ref(), BranchStep::SetTimeout { seconds })
    }

    pub(super) fn dtx_recover(&mut self, context: CommandContext) -> CommandResult {
        self.ask_for(context, Request::RecoverBranches, OnReply::Branch { step: None })
    }

    /// Answers a command about branches.
    pub(in crate::connection) fn branch_answered(
        &mut self,
        channel: u16,
        number: u64,
        step: Option<BranchStep>,
        reply: &Reply,
    ) {
        match reply {
            Reply::Branch(standing) => self.send_branch_status(channel, number, step, *standing),
            Reply::BranchTimeout(seconds) => {
                self.send_result(channel, number, &GetTimeoutResult { timeout: Some(*seconds) });
            }
            Reply::Branches(xids) => self.branches_in_doubt(channel, number, xids),
            _ => {}
        }
    }

    fn send_branch_status(
        &mut self,
        channel: u16,
        number: u64,
        step: Option<BranchStep>,
        standing: Standing,
    ) {
        if let Some(session) = self.sessions.get_mut(&channel) {
            match step {
                Some(BranchStep::Start { .. } | BranchStep::Resume) => {
                    session.in_branch = standing == Standing::Sound;
                }
                Some(BranchStep::End { .. } | BranchStep::Suspend) => session.in_branch = false,
                _ => {}
            }
        }
        let status = match standing {
            Standing::Sound => XaStatus::XA_OK,
            Standing::RolledBack => XaStatus::XA_RBROLLBACK,
            Standing::TimedOut => XaStatus::XA_RBTIMEOUT,
        };
        self.send_result(channel, number, &XaResult { status: Some(status) });
    }

    fn branches_in_doubt(&mut self, channel: u16, number: u64, xids: &[branch::Xid]) {
        // Spec: dtx.recover, field `in-doubt`: an array of struct32.
        let mut array = vec![STRUCT32];
        array.extend_from_slice(&(xids.len() as u32).to_be_bytes());
        for branch::Xid { format, global, branch } in xids {
            Xid { format: Some(*format), global_id: Some(global), branch_id: Some(branch) }.put(&mut array);
        }
        let in_doubt = Some(Array::from_content(&array));
        self.send_result(channel, number, &RecoverResult { in_doubt });
    }
}
