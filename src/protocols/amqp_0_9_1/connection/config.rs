//! Settings of connections, and facts about a peer.

use crate::translate::HEAD_READER;
use fairlead_kernel::ids::ConnectionId;
use fairlead_kernel::message::HeadReaders;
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
    /// The offered SASL mechanisms, best first.
    pub mechanisms: Vec<SaslMechanism>,
    /// Whether mechanisms that send the password in clear text are also offered to peers on other machines.
    pub allow_plain: bool,
    /// The most channels of a connection; not 0.
    pub channel_max: u16,
    /// The largest frame in bytes, envelope included; at least 4096.
    pub frame_max: u32,
    /// The largest frame before the peer has logged in, in bytes.
    pub initial_frame_max: u32,
    /// The heartbeat interval that is suggested to clients, in seconds. Clients decide. 0 is off.
    pub heartbeat: u16,
    /// The largest message body, in bytes.
    pub message_size_max: u64,
    /// The most memory for messages that have not arrived completely, in bytes, over all channels of a
    /// connection. The largest message with the largest head should fit.
    pub incomplete_bytes_max: u64,
    /// The most unacknowledged deliveries of a consumer.
    pub unsettled_max: u32,
    /// The most consumers of a channel.
    pub consumers_max: u32,
    /// How long a delivery may stay unacknowledged; zero is no limit.
    pub acknowledgement_timeout: Duration,
    /// How long a client may leave its output unread; zero is no limit. The caller, who writes to the socket,
    /// enforces this.
    pub unread_timeout: Duration,
    /// The time from the protocol header to connection.open-ok.
    pub handshake_timeout: Duration,
    /// The time from our connection.close to the peer's close-ok.
    pub close_timeout: Duration,
    /// The time from our connection.close to the peer's close-ok when the broker stops. Also how long a client
    /// that has work to finish may do nothing about it.
    pub stop_patience: Duration,
    /// How long a client with work to finish may take in all when the broker stops.
    pub stop_finish: Duration,
    /// Reads messages that came by other protocols.
    pub readers: HeadReaders,
    /// How long a client that cannot read errors waits after a refused login.
    pub refusal_delay: Duration,
}

impl Default for ConnectionConfig {
    fn default() -> ConnectionConfig {
        ConnectionConfig {
            product: vec![
                ("product".to_owned(), "Fairlead".to_owned()),
                ("version".to_owned(), env!("CARGO_PKG_VERSION").to_owned()),
                ("platform".to_owned(), "Rust".to_owned()),
            ],
            identity: Arc::default(),
            mechanisms: vec![SaslMechanism::Plain],
            allow_plain: false,
            channel_max: 2047,
            frame_max: 131_072,
            initial_frame_max: 8192,
            heartbeat: 60,
            message_size_max: 128 << 20,
            incomplete_bytes_max: 256 << 20,
            unsettled_max: 1_000_000,
            consumers_max: 10_000,
            acknowledgement_timeout: Duration::from_secs(30 * 60),
            unread_timeout: Duration::from_secs(30),
            handshake_timeout: Duration::from_secs(10),
            close_timeout: Duration::from_secs(10),
            stop_patience: Duration::from_secs(1),
            stop_finish: Duration::from_secs(5),
            readers: HeadReaders::uniform(&HEAD_READER),
            refusal_delay: Duration::from_secs(3),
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
}
