//! Handles frames: controls, and commands with their content. Transfers that are completely contained in the
//! read buffer are borrowed.

use super::batch::{Batch, Partial};
use crate::codec::frame::{ALONE, FIRST_FRAME, FIRST_SEGMENT, LAST_FRAME, LAST_SEGMENT};
use crate::codec::{Frame, SegmentKind};
use crate::connection::closing::code_of;
use crate::connection::{Connection, Phase};
use crate::error::{Fault, ProtocolError};
use crate::session::{AssembledCommand, FeedResult, State};
use crate::spec::Control;
use crate::spec::connection::CloseCode;
use crate::spec::execution::ErrorCode;
use crate::spec::message::Transfer;
use fairlead_adapter::Adapter;
use fairlead_kernel::ids::Time;
use fairlead_kernel::message::Body;

impl Connection {
    /// Handles one decoded frame. A transfer that it completes is in `batch`, or comes from
    /// [`poll_published`](fairlead_adapter::Adapter::poll_published).
    ///
    /// # Errors
    /// The peer has made an error. It has had no effect yet: pass it to [`handle_error`](fairlead_adapter::Adapter::handle_error).
    #[inline]
    pub fn handle_frame<'a>(
        &mut self,
        frame: Frame<'a>,
        now: Time,
        batch: &mut Batch<'a>,
    ) -> Result<(), ProtocolError> {
        self.timers.received(now);
        if frame.kind == SegmentKind::Control {
            if batch.partial.is_some() {
                // The control may be about the command that is still arriving.
                self.finish_batch(batch);
            }
            return self.control_frame(&frame, now);
        }
        if !self.is_open() {
            return match self.phase {
                Phase::AwaitCloseOk | Phase::Closed => Ok(()),
                _ => Err(framing("received a command before the connection was open")),
            };
        }
        self.command_frame(&frame, batch)
    }

    fn control_frame(&mut self, frame: &Frame<'_>, now: Time) -> Result<(), ProtocolError> {
        if frame.flags != ALONE {
            // Even the longest control, a `completed` with the most ranges that a set can have, fits into the
            // largest frame.
            return Err(framing("a control spans several frames, expected one frame"));
        }
        let code = code_of(frame.payload);
        let fields = frame.payload.get(2..).unwrap_or_default();
        let control = Control::decode(code, fields)?;
        match self.phase {
            Phase::Closed => Ok(()),
            Phase::AwaitCloseOk => {
                self.control_after_close(&control);
                Ok(())
            }
            Phase::Open => self.control(frame.channel, &control, now),
            _ => self.handshake_control(&control),
        }
    }

    #[inline]
    fn command_frame<'a>(&mut self, frame: &Frame<'a>, batch: &mut Batch<'a>) -> Result<(), ProtocolError> {
        const WHOLE_SEGMENT: u8 = FIRST_FRAME | LAST_FRAME;
        let channel = frame.channel;
        if let Some(partial) = batch.partial.as_mut().filter(|partial| partial.channel == channel) {
            match (frame.kind, frame.flags) {
                (SegmentKind::Header, WHOLE_SEGMENT) if partial.header.is_none() => {
                    partial.header = Some(frame.payload);
                    return Ok(());
                }
                (SegmentKind::Body, flags) if flags == WHOLE_SEGMENT | LAST_SEGMENT => {
                    let Partial { command, header, .. } = *partial;
                    batch.partial = None;
                    let header = header.unwrap_or_default();
                    return self.publish(channel, (command, header, Body::Slice(frame.payload)), batch);
                }
                (SegmentKind::Header, flags)
                    if flags == WHOLE_SEGMENT | LAST_SEGMENT && partial.header.is_none() =>
                {
                    let command = partial.command;
                    batch.partial = None;
                    let assembled = AssembledCommand {
                        command: command.to_vec(),
                        header: frame.payload.to_vec(),
                        ..AssembledCommand::default()
                    };
                    return self.handle_assembled(channel, assembled);
                }
                _ => {}
            }
        }
        if batch.partial.is_some() {
            self.finish_batch(batch);
        }
        // Commands on a channel without a session are ignored. Spec: session.detached, code `not-attached`.
        let Some(session) = self.sessions.get_mut(&channel) else { return Ok(()) };
        if session.state != State::Attached {
            return Ok(());
        }
        if session.assembly.is_idle() && frame.kind == SegmentKind::Command {
            if frame.flags == FIRST_SEGMENT | WHOLE_SEGMENT && code_of(frame.payload) == Transfer::CODE {
                batch.partial = Some(Partial { channel, command: frame.payload, header: None });
                return Ok(());
            }
            if frame.flags == ALONE && code_of(frame.payload) != Transfer::CODE {
                return self.command(channel, frame.payload);
            }
        }
        self.feed(frame)
    }

    /// Adds a frame to a command that does not lie completely in the read buffer.
    fn feed(&mut self, frame: &Frame<'_>) -> Result<(), ProtocolError> {
        let Some(session) = self.sessions.get_mut(&frame.channel) else { return Ok(()) };
        let before = session.assembly.held();
        let result = session.assembly.feed(frame);
        self.incomplete_bytes = self.incomplete_bytes + session.assembly.held() - before;
        match result {
            FeedResult::More => self.check_incomplete(frame.channel),
            FeedResult::Complete(assembled) => self.handle_assembled(frame.channel, assembled),
            FeedResult::Illegal(fault) => Err(framing(fault)),
        }
    }

    fn check_incomplete(&self, channel: u16) -> Result<(), ProtocolError> {
        let most = self.config.message_size_max;
        let held = self.sessions.get(&channel).map_or(0, |session| session.assembly.held());
        let whole = self.config.incomplete_bytes_max;
        let text = if held > most {
            format!("message size is larger than configured max size {most} (limits.message_size)")
        } else if self.incomplete_bytes > whole {
            format!("incomplete messages of this connection hold more than {whole} bytes")
        } else {
            return Ok(());
        };
        let fault = Fault::new(ErrorCode::RESOURCE_LIMIT_EXCEEDED, text);
        Err(ProtocolError::session(channel, fault, None, Transfer::CODE))
    }
}

#[cold]
pub(crate) fn framing(text: &str) -> ProtocolError {
    ProtocolError::connection(CloseCode::FRAMING_ERROR, text)
}
