//! The server side of a connection.

mod config;
mod handshake;
mod sessions;
mod shutdown;
#[cfg(test)]
mod tests;

pub use crate::error::Fault;
pub use crate::session::Batch;
pub use config::{ConnectionConfig, Peer};

use crate::codec::Reader;
use crate::codec::frame::{self, Frame};
use crate::context::{CONNECTION, Context, channel_of, session_of};
use crate::session::{Action, Handled, return_unsent};
use crate::spec::{Close, amqp_error, connection_error, descriptor};
use fairlead_adapter::{Adapter, ConnectionSummary, Decoded, FrameScope, ReportedError};
use fairlead_kernel::output::Output;
use fairlead_kernel::session::{CloseReason, Delivery, Event, OwnedPublish, Publish, Request, SessionEnd};
use fairlead_kernel::session::{SettlementBounds, Unsettled, look_every};
use fairlead_kernel::{SessionId, Time};
use handshake::{Conclusion, Handshake};
use sessions::Sessions;
use shutdown::Shutdown;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// After its credit is withdrawn, a client is read until it has sent this many more bytes of messages.
const MAX_BLOCKED_BYTES: usize = 4 << 20;
/// How long closing may take, including the client's answer.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);
const CLOSE_TIMEOUT_AT_SHUTDOWN: Duration = Duration::from_millis(500);

enum Phase {
    Handshake(Box<Handshake>),
    Open,
    /// The sessions return their deliveries. The `close` follows, with the error if the broker is the one that closes.
    Ending(Option<Fault>),
    AwaitingClose,
    Closed,
}

/// An AMQP 1.0 connection, from the end of its first protocol header.
pub struct Connection {
    phase: Phase,
    sessions: Sessions,
    cx: Context,
    end: SessionEnd,
    shutdown: Option<Shutdown>,
}

impl Connection {
    /// Starts the handshake.
    #[must_use]
    pub fn new(config: Arc<ConnectionConfig>, peer: Peer, now: Time) -> Connection {
        let mut cx = Context::new(config, peer, now);
        let phase = Phase::Handshake(Box::new(Handshake::start(&mut cx)));
        let mut connection =
            Connection { phase, sessions: Sessions::default(), cx, end: SessionEnd::Broken, shutdown: None };
        connection.advance();
        connection
    }

    fn handle_frame<'a>(&mut self, frame: Frame<'a>, batch: &mut Batch<'a>) -> Result<Handled, Fault> {
        let mut body = Reader::new(frame.body);
        match &mut self.phase {
            _ if frame.body.is_empty() => {}
            Phase::Handshake(handshake) => handshake.handle_frame(frame, &mut self.cx)?,
            Phase::Open if frame.kind != frame::AMQP => {
                return Err(Fault::new(connection_error::FRAMING_ERROR, "expected a frame of type 0"));
            }
            Phase::Open => match body.descriptor()? {
                // The outcomes of earlier transfers must be known before their link ends.
                descriptor::DETACH..=descriptor::CLOSE if !batch.publishes.is_empty() => {
                    return Ok(Handled::Retry);
                }
                descriptor::CLOSE => {
                    let close: Close = body.fields()?;
                    self.close(
                        None,
                        if close.error.is_some() { SessionEnd::Broken } else { SessionEnd::InOrder },
                    );
                }
                descriptor::OPEN => {
                    return Err(Fault::new(amqp_error::ILLEGAL_STATE, "the connection is already open"));
                }
                found @ descriptor::BEGIN..=descriptor::END => {
                    return self.sessions.handle_frame(frame.channel, found, body, batch, &mut self.cx);
                }
                other => {
                    return Err(Fault::new(
                        amqp_error::DECODE_ERROR,
                        format_args!("expected a performative, found the descriptor {other:#x}"),
                    ));
                }
            },
            Phase::AwaitingClose if body.descriptor() == Ok(descriptor::CLOSE) => self.phase = Phase::Closed,
            Phase::Ending(_) | Phase::AwaitingClose | Phase::Closed => {}
        }
        Ok(Handled::Done)
    }

    fn close(&mut self, fault: Option<Fault>, end: SessionEnd) {
        let cx = &mut self.cx;
        match (&mut self.phase, fault) {
            (Phase::Handshake(handshake), Some(fault)) => handshake.fail(&fault, cx),
            (Phase::Open, fault) => {
                fault.iter().filter(|_| end == SessionEnd::Broken).for_each(|fault| cx.report(None, fault));
                self.sessions
                    .by_channel
                    .keys()
                    .for_each(|channel| cx.schedule(*channel, Action::CloseConnection(end)));
                (self.phase, self.end) = (Phase::Ending(fault), end);
            }
            _ => return,
        }
        let timeout = if self.shutdown.take().is_some() { CLOSE_TIMEOUT_AT_SHUTDOWN } else { CLOSE_TIMEOUT };
        cx.timers.set_deadline(cx.timers.now().after(timeout));
    }

    /// Does everything that follows from the last frame or event.
    fn advance(&mut self) {
        if let Phase::Handshake(handshake) = &mut self.phase {
            self.phase = match handshake.conclusion.take() {
                None => return,
                Some(Conclusion::Opened) => Phase::Open,
                Some(Conclusion::Refused) => Phase::AwaitingClose,
                Some(Conclusion::Failed) => Phase::Closed,
            };
        }
        self.sessions.apply_actions(&mut self.cx);
        if let Some(fault) = self.cx.frames.failure.take() {
            self.close(Some(fault), SessionEnd::Broken);
            self.sessions.apply_actions(&mut self.cx);
        }
        if let Phase::Ending(fault) = &self.phase
            && self.sessions.by_channel.is_empty()
        {
            self.cx.frames.send(0, &Close { error: fault.as_ref().map(Fault::as_error) });
            // After a framing error, the client's answer cannot be found in the input.
            let awaits_answer =
                fault.as_ref().is_some_and(|fault| fault.condition != connection_error::FRAMING_ERROR);
            self.phase = if awaits_answer { Phase::AwaitingClose } else { Phase::Closed };
        }
    }

    fn set_blocked(&mut self, is_blocked: bool) {
        let is_blocked = is_blocked || self.shutdown.is_some();
        if is_blocked == self.cx.blocked_bytes.is_some() {
            return;
        }
        if self.is_stalled() {
            self.cx.timers.heard(self.cx.timers.now());
            self.cx.timers.read_from_now_on();
        }
        self.cx.blocked_bytes = is_blocked.then_some(0);
        self.sessions.by_channel.values_mut().for_each(|session| session.announce_credit(&mut self.cx));
    }

    #[inline]
    fn is_stalled(&self) -> bool {
        self.cx.blocked_bytes.is_some_and(|bytes| bytes >= MAX_BLOCKED_BYTES)
    }

    /// Detaches the links that have an overdue delivery, and schedules the next check.
    fn check_settlements(&mut self, now: Time, bounds: &dyn SettlementBounds) {
        let unread_until = if self.is_stalled() { now } else { self.cx.timers.unread_until() };
        let mut has_unsettled = false;
        for session in self.sessions.by_channel.values_mut() {
            has_unsettled |= !session.unsettled().is_empty();
            if self.cx.timers.shortest_timeout(bounds.shortest()).is_some() {
                session.check_settlements(unread_until, bounds, &mut self.cx);
            }
        }
        // A policy may set a timeout later.
        let interval = look_every(u64::MAX);
        self.cx.timers.set_settlement_check(has_unsettled.then(|| now.after(interval)), bounds.shortest());
    }

    fn continue_shutdown(&mut self, now: Time) {
        let Some(shutdown) = &mut self.shutdown else { return };
        let summaries = self.sessions.by_channel.values().map(|session| session.summary());
        let unfinished = summaries.map(|session| session.unsettled + session.unconfirmed).sum::<u64>();
        if shutdown.is_due(unfinished + self.cx.transactions.unfinished(), now) {
            self.close(Some(CloseReason::Shutdown.into()), SessionEnd::InOrder);
        }
    }

    fn time_out(&mut self) {
        let fault = match std::mem::replace(&mut self.phase, Phase::Closed) {
            Phase::Open => Some(Fault::limit("no frame has arrived within twice the idle-time-out")),
            Phase::Ending(fault) => fault,
            _ => return,
        };
        self.cx.frames.send(0, &Close { error: fault.as_ref().map(Fault::as_error) });
    }
}

impl Adapter for Connection {
    const NAME: &'static str = "AMQP 1.0";
    const MAX_FRAMES_PER_READ: usize = 1024;

    type Batch<'a> = Batch<'a>;
    type Error = Fault;

    fn publishes<'a, 'b>(batch: &'b mut Self::Batch<'a>) -> &'b mut Vec<Publish<'a>> {
        &mut batch.publishes
    }

    fn drain_publishes(batch: &mut Batch<'_>, publish: impl FnOnce(&mut [Publish<'_>])) {
        batch.drain(publish);
    }

    fn decode_publishes<'a>(
        &mut self,
        bytes: &'a [u8],
        now: Time,
        batch: &mut Self::Batch<'a>,
        max: usize,
    ) -> usize {
        self.cx.timers.set_now(now);
        let (Phase::Open, [_, _, _, _, _, _, high, low, ..]) = (&self.phase, bytes) else { return 0 };
        let session = self.sessions.by_channel.get_mut(&u16::from_be_bytes([*high, *low]));
        session.map_or(0, |session| session.whole_transfers(bytes, max, batch, &mut self.cx))
    }

    fn decode_frame<'a>(
        &mut self,
        bytes: &'a [u8],
        now: Time,
        batch: &mut Self::Batch<'a>,
    ) -> Decoded<Fault> {
        if let Phase::Handshake(handshake) = &mut self.phase
            && handshake.awaits_header()
        {
            let Some(header) = bytes.first_chunk() else { return Decoded::Incomplete };
            handshake.handle_header(*header, &mut self.cx);
            self.advance();
            return Decoded::Frame { length: header.len(), session: CONNECTION, error: None };
        }
        let frame = match frame::read(bytes, self.max_frame_size()) {
            Ok(Some(frame)) => frame,
            Ok(None) => return Decoded::Incomplete,
            Err(error) => return Decoded::Malformed(Fault::new(connection_error::FRAMING_ERROR, error)),
        };
        self.cx.timers.received(now);
        let result = self.handle_frame(frame, batch);
        self.advance();
        match result {
            Ok(Handled::Retry) => Decoded::NeedsFlush,
            _ => {
                Decoded::Frame { length: frame.size, session: session_of(frame.channel), error: result.err() }
            }
        }
    }

    // The parts of a message are copied as they arrive.
    fn finish_batch(&mut self, _batch: &mut Batch<'_>) {}

    fn handle_error(&mut self, fault: Fault, now: Time) {
        self.cx.timers.set_now(now);
        self.close(Some(fault), SessionEnd::Broken);
        self.advance();
    }

    fn handle_event(&mut self, event: Event, now: Time) {
        self.cx.timers.set_now(now);
        match (&mut self.phase, event) {
            (Phase::Handshake(handshake), Event::Reply { result, .. }) => {
                handshake.handle_reply(result, &mut self.cx)
            }
            (_, Event::Blocked { .. }) => self.set_blocked(true),
            (_, Event::Unblocked) => self.set_blocked(false),
            (Phase::Open | Phase::Handshake(_), Event::Close { reason: CloseReason::Shutdown }) => {
                self.shutdown.get_or_insert(Shutdown::new(now));
                self.set_blocked(true);
                self.continue_shutdown(now);
            }
            (_, Event::Close { reason: CloseReason::Shutdown }) => {
                self.cx.timers.set_deadline(now.after(CLOSE_TIMEOUT_AT_SHUTDOWN))
            }
            (_, Event::Close { reason }) => self.close(Some(reason.into()), SessionEnd::InOrder),
            (_, event) => self.sessions.handle_event(event, &mut self.cx),
        }
        self.advance();
    }

    fn send_heartbeat(&mut self) {
        self.cx.frames.raw(&frame::HEARTBEAT);
    }

    fn block_publisher(&mut self, _reason: &str) {
        self.set_blocked(true);
    }

    fn handle_timeout(&mut self, now: Time, bounds: &dyn SettlementBounds) {
        self.cx.timers.set_now(now);
        if !self.wants_input() {
            self.cx.timers.heard(now);
        }
        if self.cx.timers.has_timed_out(true) {
            return self.time_out();
        }
        if self.cx.timers.take_heartbeat() && matches!(self.phase, Phase::Open | Phase::Ending(_)) {
            self.send_heartbeat();
        }
        self.cx.timers.set_settlement_check(self.cx.timers.settlement_check(), bounds.shortest());
        if self.cx.timers.settlement_check().is_some_and(|due| due <= now) {
            self.check_settlements(now, bounds);
        }
        self.continue_shutdown(now);
        self.advance();
    }

    fn note_activity(&mut self, time: Time) {
        self.cx.timers.heard(time);
    }

    fn deliver(&mut self, delivery: &Delivery<'_>, now: Time, output: &mut Output) {
        self.cx.timers.set_now(now);
        // The link's attach frame may still be waiting.
        self.transmit(output);
        match self.sessions.by_channel.get_mut(&channel_of(delivery.session)) {
            Some(session) => session.deliver(delivery, output, &mut self.cx),
            None => return_unsent(delivery, &mut self.cx),
        }
        if !self.cx.actions.is_empty() {
            self.advance();
        }
        self.transmit(output);
    }

    #[inline]
    fn transmit(&mut self, output: &mut Output) {
        if self.cx.frames.output.pending() > 0 {
            output.append(&mut self.cx.frames.output);
        }
    }

    fn poll_published(&mut self) -> Option<OwnedPublish> {
        self.cx.published.pop_front()
    }

    fn requests(&self) -> &VecDeque<(SessionId, Request)> {
        &self.cx.requests.queue
    }

    fn poll_request(&mut self) -> Option<(SessionId, Request)> {
        self.cx.requests.pop()
    }

    fn poll_error(&mut self) -> Option<ReportedError> {
        self.cx.errors.pop_front()
    }

    fn poll_timeout(&self) -> Option<Time> {
        let timers = self.cx.timers.next(true).into_iter();
        timers.chain(self.shutdown.as_ref().map(Shutdown::deadline)).min().filter(|_| !self.is_closed())
    }

    fn has_request(&self) -> bool {
        self.cx.requests.is_urgent || !self.cx.published.is_empty()
    }

    fn wants_input(&self) -> bool {
        match &self.phase {
            Phase::Handshake(handshake) => handshake.wants_input(),
            Phase::Open => !self.sessions.is_blocking() && !self.is_stalled(),
            Phase::AwaitingClose => true,
            Phase::Ending(_) | Phase::Closed => false,
        }
    }

    fn may_defer_replies(&self) -> bool {
        self.is_open() && self.sessions.is_blocking()
    }

    fn defer_replies(&mut self) -> Vec<SessionId> {
        self.sessions.defer()
    }

    fn awaits_reply(&self, session: SessionId) -> bool {
        self.sessions.is_busy(channel_of(session))
    }

    fn peek_frame(&self, bytes: &[u8]) -> Option<(FrameScope, usize)> {
        let Ok(frame) = frame::read(bytes, self.max_frame_size()).transpose()? else {
            return Some((FrameScope::Connection, bytes.len()));
        };
        let scope = match Reader::new(frame.body).descriptor() {
            _ if frame.body.is_empty() => FrameScope::Heartbeat,
            Ok(descriptor::BEGIN..=descriptor::END) => FrameScope::Session(session_of(frame.channel)),
            _ => FrameScope::Connection,
        };
        Some((scope, frame.size))
    }

    fn is_open(&self) -> bool {
        matches!(self.phase, Phase::Open)
    }

    fn is_ending(&self) -> bool {
        matches!(self.phase, Phase::Ending(_))
    }

    fn is_closed(&self) -> bool {
        matches!(self.phase, Phase::Closed)
    }

    fn is_authenticated(&self) -> bool {
        self.cx.client.user.is_some()
    }

    fn max_frame_size(&self) -> usize {
        let config = &self.cx.config;
        (if matches!(self.phase, Phase::Handshake(_)) {
            config.max_initial_frame_size
        } else {
            config.max_frame_size
        }) as usize
    }

    fn incomplete_bytes(&self) -> u64 {
        self.cx.incomplete_bytes
    }

    fn links(&self) -> Option<usize> {
        Some(self.sessions.by_channel.values().map(|session| session.links()).sum())
    }

    fn unread_timeout(&self) -> Option<Duration> {
        Some(self.cx.config.unread_timeout).filter(|timeout| !timeout.is_zero())
    }

    fn summary(&self) -> ConnectionSummary {
        let sessions: Vec<_> = self.sessions.by_channel.values().map(|session| session.summary()).collect();
        let publishes = sessions.iter().any(|session| session.confirm);
        let state = match self.phase {
            Phase::Handshake(_) => "starting",
            Phase::Open if publishes && self.cx.blocked_bytes.is_some() => "blocked",
            Phase::Open => "running",
            Phase::Ending(_) | Phase::AwaitingClose => "closing",
            Phase::Closed => "closed",
        };
        ConnectionSummary {
            user: self.cx.client.user.clone().unwrap_or_default(),
            vhost: self.cx.client.vhost.to_string(),
            state,
            heartbeat: self.cx.config.heartbeat,
            client_properties: self.cx.client.properties.clone(),
            sessions,
        }
    }

    fn take_unsettled(&mut self) -> Vec<(SessionId, Vec<Unsettled>)> {
        let mut unsettled = self.cx.transactions.take_unsettled();
        for (channel, session) in &mut self.sessions.by_channel {
            unsettled.push((session_of(*channel), session.take_unsettled(&mut self.cx)));
        }
        unsettled
    }

    fn session_end(&self) -> SessionEnd {
        self.end
    }
}
