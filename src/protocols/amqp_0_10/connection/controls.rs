//! Handles controls of an open connection and its sessions.

use super::{Connection, Phase, SessionEvent};
use crate::codec::SequenceSetBuffer;
use crate::error::{Fault, ProtocolError};
use crate::session::State;
use crate::spec::Control;
use crate::spec::connection::{CloseCode, CloseOk};
use crate::spec::execution::ErrorCode;
use crate::spec::message::Accept;
use crate::spec::session::{
    Attach, Completed, Confirmed, DetachCode, Detached, Expected, Flush, KnownCompleted, Timeout,
};
use fairlead_kernel::ids::Time;
use fairlead_kernel::session::SessionEnd;

/// The longest name of a session, in bytes. The protocol allows 64 KiB. But a name is stored in several
/// places, for each of a connection's thousands of sessions, and sent back with each answer.
const NAME_MAX: usize = 1024;

impl Connection {
    pub(super) fn control(
        &mut self,
        channel: u16,
        control: &Control<'_>,
        now: Time,
    ) -> Result<(), ProtocolError> {
        match control {
            Control::ConnectionHeartbeat(_) => {}
            Control::ConnectionClose(_) => {
                self.send_completions();
                self.send_control(0, &CloseOk);
                self.phase = Phase::Closed;
                self.end = SessionEnd::InOrder;
            }
            Control::SessionAttach(attach) => self.attach(channel, attach)?,
            Control::SessionDetached(_) => {
                // This answers our detach. If we have sent none, there is nothing to do.
                if self.sessions.get(&channel).is_some_and(|session| session.state == State::Failed) {
                    self.sessions.remove(&channel);
                }
            }
            Control::SessionDetach(detach) => {
                let name = detach.name.unwrap_or_default();
                match self.sessions.get(&channel).map(|session| session.state) {
                    Some(State::Attached) => self.detach(channel),
                    Some(State::Ending) => {}
                    state => {
                        self.sessions.remove(&channel);
                        let code =
                            if state.is_some() { DetachCode::NORMAL } else { DetachCode::NOT_ATTACHED };
                        self.send_control(channel, &Detached { name: Some(name), code: Some(code) });
                    }
                }
            }
            other if is_connection_control(other) => {
                let text = format!("{} is not allowed after the connection is open", other.name());
                return Err(ProtocolError::connection(CloseCode::FRAMING_ERROR, text));
            }
            other => return self.session_control(channel, other, now),
        }
        Ok(())
    }

    /// Handles a control while we wait for close-ok.
    pub(super) fn control_after_close(&mut self, control: &Control<'_>) {
        match control {
            Control::ConnectionCloseOk(_) => self.phase = Phase::Closed,
            Control::ConnectionClose(_) => self.send_control(0, &CloseOk),
            _ => {}
        }
    }

    fn attach(&mut self, channel: u16, attach: &Attach<'_>) -> Result<(), ProtocolError> {
        let name = attach.name.unwrap_or_default();
        if name.len() > NAME_MAX {
            let text = format!("the session name has {} bytes, expected at most {NAME_MAX}", name.len());
            return Err(ProtocolError::connection(CloseCode::FRAMING_ERROR, text));
        }
        let most = self.opened.as_deref().map_or(0, |opened| opened.tuned.channel_max);
        if channel > most {
            let text = format!("channel {channel} is above channel-max {most}");
            return Err(ProtocolError::connection(CloseCode::FRAMING_ERROR, text));
        }
        let refused = if self.sessions.contains_key(&channel) {
            Some(DetachCode::TRANSPORT_BUSY)
        } else if self.sessions.len() >= self.config.sessions_max as usize {
            Some(DetachCode::SESSION_BUSY)
        } else {
            None
        };
        if let Some(code) = refused {
            self.send_control(channel, &Detached { name: Some(name), code: Some(code) });
            return Ok(());
        }
        self.attaching = Some((channel, name.into()));
        let event = SessionEvent::Attach { channel, name: name.into(), force: attach.force };
        self.session_events.push_back(event);
        Ok(())
    }

    fn session_control(
        &mut self,
        channel: u16,
        control: &Control<'_>,
        now: Time,
    ) -> Result<(), ProtocolError> {
        let Some(session) = self.sessions.get_mut(&channel) else {
            let code = Some(DetachCode::NOT_ATTACHED);
            self.send_control(channel, &Detached { name: Some(&[]), code });
            return Ok(());
        };
        if session.state != State::Attached {
            return Ok(());
        }
        session
            .check_excess(self.config.session_replay_bytes)
            .map_err(|fault| ProtocolError::session(channel, fault, None, 0))?;
        match control {
            Control::SessionRequestTimeout(asked) => {
                let granted = self.grant_timeout(channel, asked.timeout.unwrap_or(0));
                self.send_control(channel, &Timeout { timeout: Some(granted) });
            }
            Control::SessionCommandPoint(point) => {
                if point.command_offset.is_some_and(|offset| offset != 0) {
                    // We only ever ask for whole commands with `expected`.
                    let text = "cannot resume in the middle of a command: expected the whole \
                                command again, from offset 0";
                    return Err(illegal(channel, text.to_owned()));
                }
                let pointed = session.completed.point(point.command_id.unwrap_or(0));
                pointed.map_err(|fault| illegal(channel, fault.to_string()))?;
            }
            Control::SessionCompleted(completed) => {
                let commands = completed.commands.unwrap_or_default();
                if let Some(replay) = &mut session.replay {
                    replay.forget(commands);
                }
                self.completed_by_peer(channel, commands);
                if completed.timely_reply {
                    self.send_control(channel, &KnownCompleted { commands: Some(commands) });
                }
            }
            Control::SessionKnownCompleted(known) => {
                for (_, last) in known.commands.unwrap_or_default().ranges() {
                    session.completed.known_up_to(last);
                }
            }
            Control::SessionFlush(flush) => self.flush(channel, flush),
            Control::SessionGap(gap) => {
                let gone = session.completed.gap(gap.commands.unwrap_or_default());
                if gone.map_err(|fault| illegal(channel, fault.to_string()))? {
                    // Spec: rule `aborted-commands`.
                    self.incomplete_bytes -= session.assembly.clear();
                }
            }
            Control::SessionConfirmed(confirmed) => {
                if let Some(replay) = &mut session.replay {
                    replay.forget(confirmed.commands.unwrap_or_default());
                }
            }
            Control::SessionExpected(expected) => {
                return self.replay(channel, expected.commands.unwrap_or_default());
            }
            _ => {}
        }
        self.timers.set_now(now);
        Ok(())
    }

    fn flush(&mut self, channel: u16, flush: &Flush) {
        let Some(session) = self.sessions.get_mut(&channel) else { return };
        session.completed.report_anyway();
        let mut expected = SequenceSetBuffer::default();
        // Spec: session.expected, rule `commands-empty-means-new-session`.
        if !session.completed.is_new() {
            let next = session.completed.expected() as u32;
            expected.push(next, next);
        }
        if flush.expected {
            let commands = Some(expected.as_set());
            self.send_control(channel, &Expected { commands, fragments: None });
        }
        if flush.confirmed {
            let Some(session) = self.sessions.get_mut(&channel) else { return };
            let complete = session.completed.take_unreported().unwrap_or_default();
            session.completed.report_anyway();
            self.send_control(channel, &Confirmed { commands: Some(complete.as_set()), fragments: None });
        }
        if flush.completed {
            self.report_completions(channel);
        }
    }

    /// Sends the new completions of all sessions.
    pub(super) fn send_completions(&mut self) {
        let unreported: Vec<u16> = self
            .sessions
            .values()
            .filter(|session| session.state == State::Attached && session.completed.has_unreported())
            .map(|session| session.channel)
            .collect();
        unreported.into_iter().for_each(|channel| self.report_completions(channel));
    }

    /// Sends the completions of a session, if there are new ones. Transfers that have to be accepted are
    /// accepted first.
    pub(super) fn report_completions(&mut self, channel: u16) {
        let Some(session) = self.sessions.get_mut(&channel) else { return };
        let Some(complete) = session.completed.take_unreported() else { return };
        let accepted = session.to_accept.take_complete(&session.completed);
        if !accepted.as_set().is_empty() {
            self.send_command(channel, &Accept { transfers: Some(accepted.as_set()) });
        }
        self.send_control(channel, &Completed { commands: Some(complete.as_set()), timely_reply: false });
    }
}

/// The error for something that the state of a session does not allow.
pub(super) fn illegal(channel: u16, text: String) -> ProtocolError {
    ProtocolError::session(channel, Fault::new(ErrorCode::ILLEGAL_STATE, text), None, 0)
}

fn is_connection_control(control: &Control<'_>) -> bool {
    control.name().starts_with("connection.")
}
