//! An AMQP 1.0 client.
//!
//! [`log_in`] performs the handshake on a socket and returns the socket. A [`Session`] then turns the frames that the
//! caller reads into events, and appends its own frames to the caller's buffer. It does no I/O, so the caller decides
//! how reads and writes are batched.

mod error;
mod handshake;
mod link;
mod session;
#[cfg(test)]
mod tests;

pub use error::Error;
pub use handshake::{Opened, Options, log_in};
pub use link::{Delivery, Handle};
pub use session::{Event, Session};
