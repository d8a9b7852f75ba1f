//! Handles events of the engine: replies, confirms, returned messages, cancelled consumers, and requests to
//! close.

use super::closing::ClosingMessage;
use super::{Connection, Phase};
use crate::channel::{Mode, Settled, State};
use crate::codec::frame::encode_method;
use crate::connection::timers::postpone_acknowledgements;
use crate::error::{Fault, ProtocolError, forced_closure, of_refusal};
use crate::spec::{ReplyCode, basic, connection};
use fairlead_adapter::Adapter;
use fairlead_kernel::ids::{ConsumerId, SessionId, Time};
use fairlead_kernel::session::SessionEnd;
use fairlead_kernel::session::{CloseReason, Event, Overstepped, SetBy};

impl Connection {
    /// Handles an event of the engine.
    pub(super) fn dispatch_event(&mut self, event: Event, now: Time) {
        self.timers.set_now(now);
        match event {
            Event::Reply { session, result } => self.handle_reply(session, result, now),
            Event::Confirmed { session, from, to, accepted } => self.confirmed(session, from, to, accepted),
            Event::Returned { session, message } => self.returned(session, &message),
            Event::PublishRefused { session, refusal } => {
                let fault = of_refusal(&refusal, self.virtual_host(), self.user());
                let end = SessionEnd::after::<()>(&Err(refusal));
                self.handle_error_with(ProtocolError::new(fault, session.0, basic::Publish::ID), end, now);
            }
            Event::ConsumerCancelled { session, consumer } => self.consumer_cancelled(session, consumer),
            Event::Blocked { reason } => self.block(reason),
            Event::Unblocked => self.unblock(now),
            Event::SettlementTimeout { session, milliseconds } => {
                self.settlement_timed_out(session.0, Overstepped { milliseconds, set_by: SetBy::Queue }, now)
            }
            Event::Close { reason } => self.close_for(&reason, now),
            // Only requests and publishes of AMQP 1.0 cause these.
            Event::Verdict { .. } | Event::Drained { .. } | Event::NameLost { .. } => {}
        }
    }

    fn confirmed(&mut self, session: SessionId, from: u64, to: u64, accepted: bool) {
        let SessionId(number) = session;
        let Connection { channels, replies, timers, .. } = self;
        let Some(channel) = channels.get_mut(number) else { return };
        let (State::Open, Mode::Confirm(confirms)) = (channel.state, &mut channel.mode) else { return };
        timers.sent();
        replies.inline(|out| {
            confirms.settle(from, to, |Settled { tag, multiple }| {
                if accepted {
                    encode_method(out, number, &basic::Ack { delivery_tag: tag, multiple });
                } else {
                    encode_method(out, number, &basic::Nack { delivery_tag: tag, multiple, requeue: false });
                }
            });
        });
    }

    pub(super) fn consumer_cancelled(&mut self, session: SessionId, consumer: ConsumerId) {
        let SessionId(number) = session;
        let Some(channel) = self.channels.get_mut(number) else { return };
        let Some(gone) = channel.consumers.remove(consumer) else { return };
        channel.reply_address.take_if(|address| address.consumer == consumer);
        if self.notifies_cancels() {
            self.cancelled.push((number, gone.tag));
            self.send_cancels();
        }
    }

    /// Whether the client can be told that the broker has cancelled a consumer.
    pub(super) fn notifies_cancels(&self) -> bool {
        self.opened.as_deref().is_some_and(|opened| opened.client.capabilities.consumer_cancel_notify)
    }

    /// Tells clients which of their consumers were cancelled.
    ///
    /// The client that deletes a queue gets the answer to that first, as with RabbitMQ, since some programs
    /// close their connection at a cancel. If the queue is durable, the answer waits for the disk.
    pub(super) fn send_cancels(&mut self) {
        if self.cancelled.is_empty() || self.deletes_queue() {
            return;
        }
        for (number, tag) in std::mem::take(&mut self.cancelled) {
            if self.channels.get_mut(number).is_some_and(|channel| channel.state == State::Open) {
                self.send(number, &basic::Cancel { consumer_tag: &tag, no_wait: true });
            }
        }
    }

    fn block(&mut self, reason: &'static str) {
        self.flow.blocked = Some(reason);
        if self.flow.publishes {
            self.send_blocked(reason);
        }
    }

    pub(super) fn send_blocked(&mut self, reason: &str) {
        let listens =
            self.opened.as_deref().is_some_and(|opened| opened.client.capabilities.connection_blocked);
        if listens && self.is_open() && !self.flow.notified {
            self.flow.notified = true;
            self.send(0, &connection::Blocked { reason });
        }
    }

    fn unblock(&mut self, now: Time) {
        self.flow.blocked = None;
        if std::mem::take(&mut self.flow.stalled) {
            postpone_acknowledgements(&mut self.timers, self.config.acknowledgement_timeout);
        }
        self.timers.received(now);
        if std::mem::take(&mut self.flow.notified) && self.is_open() {
            self.send(0, &connection::Unblocked);
        }
    }

    /// Handles the first publish of this connection, and publishes while publishers are blocked.
    #[cold]
    pub(super) fn first_publish(&mut self) {
        self.flow.publishes = true;
        if let Some(reason) = self.flow.blocked {
            self.send_blocked(reason);
            self.flow.stalled = true;
        }
    }

    /// Closes a channel because a delivery stayed unacknowledged for too long.
    pub(super) fn settlement_timed_out(&mut self, number: u16, bound: Overstepped, now: Time) {
        let set_by = match bound.set_by {
            SetBy::Consumer => "The consumer's x-consumer-timeout",
            SetBy::Queue => "The queue's x-consumer-timeout or a policy's consumer-timeout",
            SetBy::Broker => "The broker's configuration",
        };
        let fault = Fault::precondition(format!(
            "delivery acknowledgement on channel {number} timed out. Timeout value used: {} ms. {set_by} sets it.",
            bound.milliseconds
        ));
        self.handle_error(ProtocolError::new(fault, number, 0), now);
    }

    fn close_for(&mut self, reason: &CloseReason, now: Time) {
        if let Phase::Ending(_) | Phase::AwaitCloseOk | Phase::Closed = self.phase {
            return;
        }
        // The deliveries have not failed: the broker takes them away.
        self.end = SessionEnd::InOrder;
        let fault = match reason {
            CloseReason::Shutdown if self.shutdown.is_some() => return,
            CloseReason::Shutdown => {
                let fault = Fault::new(ReplyCode::ConnectionForced, forced_closure("shutdown"));
                return self.begin_shutdown(ProtocolError::new(fault, 0, 0), now);
            }
            CloseReason::Operator(text) | CloseReason::NodeLost(text) => {
                Fault::new(ReplyCode::ConnectionForced, text.clone())
            }
            CloseReason::Memory(text) => Fault::new(ReplyCode::ResourceError, text.clone()),
            CloseReason::NotAllowed(text) => Fault::new(ReplyCode::NotAllowed, text.clone()),
        };
        let error = ProtocolError::new(fault, 0, 0);
        self.begin_ending(ClosingMessage::Close(error), now);
    }
}
