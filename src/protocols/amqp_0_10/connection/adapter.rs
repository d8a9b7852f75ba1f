//! Implements the driver's [`Adapter`] interface for a [`Connection`].

use crate::codec::{SegmentKind, frame};
use crate::connection::closing::code_of;
use crate::connection::{Batch, Connection, Phase, ProtocolError, REPLIES_BOUND, Scope, is_urgent};
use crate::session::{Session, State};
use crate::spec::connection::Heartbeat;
use crate::spec::execution;
use crate::spec::message::{Accept, Flow, Reject, Release, Transfer};
use fairlead_adapter::{Adapter, ConnectionSummary, Decoded, FrameScope, ReportedError, has_publish_of};
use fairlead_kernel::output::Output;
use fairlead_kernel::session::SettlementBounds;
use fairlead_kernel::session::{Delivery, Event, OwnedPublish, Publish, Request, SessionEnd, Unsettled};
use fairlead_kernel::{SessionId, Time};
use std::collections::VecDeque;
use std::ops::Range;

/// Whether a frame begins a command that must wait for the result of the transfers in the batch, because a refused transfer
/// ends its session. A settlement waits only for those of its own session.
fn waits_for_transfers(frame: &frame::Frame<'_>, batch: &Batch<'_>) -> bool {
    frame.kind == SegmentKind::Command
        && frame.has(frame::FIRST_FRAME)
        && match code_of(frame.payload) {
            Transfer::CODE | Flow::CODE | execution::Sync::CODE => false,
            Accept::CODE | Reject::CODE | Release::CODE => {
                has_publish_of(&batch.complete, SessionId(frame.channel))
            }
            _ => true,
        }
}

impl Adapter for Connection {
    const NAME: &'static str = "AMQP 0-10";
    // A frame of thirty bytes can make the broker walk through everything that its session holds.
    const MAX_FRAMES_PER_READ: usize = 128;
    const NACK_ENDS_SESSION: bool = true;

    type Batch<'a> = Batch<'a>;
    type Error = ProtocolError;

    #[inline]
    fn publishes<'a, 'b>(batch: &'b mut Self::Batch<'a>) -> &'b mut Vec<Publish<'a>> {
        &mut batch.complete
    }

    #[inline]
    fn decode_publishes<'a>(
        &mut self,
        bytes: &'a [u8],
        now: Time,
        batch: &mut Self::Batch<'a>,
        max: usize,
    ) -> usize {
        self.handle_whole_transfers(bytes, now, batch, max)
    }

    #[inline]
    fn decode_frame<'a>(
        &mut self,
        bytes: &'a [u8],
        now: Time,
        batch: &mut Self::Batch<'a>,
    ) -> Decoded<ProtocolError> {
        match frame::decode(bytes, self.frame_max()) {
            Ok(None) => Decoded::Incomplete,
            Ok(Some((frame, _))) if !batch.complete.is_empty() && waits_for_transfers(&frame, batch) => {
                Decoded::NeedsFlush
            }
            Ok(Some((frame, length))) => Decoded::Frame {
                length,
                session: SessionId(frame.channel),
                error: self.handle_frame(frame, now, batch).err(),
            },
            Err(error) => Decoded::Malformed(error.into()),
        }
    }

    fn finish_batch(&mut self, batch: &mut Batch<'_>) {
        let Some(partial) = batch.partial.take() else { return };
        let attached = |session: &&mut Session| session.state == State::Attached;
        if let Some(session) = self.sessions.get_mut(&partial.channel).filter(attached) {
            session.assembly.begin(partial.command, partial.header);
            self.incomplete_bytes += session.assembly.held();
        }
    }

    fn handle_error(&mut self, error: ProtocolError, now: Time) {
        self.handle_error_with(error, SessionEnd::Broken, now);
    }

    #[inline]
    fn handle_event(&mut self, event: Event, now: Time) {
        self.dispatch_event(event, now);
    }

    fn send_heartbeat(&mut self) {
        self.send_control(0, &Heartbeat);
    }

    fn block_publisher(&mut self, _reason: &str) {
        self.flow.stalled |= self.is_open();
    }

    #[inline]
    fn handle_timeout(&mut self, now: Time, bounds: &dyn SettlementBounds) {
        self.handle_timeout_within(now, bounds);
    }

    fn note_activity(&mut self, time: Time) {
        self.timers.heard(time);
    }

    fn deliver(&mut self, delivery: &Delivery<'_>, now: Time, output: &mut Output) {
        self.encode_delivery(delivery, now, output);
    }

    fn transmit(&mut self, output: &mut Output) {
        self.send_completions();
        if self.replies.pending() > 0 {
            output.append(&mut self.replies);
        }
    }

    fn poll_published(&mut self) -> Option<OwnedPublish> {
        let publish = self.published.pop_front()?;
        if self.published.is_empty() {
            self.published.shrink_to(0);
        }
        Some(publish)
    }

    fn requests(&self) -> &VecDeque<(SessionId, Request)> {
        &self.requests
    }

    fn unconfirmed(&self, session: SessionId) -> Option<Range<u64>> {
        self.sessions.get(&session.0).map(|session| session.completed.incomplete())
    }

    fn poll_request(&mut self) -> Option<(SessionId, Request)> {
        let (session, request) = self.requests.pop_front()?;
        self.urgent -= usize::from(is_urgent(&request));
        if self.requests.is_empty() {
            self.requests.shrink_to(0);
        }
        Some((session, request))
    }

    #[inline]
    fn poll_error(&mut self) -> Option<ReportedError> {
        let error = self.faults.pop_front()?;
        let session = match error.scope {
            Scope::Session(channel) => Some(SessionId(channel)),
            Scope::Connection => None,
        };
        Some(ReportedError { session, text: error.reply_text() })
    }

    fn poll_timeout(&self) -> Option<Time> {
        if self.is_closed() {
            return None;
        }
        self.timers.next(!self.flow.stalled)
    }

    #[inline]
    fn has_request(&self) -> bool {
        self.urgent > 0 || !self.published.is_empty() || !self.session_events.is_empty()
    }

    #[inline]
    fn wants_input(&self) -> bool {
        !self.is_held_up_by_reply()
            && self.attaching.is_none()
            && !self.flow.stalled
            && self.replies.pending() < REPLIES_BOUND
    }

    #[inline]
    fn may_defer_replies(&self) -> bool {
        self.is_held_up_by_reply() && self.is_open()
    }

    fn defer_replies(&mut self) -> Vec<SessionId> {
        self.pending_replies.iter_mut().for_each(|pending| pending.is_deferred = true);
        self.pending_replies.iter().map(|pending| pending.session).collect()
    }

    fn awaits_reply(&self, session: SessionId) -> bool {
        self.pending_replies.iter().any(|pending| pending.session == session)
    }

    fn peek_frame(&self, bytes: &[u8]) -> Option<(FrameScope, usize)> {
        let Ok(decoded) = frame::decode(bytes, self.frame_max()) else {
            return Some((FrameScope::Connection, bytes.len()));
        };
        let (frame, length) = decoded?;
        let scope = match (frame.kind, frame.payload.first_chunk().copied().map(u16::from_be_bytes)) {
            (SegmentKind::Control, Some(Heartbeat::CODE)) => FrameScope::Heartbeat,
            // The first byte of a code is its class.
            (SegmentKind::Control, Some(code)) if code >> 8 == Heartbeat::CODE >> 8 => FrameScope::Connection,
            _ => FrameScope::Session(SessionId(frame.channel)),
        };
        Some((scope, length))
    }

    #[inline]
    fn is_open(&self) -> bool {
        matches!(self.phase, Phase::Open)
    }

    #[inline]
    fn is_closed(&self) -> bool {
        matches!(self.phase, Phase::Closed)
    }

    #[inline]
    fn is_authenticated(&self) -> bool {
        self.opened.is_some()
    }

    #[inline]
    fn max_frame_size(&self) -> usize {
        self.frame_max() as usize
    }

    fn incomplete_bytes(&self) -> u64 {
        self.incomplete_bytes
    }

    fn set_timestamp(&mut self, seconds: Option<u64>) {
        self.stamp = seconds;
    }

    fn summary(&self) -> ConnectionSummary {
        self.describe()
    }

    fn take_unsettled(&mut self) -> Vec<(SessionId, Vec<Unsettled>)> {
        self.sessions.values_mut().map(|session| (session.id(), session.take_unsettled())).collect()
    }

    fn session_end(&self) -> SessionEnd {
        self.end
    }
}
