//! Implements the driver's [`Adapter`] interface for a [`Connection`].

use super::incoming::content::content_error;
use crate::codec::{Payload, frame};
use crate::connection::{Batch, Connection, Phase, ProtocolError, Scope, waits_for_publishes};
use fairlead_adapter::{Adapter, ConnectionSummary, Decoded, FrameScope, ReportedError};
use fairlead_kernel::output::Output;
use fairlead_kernel::session::SettlementBounds;
use fairlead_kernel::session::{Delivery, Event, OwnedPublish, Publish, Request, SessionEnd, Unsettled};
use fairlead_kernel::{SessionId, Time};
use std::collections::VecDeque;

impl Adapter for Connection {
    const NAME: &'static str = "AMQP 0-9-1";
    // Spec: connection.close-ok. The peer that receives it closes the socket.
    const CLIENT_CLOSES_FIRST: bool = true;

    type Batch<'a> = Batch<'a>;
    type Error = ProtocolError;

    #[inline]
    fn publishes<'a, 'b>(batch: &'b mut Self::Batch<'a>) -> &'b mut Vec<Publish<'a>> {
        &mut batch.complete
    }

    #[inline]
    fn decode_settlements(&mut self, bytes: &[u8], now: Time, batch: &Batch<'_>) -> usize {
        self.handle_single_acks(bytes, now, batch)
    }

    #[inline]
    fn decode_publishes<'a>(
        &mut self,
        bytes: &'a [u8],
        now: Time,
        batch: &mut Self::Batch<'a>,
        max: usize,
    ) -> usize {
        self.handle_whole_publishes(bytes, now, batch, max)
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
            Ok(Some((frame, _))) if waits_for_publishes(&frame, batch) => Decoded::NeedsFlush,
            Ok(Some((frame, length))) => Decoded::Frame {
                length,
                session: SessionId(frame.channel),
                error: self.handle_frame(frame, now, batch).err(),
            },
            Err(error) => Decoded::Malformed(error.into()),
        }
    }

    fn finish_batch(&mut self, batch: &mut Batch<'_>) {
        if let Some(partial) = batch.partial.take()
            && let Err(fault) = self.copy_partial(&partial)
        {
            let now = self.timers.now();
            self.handle_error(content_error(fault, partial.channel), now);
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
        self.replies.inline(frame::encode_heartbeat);
    }

    fn block_publisher(&mut self, reason: &str) {
        self.flow.stalled |= self.is_open();
        self.send_blocked(reason);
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

    fn poll_request(&mut self) -> Option<(SessionId, Request)> {
        let (session, request) = self.requests.pop_front()?;
        if !matches!(request, Request::Settle { .. }) {
            self.urgent -= 1;
        }
        if self.requests.is_empty() {
            self.urgent = 0;
            self.requests.shrink_to(0);
        }
        Some((session, request))
    }

    #[inline]
    fn poll_error(&mut self) -> Option<ReportedError> {
        let error = self.faults.pop_front()?;
        let session = match error.scope {
            Scope::Channel(channel) => Some(SessionId(channel)),
            Scope::Connection => None,
        };
        Some(ReportedError { session, text: error.reply_text() })
    }

    fn poll_timeout(&self) -> Option<Time> {
        if self.is_closed() {
            return None;
        }
        self.timers.next(self.can_detect_silence())
    }

    #[inline]
    fn has_request(&self) -> bool {
        self.urgent > 0 || !self.published.is_empty()
    }

    #[inline]
    fn wants_input(&self) -> bool {
        !self.is_held_up_by_reply() && !self.flow.stalled
    }

    #[inline]
    fn may_defer_replies(&self) -> bool {
        self.is_held_up_by_reply() && self.is_open() && !self.awaits_reply(SessionId(0))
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
        let scope = match (frame.channel, frame.payload) {
            (0, Payload::Heartbeat) => FrameScope::Heartbeat,
            (0, _) => FrameScope::Connection,
            (channel, _) => FrameScope::Session(SessionId(channel)),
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

    fn is_ending(&self) -> bool {
        matches!(self.phase, Phase::Ending(_))
    }

    fn unread_timeout(&self) -> Option<std::time::Duration> {
        Some(self.config.unread_timeout).filter(|timeout| !timeout.is_zero())
    }

    fn summary(&self) -> ConnectionSummary {
        self.describe()
    }

    fn take_unsettled(&mut self) -> Vec<(SessionId, Vec<Unsettled>)> {
        self.channels.iter_mut().map(|channel| (channel.session(), channel.take_unsettled())).collect()
    }

    fn session_end(&self) -> SessionEnd {
        self.end
    }
}
