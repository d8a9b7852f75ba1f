//! Moves bytes between sockets and the protocol adapters.
//!
//! - `pump`: the task of each connection. It moves frames until the connection ends.
//! - `protocol`: both AMQP versions with one interface, for the pump. `amqp_0_9_1` and `amqp_0_10` implement
//!   it.
//! - `sessions`: AMQP 0-10 sessions that outlive their connections; `attachments` has those of one
//!   connection.
//! - `status`: what operators see of a connection, and why it ends.
//! - `publish_budget`: how much may be published in one turn.
//! - `input`, `publish_memory`: memory that connections share.
//! - `polling`: when a thread polls before it sleeps.
//! - `timer`: the one timer of a connection.

pub mod amqp_0_10;
pub mod amqp_0_9_1;
mod attachments;
mod input;
mod polling;
pub mod protocol;
mod publish_budget;
mod publish_memory;
pub mod pump;
pub mod sessions;
mod status;
mod timer;
