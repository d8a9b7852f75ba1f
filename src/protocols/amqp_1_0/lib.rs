//! AMQP 1.0 as a state machine over bytes. It has no socket and no clock.

pub mod bridging;
pub mod codec;
pub mod connection;
mod context;
mod error;
pub mod management;
pub mod message;
mod nodes;
mod procedure;
mod session;
pub mod spec;
mod transactions;
