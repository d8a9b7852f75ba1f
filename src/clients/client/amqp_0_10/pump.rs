//! Assembles incoming frames into controls and commands, and dispatches them to the connection or their
//! session.

use super::connection::SessionState;
use super::incoming::Assembly;
use super::outgoing::Answer;
use super::{Connection, Delivery, Error, SessionEnd};
use fairlead_amqp_0_10::codec::frame::{TRACK_CONTROL, split_command};
use fairlead_amqp_0_10::codec::{DecodeError, Frame, Reader, SegmentKind};
use fairlead_amqp_0_10::spec::connection::{CloseOk, Heartbeat};
use fairlead_amqp_0_10::spec::session::{Detached, KnownCompleted};
use fairlead_amqp_0_10::spec::{Command, Control};

impl Connection {
    /// Waits for bytes and sorts what they are; answers what wants an answer. Nothing is lost when it is given up.
    pub(super) async fn pump(&mut self) -> Result<(), Error> {
        // What an earlier write has read is sorted first.
        if !self.sort()? {
            self.wire.read().await?;
            self.sort()?;
        }
        if self.out.is_empty() { Ok(()) } else { self.flush().await }
    }

    /// Sorts what was read; true if there was a frame.
    pub(super) fn sort(&mut self) -> Result<bool, Error> {
        let mut any = false;
        while let Some(frame) = self.wire.next_frame()? {
            any = true;
            if frame.kind == SegmentKind::Control || frame.track == TRACK_CONTROL {
                let channel = frame.channel;
                if let Some(whole) = feed(&mut self.controls, &frame)? {
                    self.control(channel, &whole.command)?;
                }
            } else if let Some(state) = self.sessions.get_mut(&frame.channel)
                && state.assembly.feed(&frame)?
            {
                let whole = std::mem::take(&mut state.assembly);
                command(state, whole)?;
            }
        }
        Ok(any)
    }

    /// Waits for a control of the handshake that `pick` takes; a close is an error, another one too.
    pub(super) async fn handshake_control<T>(
        &mut self,
        expected: &'static str,
        pick: impl Fn(&Control<'_>) -> Option<Result<T, Error>>,
    ) -> Result<T, Error> {
        loop {
            while let Some(frame) = self.wire.next_frame()? {
                let Some(whole) = feed(&mut self.controls, &frame)? else { continue };
                let control = decode_control(&whole.command)?;
                if let Some(picked) = pick(&control) {
                    return picked;
                }
                match control {
                    Control::ConnectionHeartbeat(_) => {}
                    Control::ConnectionClose(close) => return Err(closed(&close)),
                    other => return Err(Error::Unexpected { found: other.name().to_owned(), expected }),
                }
            }
            self.wire.read().await?;
        }
    }

    fn control(&mut self, channel: u16, payload: &[u8]) -> Result<(), Error> {
        let control = decode_control(payload)?;
        match control {
            Control::ConnectionHeartbeat(_) => self.put_control(0, &Heartbeat),
            Control::ConnectionClose(close) => {
                self.put_control(0, &CloseOk);
                return Err(closed(&close));
            }
            Control::ConnectionCloseOk(_) => self.closed = true,
            Control::SessionAttached(_) => self.with(channel, |state| state.attached = true),
            Control::SessionDetached(detached) => {
                let code = detached.code.map(|code| code.0);
                self.with(channel, |state| {
                    state.end.get_or_insert(SessionEnd::Detached(code));
                });
            }
            Control::SessionDetach(detach) => {
                self.put_control(channel, &Detached { name: detach.name, code: None });
                self.with(channel, |state| {
                    state.end.get_or_insert(SessionEnd::Detached(None));
                });
            }
            Control::SessionCommandPoint(point) => {
                let number = point.command_id.unwrap_or_default();
                self.with(channel, |state| state.incoming.point(number));
            }
            Control::SessionCompleted(completed) => {
                let set = completed.commands.unwrap_or_default();
                self.with(channel, |state| state.outgoing.completed(set));
                if completed.timely_reply {
                    self.put_control(channel, &KnownCompleted { commands: Some(set) });
                }
            }
            Control::SessionKnownCompleted(known) => {
                let set = known.commands.unwrap_or_default();
                self.with(channel, |state| state.incoming.known(set));
            }
            Control::SessionFlush(flush) => self.answer_flush(channel, &flush),
            Control::SessionTimeout(timeout) => {
                self.with(channel, |state| state.timeout = Some(timeout.timeout.unwrap_or(0)));
            }
            Control::SessionExpected(expected) => {
                let first = expected.commands.unwrap_or_default().ranges().map(|(first, _)| first).next();
                self.with(channel, |state| state.expected = Some(first));
            }
            // What the broker keeps we keep too, until it is complete.
            Control::SessionConfirmed(_) => {}
            other => {
                let found = other.name().to_owned();
                return Err(Error::Unexpected { found, expected: "a control for an open connection" });
            }
        }
        Ok(())
    }

    fn with(&mut self, channel: u16, change: impl FnOnce(&mut SessionState)) {
        if let Some(state) = self.sessions.get_mut(&channel) {
            change(state);
        }
    }
}

fn feed(
    controls: &mut std::collections::BTreeMap<u16, Assembly>,
    frame: &Frame<'_>,
) -> Result<Option<Assembly>, Error> {
    let whole = controls.entry(frame.channel).or_default().feed(frame)?;
    Ok(if whole { controls.remove(&frame.channel) } else { None })
}

fn decode_control(payload: &[u8]) -> Result<Control<'_>, DecodeError> {
    let mut reader = Reader::new(payload);
    let code = reader.uint16()?;
    Control::decode(code, reader.rest())
}

fn closed(close: &fairlead_amqp_0_10::spec::connection::Close<'_>) -> Error {
    Error::Closed {
        code: close.reply_code.unwrap_or_default().0,
        text: close.reply_text.unwrap_or_default().to_owned(),
    }
}

/// A command of the broker's.
fn command(state: &mut SessionState, whole: Assembly) -> Result<(), Error> {
    let number = state.incoming.number();
    let (code, _, arguments) = split_command(&whole.command)?;
    match Command::decode(code, arguments)? {
        Command::MessageTransfer(transfer) => {
            let delivery = Delivery::decode(number, &transfer, &whole.header, whole.body)?;
            state.deliveries.push_back(delivery);
        }
        Command::ExecutionResult(result) => {
            state.incoming.complete(number);
            let value = result.value.unwrap_or_default();
            let answer = Answer { code: value.code, fields: value.fields.to_vec() };
            state.outgoing.answered(result.command_id.unwrap_or_default(), answer);
        }
        Command::ExecutionException(exception) => {
            state.incoming.complete(number);
            state.end.get_or_insert(SessionEnd::Exception {
                code: exception.error_code.unwrap_or_default().0,
                text: exception.description.unwrap_or_default().to_owned(),
                command: exception.command_id.and_then(|number| state.outgoing.name(number)),
            });
        }
        Command::ExecutionSync(_) => state.incoming.complete(number),
        other => {
            let found = other.name().to_owned();
            return Err(Error::Unexpected { found, expected: "a command that brokers send" });
        }
    }
    Ok(())
}
