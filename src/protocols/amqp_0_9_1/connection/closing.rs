//! Closes a channel or the connection, because of an error, the peer or the broker.
//!
//! First the engine ends the sessions, which puts unacknowledged messages back into their queues. Then the
//! peer is notified. Its frames are ignored until it confirms the close or a timeout expires.

use super::replies::OnReply;
use super::{Connection, Phase};
use crate::channel::State;
use crate::error::{ProtocolError, Scope};
use crate::spec::{channel, connection};
use fairlead_kernel::ids::{SessionId, Time};
use fairlead_kernel::session::{Request, SessionEnd};
use std::time::Duration;

/// The state while the connection's sessions are ending.
#[derive(Debug)]
pub(super) struct Ending {
    closing_message: ClosingMessage,
    /// How long the peer may take for its close-ok.
    answer_timeout: Duration,
}

/// The message for the peer when all sessions have ended.
#[derive(Debug)]
pub(super) enum ClosingMessage {
    /// The answer to the peer's close.
    CloseOk,
    /// Our own close, because of this error.
    Close(ProtocolError),
}

impl Connection {
    /// Handles an error. The sessions that it closes end with `end`.
    pub(super) fn handle_error_with(&mut self, error: ProtocolError, end: SessionEnd, now: Time) {
        self.timers.set_now(now);
        match (&self.phase, error.scope) {
            (Phase::Open, Scope::Channel(number)) => self.fail_channel(number, error, end),
            // After a close, everything is ignored, even what makes no sense.
            (Phase::Ending(_) | Phase::AwaitCloseOk | Phase::Silent | Phase::Closed, _) => {}
            _ => {
                if end == SessionEnd::InOrder {
                    self.end = end;
                }
                self.faults.push_back(error.clone());
                self.begin_ending(ClosingMessage::Close(error), now);
            }
        }
    }

    /// Closes a channel because of `error`.
    fn fail_channel(&mut self, number: u16, error: ProtocolError, end: SessionEnd) {
        if self.end_session(number, end) {
            self.faults.push_back(error.clone());
            let on_reply = OnReply::ChannelFailed(Box::new(error));
            self.await_reply(SessionId(number), 0, on_reply);
        }
    }

    /// Asks the engine to end a channel's session. Returns false if it is ending already.
    fn end_session(&mut self, number: u16, end: SessionEnd) -> bool {
        let Some(channel) = self.channels.get_mut(number) else { return false };
        if channel.state != State::Open {
            return false;
        }
        channel.state = State::Ending;
        let held = channel.content.take().map_or(0, |content| content.held());
        let unsettled = channel.take_unsettled();
        self.incomplete_bytes -= held;
        self.request(SessionId(number), Request::CloseSession { end, unsettled });
        true
    }

    /// Handles the peer's close of a channel.
    pub(super) fn close_channel(&mut self, number: u16) {
        if self.end_session(number, SessionEnd::InOrder) {
            self.await_reply(SessionId(number), channel::Close::ID, OnReply::ChannelClosed);
        } else {
            // Both sides closed at the same time, so each answers the other's close.
            self.send(number, &channel::CloseOk);
        }
    }

    /// Tells the peer about a failed channel, after the engine has ended its session.
    pub(super) fn channel_failed(&mut self, number: u16, error: &ProtocolError) {
        let Some(channel) = self.channels.get_mut(number) else { return };
        channel.state = State::Closing;
        let (class_id, method_id) = (error.class_id, error.method_id);
        let (reply_code, reply_text) = (error.code.code(), error.reply_text());
        self.send(number, &channel::Close { reply_code, reply_text: &reply_text, class_id, method_id });
    }

    /// Answers the peer's close of a channel, after the engine has ended its session.
    pub(super) fn channel_closed(&mut self, number: u16) {
        self.channels.remove(number);
        self.send(number, &channel::CloseOk);
    }

    /// Ends all sessions, then sends `closing_message`.
    pub(super) fn begin_ending(&mut self, closing_message: ClosingMessage, now: Time) {
        self.begin_ending_within(closing_message, self.config.close_timeout, now);
    }

    /// Ends all sessions, then sends `closing_message` and waits for the peer's answer for at most
    /// `answer_timeout`.
    ///
    /// The end of the sessions has a limit too, because it is not noticed while the peer does not read what
    /// was written before.
    pub(super) fn begin_ending_within(
        &mut self,
        closing_message: ClosingMessage,
        answer_timeout: Duration,
        now: Time,
    ) {
        self.timers.set_deadline(now.after(answer_timeout.max(self.config.stop_patience)));
        self.phase = Phase::Ending(Ending { closing_message, answer_timeout });
        self.shutdown = None;
        self.flow.stalled = false;
        let numbers: Vec<u16> = self.channels.iter().map(|channel| channel.number).collect();
        for number in numbers {
            if self.end_session(number, self.end) {
                self.await_reply(SessionId(number), 0, OnReply::SessionEnded);
            }
        }
        self.close_if_sessions_ended();
    }

    /// Sends the closing message when the engine has answered everything.
    pub(super) fn close_if_sessions_ended(&mut self) {
        if !self.pending_replies.is_empty() {
            return;
        }
        match std::mem::replace(&mut self.phase, Phase::Closed) {
            Phase::Ending(Ending { closing_message: ClosingMessage::CloseOk, .. }) => {
                self.send(0, &connection::CloseOk)
            }
            Phase::Ending(Ending { closing_message: ClosingMessage::Close(error), answer_timeout }) => {
                self.phase = Phase::AwaitCloseOk;
                self.timers.set_deadline(self.timers.now().after(answer_timeout));
                let (class_id, method_id) = (error.class_id, error.method_id);
                let (reply_code, reply_text) = (error.code.code(), error.reply_text());
                self.send(0, &connection::Close { reply_code, reply_text: &reply_text, class_id, method_id });
            }
            other => self.phase = other,
        }
    }

    /// Handles the peer's close of the connection.
    pub(super) fn close_connection(&mut self, now: Time) {
        self.end = SessionEnd::InOrder;
        self.begin_ending(ClosingMessage::CloseOk, now);
    }
}
