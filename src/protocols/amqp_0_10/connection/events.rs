//! Handles events of the engine: replies, confirms, cancelled subscriptions, and requests to close.

use super::{Connection, Phase};
use crate::error::{Fault, ProtocolError, of_refusal};
use crate::session::State;
use crate::spec::connection::CloseCode;
use crate::spec::execution::ErrorCode;
use fairlead_adapter::Adapter;
use fairlead_kernel::ids::{ConsumerId, SessionId, Time};
use fairlead_kernel::session::SessionEnd;
use fairlead_kernel::session::{CloseReason, Event};

impl Connection {
    /// Handles an event of the engine.
    pub(super) fn dispatch_event(&mut self, event: Event, now: Time) {
        self.timers.set_now(now);
        match event {
            Event::Reply { session, result } => self.handle_reply(session, result, now),
            Event::Confirmed { session, from, to, accepted } => {
                self.confirmed(session, from, to, accepted, now);
            }
            // No message is ever published as mandatory, so none is returned.
            Event::Returned { .. } => {}
            Event::PublishRefused { session, refusal } => {
                let error = ProtocolError::session(session.0, of_refusal(&refusal), None, TRANSFER);
                self.handle_error_with(error, SessionEnd::after::<()>(&Err(refusal)), now);
            }
            Event::ConsumerCancelled { session, consumer } => self.subscription_lost(session, consumer),
            Event::Blocked { .. } => self.flow.blocked = true,
            Event::Unblocked => {
                self.flow.blocked = false;
                if std::mem::take(&mut self.flow.stalled) {
                    self.timers.read_from_now_on();
                }
                self.timers.received(now);
            }
            Event::SettlementTimeout { session, milliseconds } => {
                self.settlement_timed_out(session.0, milliseconds, now);
            }
            Event::Close { reason } => self.close_for(&reason, now),
            // Only requests and publishes of AMQP 1.0 cause these.
            Event::Verdict { .. } | Event::Drained { .. } | Event::NameLost { .. } => {}
        }
    }

    /// Ends a session because a transfer stayed unsettled for too long.
    pub(super) fn settlement_timed_out(&mut self, channel: u16, milliseconds: u64, now: Time) {
        let text = format!("a transfer was not settled within {milliseconds} ms");
        let fault = Fault::new(ErrorCode::PRECONDITION_FAILED, text);
        self.handle_error(ProtocolError::session(channel, fault, None, 0), now);
    }

    /// Completes the commands of transfers that the broker has taken over. If a queue's limit refused a
    /// transfer, its session ends.
    fn confirmed(&mut self, session: SessionId, from: u64, to: u64, accepted: bool, now: Time) {
        let SessionId(channel) = session;
        let Some(session) = self.sessions.get_mut(&channel) else { return };
        if session.state != State::Attached {
            return;
        }
        if accepted {
            session.completed.complete_range(from, to);
            return;
        }
        let reason = "a queue is full, or a cluster cannot confirm it";
        let fault = Fault::new(ErrorCode::RESOURCE_LIMIT_EXCEEDED, reason);
        let error = ProtocolError::session(channel, fault, Some(from as u32), TRANSFER);
        self.handle_error(error, now);
    }

    /// Handles the end of a subscription whose queue was deleted. The session ends as soon as the subscription has
    /// credit, so a client that only cancels it gets no error.
    fn subscription_lost(&mut self, SessionId(channel): SessionId, consumer: ConsumerId) {
        let Some(session) = self.sessions.get_mut(&channel) else { return };
        let Some(lost) = session.subscriptions.of(consumer) else { return };
        lost.is_lost = true;
        if lost.awaits_deleted_queue() {
            self.report_deleted_queue(channel, consumer);
        }
    }

    /// Ends the session of a subscription that waits for messages of a deleted queue.
    #[cold]
    pub(super) fn report_deleted_queue(&mut self, channel: u16, consumer: ConsumerId) {
        let Some(session) = self.sessions.get_mut(&channel) else { return };
        let Some(lost) = session.subscriptions.of(consumer) else { return };
        let text = format!("queue '{}' has been deleted", lost.queue);
        let fault = Fault::new(ErrorCode::RESOURCE_DELETED, text);
        let error = ProtocolError::session(channel, fault, None, 0);
        // Deliveries from the session's other queues have not failed.
        self.handle_error_with(error, SessionEnd::InOrder, self.timers.now());
    }

    fn close_for(&mut self, reason: &CloseReason, now: Time) {
        if let Phase::AwaitCloseOk | Phase::Closed = self.phase {
            return;
        }
        // The deliveries have not failed: the broker takes them away.
        self.end = SessionEnd::InOrder;
        let text = match reason {
            // The socket closes without connection.close, as with qpidd. The client library qpid.messaging
            // then connects again, but gives up if it is told that the connection closes.
            CloseReason::Shutdown | CloseReason::NodeLost(_) => {
                self.send_completions();
                self.phase = Phase::Closed;
                return;
            }
            CloseReason::Operator(text) | CloseReason::NotAllowed(text) | CloseReason::Memory(text) => {
                text.clone()
            }
        };
        self.close(ProtocolError::connection(CloseCode::CONNECTION_FORCED, text), now);
    }
}

/// The code of a refused transfer.
const TRANSFER: u16 = crate::spec::message::Transfer::CODE;
