//! The adapter for MQTT 3.1, 3.1.1 and 5, without sockets. Its messages are stored with AMQP 0-9-1 properties.
//!
//! - `codec`: reads and writes packets.
//! - `topic`: topics and filters as routing keys.
//! - `message`: translates the properties of messages.
//! - `owner`: the commands and decisions of the owner of wills and retained messages.
//! - `session`: the state of a session, and the queues that store it.
//! - `procedures`: the work that needs replies from the engine.
//! - `connection`: the state machine that the driver runs.

mod codec;
mod connection;
mod fault;
mod message;
pub mod owner;
mod procedures;
mod session;
mod topic;

pub use connection::{Connection, Peer, Settings};
pub use fault::Fault;
pub use session::queues::{SessionQueue, describe_session};
