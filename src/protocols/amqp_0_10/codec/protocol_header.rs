//! The eight bytes that a connection begins with. Spec: AMQP 0-10, clause 4.3 "Version Negotiation".

/// The header of this protocol.
pub const PROTOCOL_HEADER: [u8; 8] = *b"AMQP\x01\x01\x00\x0a";
