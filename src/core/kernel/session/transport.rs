//! The transport of a client connection, which determines the login mechanisms that are offered and accepted.

use std::sync::Arc;

/// The way between a client and the broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Transport {
    /// Whether the client is on this machine, with no proxy between.
    pub loopback: bool,
    /// Whether TLS protects the connection.
    pub encrypted: bool,
    /// The user that the client's verified certificate names.
    pub certificate_user: Option<Arc<str>>,
}

impl Transport {
    /// A connection without TLS.
    #[must_use]
    pub fn plain(loopback: bool) -> Transport {
        Transport { loopback, ..Transport::default() }
    }

    /// Whether passwords and tokens may come this way. `without_tls` allows them on every way.
    #[must_use]
    pub fn takes_secrets(&self, without_tls: bool) -> bool {
        self.loopback || self.encrypted || without_tls
    }
}
