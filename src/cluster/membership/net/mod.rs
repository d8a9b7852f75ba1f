//! Handshakes and control connections.
//!
//! Each node dials every other one for its own heartbeats and requests. A long request gets a connection of its own,
//! and so do a link, the log entries of queue groups, and each snapshot of such a group.

pub mod accept;
pub mod conversation;
pub mod dial;
pub mod frames;
pub mod handshake;
pub mod input;
pub mod lanes;
pub mod messages;
pub mod missing_peers;
pub mod other_cluster;

use std::io;
use std::time::Duration;

/// A connection that has sent nothing for so long sends a sign of life.
pub const KEEP_ALIVE: Duration = Duration::from_secs(1);
/// A connection is given up after so many of these periods without a byte.
pub const MAX_SILENT_PERIODS: u32 = 4;

/// Why a connection was not made, or has ended.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The process that was dialled is not there.
    #[error("{0}")]
    Gone(String),
    /// One side will not talk to the other. An operator has to know.
    #[error("{0}")]
    Rejected(String),
    /// The peer is running, but has not joined the cluster.
    #[error("{0}")]
    NotYet(String),
    #[error("it does not respond")]
    Silent,
    #[error("{0}")]
    Broken(String),
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        let closed = error.kind() == io::ErrorKind::UnexpectedEof;
        Self::Broken(if closed { "it has closed the connection".into() } else { error.to_string() })
    }
}

impl From<fairlead_consensus::Error> for Failure {
    fn from(error: fairlead_consensus::Error) -> Self {
        Self::Rejected(format!("it has sent an invalid message: {error}"))
    }
}

/// A peer's text, fit for one line of the log.
pub fn printable(text: &str) -> String {
    text.chars().take(600).map(|letter| if letter.is_control() { '?' } else { letter }).collect()
}
