//! The AMQP 0-9-1 protocol adapter, without sockets.
//!
//! - `codec`: bytes to frames, methods and tables, and back.
//! - `spec`: the methods and properties, generated from the public XML.
//! - `connection`: the state machine of a connection, which the broker drives.
//! - `handshake`: the phases before the connection is open.
//! - `channel`: the state of each channel.
//! - `translate`: turns this protocol's arguments and properties into the kernel's, and back.
//! - `error`: errors of the peer and refusals of the engine, as reply codes and texts.

mod channel;
pub mod codec;
pub mod connection;
mod error;
mod handshake;
pub mod spec;
pub mod translate;
