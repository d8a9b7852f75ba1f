//! The state machine of a connection. Frames, events and the time go in; requests, publishes and bytes come
//! out.
//!
//! ```text
//! socket -> codec::frame::decode -> handle_frame -> Batch / poll_published -> engine (transfers)
//!                                                -> poll_request           -> engine (everything else)
//! engine -> handle_event, deliver -> poll_transmit / Output -> socket
//! clock  -> poll_timeout, handle_timeout
//! ```
//!
//! Sockets, clocks and random numbers are outside, so the same calls always give the same bytes.
//!
//! - `config`: settings, and facts about the peer.
//! - `handshaking`: controls before the connection is open; `controls`: those after that.
//! - `incoming`: commands and transfers. `commands` carries out the commands.
//! - `replies`: the engine's replies. `events`: the engine's other events.
//! - `outgoing`: deliveries, and their settlement.
//! - `resume`: sessions that outlive their connection.
//! - `closing`: ends sessions and the connection.
//! - `timers`: deadlines and heartbeats.
//! - `describe`: the connection's details for management.

mod adapter;
mod closing;
mod commands;
mod config;
mod controls;
mod describe;
mod events;
mod handshaking;
pub(crate) mod incoming;
pub(crate) mod outgoing;
mod replies;
mod resume;
#[cfg(test)]
mod tests;
mod timers;

pub use config::{ConnectionConfig, Peer, SaslMechanism};
pub use describe::{ConnectionDescription, SessionDescription};
pub use incoming::batch::Batch;
pub use resume::{Attachment, DetachedSession, SessionEvent};

pub use crate::error::{ProtocolError, Scope};

use crate::codec::Composite;
use crate::codec::frame::{put_command, put_command_payload, put_control};
use crate::codec::protocol_header::PROTOCOL_HEADER;
use crate::handshake::{
    AwaitLoginResult, AwaitOpen, AwaitSecureOk, AwaitStartOk, AwaitTuneOk, AwaitVirtualHost, Opened,
};
use crate::session::{Sent, Session};
use fairlead_adapter::Timers;
use fairlead_kernel::ids::{SessionId, Time};
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::output::Output;
use fairlead_kernel::session::{OwnedPublish, Request, SessionEnd, Transport, Unsettled};
use outgoing::delivery_template::DeliveryTemplate;
use replies::PendingReply;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// While this many bytes of replies are not taken, no more frames are handled. A frame of twenty bytes can
/// ask for thousands of queue arguments, and a read buffer holds thousands of such frames.
const REPLIES_BOUND: usize = 128 * 1024;

/// An AMQP 0-10 connection, after its protocol header.
///
/// The caller's loop, for each read of the socket:
///
/// 1. While [`wants_input`](Self::wants_input) and a frame is complete, decode it (with
///    [`frame_max`](Self::frame_max)) and call [`handle_frame`](Self::handle_frame). An error goes to
///    [`handle_error`](Self::handle_error); behind one of the decoder's, drop all bytes read so far. Before each frame
///    [`handle_whole_transfers`](Self::handle_whole_transfers) may take those that are plain.
/// 2. After each frame, if [`has_request`](Self::has_request): flush the batch's publishes, then take
///    [`poll_published`](Self::poll_published), [`poll_request`](Self::poll_request) and
///    [`poll_session`](Self::poll_session) until they are empty.
/// 3. Before the read buffer is reused: flush, [`finish_batch`](Self::finish_batch), and take all again.
/// 4. The engine's answers go to [`handle_event`](Self::handle_event) and [`deliver`](Self::deliver);
///    [`poll_transmit`](Self::poll_transmit) gives what is to be written.
/// 5. When [`is_closed`](Self::is_closed), end the connection in the engine with
///    [`take_unsettled`](Self::take_unsettled), but for the sessions that
///    [`detach_all`](Self::detach_all) gives, *then* write what is left, then close the socket.
pub struct Connection {
    config: Arc<ConnectionConfig>,
    /// Reads messages that came by other protocols.
    readers: HeadReaders,
    peer: Peer,
    phase: Phase,
    /// The results of the handshake, once it is complete.
    opened: Option<Box<Opened>>,
    /// The largest frame in both directions, in bytes.
    frame_max: u16,
    /// The sessions, by channel.
    sessions: BTreeMap<u16, Session>,
    requests: VecDeque<(SessionId, Request)>,
    /// The number of requests that cannot wait for the end of the batch.
    urgent: usize,
    pending_replies: VecDeque<PendingReply>,
    session_events: VecDeque<SessionEvent>,
    /// The channel and name of the session that waits for the caller's answer to its attach.
    attaching: Option<(u16, Box<[u8]>)>,
    published: VecDeque<OwnedPublish>,
    /// The time stamp for incoming messages, if they are to get one.
    stamp: Option<u64>,
    /// The size of all commands that are still arriving, in bytes.
    incomplete_bytes: u64,
    replies: Output,
    /// The frames of the last delivery, for a similar one.
    template: DeliveryTemplate,
    /// Errors that have closed a session or the connection, until `poll_fault` takes them.
    faults: VecDeque<ProtocolError>,
    last_consumer: u32,
    flow: Flow,
    timers: Timers,
    /// How sessions end that end with the connection: in order if its client has closed it.
    end: SessionEnd,
}

/// The phase of a connection's life. Each phase of the handshake is a struct that is consumed to make the
/// next one.
#[derive(Debug)]
enum Phase {
    AwaitStartOk(AwaitStartOk),
    AwaitLoginResult(AwaitLoginResult),
    AwaitSecureOk(AwaitSecureOk),
    AwaitTuneOk(AwaitTuneOk),
    AwaitOpen(AwaitOpen),
    AwaitVirtualHost(AwaitVirtualHost),
    Open,
    /// We have sent connection.close.
    AwaitCloseOk,
    Closed,
    /// A phase is being turned into the next one. It stays like this only after an error.
    InTransition,
}

/// Whether publishers are blocked. What they have sent is still reported as complete, but nothing more is
/// read.
#[derive(Debug, Default)]
struct Flow {
    /// Whether publishers are blocked.
    blocked: bool,
    /// Whether a transfer came while publishers are blocked. Then nothing more is read.
    stalled: bool,
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connection").field("phase", &self.phase).field("sessions", &self.sessions).finish()
    }
}

impl Connection {
    /// Creates a connection whose protocol header was accepted.
    #[must_use]
    pub fn new(config: Arc<ConnectionConfig>, readers: HeadReaders, peer: Peer, now: Time) -> Connection {
        let transport = Transport { encrypted: peer.encrypted, ..Transport::plain(peer.loopback) };
        Connection::over(&transport, config, readers, peer, now)
    }

    /// Creates a connection as [`Connection::new`] does. The transport decides which mechanisms are offered.
    #[must_use]
    pub fn over(
        transport: &Transport,
        config: Arc<ConnectionConfig>,
        readers: HeadReaders,
        peer: Peer,
        now: Time,
    ) -> Connection {
        let mut connection = Connection {
            phase: Phase::AwaitStartOk(AwaitStartOk::new(&config, transport, peer)),
            opened: None,
            frame_max: config.frame_max,
            sessions: BTreeMap::new(),
            requests: VecDeque::new(),
            urgent: 0,
            pending_replies: VecDeque::new(),
            session_events: VecDeque::new(),
            attaching: None,
            published: VecDeque::new(),
            stamp: None,
            incomplete_bytes: 0,
            replies: Output::default(),
            template: DeliveryTemplate::default(),
            faults: VecDeque::new(),
            last_consumer: 0,
            flow: Flow::default(),
            timers: Timers::new(now, config.handshake_timeout),
            end: SessionEnd::Broken,
            config,
            readers,
            peer,
        };
        // The server returns the header and begins the handshake. Spec: clause 4.3.
        connection.replies.inline(|out| out.extend_from_slice(&PROTOCOL_HEADER));
        connection.send_start();
        connection
    }

    /// Returns the next request for the engine, in order. Publishes that came before it go first, except that
    /// settlements and grants of credit need not wait for them.
    pub fn poll_request(&mut self) -> Option<(SessionId, Request)> {
        let (session, request) = self.requests.pop_front()?;
        self.urgent -= usize::from(is_urgent(&request));
        if self.requests.is_empty() {
            self.requests.shrink_to(0);
        }
        Some((session, request))
    }

    /// Returns the next publish that owns its data, in order.
    pub fn poll_published(&mut self) -> Option<OwnedPublish> {
        let publish = self.published.pop_front()?;
        if self.published.is_empty() {
            self.published.shrink_to(0);
        }
        Some(publish)
    }

    /// Whether publishes must be flushed and requests carried out before the next frame is handled.
    #[inline]
    #[must_use]
    pub fn has_request(&self) -> bool {
        self.urgent > 0 || !self.published.is_empty() || !self.session_events.is_empty()
    }

    /// Whether frames may be handled now: not while an answer of the engine or the caller is outstanding, nor
    /// while this publisher is blocked, nor while many bytes wait for [`poll_transmit`](Self::poll_transmit).
    #[inline]
    #[must_use]
    pub fn wants_input(&self) -> bool {
        !self.is_held_up_by_reply()
            && self.attaching.is_none()
            && !self.flow.stalled
            && self.replies.pending() < REPLIES_BOUND
    }

    /// Appends everything that is to be written besides deliveries, including completions. Returns whether
    /// there was anything.
    pub fn poll_transmit(&mut self, output: &mut Output) -> bool {
        self.send_completions();
        if self.replies.pending() == 0 {
            return false;
        }
        output.append(&mut self.replies);
        true
    }

    /// The largest frame that the peer may send next, in bytes, header included.
    #[inline]
    #[must_use]
    pub fn frame_max(&self) -> u16 {
        self.frame_max
    }

    /// Whether the handshake is complete and no close has begun.
    #[inline]
    #[must_use]
    pub fn is_open(&self) -> bool {
        matches!(self.phase, Phase::Open)
    }

    /// Whether the connection is closed: end it in the engine, write what is left, close the socket.
    #[inline]
    #[must_use]
    pub fn is_closed(&self) -> bool {
        matches!(self.phase, Phase::Closed)
    }

    /// The size of commands that have not arrived completely, in bytes.
    #[must_use]
    pub fn incomplete_bytes(&self) -> u64 {
        self.incomplete_bytes
    }

    /// Takes all sessions with their unsettled deliveries, for the engine when the connection is gone.
    pub fn take_unsettled(&mut self) -> Vec<(SessionId, Vec<Unsettled>)> {
        self.sessions.values_mut().map(|session| (session.id(), session.take_unsettled())).collect()
    }

    /// Takes the last requests for the engine before the connection ends there. They remove bindings that
    /// last only as long as their sessions.
    pub fn take_scoped(&mut self) -> Vec<(SessionId, Request)> {
        let of_session = |session: &mut Session| {
            let id = session.id();
            session.scoped.take().map(move |request| (id, request))
        };
        self.sessions.values_mut().flat_map(of_session).collect()
    }

    fn request(&mut self, session: SessionId, request: Request) {
        self.urgent += usize::from(is_urgent(&request));
        self.requests.push_back((session, request));
    }

    fn send_control<C: Composite>(&mut self, channel: u16, control: &C) {
        let frame_max = self.frame_max;
        self.replies.inline(|out| put_control(out, channel, frame_max, control));
    }

    fn send_command<C: Composite>(&mut self, channel: u16, command: &C) {
        let frame_max = self.frame_max;
        if let Some(session) = self.sessions.get_mut(&channel) {
            session.outgoing.next();
            if let Some(replay) = &mut session.replay {
                let mut payload = Vec::new();
                put_command_payload(&mut payload, false, command);
                replay.push(Sent { command: payload, header: None, body: None });
                if replay.held {
                    return;
                }
            }
        }
        self.replies.inline(|out| put_command(out, channel, frame_max, command));
    }

    fn user(&self) -> &str {
        self.opened.as_deref().map_or("", |opened| &opened.user)
    }
}

/// Whether a request cannot wait for the publishes that were read with it. Settlements and grants of credit
/// can.
fn is_urgent(request: &Request) -> bool {
    !matches!(request, Request::Settle { .. } | Request::Grant { .. })
}
