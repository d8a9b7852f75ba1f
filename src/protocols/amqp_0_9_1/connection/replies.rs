//! Tracks requests that wait for a reply from the engine, and handles each reply.
//!
//! Replies arrive in order within a session. If a channel is closing, its client gets no replies, only the
//! notification that the channel is closed.

use super::Connection;
use crate::channel::{Mode, State};
use crate::codec::EncodeMethod;
use crate::error::{Fault, ProtocolError, of_refusal};
use crate::spec::{basic, exchange, queue, tx};
use fairlead_adapter::Adapter;
use fairlead_kernel::ids::{ConsumerId, SessionId, Time};
use fairlead_kernel::refusal::{Refusal, Resource};
use fairlead_kernel::session::SessionEnd;
use fairlead_kernel::session::{Reply, Request};

/// A request that waits for its answer.
#[derive(Debug)]
pub(super) struct PendingReply {
    pub(super) session: SessionId,
    /// The id of the method that caused the request, for the class-id and method-id of a close.
    pub(super) id: u32,
    pub(super) on_reply: OnReply,
    /// Whether the frames of other sessions are handled meanwhile.
    pub(super) is_deferred: bool,
}

/// What to do with an answer. `no_wait` means that the client does not want one.
#[derive(Debug)]
pub(super) enum OnReply {
    Authenticated,
    VirtualHostEntered,
    SecretUpdated,
    ChannelClosed,
    ChannelFailed(Box<ProtocolError>),
    SessionEnded,
    ExchangeDeclared {
        no_wait: bool,
    },
    ExchangeDeleted {
        no_wait: bool,
    },
    ExchangeBound {
        no_wait: bool,
    },
    ExchangeUnbound {
        no_wait: bool,
    },
    QueueDeclared {
        no_wait: bool,
    },
    QueueBound {
        no_wait: bool,
    },
    QueueUnbound,
    QueuePurged {
        no_wait: bool,
    },
    QueueDeleted {
        no_wait: bool,
    },
    ReplyAddressChecked {
        name: String,
        no_wait: bool,
    },
    Subscribed {
        consumer: ConsumerId,
        no_wait: bool,
    },
    /// The tag is kept here, because the server may cancel the consumer too, and the client's cancel is
    /// answered all the same.
    Unsubscribed {
        consumer: ConsumerId,
        tag: Box<str>,
        no_wait: bool,
    },
    /// The broker cancels a consumer whose deliveries with these tags are overdue.
    TimedOut {
        consumer: ConsumerId,
        overdue: Vec<u64>,
    },
    Got,
    Committed,
    RolledBack,
}

impl Connection {
    /// Sends a request to the engine, and remembers what to do with the answer.
    pub(super) fn ask(&mut self, session: SessionId, request: Request, id: u32, on_reply: OnReply) {
        self.request(session, request);
        self.await_reply(session, id, on_reply);
    }

    pub(super) fn await_reply(&mut self, session: SessionId, id: u32, on_reply: OnReply) {
        self.pending_replies.push_back(PendingReply { session, id, on_reply, is_deferred: false });
    }

    /// Removes and returns the oldest request of `session` that waits for an answer and that `fits`.
    pub(super) fn take_pending_reply(
        &mut self,
        session: SessionId,
        fits: impl Fn(&OnReply) -> bool,
    ) -> Option<PendingReply> {
        let index = self
            .pending_replies
            .iter()
            .position(|pending| pending.session == session && fits(&pending.on_reply))?;
        let answered = self.pending_replies.remove(index);
        if self.pending_replies.is_empty() {
            self.pending_replies.shrink_to(0);
        }
        answered
    }

    /// Whether input waits for a reply. Replies are deferred all at once, so the newest one decides.
    #[inline]
    pub(super) fn is_held_up_by_reply(&self) -> bool {
        self.pending_replies.back().is_some_and(|pending| !pending.is_deferred)
    }

    pub(super) fn handle_reply(&mut self, session: SessionId, result: Result<Reply, Refusal>, now: Time) {
        // If the broker closes a channel, the reply to that can overtake the delivery that answers a basic.get.
        let fits = |on_reply: &OnReply| !matches!((on_reply, &result), (OnReply::Got, Ok(Reply::Done)));
        let Some(PendingReply { session, id, on_reply, .. }) = self.take_pending_reply(session, fits) else {
            debug_assert!(false, "unexpected reply: no request is pending");
            return;
        };
        match on_reply {
            OnReply::Authenticated => self.authenticated(result, now),
            OnReply::VirtualHostEntered => self.virtual_host_entered(result, now),
            OnReply::SecretUpdated => self.secret_updated(result.is_ok(), now),
            OnReply::ChannelClosed if self.is_open() => self.channel_closed(session.0),
            OnReply::ChannelFailed(error) if self.is_open() => self.channel_failed(session.0, &error),
            OnReply::ChannelClosed | OnReply::ChannelFailed(_) | OnReply::SessionEnded => {}
            other => {
                // A refused commit has counted the failure of its deliveries, and the channel may have them again.
                let end = if matches!(other, OnReply::Committed) {
                    SessionEnd::InOrder
                } else {
                    SessionEnd::after(&result)
                };
                if let Err(fault) = self.finish(session.0, other, result) {
                    self.handle_error_with(ProtocolError::new(fault, session.0, id), end, now);
                }
            }
        }
        self.send_cancels();
        self.cancel_consumers_for_shutdown();
        self.close_if_sessions_ended();
    }

    /// Whether a queue.delete waits for its answer.
    pub(super) fn deletes_queue(&self) -> bool {
        self.pending_replies.iter().any(|pending| matches!(pending.on_reply, OnReply::QueueDeleted { .. }))
    }

    /// Answers the method that caused a request.
    fn finish(
        &mut self,
        number: u16,
        on_reply: OnReply,
        result: Result<Reply, Refusal>,
    ) -> Result<(), Fault> {
        let Some(channel) = self.channels.get_mut(number) else { return Ok(()) };
        if channel.state != State::Open {
            return Ok(());
        }
        let reply = match result {
            Ok(reply) => reply,
            Err(refusal) => match self.tolerate_refusal(number, &on_reply, &refusal) {
                Some(reply) => reply,
                None => return Err(self.refused(&on_reply, &refusal)),
            },
        };
        match on_reply {
            OnReply::ExchangeDeclared { no_wait } => self.reply(number, no_wait, &exchange::DeclareOk),
            OnReply::ExchangeDeleted { no_wait } => self.reply(number, no_wait, &exchange::DeleteOk),
            OnReply::ExchangeBound { no_wait } => self.reply(number, no_wait, &exchange::BindOk),
            OnReply::ExchangeUnbound { no_wait } => self.reply(number, no_wait, &exchange::UnbindOk),
            OnReply::QueueBound { no_wait } => self.reply(number, no_wait, &queue::BindOk),
            OnReply::QueueUnbound => self.send(number, &queue::UnbindOk),
            OnReply::QueueDeclared { no_wait } => self.queue_declared(number, no_wait, reply),
            OnReply::QueuePurged { no_wait } => {
                self.reply(number, no_wait, &queue::PurgeOk { message_count: removed(&reply) });
            }
            OnReply::QueueDeleted { no_wait } => {
                self.reply(number, no_wait, &queue::DeleteOk { message_count: removed(&reply) });
            }
            OnReply::ReplyAddressChecked { name, no_wait } => {
                self.reply(
                    number,
                    no_wait,
                    &queue::DeclareOk { queue: &name, message_count: 0, consumer_count: 1 },
                );
            }
            OnReply::Subscribed { consumer, no_wait } => self.subscribed(number, consumer, no_wait),
            OnReply::Unsubscribed { consumer, tag, no_wait } => {
                self.unsubscribed(number, consumer, &tag, no_wait)
            }
            OnReply::TimedOut { consumer, overdue } => self.cancel_late_consumer(number, consumer, &overdue),
            OnReply::Got => self.send(number, &basic::GetEmpty),
            OnReply::Committed => self.send(number, &tx::CommitOk),
            OnReply::RolledBack => self.rolled_back(number),
            OnReply::Authenticated
            | OnReply::VirtualHostEntered
            | OnReply::SecretUpdated
            | OnReply::ChannelClosed
            | OnReply::ChannelFailed(_)
            | OnReply::SessionEnded => {}
        }
        Ok(())
    }

    fn reply(&mut self, number: u16, no_wait: bool, method: &impl EncodeMethod) {
        if !no_wait {
            self.send(number, method);
        }
    }

    /// Some refusals count as success in this protocol: what should be gone is not there. A refused consumer
    /// is forgotten in any case.
    fn tolerate_refusal(&mut self, number: u16, on_reply: &OnReply, refusal: &Refusal) -> Option<Reply> {
        if let (OnReply::Subscribed { consumer, .. }, Some(channel)) =
            (on_reply, self.channels.get_mut(number))
        {
            channel.consumers.remove(*consumer);
            channel.reply_address.take_if(|address| address.consumer == *consumer);
        }
        match (on_reply, refusal) {
            (OnReply::ExchangeUnbound { .. } | OnReply::QueueUnbound, Refusal::NotFound(..)) => {
                Some(Reply::Done)
            }
            (OnReply::ExchangeDeleted { .. }, Refusal::NotFound(Resource::Exchange, _)) => Some(Reply::Done),
            (OnReply::QueueDeleted { .. }, Refusal::NotFound(Resource::Queue, _)) => {
                Some(Reply::Removed { messages: 0 })
            }
            _ => None,
        }
    }

    fn refused(&self, on_reply: &OnReply, refusal: &Refusal) -> Fault {
        if let OnReply::ReplyAddressChecked { name, .. } = on_reply {
            let gone = Refusal::NotFound(Resource::Queue, name.clone());
            return of_refusal(&gone, self.virtual_host(), self.user());
        }
        of_refusal(refusal, self.virtual_host(), self.user())
    }

    fn queue_declared(&mut self, number: u16, no_wait: bool, reply: Reply) {
        let Reply::Queue { name, messages, consumers } = reply else {
            debug_assert!(false, "unexpected reply to DeclareQueue");
            return;
        };
        if let Some(channel) = self.channels.get_mut(number) {
            channel.last_queue = name.as_str().into();
        }
        let message_count = u32::try_from(messages).unwrap_or(u32::MAX);
        self.reply(
            number,
            no_wait,
            &queue::DeclareOk { queue: &name, message_count, consumer_count: consumers },
        );
    }

    fn subscribed(&mut self, number: u16, consumer: ConsumerId, no_wait: bool) {
        let Some(channel) = self.channels.get_mut(number) else { return };
        let Some(tag) = channel.consumers.tag(consumer).map(str::to_owned) else { return };
        self.reply(number, no_wait, &basic::ConsumeOk { consumer_tag: &tag });
    }

    fn unsubscribed(&mut self, number: u16, consumer: ConsumerId, consumer_tag: &str, no_wait: bool) {
        if let Some(channel) = self.channels.get_mut(number) {
            channel.reply_address.take_if(|address| address.consumer == consumer);
            channel.consumers.remove(consumer);
        }
        self.reply(number, no_wait, &basic::CancelOk { consumer_tag });
    }

    fn rolled_back(&mut self, number: u16) {
        let Some(channel) = self.channels.get_mut(number) else { return };
        if let Mode::Transaction(transaction) = &mut channel.mode {
            transaction.roll_back(&mut channel.unsettled);
        }
        self.send(number, &tx::RollbackOk);
    }
}

fn removed(reply: &Reply) -> u32 {
    match reply {
        Reply::Removed { messages } => u32::try_from(*messages).unwrap_or(u32::MAX),
        Reply::Done
        | Reply::Challenge { .. }
        | Reply::Authenticated { .. }
        | Reply::Queue { .. }
        | Reply::Acquired { .. }
        | Reply::QueueDescribed(_)
        | Reply::ExchangeDescribed(_)
        | Reply::IsAlternate(_)
        | Reply::Bound { .. }
        | Reply::BindingFound(_)
        | Reply::Branch(_)
        | Reply::BranchTimeout(_)
        | Reply::Branches(_)
        | Reply::Bindings(_)
        | Reply::QueueLocated(_)
        | Reply::Reading(_)
        | Reply::UserFound(_)
        | Reply::Empty => 0,
    }
}
