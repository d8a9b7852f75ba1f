//! The errors of the AMQP 1.0 client.

use fairlead_amqp_1_0::codec::DecodeError;
use fairlead_amqp_1_0::codec::frame::FrameError;
use fairlead_amqp_1_0::spec::Close;

/// A failure after which the connection is unusable.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Reading or writing failed.
    #[error("the connection was lost: {0}")]
    Io(#[from] std::io::Error),
    /// The socket was closed without a `close` frame.
    #[error("the broker closed the socket")]
    EndOfStream,
    /// The peer answered with another protocol header.
    #[error("the peer does not speak AMQP 1.0 with SASL")]
    ProtocolRefused,
    /// The SASL mechanism that was needed, and those that the broker offers.
    #[error("the broker does not offer SASL {0}, only `{1:.200}`")]
    NoMechanism(String, String),
    /// The SASL outcome had this code.
    #[error("the broker refused the login with SASL code {0}")]
    LoginRefused(u8),
    /// The broker closed the connection, with this condition and description.
    #[error("the broker closed the connection: {0:.100} {1:.400}")]
    Closed(String, String),
    /// The input cannot be split into frames.
    #[error("the broker sent a malformed frame: {0}")]
    Frame(#[from] FrameError),
    /// A performative cannot be decoded.
    #[error("the broker sent a malformed performative: {0}")]
    Decode(#[from] DecodeError),
    /// The broker sent a frame that the state of the session does not allow.
    #[error("the broker sent {0}")]
    Unexpected(&'static str),
    /// A delivery exceeds this limit in bytes.
    #[error("a message is larger than {0} bytes")]
    TooLarge(u64),
}

impl From<Close<'_>> for Error {
    fn from(close: Close<'_>) -> Error {
        let error = close.error.unwrap_or_default();
        Error::Closed(error.condition.to_owned(), error.description.unwrap_or("no reason given").to_owned())
    }
}
