//! Accepts connections and detects their protocol.
//!
//! - `listener`: opens the listening sockets.
//! - `server`: accepts connections and starts their tasks.
//! - `proxy_protocol`: reads the header that a load balancer may send first.
//! - `handshakes`: performs TLS handshakes on dedicated threads.
//! - `sniff`: recognises the protocol by its first bytes.
//! - `websocket`: takes over the WebSockets of the HTTP ports.

mod handshakes;
pub mod listener;
pub(crate) mod proxy_protocol;
pub mod server;
pub(crate) mod sniff;
mod websocket;
