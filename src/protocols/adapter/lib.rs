//! The interface between a protocol and the connection driver.
//!
//! An adapter is a state machine over bytes. It has no socket, no clock and no access to the engine. The driver feeds it
//! input and engine events, and collects its publishes, requests and output.

mod composed;
mod confirms;
pub mod jms;
mod procedure;
mod requests;
mod settings;
mod timers;

pub use composed::{Composed, ComposedBatch};
pub use confirms::{Confirms, Fate};
pub use procedure::{Lent, Procedure};
pub use requests::{OwnedBatch, Requests};
pub use settings::{CommonSettings, closing_text};
pub use timers::Timers;

use fairlead_kernel::output::Output;
use fairlead_kernel::session::SettlementBounds;
use fairlead_kernel::session::{
    Delivery, Event, OwnedPublish, Properties, Publish, Request, SessionEnd, Unsettled,
};
use fairlead_kernel::{SessionId, Time};
use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

/// The server side of one connection, from the end of its protocol header to its close.
///
/// For each read buffer the driver calls [`decode_publishes`](Self::decode_publishes) and
/// [`decode_frame`](Self::decode_frame) in turn while [`wants_input`](Self::wants_input) is true, and
/// [`finish_batch`](Self::finish_batch) last. It passes the collected publishes to the engine before any request that
/// follows them. Replies come back through [`handle_event`](Self::handle_event), perhaps much later.
///
/// When [`is_closed`](Self::is_closed) is true, the driver ends the connection in the engine before it writes the
/// remaining output. Exclusive queues must be deleted before the client reads the answer to its close.
pub trait Adapter: Send + 'static {
    /// The protocol's name in the HTTP API, such as `AMQP 0-9-1`.
    const NAME: &'static str;
    /// The most calls of [`Self::decode_frame`] per read buffer. Other connections wait meanwhile.
    const MAX_FRAMES_PER_READ: usize = usize::MAX;
    /// Whether the client closes the socket first after a clean close.
    const CLIENT_CLOSES_FIRST: bool = false;
    /// Whether a nack ends its session. Only then is [`Self::unconfirmed`] used.
    const NACK_ENDS_SESSION: bool = false;

    /// The publishes of one read buffer. They borrow from it, so a message is copied only into its queue.
    type Batch<'a>: Default;
    /// A protocol error, which ends a session or the connection.
    type Error;

    /// The complete publishes in a batch. The driver may drain them at any time.
    fn publishes<'a, 'b>(batch: &'b mut Self::Batch<'a>) -> &'b mut Vec<Publish<'a>>;
    /// Passes the publishes of a batch to `publish`, and removes them. An adapter can complete them here with data that
    /// is not in the read buffer.
    #[inline]
    fn drain_publishes(batch: &mut Self::Batch<'_>, publish: impl FnOnce(&mut [Publish<'_>])) {
        let publishes = Self::publishes(batch);
        publish(publishes);
        publishes.clear();
    }
    /// Sets the timestamp that the next messages get, in seconds since 1970, if the protocol has one.
    fn set_timestamp(&mut self, _seconds: Option<u64>) {}
    /// The fast path for settlements at the start of `bytes`, if the protocol has one. Returns the bytes consumed.
    fn decode_settlements(&mut self, _bytes: &[u8], _now: Time, _batch: &Self::Batch<'_>) -> usize {
        0
    }
    /// The fast path: decodes up to `max` complete publishes at the start of `bytes`. Returns the bytes consumed.
    fn decode_publishes<'a>(
        &mut self,
        _bytes: &'a [u8],
        _now: Time,
        _batch: &mut Self::Batch<'a>,
        _max: usize,
    ) -> usize {
        0
    }
    /// Decodes and handles the frame at the start of `bytes`.
    fn decode_frame<'a>(
        &mut self,
        bytes: &'a [u8],
        now: Time,
        batch: &mut Self::Batch<'a>,
    ) -> Decoded<Self::Error>;
    /// Copies a message that is still incomplete out of the read buffer.
    fn finish_batch(&mut self, _batch: &mut Self::Batch<'_>) {}
    /// Reports an error of [`Self::decode_frame`] to the client, after the publishes before it were processed.
    fn handle_error(&mut self, error: Self::Error, now: Time);
    /// Handles a reply or another event of the engine.
    fn handle_event(&mut self, event: Event, now: Time);
    /// Stops accepting input until [`Event::Unblocked`], because of publishes that were already accepted. The client is
    /// notified if the protocol allows that.
    fn block_publisher(&mut self, reason: &str);
    /// Sends a heartbeat or its equivalent, even if none was negotiated. The connection must be open.
    fn send_heartbeat(&mut self);
    /// Handles the timeouts that are due. `bounds` has the acknowledgement timeouts of queues.
    fn handle_timeout(&mut self, now: Time, bounds: &dyn SettlementBounds);
    /// Records that the client was alive at `time`.
    fn note_activity(&mut self, time: Time);

    /// Encodes one delivery. If its session cannot take it any more, the message returns to its queue.
    fn deliver(&mut self, delivery: &Delivery<'_>, now: Time, output: &mut Output);
    /// Appends all pending output other than deliveries.
    fn transmit(&mut self, output: &mut Output);

    /// Takes the next complete message that has spanned several read buffers.
    fn poll_published(&mut self) -> Option<OwnedPublish> {
        None
    }
    /// Takes publishes that do not come straight from the client. The driver calls this when there is no request.
    fn poll_batch(&mut self) -> Option<OwnedBatch> {
        None
    }
    /// Takes the next request for the engine. Settlements and credit need not wait for earlier publishes.
    fn poll_request(&mut self) -> Option<(SessionId, Request)>;
    /// Takes the next error that was reported to the client, for the log.
    fn poll_error(&mut self) -> Option<ReportedError>;
    /// When [`Self::handle_timeout`] has to be called next.
    fn poll_timeout(&self) -> Option<Time>;

    /// Whether the adapter has work for the engine that must be done before the next frame is decoded.
    fn has_request(&self) -> bool;
    /// The requests that [`Self::poll_request`] will return. Settlements wait here, and grow, until the next flush.
    fn requests(&self) -> &VecDeque<(SessionId, Request)>;
    /// The confirm numbers of a session, from the first that is not confirmed to the next. `None` if it has gone.
    fn unconfirmed(&self, _session: SessionId) -> Option<Range<u64>> {
        None
    }
    /// Whether frames may be decoded now. This is false while a reply is outstanding, unless it is deferred.
    fn wants_input(&self) -> bool;
    /// Whether input waits for replies that concern only their own sessions. Only then are the next three methods used.
    fn may_defer_replies(&self) -> bool {
        false
    }
    /// Accepts input although the outstanding replies have not arrived, and returns their sessions. The driver must
    /// withhold the frames of such a session while [`Self::awaits_reply`] is true.
    fn defer_replies(&mut self) -> Vec<SessionId> {
        Vec::new()
    }
    /// Whether a reply to this session is outstanding.
    fn awaits_reply(&self, _session: SessionId) -> bool {
        false
    }
    /// The scope and length of the frame at the start of `bytes`, or `None` if it is incomplete. Malformed input
    /// counts as one frame for the connection.
    fn peek_frame(&self, bytes: &[u8]) -> Option<(FrameScope, usize)> {
        Some((FrameScope::Connection, bytes.len()))
    }
    /// Whether the handshake is complete and the connection is not closing.
    fn is_open(&self) -> bool;
    /// Whether the connection is closing and waits for replies. These must not wait behind unread deliveries.
    fn is_ending(&self) -> bool {
        false
    }
    /// Whether the connection is closed in both directions.
    fn is_closed(&self) -> bool;
    /// Whether the client has logged in.
    fn is_authenticated(&self) -> bool;
    /// The size of the largest frame, in bytes.
    fn max_frame_size(&self) -> usize;
    /// The bytes of messages that have not arrived completely.
    fn incomplete_bytes(&self) -> u64;
    /// The number of links in both directions, if the protocol has links on which a client sends.
    fn links(&self) -> Option<usize> {
        None
    }
    /// How long the client may leave its output unread. `None` is no limit.
    fn unread_timeout(&self) -> Option<Duration> {
        None
    }
    /// The protocol's name in the HTTP API, with the version that the client has chosen.
    fn protocol(&self) -> &'static str {
        Self::NAME
    }
    /// Describes the connection for the HTTP API.
    fn summary(&self) -> ConnectionSummary;

    /// Tells the adapter that its socket is not used any more. The driver keeps passing on its requests, events and
    /// timeouts while [`Self::has_last_work`] is true, so the adapter must limit that time.
    fn begin_last_work(&mut self, _now: Time) {}
    /// Whether the connection must not end in the engine yet.
    fn has_last_work(&self) -> bool {
        false
    }
    /// Takes the unsettled deliveries of all sessions, when the connection ends.
    fn take_unsettled(&mut self) -> Vec<(SessionId, Vec<Unsettled>)>;
    /// How the sessions end if the connection ends now.
    fn session_end(&self) -> SessionEnd;
}

/// Whether a batch has a publish of this session, whose refusal would cancel the session's next settlement.
#[inline]
#[must_use]
pub fn has_publish_of(batch: &[Publish<'_>], session: SessionId) -> bool {
    batch.iter().rev().any(|publish| publish.session == session)
}

/// What a frame affects, which determines the frames that it must not overtake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameScope {
    /// One session.
    Session(SessionId),
    /// All sessions, as a close of the connection does.
    Connection,
    /// No session.
    Heartbeat,
}

/// The result of [`Adapter::decode_frame`].
#[derive(Debug)]
pub enum Decoded<E> {
    /// The buffer does not hold a complete frame.
    Incomplete,
    /// The frame may depend on the result of the batch's publishes. It is decoded again when they are processed.
    NeedsFlush,
    /// A frame was consumed.
    Frame {
        /// The frame's length in bytes.
        length: usize,
        /// The session that it belongs to.
        session: SessionId,
        /// The error that it has caused.
        error: Option<E>,
    },
    /// The buffer cannot be split into frames and is discarded. The client's answer to the close may be readable again.
    Malformed(E),
}

/// An error that the adapter has reported to its client.
#[derive(Debug)]
pub struct ReportedError {
    /// The session that it has ended. `None` if it has ended the connection.
    pub session: Option<SessionId>,
    /// The text that the client got.
    pub text: String,
}

/// What an adapter knows about its connection.
#[derive(Debug)]
pub struct ConnectionSummary {
    /// The user, or empty before the login.
    pub user: String,
    /// The virtual host, or empty before it is opened.
    pub vhost: String,
    /// The state, as RabbitMQ's API names it.
    pub state: &'static str,
    /// The heartbeat interval in seconds; 0 is none.
    pub heartbeat: u16,
    /// What the client has said about itself.
    pub client_properties: Properties,
    /// The open sessions.
    pub sessions: Vec<SessionSummary>,
}

/// What an adapter knows about one session or channel.
#[derive(Debug, Default)]
pub struct SessionSummary {
    /// The channel number.
    pub number: u16,
    /// The name, if the protocol has one.
    pub name: String,
    /// The number of unsettled deliveries.
    pub unsettled: u64,
    /// The number of publishes that wait for a confirm.
    pub unconfirmed: u64,
    /// The prefetch limit of each new consumer; 0 is none.
    pub prefetch: u32,
    /// The prefetch limit of the whole session; 0 is none.
    pub global_prefetch: u32,
    /// Whether publishes are confirmed.
    pub confirm: bool,
    /// Whether the session uses transactions.
    pub transactional: bool,
}
