//! The generator's AMQP 1.0 support. Queues and exchanges are declared over AMQP 0-9-1.
//!
//! It uses the client's login but not its session, which encodes every transfer and copies large deliveries. Here a
//! transfer is encoded once, and only its delivery id and tag change before each write.

mod link;
mod transfer;

pub use link::{Link, consume};
pub use transfer::TransferTemplate;

/// The channel of the only session.
const CHANNEL: u16 = 0;
