//! The errors of the AMQP 0-10 client.

use fairlead_amqp_0_10::codec::DecodeError;
use fairlead_amqp_0_10::spec::connection::Close;
use std::fmt;
use std::io;

/// Why a session is over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionEnd {
    /// execution.exception: a command failed.
    Exception {
        /// Its error code.
        code: u16,
        /// What the broker says.
        text: String,
        /// The command at fault, if it was one of those that are not complete: `queue.declare`.
        command: Option<&'static str>,
    },
    /// session.detached or session.detach, with its code if there was one.
    Detached(Option<u8>),
    /// It was to be resumed, and the broker has not kept it.
    Forgotten,
}

impl fmt::Display for SessionEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exception { code, text, command } => {
                let name = error_name(*code);
                match command {
                    Some(command) => write!(f, "the broker refused {command}: {name} ({code})")?,
                    None => write!(f, "the broker ended the session: {name} ({code})")?,
                }
                if text.is_empty() { Ok(()) } else { write!(f, ": {text}") }
            }
            Self::Forgotten => f.write_str("the broker has not kept the session"),
            Self::Detached(None | Some(0)) => f.write_str("the broker detached the session"),
            Self::Detached(Some(1)) => f.write_str("the session's name is in use"),
            Self::Detached(Some(2)) => f.write_str("the session's channel is in use"),
            Self::Detached(Some(3)) => f.write_str("the broker does not know the session"),
            Self::Detached(Some(code)) => write!(f, "the broker detached the session with code {code}"),
        }
    }
}

/// As the specification calls it. Spec: domain `execution.error-code`.
fn error_name(code: u16) -> &'static str {
    match code {
        403 => "unauthorized-access",
        404 => "not-found",
        405 => "resource-locked",
        406 => "precondition-failed",
        408 => "resource-deleted",
        409 => "illegal-state",
        503 => "command-invalid",
        506 => "resource-limit-exceeded",
        530 => "not-allowed",
        531 => "illegal-argument",
        540 => "not-implemented",
        541 => "internal-error",
        542 => "invalid-argument",
        _ => "unknown error",
    }
}

/// A failed operation. Except for [`Error::Session`], [`Error::Management`] and those of addresses, the connection is of no further use.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// No TCP connection, or no TLS on it.
    #[error("cannot connect to {address}: {source}")]
    Connect {
        /// Where to.
        address: String,
        /// Why not.
        source: io::Error,
    },
    /// Reading or writing failed.
    #[error("cannot {action}: {source}")]
    Io {
        /// `read` or `write`.
        action: &'static str,
        /// Why not.
        source: io::Error,
    },
    /// No randomness for names.
    #[error("cannot get random bytes from the OS: {0}")]
    Randomness(getrandom::Error),
    /// The broker closed the socket without a word.
    #[error("the broker closed the connection without giving a reason")]
    EndOfStream,
    /// The broker does not speak AMQP 0-10 and offers another protocol header.
    #[error("the broker does not speak AMQP 0-10; it offers {}", header_name(.0))]
    ProtocolRefused([u8; 8]),
    /// The broker offers no mechanism that would do.
    #[error("the broker does not offer SASL {wanted}, only `{offered}`{hint}")]
    NoMechanism {
        /// Which was wanted.
        wanted: &'static str,
        /// Those that are offered.
        offered: String,
        /// What would help.
        hint: &'static str,
    },
    /// connection.close.
    #[error("the broker closed the connection: {text} ({code})")]
    Closed {
        /// Its code: 200, 320, 402 or 501.
        code: u16,
        /// What the broker says.
        text: String,
    },
    /// The session is over.
    #[error("{0}")]
    Session(SessionEnd),
    /// All channels that the broker allows are in use.
    #[error("all {0} channels of the connection are in use")]
    NoChannel(u32),
    /// Bytes that cannot be decoded.
    #[error("the broker sent malformed bytes: {0}")]
    Decode(#[from] DecodeError),
    /// A control, command or segment that does not belong here.
    #[error("the broker sent {found} where {expected} was expected")]
    Unexpected {
        /// What came.
        found: String,
        /// What should have come.
        expected: &'static str,
    },
    /// More than the client holds came as one message, or before what was awaited.
    #[error("the broker sent more than {maximum} bytes {what}")]
    TooMuch {
        /// The bound in bytes.
        maximum: usize,
        /// As what.
        what: &'static str,
    },
    /// An address that cannot be read.
    #[error("{0}")]
    Address(#[from] super::messaging::NodeAddressError),
    /// What an address names is not there.
    #[error("no such {kind}: {name}; add the option {{create: always}} to the address to create it")]
    NoNode {
        /// `queue` or `topic`.
        kind: &'static str,
        /// The name.
        name: String,
    },
    /// What an address names is something else.
    #[error("{name}: expected {expected}, got {found}")]
    OtherNode {
        /// The name.
        name: String,
        /// `queue` or `topic`.
        expected: &'static str,
        /// What it is.
        found: &'static str,
    },
    /// The broker's management agent refused a request.
    #[error("{text} (QMF error {code})")]
    Management {
        /// Its error code.
        code: u32,
        /// What the agent says.
        text: String,
    },
    /// The broker's management agent did not answer.
    #[error("the broker's management agent (QMF2) does not respond: {0}")]
    NoAgent(&'static str),
}

impl From<&Close<'_>> for Error {
    fn from(close: &Close<'_>) -> Error {
        let text = close.reply_text.unwrap_or_default().to_owned();
        Error::Closed { code: close.reply_code.unwrap_or_default().0, text }
    }
}

impl Error {
    /// True for an exception with this error code.
    #[must_use]
    pub fn is_exception(&self, expected: u16) -> bool {
        matches!(self, Self::Session(SessionEnd::Exception { code, .. }) if *code == expected)
    }
}

/// What came in place of the protocol header, for people: `AMQP 0-9-1`.
fn header_name(header: &[u8; 8]) -> String {
    match header {
        b"AMQP\0\0\x09\x01" => "AMQP 0-9-1".to_owned(),
        b"AMQP\0\x01\0\0" => "AMQP 1.0".to_owned(),
        b"AMQP\x03\x01\0\0" => "AMQP 1.0 with SASL".to_owned(),
        [b'H', b'T', b'T', b'P', ..] => "HTTP, so this is not its AMQP port".to_owned(),
        other => format!("the header `{}`", other.escape_ascii()),
    }
}
