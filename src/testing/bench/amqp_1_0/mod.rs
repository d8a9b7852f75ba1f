//! The generator's AMQP 1.0 support. Queues and exchanges are declared over AMQP 0-9-1.
//!
//! The client's session handles the link. A transfer is encoded only once here, and its delivery id and tag change
//! before each write.

mod link;
mod transfer;

pub use link::{Link, consume};
pub use transfer::TransferTemplate;

/// The channel of the only session.
const CHANNEL: u16 = 0;
