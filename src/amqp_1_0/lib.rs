//! AMQP 1.0 as a state machine over bytes. It has no socket and no clock.

pub mod bridging;
pub mod codec;
pub mod management;
pub mod message;
pub mod spec;
