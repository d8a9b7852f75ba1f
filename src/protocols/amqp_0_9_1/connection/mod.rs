//! The state machine of a connection. Frames, events and the time go in; requests, publishes and bytes come
//! out.
//!
//! ```text
//! socket -> codec::decode -> handle_frame -> Batch / poll_published -> engine (publishes)
//!                                         -> poll_request           -> engine (everything else)
//! engine -> handle_event, deliver -> transmit / Output -> socket
//! clock  -> poll_timeout, handle_timeout
//! ```
//!
//! Sockets, clocks and random numbers are outside, so the same calls always give the same bytes.
//!
//! - `adapter`: the interface for the driver.
//! - `config`: settings, and facts about the peer.
//! - `handshaking`: frames before the connection is open.
//! - `incoming`: frames of an open connection; `methods` carries out the methods.
//! - `replies`: the engine's replies. `events`: the engine's other events.
//! - `deliver`: deliveries and returned messages.
//! - `closing`: ends channels and the connection. `shutdown`: graceful closing at broker shutdown.
//! - `timers`: deadlines and heartbeats.
//! - `describe`: the connection's details for management.

mod adapter;
mod closing;
mod config;
mod deliver;
mod describe;
mod events;
mod handshaking;
pub(crate) mod incoming;
mod methods;
mod replies;
mod shutdown;
#[cfg(test)]
mod tests;
mod timers;

pub use config::{ConnectionConfig, Peer, SaslMechanism};
pub use incoming::batch::Batch;
pub use incoming::receive::waits_for_publishes;

pub use crate::error::{ProtocolError, Scope};

use crate::channel::Channels;
use crate::codec::EncodeMethod;
use crate::codec::frame::encode_method;
use crate::handshake::{AwaitLoginResult, AwaitOpen, AwaitStartOk, AwaitTuneOk, AwaitVirtualHost, Opened};
use crate::translate::names::{NameKey, Names};
use closing::Ending;
use fairlead_adapter::Timers;
use fairlead_kernel::ids::{SessionId, Time};
use fairlead_kernel::output::Output;
use fairlead_kernel::session::{OwnedPublish, Request, SessionEnd, Transport};
use replies::PendingReply;
use shutdown::Shutdown;
use std::collections::VecDeque;
use std::sync::Arc;

/// An AMQP 0-9-1 connection, after its protocol header.
///
/// [`Adapter`](fairlead_adapter::Adapter) describes the order of calls.
#[derive(Debug)]
pub struct Connection {
    config: Arc<ConnectionConfig>,
    peer: Peer,
    phase: Phase,
    /// The results of the handshake, once it is complete.
    opened: Option<Box<Opened>>,
    /// The largest frame in both directions, in bytes.
    frame_max: u32,
    channels: Channels,
    requests: VecDeque<(SessionId, Request)>,
    /// The number of requests that cannot wait for the end of the batch.
    urgent: usize,
    pending_replies: VecDeque<PendingReply>,
    published: VecDeque<OwnedPublish>,
    /// The size of all messages that are still arriving, in bytes.
    incomplete_bytes: u64,
    replies: Output,
    /// Errors that have closed a channel or the connection, until `poll_error` takes them.
    faults: VecDeque<ProtocolError>,
    names: Names,
    last_consumer: u32,
    /// Consumers whose queue was deleted, by channel and tag. Their clients are told when no queue.delete
    /// waits for its answer.
    cancelled: Vec<(u16, Box<str>)>,
    flow: Flow,
    /// Set while the broker stops and this client finishes its work.
    shutdown: Option<Box<Shutdown>>,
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
    AwaitTuneOk(AwaitTuneOk),
    AwaitOpen(AwaitOpen),
    AwaitVirtualHost(AwaitVirtualHost),
    Open,
    /// The sessions are ending; then close or close-ok is sent.
    Ending(Ending),
    /// We have sent connection.close.
    AwaitCloseOk,
    /// A login was refused, and the client cannot read an error.
    Silent,
    Closed,
    /// A phase is being turned into the next one. It stays like this only after an error.
    InTransition,
}

/// Whether publishers are blocked, and whether the client knows.
#[derive(Debug, Default)]
struct Flow {
    /// Whether this connection has published anything.
    publishes: bool,
    /// Why publishers are blocked, if they are.
    blocked: Option<&'static str>,
    /// Whether connection.blocked was sent.
    notified: bool,
    /// Whether a publish came while publishers are blocked. Then nothing more is read.
    stalled: bool,
}

impl Connection {
    /// Creates a connection whose protocol header was accepted. Names that the server generates are made with
    /// `key`.
    #[must_use]
    pub fn new(config: Arc<ConnectionConfig>, peer: Peer, now: Time, key: NameKey) -> Connection {
        let transport = Transport { encrypted: peer.encrypted, ..Transport::plain(peer.loopback) };
        Connection::over(&transport, config, peer, now, key)
    }

    /// Creates a connection as [`Connection::new`] does. The transport decides which mechanisms are offered.
    #[must_use]
    pub fn over(
        transport: &Transport,
        config: Arc<ConnectionConfig>,
        peer: Peer,
        now: Time,
        key: NameKey,
    ) -> Connection {
        let mut connection = Connection {
            phase: Phase::AwaitStartOk(AwaitStartOk::new(&config, transport)),
            opened: None,
            frame_max: config.initial_frame_max,
            channels: Channels::default(),
            requests: VecDeque::new(),
            urgent: 0,
            pending_replies: VecDeque::new(),
            published: VecDeque::new(),
            incomplete_bytes: 0,
            replies: Output::default(),
            faults: VecDeque::new(),
            names: Names::new(key, peer.connection),
            last_consumer: 0,
            cancelled: Vec::new(),
            flow: Flow::default(),
            shutdown: None,
            timers: Timers::new(now, config.handshake_timeout),
            end: SessionEnd::Broken,
            config,
            peer,
        };
        connection.send_start();
        connection
    }

    /// The largest frame that the peer may send next, in bytes, envelope included.
    #[inline]
    #[must_use]
    pub fn frame_max(&self) -> u32 {
        self.frame_max
    }

    fn request(&mut self, session: SessionId, request: Request) {
        self.urgent += usize::from(!matches!(request, Request::Settle { .. }));
        self.requests.push_back((session, request));
    }

    fn send(&mut self, channel: u16, method: &impl EncodeMethod) {
        self.timers.sent();
        self.replies.inline(|out| encode_method(out, channel, method));
    }

    fn virtual_host(&self) -> &str {
        self.opened.as_deref().map_or("/", |opened| &opened.virtual_host)
    }

    fn user(&self) -> &str {
        self.opened.as_deref().map_or("", |opened| &opened.user)
    }
}
