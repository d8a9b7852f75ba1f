//! The settings of connections.

use fairlead_kernel::ConnectionId;
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::session::Transport;
use fairlead_kernel::session::sasl::SaslMechanism;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// The settings that all connections of a listener share.
#[derive(Clone, Debug)]
pub struct ConnectionConfig {
    /// `product`, `version` and other properties of the `open` frame.
    pub product: Vec<(String, String)>,
    /// The name of this node.
    pub node: String,
    /// The broker's identity, which is its container id. A node learns it when it joins its cluster.
    pub identity: Arc<OnceLock<Arc<str>>>,
    /// The SASL mechanisms, best first.
    pub mechanisms: Vec<SaslMechanism>,
    /// Whether other machines may send passwords without TLS.
    pub allow_plain: bool,
    /// Whether local programs may use ANONYMOUS in place of the built-in user and its password.
    pub implies_guest: bool,
    /// Whether the `user-id` of a message must be the connection's user.
    pub check_user_id: bool,
    /// Whether an address creates the queue that it names.
    pub create_queues: bool,
    /// The most sessions of a connection, and also the most open transactions; not 0.
    pub max_sessions: u16,
    /// The most links of a session; not 0.
    pub max_links: u32,
    /// The largest frame in bytes.
    pub max_frame_size: u32,
    /// The largest frame before the login, in bytes.
    pub max_initial_frame_size: u32,
    /// The largest message in bytes, with all its sections.
    pub max_message_size: u64,
    /// The most bytes of a connection's incomplete messages and unsent management responses.
    pub max_incomplete_bytes: u64,
    /// The most unsettled deliveries of a link.
    pub max_unsettled: u32,
    /// The announced idle timeout in seconds. A client may be silent for twice as long. 0 is no limit.
    pub heartbeat: u16,
    /// How long a client may leave its output unread; zero is no limit.
    pub unread_timeout: Duration,
    /// The time from the protocol header to the broker's `open`.
    pub handshake_timeout: Duration,
    /// Reads the messages of all protocols.
    pub readers: HeadReaders,
}

impl ConnectionConfig {
    /// The default settings.
    #[must_use]
    pub fn new(readers: HeadReaders) -> ConnectionConfig {
        ConnectionConfig {
            product: Vec::new(),
            node: "fairlead".to_owned(),
            identity: Arc::default(),
            mechanisms: vec![SaslMechanism::Plain],
            allow_plain: false,
            implies_guest: false,
            check_user_id: true,
            create_queues: true,
            max_sessions: 2047,
            max_links: 10_000,
            max_frame_size: 131_072,
            max_initial_frame_size: 8192,
            max_message_size: 128 << 20,
            max_incomplete_bytes: 256 << 20,
            max_unsettled: 1_000_000,
            heartbeat: 60,
            unread_timeout: Duration::from_secs(30),
            handshake_timeout: Duration::from_secs(10),
            readers,
        }
    }

    /// The highest channel number. The upper half of the engine's session numbers is for transactions.
    pub(crate) fn channel_max(&self) -> u16 {
        self.max_sessions.clamp(1, crate::transactions::FIRST_SESSION - 1) - 1
    }
}

/// What is particular to one connection.
pub struct Peer {
    /// The connection's id in the engine.
    pub connection: ConnectionId,
    /// How the client is connected.
    pub transport: Transport,
    /// Whether the client's protocol header was that of SASL.
    pub uses_sasl: bool,
    /// Whether the client may be a web page.
    pub is_websocket: bool,
    /// Whether some valid credentials work only with PLAIN.
    pub needs_plain: bool,
    /// An unpredictable number for SCRAM.
    pub nonce: u128,
    /// Returns unpredictable URL-safe texts, for the names of dynamic nodes.
    pub next_token: Box<dyn FnMut() -> String + Send>,
}
