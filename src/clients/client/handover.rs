//! Logins for callers that open the socket themselves, and take it back afterwards to read and write independently.

use fairlead_kernel::Value;
use fairlead_tls::Stream;

/// What such a caller chooses for its login.
#[derive(Clone, Copy, Debug, Default)]
pub struct Login {
    /// The heartbeat interval in seconds, or 0 for none. The caller sends the heartbeats.
    pub heartbeat: u16,
    /// Whether to log in with the certificate of the TLS handshake, by SASL EXTERNAL.
    pub external: bool,
}

/// A socket on which the handshake is complete and the virtual host is open.
#[derive(Debug)]
pub struct LoggedIn {
    /// The socket.
    pub stream: Stream,
    /// The bytes that were read after the handshake.
    pub unread: Vec<u8>,
    /// The agreed size of the largest frame, in bytes.
    pub frame_max: u32,
    /// The agreed heartbeat interval in seconds, or 0 for none.
    pub heartbeat: u16,
    /// The server properties.
    pub server: Vec<(String, Value)>,
}
