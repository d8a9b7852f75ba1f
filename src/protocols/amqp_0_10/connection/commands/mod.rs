//! Carries out commands without content: at once, or by asking the engine.
//!
//! - `queue`, `exchange`: topology.
//! - `failover`: the exchange `amq.failover`.
//! - `message`: subscriptions and credit.
//! - `tx`, `dtx`: transactions of a session, and branches of distributed ones.

mod dtx;
mod exchange;
mod failover;
mod message;
mod queue;
mod tx;

pub(super) use failover::FailoverStep;

use super::Connection;
use super::closing::code_of;
use super::replies::OnReply;
use crate::codec::frame::split_command;
use crate::error::{Fault, ProtocolError};
use crate::session::State;
use crate::spec::Command;
use crate::spec::execution::ErrorCode;
use fairlead_kernel::ids::SessionId;
use fairlead_kernel::session::Request;

/// The channel and the number of a command.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CommandContext {
    pub(super) channel: u16,
    pub(super) number: u64,
}

impl CommandContext {
    pub(super) fn session(self) -> SessionId {
        SessionId(self.channel)
    }
}

/// Whether a command is complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// The command is complete.
    Complete,
    /// The command is completed later, by an answer or together with the commands before it.
    Pending,
}

/// The result of carrying out a command.
pub(super) type CommandResult = Result<Progress, Fault>;

impl Connection {
    /// Carries out a command without content. `payload` is that of its segment.
    pub(super) fn command(&mut self, channel: u16, payload: &[u8]) -> Result<(), ProtocolError> {
        let Some(session) = self.sessions.get_mut(&channel) else { return Ok(()) };
        if session.state != State::Attached {
            return Ok(());
        }
        let Some(number) = session.completed.next_new() else { return Ok(()) };
        let allowed = session.check_excess(self.config.session_replay_bytes);
        let decoded = || {
            let (code, _, fields) = split_command(payload)?;
            Ok::<_, Fault>(Command::decode(code, fields)?)
        };
        let done = allowed
            .and_then(|()| decoded())
            .and_then(|it| self.carry_out(CommandContext { channel, number }, &it));
        done.map_err(|fault| ProtocolError::session(channel, fault, Some(number as u32), code_of(payload)))
    }

    /// Handles content after a command that has none. Spec: the session ends.
    pub(super) fn content_without_transfer(
        &mut self,
        channel: u16,
        payload: &[u8],
    ) -> Result<(), ProtocolError> {
        let Some(session) = self.sessions.get_mut(&channel) else { return Ok(()) };
        let number = session.completed.next();
        let fault = Fault::new(ErrorCode::COMMAND_INVALID, "content after a command that takes no content");
        Err(ProtocolError::session(channel, fault, Some(number as u32), code_of(payload)))
    }

    fn carry_out(&mut self, context: CommandContext, command: &Command<'_>) -> Result<(), Fault> {
        let progress = match command {
            Command::ExecutionSync(_) => {
                if let Some(session) = self.sessions.get_mut(&context.channel) {
                    session.completed.complete_in_order(context.number);
                }
                Ok(Progress::Pending)
            }
            Command::MessageAccept(command) => self.accept(context, command),
            Command::MessageReject(command) => self.reject(context, command),
            Command::MessageRelease(command) => self.release(context, command),
            Command::MessageAcquire(command) => self.acquire(context, command),
            Command::MessageResume(command) => self.message_resume(context, command),
            Command::MessageSubscribe(command) => self.subscribe(context, command),
            Command::MessageCancel(command) => self.cancel(context, command),
            Command::MessageSetFlowMode(command) => self.set_flow_mode(context, command),
            Command::MessageFlow(command) => self.message_flow(context, command),
            Command::MessageFlush(command) => self.message_flush(context, command),
            Command::MessageStop(command) => self.message_stop(context, command),
            Command::TxSelect(_) => self.tx_select(context),
            Command::TxCommit(_) => self.tx_commit(context),
            Command::TxRollback(_) => self.tx_rollback(context),
            Command::DtxSelect(_) => self.dtx_select(context),
            Command::DtxStart(command) => self.dtx_start(context, command),
            Command::DtxEnd(command) => self.dtx_end(context, command),
            Command::DtxCommit(command) => self.dtx_commit(context, command),
            Command::DtxForget(command) => self.dtx_forget(context, command),
            Command::DtxGetTimeout(command) => self.dtx_get_timeout(context, command),
            Command::DtxPrepare(command) => self.dtx_prepare(context, command),
            Command::DtxRecover(_) => self.dtx_recover(context),
            Command::DtxRollback(command) => self.dtx_rollback(context, command),
            Command::DtxSetTimeout(command) => self.dtx_set_timeout(context, command),
            Command::QueueDeclare(command) => self.queue_declare(context, command),
            Command::QueueDelete(command) => self.queue_delete(context, command),
            Command::QueuePurge(command) => self.queue_purge(context, command),
            Command::QueueQuery(command) => self.queue_query(context, command),
            Command::ExchangeDeclare(command) => self.exchange_declare(context, command),
            Command::ExchangeDelete(command) => self.exchange_delete(context, command),
            Command::ExchangeQuery(command) => self.exchange_query(context, command),
            Command::ExchangeBind(command) => self.exchange_bind(context, command),
            Command::ExchangeUnbind(command) => self.exchange_unbind(context, command),
            Command::ExchangeBound(command) => self.exchange_bound(context, command),
            // These answer commands that we never send.
            Command::ExecutionResult(_) | Command::ExecutionException(_) => Ok(Progress::Complete),
            // Transfers are handled in `handle_assembled`.
            other => {
                let text = format!("{} is not implemented", other.name());
                Err(Fault::new(ErrorCode::NOT_IMPLEMENTED, text))
            }
        }?;
        if progress == Progress::Complete {
            self.complete(context.channel, context.number);
        }
        Ok(())
    }

    /// Sends a request to the engine. Its answer decides how the command is completed.
    pub(super) fn ask_for(
        &mut self,
        context: CommandContext,
        request: Request,
        on_reply: OnReply,
    ) -> CommandResult {
        self.ask(context.session(), request, Some(context.number), on_reply);
        Ok(Progress::Pending)
    }

    /// Records that a command is complete.
    pub(super) fn complete(&mut self, channel: u16, number: u64) {
        if let Some(session) = self.sessions.get_mut(&channel) {
            session.completed.complete(number);
        }
    }

    /// Sends a request that needs an existing queue. The queue is looked up first.
    fn request_for_existing_queue(
        &mut self,
        context: CommandContext,
        name: &str,
        request: Request,
        on_reply: OnReply,
    ) -> CommandResult {
        let asked = Request::DeclareQueue { name: name.to_owned(), settings: None };
        let on_reply = OnReply::Exists { request: Box::new(request), on_reply: Box::new(on_reply) };
        self.ask_for(context, asked, on_reply)
    }
}

/// The queue that a command names. The error code without a name is 531, as Qpid's test suite expects.
fn queue_name(name: Option<&str>) -> Result<&str, Fault> {
    name.filter(|name| !name.is_empty())
        .ok_or_else(|| Fault::new(ErrorCode::ILLEGAL_ARGUMENT, "the queue name is missing"))
}
