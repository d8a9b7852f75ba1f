//! An end at another broker: a socket that is read and written independently, with heartbeats. A [`Session`] speaks
//! the protocol on it.

use crate::pump::end::{End, Event, Failure, Peer, Request, Room};
use bytes::{Buf, BytesMut};
use fairlead_client::LoggedIn;
use fairlead_engine::{BridgeBuffers, Broker};
use fairlead_kernel::{Message, Time};
use fairlead_tls::Stream;
use std::io;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::AsyncWrite;

/// The free space for one read, in bytes.
const READ_SIZE: usize = 128 << 10;
/// The most reads in one poll.
const MAX_READS: usize = 8;
/// The most unwritten bytes while input is decoded. Otherwise a peer that asks for replies and never reads them would
/// make them grow without a limit. Publishes are limited by the bridge's window, and are not counted.
const MAX_UNWRITTEN_REPLIES: usize = 1 << 20;
/// The capacity that the output buffer keeps when it is empty.
const MAX_IDLE_OUTPUT: usize = 256 << 10;
/// A read of no more than this many bytes is taken for heartbeats, which must not add up to a large message.
const MAX_CONTROL_BYTES: usize = 64;

/// How far a session has decoded its input.
pub(super) struct Decoded {
    pub(super) consumed: usize,
    /// Whether the next frame begins a delivery for which there is no room.
    pub(super) is_stalled: bool,
}

/// The client side of a protocol after the handshake. Each method appends frames to `out`.
pub(super) trait Session: Send {
    fn request(&mut self, request: Request, out: &mut Vec<u8>);
    /// See [`End::publish`].
    fn publish(&mut self, message: &Arc<Message>, out: &mut Vec<u8>) -> Result<(), String>;
    /// Called after the last publish of a batch, and after input that may allow waiting publishes.
    fn end_batch(&mut self, _out: &mut Vec<u8>) {}
    fn accept(&mut self, positions: Range<usize>, out: &mut Vec<u8>);
    fn heartbeat(&mut self, out: &mut Vec<u8>);
    /// Begins to close the connection. Deliveries are discarded from now on.
    fn close(&mut self, out: &mut Vec<u8>);
    /// Handles the complete frames at the start of `input`. The peer's reply to a close is an error too.
    fn decode(
        &mut self,
        input: &[u8],
        room: &mut Room,
        events: &mut Vec<Event>,
        out: &mut Vec<u8>,
    ) -> Result<Decoded, Failure>;
    fn blocked(&self) -> Option<String> {
        None
    }
}

/// The error for input that violates the protocol. It never shows the peer's bytes.
pub(super) fn malformed<T>(_: T) -> Failure {
    Failure::other("the broker sent data that violates the protocol")
}

pub(super) struct RemoteEnd<S> {
    broker: Arc<Broker>,
    stream: Stream,
    session: S,
    peer: Peer,
    input: BytesMut,
    output: Vec<u8>,
    written: usize,
    /// The bytes that decoding has added to `output` since it was last empty.
    unwritten_replies: usize,
    /// The bytes of the delivery that is arriving, roughly. `None` for a target, which must always read its confirms.
    incomplete: Option<u64>,
    buffers: BridgeBuffers,
    heartbeat: Duration,
    /// How long the peer tolerates silence, if that is not agreed with `heartbeat`.
    peer_timeout: Option<Duration>,
    last_read: Time,
    last_write: Time,
    is_closing: bool,
}

impl<S: Session> RemoteEnd<S> {
    /// `output` has the first frames of the session.
    pub(super) fn new(
        login: LoggedIn,
        peer: Peer,
        (session, output): (S, Vec<u8>),
        broker: &Arc<Broker>,
    ) -> RemoteEnd<S> {
        let now = broker.clock().now();
        RemoteEnd {
            broker: Arc::clone(broker),
            stream: login.stream,
            session,
            peer,
            input: login.unread[..].into(),
            output,
            written: 0,
            unwritten_replies: 0,
            incomplete: None,
            buffers: BridgeBuffers::default(),
            heartbeat: Duration::from_secs(login.heartbeat.into()),
            peer_timeout: None,
            last_read: now,
            last_write: now,
            is_closing: false,
        }
    }

    pub(super) fn with_peer_timeout(self, peer_timeout: Option<Duration>) -> RemoteEnd<S> {
        RemoteEnd { peer_timeout, ..self }
    }

    fn write(&mut self, context: &mut Context<'_>, now: Time) -> io::Result<()> {
        self.broker.memory().update_output(&mut self.buffers, (self.output.len() - self.written) as u64);
        while self.written < self.output.len() {
            let Poll::Ready(count) =
                Pin::new(&mut self.stream).poll_write(context, &self.output[self.written..])?
            else {
                // Without this, a socket that is never quite empty would let the buffer grow.
                if self.written > self.output.len() / 2 {
                    self.output.drain(..std::mem::take(&mut self.written));
                }
                return Ok(());
            };
            (self.written, self.last_write) = (self.written + count, now);
        }
        self.output.clear();
        self.output.shrink_to(MAX_IDLE_OUTPUT);
        self.broker.memory().update_output(&mut self.buffers, 0);
        (self.written, self.unwritten_replies) = (0, 0);
        match Pin::new(&mut self.stream).poll_flush(context) {
            Poll::Ready(result) => result,
            Poll::Pending => Ok(()),
        }
    }

    fn read(
        &mut self,
        context: &mut Context<'_>,
        now: Time,
        room: &mut Room,
        events: &mut Vec<Event>,
    ) -> Result<(), Failure> {
        for _ in 0..MAX_READS {
            let (before, known_events) = (self.output.len(), events.len());
            let incomplete = self.incomplete.or((!room.is_full()).then_some(0));
            let decoded = self.session.decode(&self.input, room, events, &mut self.output)?;
            self.input.advance(decoded.consumed);
            self.unwritten_replies += self.output.len() - before;
            let added = if decoded.consumed > MAX_CONTROL_BYTES { decoded.consumed as u64 } else { 0 };
            self.incomplete =
                incomplete.map(|bytes| if events.len() > known_events { 0 } else { bytes + added });
            let has_memory =
                self.broker.memory().update_incomplete(&mut self.buffers, self.incomplete.unwrap_or(0));
            if decoded.is_stalled || !has_memory && !self.is_closing {
                // The peer's heartbeats wait behind the delivery, so its silence means nothing.
                self.last_read = now;
                return Ok(());
            }
            if self.unwritten_replies > MAX_UNWRITTEN_REPLIES
                || self.stream.poll_read_ready(context).map_err(lost)?.is_pending()
            {
                return Ok(());
            }
            self.input.reserve(READ_SIZE);
            match self.stream.try_read_buf(&mut self.input) {
                Ok(0) => return Err(Failure::other("the broker closed the connection")),
                Ok(count) => {
                    self.last_read = now;
                    self.broker.memory().note_allocation(count as u64);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Err(lost(error)),
            }
        }
        context.waker().wake_by_ref();
        Ok(())
    }

    fn keep_alive(&mut self, now: Time) -> Result<(), Failure> {
        if self.heartbeat.is_zero() {
            return Ok(());
        }
        if now.since(self.last_read) >= 2 * self.heartbeat {
            return Err(Failure::other(format!(
                "the broker has been silent for {} s",
                2 * self.heartbeat.as_secs()
            )));
        }
        let interval = self.heartbeat.min(self.peer_timeout.unwrap_or(Duration::MAX)) / 2;
        if self.output.is_empty() && now.since(self.last_write) >= interval {
            // The connection is idle, so it frees the buffers of its last burst.
            (self.output, self.input) = (Vec::new(), self.input[..].into());
            self.session.heartbeat(&mut self.output);
        }
        Ok(())
    }
}

fn lost(error: io::Error) -> Failure {
    Failure::other(format!("the connection was lost: {error}"))
}

impl<S: Session> End for RemoteEnd<S> {
    fn peer(&self) -> &Peer {
        &self.peer
    }

    fn request(&mut self, request: Request) {
        self.session.request(request, &mut self.output);
    }

    fn publish(&mut self, message: &Arc<Message>) -> Result<(), String> {
        self.session.publish(message, &mut self.output)
    }

    fn accept(&mut self, positions: Range<usize>) {
        self.session.accept(positions, &mut self.output);
    }

    fn blocked(&self) -> Option<String> {
        self.session.blocked()
    }

    fn poll(
        &mut self,
        context: &mut Context<'_>,
        now: Time,
        room: &mut Room,
        events: &mut Vec<Event>,
    ) -> Result<(), Failure> {
        self.session.end_batch(&mut self.output);
        let written = self.write(context, now);
        // A write fails when the broker has closed the connection, and its reason may still be unread.
        self.read(context, now, room, events)?;
        written.map_err(lost)?;
        self.session.end_batch(&mut self.output);
        self.keep_alive(now)?;
        self.write(context, now).map_err(lost)
    }

    fn poll_close(&mut self, context: &mut Context<'_>, now: Time) -> Poll<()> {
        if !std::mem::replace(&mut self.is_closing, true) {
            self.session.close(&mut self.output);
        }
        let mut room = Room { messages: usize::MAX, bytes: usize::MAX };
        if self.poll(context, now, &mut room, &mut Vec::new()).is_ok() {
            Poll::Pending
        } else {
            Poll::Ready(())
        }
    }
}
