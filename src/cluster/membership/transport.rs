//! The injected transport between nodes: TCP, TLS, or a simulated network.

use fairlead_consensus::Boxed;
use tokio::io::{AsyncRead, AsyncWrite};

/// A connection: bytes in order, both ways. Dropping it closes it. Writes are vectored, and are flushed.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Why there is no connection.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DialError {
    /// The machine says that nobody listens there. This is taken for the end of the peer's process.
    #[error("the connection was refused")]
    Refused,
    /// Anything else.
    #[error("{0}")]
    Failed(String),
}

/// A connection that somebody has made to this node.
pub struct Incoming {
    /// Where it comes from, as `host:port`.
    pub from: String,
    /// The stream after the transport's own handshake, or why that failed. The layer bounds how many of these it
    /// waits for, and how long.
    pub stream: Boxed<Result<Box<dyn Stream>, String>>,
}

/// The network. It has to listen for as long as the node runs. The layer sets its own time limits.
pub trait Transport: Send + Sync {
    /// Connect to an address.
    fn dial(&self, address: &str) -> Boxed<Result<Box<dyn Stream>, DialError>>;
    /// Wait for the next connection.
    fn accept(&self) -> Boxed<Incoming>;
    /// Notes that the node that is dialled at `address` has proved its identity on a connection from `origin`, which is
    /// an [`Incoming::from`]. This must not block.
    fn note_origin(&self, _address: &str, _origin: &str) {}
}
