//! Ends a session or closes the connection, because of an error, the peer or the broker.
//!
//! The engine ends a session first, which puts unsettled messages back into their queues. Then the peer is
//! notified. When the whole connection ends, the caller returns its messages before it writes the last bytes.

use super::replies::OnReply;
use super::{Connection, Phase, SessionEvent};
use crate::codec::Reader;
use crate::error::{ProtocolError, Scope};
use crate::session::State;
use crate::spec::connection::{Close, CloseCode};
use crate::spec::execution::{ErrorCode, Exception};
use crate::spec::session::{Detach, DetachCode, Detached};
use fairlead_kernel::ids::Time;
use fairlead_kernel::session::{Request, SessionEnd};

/// The longest text in connection.close and in execution.exception, in bytes.
const CLOSE_TEXT: usize = 255;
const EXCEPTION_TEXT: usize = 4096;

impl Connection {
    /// Handles an error. If it ends a session, the session ends with `end`.
    pub(super) fn handle_error_with(&mut self, error: ProtocolError, end: SessionEnd, now: Time) {
        self.timers.set_now(now);
        match (&self.phase, error.scope) {
            (Phase::Open, Scope::Session(channel)) => self.fail_session(channel, error, end),
            (Phase::AwaitCloseOk | Phase::Closed, _) => {}
            _ => {
                self.faults.push_back(error.clone());
                self.close(error, now);
            }
        }
    }

    /// Closes the connection because of an error.
    pub(super) fn close(&mut self, error: ProtocolError, now: Time) {
        self.send_completions();
        let text = &error.text[..error.text.floor_char_boundary(CLOSE_TEXT)];
        let reply_code = Some(CloseCode(error.code));
        self.send_control(0, &Close { reply_code, reply_text: Some(text) });
        self.phase = Phase::AwaitCloseOk;
        self.timers.set_deadline(now.after(self.config.close_timeout));
        // Resumable sessions keep their further deliveries for the next connection.
        for replay in self.sessions.values_mut().filter_map(|session| session.replay.as_mut()) {
            replay.held = true;
        }
    }

    /// Whether the broker has sent connection.close and waits for the answer. No delivery is sent then, so the caller
    /// must stop the consumers that end with the connection.
    #[inline]
    #[must_use]
    pub fn is_closing(&self) -> bool {
        matches!(self.phase, Phase::AwaitCloseOk)
    }

    fn fail_session(&mut self, channel: u16, error: ProtocolError, end: SessionEnd) {
        if self.end_session(channel, end, OnReply::SessionFailed(Box::new(error.clone()))) {
            self.faults.push_back(error);
        }
    }

    /// Asks the engine to end a session. Returns false if it is ending already.
    pub(super) fn end_session(&mut self, channel: u16, end: SessionEnd, on_reply: OnReply) -> bool {
        let Some(session) = self.sessions.get_mut(&channel) else { return false };
        if session.state != State::Attached {
            return false;
        }
        session.state = State::Ending;
        self.incomplete_bytes -= session.assembly.clear();
        let unsettled = session.take_unsettled();
        session.failover_bindings.clear();
        let (id, scoped) = (session.id(), session.scoped.take());
        scoped.for_each(|request| self.ask(id, request, None, OnReply::UnboundAtEnd));
        self.ask(id, Request::CloseSession { end, unsettled }, None, on_reply);
        true
    }

    /// Tells the peer that the engine has ended a session that was detached, by the peer or because another
    /// connection took its name.
    pub(super) fn session_detached(&mut self, channel: u16, code: DetachCode) {
        self.report_completions(channel);
        let Some(session) = self.sessions.remove(&channel) else { return };
        self.send_control(channel, &Detached { name: Some(&session.name), code: Some(code) });
        self.session_events.push_back(SessionEvent::Ended { channel });
    }

    /// Tells the peer that the engine has ended a session because of an error.
    pub(super) fn session_failed(&mut self, channel: u16, error: &ProtocolError) {
        self.report_completions(channel);
        self.stop_replay(channel);
        let text = &error.text[..error.text.floor_char_boundary(EXCEPTION_TEXT)];
        let [class, code] = error.what.to_be_bytes();
        self.send_command(
            channel,
            &Exception {
                error_code: Some(ErrorCode(error.code)),
                command_id: error.command,
                class_code: (error.what != 0).then_some(class),
                command_code: (error.what != 0).then_some(code),
                description: Some(text),
                ..Exception::default()
            },
        );
        let Some(session) = self.sessions.get_mut(&channel) else { return };
        session.state = State::Failed;
        let name = session.name.clone();
        self.send_control(channel, &Detach { name: Some(&name) });
        self.session_events.push_back(SessionEvent::Ended { channel });
    }
}

/// The class code and code at the start of a command's payload.
pub(super) fn code_of(payload: &[u8]) -> u16 {
    Reader::new(payload).uint16().unwrap_or(0)
}
