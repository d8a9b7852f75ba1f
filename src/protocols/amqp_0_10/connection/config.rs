//! Settings of connections, and facts about a peer.

use crate::failover::Failover;
use fairlead_kernel::ids::ConnectionId;
pub use fairlead_kernel::session::sasl::SaslMechanism;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// The settings that all connections of a listener share.
#[derive(Clone, Debug)]
pub struct ConnectionConfig {
    /// `product`, `version` and other texts of the server properties, in order.
    pub product: Vec<(String, String)>,
    /// The broker's identity, by which bridges recognise it. A node learns it when it joins its cluster.
    pub identity: Arc<OnceLock<Arc<str>>>,
    /// Whether the peer is a qpidd whose dynamic routes this broker serves.
    pub is_qpid_peer: bool,
    /// The offered SASL mechanisms, best first.
    pub mechanisms: Vec<SaslMechanism>,
    /// Whether mechanisms that send the password in clear text are also offered to peers on other machines.
    pub allow_plain: bool,
    /// Whether a message's user id must be the connection's user. This makes no sense where anybody may log
    /// in.
    pub check_user_id: bool,
    /// The most channels of a connection.
    pub channel_max: u16,
    /// The largest frame in bytes, header included; at least 4096.
    pub frame_max: u16,
    /// The longest heartbeat interval that is proposed to clients, in seconds. Clients decide. 0 is off.
    pub heartbeat_max: u16,
    /// The most sessions of a connection.
    pub sessions_max: u32,
    /// The largest message body, in bytes.
    pub message_size_max: u64,
    /// The most memory for commands that have not arrived completely, in bytes, over all sessions of a
    /// connection.
    pub incomplete_bytes_max: u64,
    /// The most unsettled deliveries of a session.
    pub unsettled_max: u32,
    /// The most subscriptions of a session.
    pub subscriptions_max: u32,
    /// The longest time for which a detached session is kept if it asks for that. Zero means that none is
    /// kept.
    pub session_timeout_max: Duration,
    /// How many bytes of our commands a resumable session keeps to send them again. Beyond that it gets no
    /// more deliveries until its peer has completed some.
    pub session_replay_bytes: u64,
    /// The time from the protocol header to connection.open-ok.
    pub handshake_timeout: Duration,
    /// The time from our connection.close to the peer's close-ok.
    pub close_timeout: Duration,
    /// The source of `known-hosts` and of the exchange `amq.failover`. `None` for a single broker.
    pub failover: Option<Arc<dyn Failover>>,
}

impl Default for ConnectionConfig {
    fn default() -> ConnectionConfig {
        let product = [("product", "Fairlead"), ("version", env!("CARGO_PKG_VERSION")), ("platform", "Rust")];
        ConnectionConfig {
            product: product.map(|(name, text)| (name.to_owned(), text.to_owned())).into(),
            identity: Arc::default(),
            is_qpid_peer: false,
            mechanisms: vec![SaslMechanism::Plain],
            allow_plain: false,
            check_user_id: true,
            channel_max: u16::MAX - 1,
            frame_max: u16::MAX,
            heartbeat_max: 120,
            sessions_max: 2048,
            message_size_max: 128 << 20,
            incomplete_bytes_max: 256 << 20,
            unsettled_max: 1_000_000,
            subscriptions_max: 10_000,
            session_timeout_max: Duration::from_secs(300),
            session_replay_bytes: 4 << 20,
            handshake_timeout: Duration::from_secs(10),
            close_timeout: Duration::from_secs(10),
            failover: None,
        }
    }
}

/// Facts about the peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The connection's id in the engine, which its messages carry.
    pub connection: ConnectionId,
    /// Whether the peer is on this machine.
    pub loopback: bool,
    /// Whether the connection is encrypted.
    pub encrypted: bool,
    /// An unpredictable number for the login.
    pub nonce: u128,
}
