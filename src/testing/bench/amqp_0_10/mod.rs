//! The generator's AMQP 0-10 support: a session over a socket, batched encoding of transfers, and the
//! publisher and consumer of a flow. Queues and exchanges are declared over AMQP 0-9-1.

mod consume;
mod scram;
mod session;
mod transfer;

pub use consume::{consume, ends_message};
pub use scram::Scram;
pub use session::{Session, decode_control};
pub use transfer::TransferTemplate;

/// The channel of all sessions here.
const CHANNEL: u16 = 1;

/// What a broker sent that cannot be read, as the client's error.
fn unreadable(error: fairlead_amqp_0_10::codec::DecodeError) -> fairlead_client::Error {
    fairlead_client::Error::Unexpected { found: error.to_string(), expected: "AMQP 0-10" }
}
