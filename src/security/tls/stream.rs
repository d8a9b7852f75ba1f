//! One stream type for connections with and without TLS.

use crate::LOGIN_BYTES;
use crate::encrypted::{Encrypted, InputLimit, to_poll};
use bytes::BufMut;
use std::fmt;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf, Ready};
use tokio::net::TcpStream;

/// Room for what TLS adds to a login, in bytes: enough for 140 records.
const LOGIN_OVERHEAD: usize = 4 * 1024;

/// A TCP connection, plain or with TLS after its handshake.
///
/// With TLS, a write may take more than the socket does: flush until that succeeds. Faults of TLS are of the
/// kind `InvalidData`. A peer that closes without close_notify has simply ended the stream.
pub struct Stream(Kind);

enum Kind {
    Plain(TcpStream),
    Tls(Box<Encrypted>),
}

impl From<TcpStream> for Stream {
    fn from(socket: TcpStream) -> Stream {
        Stream(Kind::Plain(socket))
    }
}

impl Stream {
    pub(crate) fn encrypted(encrypted: Box<Encrypted>) -> Stream {
        Stream(Kind::Tls(encrypted))
    }

    /// The socket, for its addresses and options.
    #[inline]
    pub fn socket(&self) -> &TcpStream {
        match &self.0 {
            Kind::Plain(socket) => socket,
            Kind::Tls(tls) => &tls.socket,
        }
    }

    /// Whether it has TLS.
    #[inline]
    pub fn is_encrypted(&self) -> bool {
        matches!(self.0, Kind::Tls(_))
    }

    /// Whether the peer has shown a certificate, which was verified.
    pub fn has_certificate(&self) -> bool {
        matches!(&self.0, Kind::Tls(tls) if tls.peer_certificate().is_some())
    }

    /// The bytes that writes have taken and the socket has not. They may become fewer in a write that is pending.
    #[inline]
    pub fn unsent(&mut self) -> usize {
        match &mut self.0 {
            Kind::Plain(_) => 0,
            Kind::Tls(tls) => tls.unsent(),
        }
    }

    /// The user of the client's verified certificate, if it showed one with a name of the configured kind.
    pub fn certificate_user(&self) -> Option<&str> {
        match &self.0 {
            Kind::Plain(_) => None,
            Kind::Tls(tls) => tls.user.as_deref(),
        }
    }

    /// Makes room for a login of so many `bytes` of plain text, where [`LOGIN_BYTES`] are too few.
    pub fn allow_before_login(&mut self, bytes: usize) {
        if let Kind::Tls(tls) = &mut self.0 {
            let raw = bytes.saturating_add(LOGIN_OVERHEAD).max(LOGIN_BYTES);
            tls.limit = Some(InputLimit::new(raw, "before logging in"));
        }
    }

    /// Ends the bound on what the peer may send.
    #[inline]
    pub fn logged_in(&mut self) {
        if let Kind::Tls(tls) = &mut self.0 {
            tls.limit = None;
        }
    }

    #[inline]
    fn has_buffered_input(&self) -> bool {
        matches!(&self.0, Kind::Tls(tls) if tls.has_buffered_input())
    }

    /// Ready when a read may have a result, from the socket or from what was read ahead.
    #[inline]
    pub fn poll_read_ready(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.has_buffered_input() { Poll::Ready(Ok(())) } else { self.socket().poll_read_ready(context) }
    }

    /// Waits until reading or writing is worth a try, as [`TcpStream::ready`] does.
    pub async fn ready(&self, interest: Interest) -> io::Result<Ready> {
        if interest.is_readable() && self.has_buffered_input() {
            return Ok(Ready::READABLE);
        }
        self.socket().ready(interest).await
    }

    /// Reads what has come, or fails with `WouldBlock`. Returns the number of bytes, 0 at the end of the stream.
    #[inline]
    pub fn try_read_buf(&mut self, buffer: &mut impl BufMut) -> io::Result<usize> {
        match &mut self.0 {
            Kind::Plain(socket) => socket.try_read_buf(buffer),
            Kind::Tls(tls) => tls.read(None, buffer),
        }
    }

    /// Writes and flushes `bytes`, or fails with `WouldBlock` and leaves in them what the next call must bring,
    /// which may be nothing.
    #[inline]
    pub fn try_write_all(&mut self, bytes: &mut &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let count = match &mut self.0 {
                Kind::Plain(socket) => socket.try_write(bytes),
                Kind::Tls(tls) => tls.write(None, &[IoSlice::new(bytes)]),
            }?;
            *bytes = &bytes[count..];
        }
        match &mut self.0 {
            Kind::Plain(_) => Ok(()),
            Kind::Tls(tls) => tls.flush(None),
        }
    }
}

impl fmt::Debug for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stream")
            .field("socket", self.socket())
            .field("encrypted", &self.is_encrypted())
            .finish()
    }
}

impl AsyncRead for Stream {
    #[inline]
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match &mut self.0 {
            Kind::Plain(socket) => Pin::new(socket).poll_read(context, buffer),
            Kind::Tls(tls) => to_poll(tls.read(Some(context), buffer).map(drop)),
        }
    }
}

impl AsyncWrite for Stream {
    #[inline]
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match &mut self.0 {
            Kind::Plain(socket) => Pin::new(socket).poll_write(context, bytes),
            Kind::Tls(tls) => to_poll(tls.write(Some(context), &[IoSlice::new(bytes)])),
        }
    }

    #[inline]
    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match &mut self.0 {
            // `send` takes a shorter way through the system than `writev`.
            Kind::Plain(socket) if slices.len() == 1 => Pin::new(socket).poll_write(context, &slices[0]),
            Kind::Plain(socket) => Pin::new(socket).poll_write_vectored(context, slices),
            Kind::Tls(tls) => to_poll(tls.write(Some(context), slices)),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    #[inline]
    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.0 {
            Kind::Plain(_) => Poll::Ready(Ok(())),
            Kind::Tls(tls) => to_poll(tls.flush(Some(context))),
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.0 {
            Kind::Plain(socket) => Pin::new(socket).poll_shutdown(context),
            Kind::Tls(tls) => to_poll(tls.shutdown(context)),
        }
    }
}
