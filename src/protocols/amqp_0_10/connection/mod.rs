//! The state machine of a connection. Frames, events and the time go in; requests, publishes and bytes come
//! out.
//!
//! ```text
//! socket -> codec::frame::decode -> handle_frame -> Batch / poll_published -> engine (transfers)
//!                                                -> poll_request           -> engine (everything else)
//! engine -> handle_event, deliver -> transmit / Output -> socket
//! clock  -> poll_timeout, handle_timeout
//! ```
//!
//! Sockets, clocks and random numbers are outside, so the same calls always give the same bytes.
//!
//! - `adapter`: the interface for the driver.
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
use fairlead_kernel::session::{Outcome, OwnedPublish, Request, SessionEnd, Transport};
use replies::PendingReply;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// While this many bytes of replies are not taken, no more frames are handled. A frame of twenty bytes can
/// ask for thousands of queue arguments, and a read buffer holds thousands of such frames.
const REPLIES_BOUND: usize = 128 * 1024;

/// An AMQP 0-10 connection, after its protocol header.
///
/// [`Adapter`](fairlead_adapter::Adapter) describes the order of calls. In addition, the caller must empty
/// [`poll_session`](Self::poll_session) after the requests. When the connection ends, it must call
/// [`detach_all`](Self::detach_all) before it takes the unsettled deliveries.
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
    /// Errors that have closed a session or the connection, until `poll_error` takes them.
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

    /// The largest frame that the peer may send next, in bytes, header included.
    #[inline]
    #[must_use]
    pub fn frame_max(&self) -> u16 {
        self.frame_max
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
/// can, except the requeue after a timeout, which follows no read.
fn is_urgent(request: &Request) -> bool {
    match request {
        Request::Settle { outcome, .. } => *outcome == Outcome::TimedOut,
        other => !matches!(other, Request::Grant { .. }),
    }
}
