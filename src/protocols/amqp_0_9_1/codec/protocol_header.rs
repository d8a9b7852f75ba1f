//! The protocol header, the first eight bytes of a connection: `AMQP` and four octets for protocol and
//! version.
//!
//! Spec: AMQP 0-9-1, clause 4.2.2 "Protocol Header".

/// The answer to a header that the server does not accept. After it the socket closes.
pub const PROTOCOL_HEADER: [u8; 8] = *b"AMQP\x00\x00\x09\x01";

/// The accepted headers. The last three belong to clients of 0-8, 0-9 and early 0-9-1, which RabbitMQ 3.x has
/// always treated as 0-9-1.
const ACCEPTED: [[u8; 8]; 4] =
    [PROTOCOL_HEADER, *b"AMQP\x01\x01\x00\x09", *b"AMQP\x01\x01\x08\x00", *b"AMQP\x01\x01\x09\x01"];

/// What the first bytes of a connection are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recognised {
    /// The beginning of an accepted header.
    Incomplete,
    /// An accepted header of eight bytes. Frames follow.
    Accepted,
    /// Anything else: answer [`PROTOCOL_HEADER`] and close.
    Refused,
}

/// Checks the first bytes of a connection. A wrong byte is refused at once, without waiting for all eight.
#[must_use]
pub fn recognise(input: &[u8]) -> Recognised {
    let seen = &input[..input.len().min(PROTOCOL_HEADER.len())];
    if !ACCEPTED.iter().any(|header| header.starts_with(seen)) {
        Recognised::Refused
    } else if seen.len() == PROTOCOL_HEADER.len() {
        Recognised::Accepted
    } else {
        Recognised::Incomplete
    }
}
