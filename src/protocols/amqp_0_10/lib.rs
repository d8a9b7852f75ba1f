//! The AMQP 0-10 protocol adapter, without sockets.
//!
//! - `codec`: bytes to frames and values, and back.
//! - `spec`: the controls, commands and structs, generated from the public XML.
//! - `connection`: the state machine of a connection, which the broker drives.
//! - `handshake`: the phases before the connection is open.
//! - `session`: the state of each session.
//! - `translate`: turns this protocol's arguments and properties into the kernel's, and back.
//! - `failover`: the list of a cluster's nodes for clients.
//! - `error`: errors of the peer and refusals of the engine, as codes and texts.

pub mod codec;
pub mod connection;
mod error;
pub mod failover;
mod handshake;
mod session;
pub mod spec;
pub mod translate;
