//! Implements the driver's [`Adapter`] interface for a [`Connection`].

use crate::codec::{Payload, frame};
use crate::connection::{Batch, Connection, ProtocolError, Scope, may_follow_publishes};
use fairlead_adapter::{Adapter, ConnectionSummary, Decoded, FrameScope, ReportedError, SessionSummary};
use fairlead_kernel::effect::Following;
use fairlead_kernel::output::Output;
use fairlead_kernel::session::SettlementBounds;
use fairlead_kernel::session::{Delivery, Event, OwnedPublish, Publish, Request, SessionEnd, Unsettled};
use fairlead_kernel::{SessionId, Time};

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
            Ok(Some((frame, _))) if !batch.complete.is_empty() && may_follow_publishes(&frame) => {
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

    #[inline]
    fn finish_batch(&mut self, batch: &mut Batch<'_>) {
        self.finish_batch(batch);
    }

    #[inline]
    fn handle_error(&mut self, error: ProtocolError, now: Time) {
        self.handle_error(error, now);
    }

    #[inline]
    fn handle_event(&mut self, event: Event, now: Time) {
        self.handle_event(event, now);
    }

    fn block_publisher(&mut self, reason: &str) {
        self.block_publisher(reason);
    }

    #[inline]
    fn handle_timeout(&mut self, now: Time, bounds: &dyn SettlementBounds) {
        self.handle_timeout_within(now, bounds);
    }

    #[inline]
    fn note_activity(&mut self, time: Time) {
        self.heard(time);
    }

    #[inline]
    fn deliver(&mut self, delivery: &Delivery<'_>, now: Time, output: &mut Output) {
        self.deliver(delivery, now, output);
    }

    fn deliver_following(
        &mut self,
        last: &Delivery<'_>,
        following: &mut Following<'_>,
        now: Time,
        output: &mut Output,
        limit: usize,
    ) {
        let room = limit.saturating_sub(output.pending());
        output.inline(|out| self.deliver_by_template(last, following, now, out, room));
    }

    fn deliver_traced(&mut self, delivery: &Delivery<'_>, now: Time, output: &mut Output) {
        self.deliver(delivery, now, output);
    }

    #[inline]
    fn transmit(&mut self, output: &mut Output) {
        self.poll_transmit(output);
    }

    #[inline]
    fn poll_published(&mut self) -> Option<OwnedPublish> {
        self.poll_published()
    }

    #[inline]
    fn poll_request(&mut self) -> Option<(SessionId, Request)> {
        self.poll_request()
    }

    #[inline]
    fn poll_error(&mut self) -> Option<ReportedError> {
        let error = self.poll_fault()?;
        let session = match error.scope {
            Scope::Channel(channel) => Some(SessionId(channel)),
            Scope::Connection => None,
        };
        Some(ReportedError { session, text: error.reply_text() })
    }

    #[inline]
    fn poll_timeout(&self) -> Option<Time> {
        self.poll_timeout()
    }

    #[inline]
    fn has_request(&self) -> bool {
        self.has_request()
    }

    #[inline]
    fn wants_input(&self) -> bool {
        self.wants_input()
    }

    #[inline]
    fn may_defer_replies(&self) -> bool {
        self.may_defer_replies()
    }

    fn defer_replies(&mut self) -> Vec<SessionId> {
        self.defer_replies()
    }

    fn awaits_reply(&self, session: SessionId) -> bool {
        self.awaits_reply(session)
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
        self.is_open()
    }

    #[inline]
    fn is_closed(&self) -> bool {
        self.is_closed()
    }

    #[inline]
    fn is_authenticated(&self) -> bool {
        self.user_name().is_some()
    }

    #[inline]
    fn max_frame_size(&self) -> usize {
        self.frame_max() as usize
    }

    #[inline]
    fn incomplete_bytes(&self) -> u64 {
        self.incomplete_bytes()
    }

    #[inline]
    fn is_ending(&self) -> bool {
        self.is_ending()
    }

    #[inline]
    fn unread_timeout(&self) -> Option<std::time::Duration> {
        self.unread_timeout()
    }

    fn summary(&self) -> ConnectionSummary {
        let described = self.describe();
        let sessions = described.channels.iter().map(|channel| SessionSummary {
            number: channel.number,
            name: String::new(),
            unsettled: channel.unacknowledged as u64,
            unconfirmed: channel.unconfirmed,
            prefetch: channel.prefetch.into(),
            global_prefetch: channel.global_prefetch.into(),
            confirm: channel.confirms,
            transactional: channel.transactional,
        });
        ConnectionSummary {
            sessions: sessions.collect(),
            user: described.user,
            vhost: described.virtual_host,
            state: described.state,
            heartbeat: described.heartbeat,
            client_properties: described.client_properties,
        }
    }

    #[inline]
    fn take_unsettled(&mut self) -> Vec<(SessionId, Vec<Unsettled>)> {
        self.take_unsettled()
    }

    #[inline]
    fn session_end(&self) -> SessionEnd {
        self.end()
    }
}
