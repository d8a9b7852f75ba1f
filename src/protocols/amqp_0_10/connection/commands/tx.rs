//! Commands for transactions of one session. Spec: class `tx`.

use super::{CommandContext, CommandResult, Connection, Progress};
use crate::connection::replies::OnReply;
use crate::error::Fault;
use crate::spec::execution::ErrorCode;
use fairlead_kernel::session::{Outcome, Request};

fn not_selected() -> Fault {
    Fault::new(ErrorCode::COMMAND_INVALID, "the session has not enabled transactions with tx.select")
}

impl Connection {
    pub(super) fn tx_select(&mut self, context: CommandContext) -> CommandResult {
        let Some(session) = self.sessions.get_mut(&context.channel) else { return Ok(Progress::Complete) };
        if session.selects_branches {
            let text = "cannot select local transactions: the session already uses dtx.select";
            return Err(Fault::new(ErrorCode::COMMAND_INVALID, text));
        }
        session.transaction.get_or_insert_default();
        Ok(Progress::Complete)
    }

    pub(super) fn tx_commit(&mut self, context: CommandContext) -> CommandResult {
        let Some(session) = self.sessions.get_mut(&context.channel) else { return Ok(Progress::Complete) };
        let accepted = session.transaction.as_mut().map(std::mem::take).ok_or_else(not_selected)?;
        let mut is_late = false;
        for number in &accepted {
            session
                .outgoing
                .visit_number(*number, |_, it| is_late |= it.in_transaction && it.unsettled().is_revoked());
        }
        if is_late {
            let text = "the transaction accepts a message that was requeued after its timeout";
            return Err(Fault::new(ErrorCode::PRECONDITION_FAILED, text));
        }
        let mut deliveries = Vec::with_capacity(accepted.len());
        for number in &accepted {
            session.outgoing.visit_number(*number, |_, transfer| {
                // Deliveries that were released or rejected meanwhile do not belong to the transaction any
                // more.
                if std::mem::take(&mut transfer.in_transaction) {
                    transfer.settles = false;
                    deliveries.push(transfer.unsettled());
                }
            });
        }
        let settlements =
            if deliveries.is_empty() { Vec::new() } else { vec![(Outcome::Accepted, deliveries)] };
        self.ask_for(context, Request::Commit { settlements }, OnReply::Committed)
    }

    /// Rolls back the transaction. Its deliveries stay with the session, which can accept or release them.
    pub(super) fn tx_rollback(&mut self, context: CommandContext) -> CommandResult {
        let Some(session) = self.sessions.get_mut(&context.channel) else { return Ok(Progress::Complete) };
        let accepted = session.transaction.as_mut().map(std::mem::take).ok_or_else(not_selected)?;
        for number in accepted {
            session.outgoing.visit_number(number, |_, transfer| transfer.in_transaction = false);
        }
        self.ask_for(context, Request::Rollback, OnReply::Completed)
    }
}
