//! Takes a new connection and finds out its protocol.
//!
//! - `listener`: opens the listening sockets.
//! - `server`: accepts connections and starts their tasks.
//! - `proxy_protocol`: reads the header that a load balancer may send first.
//! - `handshakes`: makes TLS handshakes on threads of their own.
//! - `sniff`: recognises the protocol by its first bytes.

mod handshakes;
pub mod listener;
pub(crate) mod proxy_protocol;
pub mod server;
pub(crate) mod sniff;
