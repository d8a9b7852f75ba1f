//! The connections of bridges.
//!
//! - `local`: a connection to this broker's engine.
//! - `returning`: the messages that such a connection returns to a queue which they have left.
//! - `socket`: a connection to another broker, which `amqp_0_9_1`, `amqp_0_10` or `amqp_1_0` speaks on.
//! - `content`: the frames of an arriving AMQP 0-9-1 message.
//! - `unreadable`: what becomes of a delivery that cannot be read.
//! - `dial`: opens either kind, after the checks of `allowed_hosts`.

mod allowed_hosts;
mod amqp_0_10;
mod amqp_0_9_1;
mod amqp_1_0;
mod content;
mod dial;
mod local;
mod returning;
mod socket;
mod unreadable;

pub use allowed_hosts::AllowedHost;
pub(crate) use dial::{Dialer, Grant};
pub use local::{LocalEnd, LocalUser};
