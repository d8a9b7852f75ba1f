//! Classes tx and confirm, which change how a channel treats publishes and acknowledgements. A channel can
//! use only one of them.

use super::super::Connection;
use super::super::replies::OnReply;
use super::MethodContext;
use crate::channel::{Confirms, Mode, Transaction};
use crate::error::Fault;
use crate::spec::{confirm, tx};
use fairlead_kernel::session::Request;

impl Connection {
    pub(super) fn tx_select(&mut self, number: u16) -> Result<(), Fault> {
        let Some(channel) = self.channels.get_mut(number) else { return Ok(()) };
        match channel.mode {
            Mode::Plain => channel.mode = Mode::Transaction(Transaction::default()),
            Mode::Transaction(_) => {}
            Mode::Confirm(_) => return Err(Fault::precondition("cannot switch from confirm to tx mode")),
        }
        self.send(number, &tx::SelectOk);
        Ok(())
    }

    /// Commits the transaction. Spec: tx.commit, rule "transacted".
    pub(super) fn tx_commit(&mut self, context: MethodContext) -> Result<(), Fault> {
        let transaction = self.transaction(context.channel)?;
        if let Some(tag) = transaction.late_acknowledgement() {
            let text = format!(
                "the transaction acknowledges delivery tag {tag}, whose message was requeued after its timeout"
            );
            return Err(Fault::precondition(text));
        }
        let settlements = transaction.commit();
        self.ask_for(context, Request::Commit { settlements }, OnReply::Committed);
        Ok(())
    }

    /// Rolls the transaction back. Spec: tx.rollback, rule "transacted".
    pub(super) fn tx_rollback(&mut self, context: MethodContext) -> Result<(), Fault> {
        self.transaction(context.channel)?;
        self.ask_for(context, Request::Rollback, OnReply::RolledBack);
        Ok(())
    }

    fn transaction(&mut self, number: u16) -> Result<&mut Transaction, Fault> {
        match self.channels.get_mut(number).map(|channel| &mut channel.mode) {
            Some(Mode::Transaction(transaction)) => Ok(transaction),
            _ => Err(Fault::precondition("channel is not transactional")),
        }
    }

    pub(super) fn confirm_select(&mut self, number: u16, method: &confirm::Select) -> Result<(), Fault> {
        let Some(channel) = self.channels.get_mut(number) else { return Ok(()) };
        match channel.mode {
            Mode::Plain => channel.mode = Mode::Confirm(Confirms::default()),
            Mode::Confirm(_) => {}
            Mode::Transaction(_) => return Err(Fault::precondition("cannot switch from tx to confirm mode")),
        }
        if !method.nowait {
            self.send(number, &confirm::SelectOk);
        }
        Ok(())
    }
}
