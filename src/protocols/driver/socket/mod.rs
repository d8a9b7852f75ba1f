//! The byte stream of a client connection.
//!
//! - `websocket`: carries the bytes in WebSocket frames. `decoder`: reads these frames.

mod decoder;
mod websocket;

use fairlead_kernel::output::Output;
use fairlead_tls::Stream;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use websocket::WebSocket;

pub use websocket::Framing;

/// The most slices in one vectored write.
const SLICES: usize = 64;

/// A TCP or TLS stream that carries a protocol, either directly or in a WebSocket.
#[derive(Debug)]
pub struct Socket {
    stream: Stream,
    websocket: Option<Box<WebSocket>>,
}

impl From<Stream> for Socket {
    fn from(stream: Stream) -> Socket {
        Socket { stream, websocket: None }
    }
}

impl Socket {
    /// Whether the client uses a WebSocket, and may therefore be a web page.
    #[must_use]
    pub fn is_websocket(&self) -> bool {
        self.websocket.is_some()
    }

    /// Wraps a stream whose WebSocket handshake is complete.
    #[must_use]
    pub fn websocket(stream: Stream, framing: Framing) -> Socket {
        Socket { stream, websocket: Some(Box::new(WebSocket::new(framing))) }
    }

    /// The TCP socket, if it is used without TLS or WebSocket framing.
    #[inline]
    pub(crate) fn unframed(&self) -> Option<&TcpStream> {
        (!self.stream.is_encrypted() && self.websocket.is_none()).then(|| self.stream.socket())
    }

    pub(crate) fn is_encrypted(&self) -> bool {
        self.stream.is_encrypted()
    }

    /// Whether the peer has closed or reset the connection. The bytes that it has sent before can still be read.
    pub(crate) fn is_closed_by_peer(&self) -> bool {
        let mut sockets = [PollFd::new(self.stream.socket(), PollFlags::RDHUP)];
        poll(&mut sockets, Some(&Timespec::default())) == Ok(1)
    }

    /// The bytes that the OS has received and that were not read.
    pub(crate) fn unread_bytes(&self) -> u64 {
        rustix::io::ioctl_fionread(self.stream.socket()).unwrap_or(0)
    }

    /// See [`Stream::logged_in`].
    #[inline]
    pub(crate) fn logged_in(&mut self) {
        self.stream.logged_in();
    }

    /// See [`Stream::unsent`].
    #[inline]
    pub(crate) fn unsent(&mut self) -> usize {
        self.stream.unsent() + self.websocket.as_deref().map_or(0, WebSocket::unsent)
    }

    /// Writes the beginning of `output`, and returns the number of bytes. With [`Framing::Frames`], only this method finds
    /// the boundaries of frames.
    #[inline]
    pub(crate) fn poll_write_output(
        &mut self,
        context: &mut Context<'_>,
        output: &Output,
    ) -> Poll<io::Result<usize>> {
        if let Some(websocket) = &mut self.websocket
            && let Framing::Frames(frame_length) = websocket.framing()
        {
            return websocket.poll_write_frames(&mut self.stream, context, output, frame_length);
        }
        let mut slices = [IoSlice::new(&[]); SLICES];
        let filled = output.slices(&mut slices);
        Pin::new(self).poll_write_vectored(context, &slices[..filled])
    }

    /// Ready when a read may have a result.
    #[inline]
    pub(crate) fn poll_read_ready(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.websocket.as_deref().is_some_and(WebSocket::has_input_ended) {
            return Poll::Ready(Ok(()));
        }
        self.stream.poll_read_ready(context)
    }
}

impl AsyncRead for Socket {
    #[inline]
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Socket { stream, websocket } = self.get_mut();
        match websocket {
            None => Pin::new(stream).poll_read(context, buffer),
            Some(websocket) => websocket.poll_read(stream, context, buffer),
        }
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    #[inline]
    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let Socket { stream, websocket } = self.get_mut();
        match websocket {
            None => Pin::new(stream).poll_write_vectored(context, slices),
            Some(websocket) => websocket.poll_write(stream, context, slices),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    #[inline]
    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Socket { stream, websocket } = self.get_mut();
        match websocket {
            None => Pin::new(stream).poll_flush(context),
            Some(websocket) => websocket.poll_flush(stream, context),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Socket { stream, websocket } = self.get_mut();
        if let Some(websocket) = websocket {
            ready!(websocket.poll_close(stream, context))?;
        }
        Pin::new(stream).poll_shutdown(context)
    }
}
