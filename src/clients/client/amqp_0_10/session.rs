//! A session as a state machine over frames. It numbers the commands of both sides and tracks their completion.
//!
//! It does no I/O, so the caller decides how reads and writes are batched. Spec: AMQP 0-10, class `session`.

use super::incoming::{Assembly, Content, Incoming, Limits};
use super::outgoing::{Answer, Outgoing};
use super::{CommandNumber, Error, SessionEnd};
use fairlead_amqp_0_10::codec::frame::{self, FIRST_SEGMENT, LAST_SEGMENT, Segment};
use fairlead_amqp_0_10::codec::{Composite, Frame, SegmentKind, SequenceSetBuffer, extend};
use fairlead_amqp_0_10::spec::message::{AcceptMode, AcquireMode, Transfer};
use fairlead_amqp_0_10::spec::session::{
    Attach, CommandPoint, Completed, Confirmed, Expected, Flush, KnownCompleted,
};
use fairlead_amqp_0_10::spec::{Command, Control};

/// What a frame means for the user of a session.
#[derive(Debug)]
pub enum Event<'a> {
    /// A message, with the encoded arguments of its transfer. The caller decides when the command is complete.
    Transfer(CommandNumber, &'a [u8], Content),
    /// The broker has completed commands, so [`SessionState::first_incomplete`] may have advanced.
    Completed,
    /// The result of the command with this id.
    Result(u32, Answer),
    /// The session has ended. An exception may give the number of the command that failed.
    Ended(SessionEnd, Option<CommandNumber>),
    /// The name of a command that the session does not handle.
    Unhandled(&'static str),
}

/// One session. Its methods append frames to `out`, which the caller writes in order.
#[derive(Debug, Default)]
pub struct SessionState {
    channel: u16,
    frame_max: u16,
    limits: Limits,
    is_attached: bool,
    control: Assembly,
    command: Assembly,
    pub(super) outgoing: Outgoing,
    pub(super) incoming: Incoming,
}

impl SessionState {
    /// Attaches a new session, whose name must be unique for the user. `frame_max` is the agreed frame size in bytes.
    pub fn begin(name: &[u8], channel: u16, frame_max: u16, limits: Limits, out: &mut Vec<u8>) -> Self {
        let mut state = SessionState { limits, ..SessionState::default() };
        state.attach(&Attach { name: Some(name), force: false }, channel, frame_max, out);
        state.send_from(0, out);
        state
    }

    /// Attaches the session to a connection. A command that the previous connection cut off will be sent again.
    pub(super) fn attach(&mut self, attach: &Attach<'_>, channel: u16, frame_max: u16, out: &mut Vec<u8>) {
        (self.channel, self.frame_max) = (channel, frame_max);
        (self.is_attached, self.command) = (false, Assembly::default());
        self.put_control(attach, out);
    }

    /// Sets the command point, and repeats the commands from `id` on. Returns false if one of them was not kept.
    pub(super) fn send_from(&self, id: u32, out: &mut Vec<u8>) -> bool {
        let Some(commands) = self.outgoing.kept_from(id) else { return false };
        self.put_control(&CommandPoint { command_id: Some(id), command_offset: Some(0) }, out);
        for (segment, payload) in commands.into_iter().flatten() {
            frame::put_segment(out, Segment { channel: self.channel, ..*segment }, self.frame_max, payload);
        }
        true
    }

    /// Whether the broker has confirmed the attach.
    #[must_use]
    pub fn is_attached(&self) -> bool {
        self.is_attached
    }

    /// The broker has completed all commands below this number.
    #[must_use]
    pub fn first_incomplete(&self) -> CommandNumber {
        CommandNumber(self.outgoing.floor())
    }

    /// Sends a command without content. With `sync`, the broker reports its completion immediately.
    pub fn send(&mut self, command: &impl Composite, sync: bool, out: &mut Vec<u8>) -> CommandNumber {
        self.send_named("a command", command, sync, out)
    }

    /// Like [`SessionState::send`], with the name that an exception reports.
    pub(super) fn send_named(
        &mut self,
        name: &'static str,
        command: &impl Composite,
        sync: bool,
        out: &mut Vec<u8>,
    ) -> CommandNumber {
        let number = self.outgoing.push(name);
        self.put_command(command, FIRST_SEGMENT | LAST_SEGMENT, sync, out);
        number
    }

    /// Sends a message with an encoded header segment to an exchange.
    pub fn transfer(
        &mut self,
        exchange: &str,
        header: &[u8],
        body: Option<&[u8]>,
        sync: bool,
        out: &mut Vec<u8>,
    ) -> CommandNumber {
        let number = self.begin_transfer(exchange, sync, out);
        self.put_content(SegmentKind::Header, if body.is_some() { 0 } else { LAST_SEGMENT }, header, out);
        if let Some(body) = body {
            self.put_content(SegmentKind::Body, LAST_SEGMENT, body, out);
        }
        number
    }

    /// Like [`Self::transfer`] without a sync, for a body in several parts.
    pub fn transfer_parts(
        &mut self,
        exchange: &str,
        header: &[u8],
        body: &[impl AsRef<[u8]>],
        out: &mut Vec<u8>,
    ) -> CommandNumber {
        let number = self.begin_transfer(exchange, false, out);
        self.put_content(SegmentKind::Header, 0, header, out);
        let segment = Segment { kind: SegmentKind::Body, channel: self.channel, flags: LAST_SEGMENT };
        frame::put_segment_parts(out, segment, self.frame_max, body);
        self.outgoing
            .keep(segment, |kept| body.iter().for_each(|part| kept.extend_from_slice(part.as_ref())));
        number
    }

    fn begin_transfer(&mut self, exchange: &str, sync: bool, out: &mut Vec<u8>) -> CommandNumber {
        // Neither mode has a meaning for a client's transfer. These are the values that Qpid's clients send.
        let (accept_mode, acquire_mode) = (Some(AcceptMode::NONE), Some(AcquireMode::PRE_ACQUIRED));
        let transfer = Transfer { destination: Some(exchange), accept_mode, acquire_mode };
        let number = self.outgoing.push(Transfer::NAME);
        self.put_command(&transfer, FIRST_SEGMENT, sync, out);
        number
    }

    /// Numbers transfers that the caller encodes and writes itself.
    pub fn count_transfers(&mut self, count: usize) {
        for _ in 0..count {
            self.outgoing.push(Transfer::NAME);
        }
    }

    fn put_command(&mut self, command: &impl Composite, flags: u8, sync: bool, out: &mut Vec<u8>) {
        let segment = Segment { kind: SegmentKind::Command, channel: self.channel, flags };
        let put = |out: &mut Vec<u8>| frame::put_command_payload(out, sync, command);
        frame::put_built_segment(out, segment, self.frame_max, put);
        self.outgoing.keep(segment, put);
    }

    fn put_content(&mut self, kind: SegmentKind, flags: u8, payload: &[u8], out: &mut Vec<u8>) {
        let segment = Segment { kind, channel: self.channel, flags };
        frame::put_segment(out, segment, self.frame_max, payload);
        self.outgoing.keep(segment, |kept| kept.extend_from_slice(payload));
    }

    fn put_control(&self, control: &impl Composite, out: &mut Vec<u8>) {
        frame::put_control(out, self.channel, self.frame_max, control);
    }

    /// Reports these commands of the broker as complete, and repeats the completions that it has not acknowledged.
    pub(super) fn complete(&mut self, numbers: &[CommandNumber], out: &mut Vec<u8>) {
        numbers.iter().for_each(|number| self.incoming.complete(number.0));
        let set = self.incoming.completed();
        self.put_control(&Completed { commands: Some(set.as_set()), timely_reply: false }, out);
    }

    /// Reports the commands that have arrived since the last call as complete.
    pub fn complete_all(&mut self, out: &mut Vec<u8>) {
        if let Some(set) = self.incoming.complete_all() {
            self.put_control(&Completed { commands: Some(set.as_set()), timely_reply: false }, out);
        }
    }

    /// Handles a frame of this session or of its connection. Heartbeats are ignored, and a `close` is an error.
    #[inline]
    pub fn receive(&mut self, frame: &Frame<'_>, out: &mut Vec<u8>) -> Result<Option<Event<'_>>, Error> {
        if frame.kind == SegmentKind::Control {
            if self.control.feed(frame, &self.limits)? {
                let whole = std::mem::take(&mut self.control);
                return self.handle_control(&whole.control()?, out);
            }
        } else if self.command.feed(frame, &self.limits)? {
            return self.handle_command();
        }
        Ok(None)
    }

    #[inline]
    fn handle_command(&mut self) -> Result<Option<Event<'_>>, Error> {
        let (number, content) = (self.incoming.number(), std::mem::take(&mut self.command.content));
        let (code, _, arguments) = frame::split_command(&self.command.command)?;
        if code == Transfer::CODE {
            return Ok(Some(Event::Transfer(CommandNumber(number), arguments, content)));
        }
        let event = match Command::decode(code, arguments)? {
            Command::ExecutionResult(result) => {
                let value = result.value.unwrap_or_default();
                let answer = Answer { code: value.code, fields: value.fields.to_vec() };
                Some(Event::Result(result.command_id.unwrap_or_default(), answer))
            }
            Command::ExecutionException(exception) => {
                let end = SessionEnd::Exception {
                    code: exception.error_code.unwrap_or_default().0,
                    text: exception.description.unwrap_or_default().to_owned(),
                    command: exception.command_id.and_then(|id| self.outgoing.name(id)),
                };
                let failed = exception.command_id.and_then(|id| extend(self.outgoing.floor(), id));
                Some(Event::Ended(end, failed.map(CommandNumber)))
            }
            Command::ExecutionSync(_) => None,
            other => Some(Event::Unhandled(other.name())),
        };
        self.incoming.complete(number);
        Ok(event)
    }

    pub(super) fn handle_control(
        &mut self,
        control: &Control<'_>,
        out: &mut Vec<u8>,
    ) -> Result<Option<Event<'static>>, Error> {
        let detached = |code| Ok(Some(Event::Ended(SessionEnd::Detached(code), None)));
        match control {
            Control::ConnectionClose(close) => return Err(close.into()),
            Control::ConnectionCloseOk(_) | Control::SessionDetach(_) => return detached(None),
            Control::SessionDetached(it) => return detached(it.code.map(|code| code.0)),
            Control::SessionAttached(_) => self.is_attached = true,
            Control::SessionCommandPoint(it) => self.incoming.point(it.command_id.unwrap_or_default()),
            Control::SessionKnownCompleted(it) => self.incoming.known(it.commands.unwrap_or_default()),
            Control::SessionFlush(flush) => self.answer_flush(flush, out),
            Control::SessionCompleted(completed) => {
                let set = completed.commands.unwrap_or_default();
                self.outgoing.completed(set);
                if completed.timely_reply {
                    self.put_control(&KnownCompleted { commands: Some(set) }, out);
                }
                return Ok(Some(Event::Completed));
            }
            // This includes session.confirmed, because commands are kept until they are complete.
            _ => {}
        }
        Ok(None)
    }

    fn answer_flush(&mut self, flush: &Flush, out: &mut Vec<u8>) {
        let next = self.incoming.next();
        if flush.expected {
            let mut set = SequenceSetBuffer::default();
            set.push(next as u32, next as u32);
            self.put_control(&Expected { commands: Some(set.as_set()), fragments: None }, out);
        }
        if flush.confirmed && self.outgoing.resumable && next > 0 {
            // Every command that has arrived survives the loss of the connection.
            let mut set = SequenceSetBuffer::default();
            set.push(next.saturating_sub(1 << 30) as u32, (next - 1) as u32);
            self.put_control(&Confirmed { commands: Some(set.as_set()), fragments: None }, out);
        }
        if flush.completed {
            self.complete(&[], out);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Passes frames to a session, and returns the content of the last transfer.
    fn feed(session: &mut SessionState, bytes: &mut Vec<u8>) -> Result<Content, Error> {
        let mut last = Content::default();
        while let Some((frame, length)) = frame::decode(bytes, 4096)? {
            if let Some(Event::Transfer(.., content)) = session.receive(&frame, &mut Vec::new())? {
                last = content;
            }
            bytes.drain(..length);
        }
        Ok(last)
    }

    #[test]
    fn oversized_content_is_skipped_and_later_transfers_keep_their_numbers() {
        let (limits, out) = (Limits { command: 99, header: 2, body: 5000, skips_content: true }, &mut vec![]);
        let [mut sender, mut receiver] = [b"a", b"b"].map(|it| SessionState::begin(it, 1, 4096, limits, out));
        for (header, body, kind) in [(3, 9000, SegmentKind::Header), (2, 5001, SegmentKind::Body)] {
            sender.transfer("", &vec![0; header], Some(&vec![0; body]), false, out);
            assert_eq!(feed(&mut receiver, out).unwrap().skipped, Some(kind));
        }
        sender.transfer("", &[1; 2], Some(&[2; 5000]), false, out);
        let Content { header, body, skipped } = feed(&mut receiver, out).unwrap();
        assert_eq!((header, body, skipped), (vec![1; 2], vec![2; 5000], None));
        receiver.complete_all(out);
        sender.transfer("", &[0; 3], None, false, out);
        sender.limits.skips_content = false;
        assert!(matches!(feed(&mut sender, out), Err(Error::TooMuch { maximum: 2, .. })));
        assert_eq!(sender.first_incomplete(), CommandNumber(3));
    }
}
