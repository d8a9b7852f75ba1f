//! Handles the methods of an open connection, with one file per class. Each method results in a request to
//! the engine or in an error.

mod acknowledge;
mod consume;
mod exchange;
mod queue;
mod select;

use super::Connection;
use super::replies::OnReply;
use crate::connection::incoming::receive::not_implemented;
use crate::error::Fault;
use crate::spec::{Method, ReplyCode, access, basic, channel};
use fairlead_kernel::ids::{SessionId, Time};
use fairlead_kernel::session::Request;

/// The channel that a method came on, and the method's id, which a close would name.
#[derive(Clone, Copy, Debug)]
struct MethodContext {
    channel: u16,
    id: u32,
}

impl MethodContext {
    fn session(self) -> SessionId {
        SessionId(self.channel)
    }
}

impl Connection {
    /// Handles a method on channel 0.
    pub(super) fn connection_method(&mut self, method: &Method<'_>, now: Time) -> Result<(), Fault> {
        match method {
            Method::ConnectionClose(_) => self.close_connection(now),
            Method::ConnectionUpdateSecret(update) => {
                let request = Request::UpdateSecret { secret: update.new_secret.to_vec() };
                self.ask(SessionId(0), request, method.id(), OnReply::SecretUpdated);
            }
            other => {
                return Err(Fault::new(
                    ReplyCode::ChannelError,
                    format!("unexpected method {} in connection state running", other.name()),
                ));
            }
        }
        Ok(())
    }

    /// Handles a method on an open channel, except basic.publish.
    pub(super) fn channel_method(&mut self, number: u16, method: &Method<'_>) -> Result<(), Fault> {
        let context = MethodContext { channel: number, id: method.id() };
        match method {
            Method::ChannelOpen(_) => {
                return Err(Fault::new(ReplyCode::ChannelError, "second 'channel.open' seen"));
            }
            Method::ChannelClose(_) => self.close_channel(number),
            Method::ChannelFlow(method) if !method.active => return Err(not_implemented("active=false")),
            Method::ChannelFlow(_) => self.send(number, &channel::FlowOk { active: true }),
            Method::AccessRequest(_) => self.send(number, &access::RequestOk { ticket: 1 }),

            Method::ExchangeDeclare(method) => return self.exchange_declare(context, method),
            Method::ExchangeDelete(method) => self.exchange_delete(context, method),
            Method::ExchangeBind(method) => return self.exchange_bind(context, method),
            Method::ExchangeUnbind(method) => return self.exchange_unbind(context, method),

            Method::QueueDeclare(method) => return self.queue_declare(context, method),
            Method::QueueBind(method) => return self.queue_bind(context, method),
            Method::QueueUnbind(method) => return self.queue_unbind(context, method),
            Method::QueuePurge(method) => return self.queue_purge(context, method),
            Method::QueueDelete(method) => return self.queue_delete(context, method),

            Method::BasicQos(method) => return self.qos(context, method),
            Method::BasicConsume(method) => return self.consume(context, method),
            Method::BasicCancel(method) => self.cancel(context, method),
            Method::BasicGet(method) => return self.get(context, method),

            Method::BasicAck(method) => return self.ack(number, method),
            Method::BasicReject(method) => return self.reject(number, method),
            Method::BasicNack(method) => return self.nack(number, method),
            Method::BasicRecover(method) => {
                self.recover(number, method.requeue)?;
                self.send(number, &basic::RecoverOk);
            }
            Method::BasicRecoverAsync(method) => return self.recover(number, method.requeue),

            Method::TxSelect(_) => return self.tx_select(number),
            Method::TxCommit(_) => return self.tx_commit(context),
            Method::TxRollback(_) => return self.tx_rollback(context),
            Method::ConfirmSelect(method) => return self.confirm_select(number, method),

            // Some clients answer our basic.cancel, although it does not ask for an answer.
            Method::BasicCancelOk(_) => {}
            other => return Err(misplaced(other)),
        }
        Ok(())
    }

    fn ask_for(&mut self, context: MethodContext, request: Request, on_reply: OnReply) {
        self.ask(context.session(), request, context.id, on_reply);
    }
}

/// The error for a method that only servers send, or one of class connection on a channel.
#[cold]
fn misplaced(method: &Method<'_>) -> Fault {
    Fault::new(
        ReplyCode::CommandInvalid,
        format!("unexpected method {} from a client's channel", method.name()),
    )
}
