//! The generator's AMQP 0-10 support: a session over a socket, batched encoding of transfers, and the
//! publisher and consumer of a flow. Queues and exchanges are declared over AMQP 0-9-1.

mod scram;
mod session;
mod transfer;

pub use scram::Scram;
pub use session::{Session, consume};
pub use transfer::TransferTemplate;

/// The channel of all sessions here.
const CHANNEL: u16 = 1;
