//! The byte stream of a client connection.
//!
//! - `buffers`: bounds the kernel's buffers.
//! - `websocket`: carries the bytes in WebSocket frames. `decoder`: reads these frames.

mod buffers;
mod decoder;
mod websocket;

use buffers::Buffers;
use fairlead_engine::SocketPermit;
use fairlead_kernel::Time;
use fairlead_kernel::output::Output;
use fairlead_tls::Stream;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use std::fmt::Debug;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use websocket::WebSocket;

pub use websocket::Framing;

/// The most slices in one vectored write.
const SLICES: usize = 64;
/// The unread bytes from which a receive buffer of the usual size may be full.
const MAY_BE_FULL_FROM: u64 = 16 << 10;

/// A byte stream without an OS socket, such as a connection of the simulation.
pub trait Pipe: AsyncRead + AsyncWrite + Debug + Send + Sync + Unpin {
    /// Ready when a read may have a result.
    fn poll_read_ready(&mut self, context: &mut Context<'_>) -> Poll<()>;
    /// Whether the peer has closed or reset the connection. The bytes that it has sent before can still be read.
    fn is_closed_by_peer(&self) -> bool;
    /// The bytes that have arrived and were not read.
    fn unread_bytes(&self) -> u64;
}

/// A stream that carries a protocol: TCP or TLS, either directly or in a WebSocket, or a [`Pipe`].
#[derive(Debug)]
pub struct Socket(Kind, Option<Buffers>);

#[derive(Debug)]
enum Kind {
    Direct(Stream),
    WebSocket(Stream, Box<WebSocket>),
    Pipe(Box<dyn Pipe>),
}

impl From<Stream> for Socket {
    fn from(stream: Stream) -> Socket {
        Socket(Kind::Direct(stream), None)
    }
}

impl From<Box<dyn Pipe>> for Socket {
    fn from(pipe: Box<dyn Pipe>) -> Socket {
        Socket(Kind::Pipe(pipe), None)
    }
}

impl Socket {
    /// Whether the client uses a WebSocket, and may therefore be a web page.
    #[must_use]
    pub fn is_websocket(&self) -> bool {
        matches!(self.0, Kind::WebSocket(..))
    }

    /// Whether [`Socket::poll_write_output`] must be given whole frames.
    pub(crate) fn needs_whole_frames(&self) -> bool {
        matches!(&self.0, Kind::WebSocket(_, websocket) if matches!(websocket.framing(), Framing::Frames(_)))
    }

    /// Wraps a stream whose WebSocket handshake is complete.
    #[must_use]
    pub fn websocket(stream: Stream, framing: Framing) -> Socket {
        Socket(Kind::WebSocket(stream, Box::new(WebSocket::new(framing))), None)
    }

    /// Keeps the kernel's buffers within a permit from now on.
    pub(crate) fn bound_buffers(&mut self, permit: SocketPermit) {
        if let Kind::Direct(stream) | Kind::WebSocket(stream, _) = &self.0 {
            self.1 = Some(Buffers::new(stream.socket(), permit));
        }
    }

    #[inline]
    fn buffers(&mut self) -> Option<(&mut Buffers, &TcpStream)> {
        match self {
            Socket(Kind::Direct(stream) | Kind::WebSocket(stream, _), Some(buffers)) => {
                Some((buffers, stream.socket()))
            }
            _ => None,
        }
    }

    /// Lets the receive buffer grow after these bytes were read.
    #[inline]
    pub(crate) fn note_read(&mut self, bytes: usize, now: Time) {
        if let Some((buffers, socket)) = self.buffers() {
            buffers.note_read(socket, bytes, now);
        }
    }

    /// See [`Buffers::rest`].
    pub(crate) fn rest(&mut self, has_output: bool) {
        if let Some((buffers, socket)) = self.buffers() {
            buffers.rest(socket, has_output);
        }
    }

    /// The TCP socket, if it is used without TLS or WebSocket framing.
    #[inline]
    pub(crate) fn unframed(&self) -> Option<&TcpStream> {
        match &self.0 {
            Kind::Direct(stream) if !stream.is_encrypted() => Some(stream.socket()),
            Kind::Direct(_) | Kind::WebSocket(..) | Kind::Pipe(_) => None,
        }
    }

    pub(crate) fn is_encrypted(&self) -> bool {
        matches!(&self.0, Kind::Direct(stream) | Kind::WebSocket(stream, _) if stream.is_encrypted())
    }

    /// See [`Pipe::is_closed_by_peer`].
    pub(crate) fn is_closed_by_peer(&self) -> bool {
        match &self.0 {
            Kind::Direct(stream) | Kind::WebSocket(stream, _) => {
                let mut sockets = [PollFd::new(stream.socket(), PollFlags::RDHUP)];
                poll(&mut sockets, Some(&Timespec::default())) == Ok(1)
            }
            Kind::Pipe(pipe) => pipe.is_closed_by_peer(),
        }
    }

    /// Whether so many bytes are unread that the client's socket may have others that it cannot send.
    pub(crate) fn may_be_full(&self) -> bool {
        // The kernel's overhead can take most of a buffer.
        let of_buffer = self.1.as_ref().map_or(u64::MAX, |buffers| buffers.receive_size() as u64 / 8);
        self.unread_bytes() >= MAY_BE_FULL_FROM.min(of_buffer)
    }

    /// See [`Buffers::withheld_send_size`].
    pub(crate) fn withheld_send_size(&self) -> usize {
        self.1.as_ref().map_or(0, |buffers| buffers.withheld_send_size())
    }

    /// The bytes that the OS has received and that were not read.
    fn unread_bytes(&self) -> u64 {
        match &self.0 {
            Kind::Direct(stream) | Kind::WebSocket(stream, _) => {
                rustix::io::ioctl_fionread(stream.socket()).unwrap_or(0)
            }
            Kind::Pipe(pipe) => pipe.unread_bytes(),
        }
    }

    /// See [`Stream::logged_in`].
    #[inline]
    pub(crate) fn logged_in(&mut self) {
        if let Kind::Direct(stream) | Kind::WebSocket(stream, _) = &mut self.0 {
            stream.logged_in();
        }
    }

    /// See [`Stream::unsent`].
    #[inline]
    pub(crate) fn unsent(&mut self) -> usize {
        match &mut self.0 {
            Kind::Direct(stream) => stream.unsent(),
            Kind::WebSocket(stream, websocket) => stream.unsent() + websocket.unsent(),
            Kind::Pipe(_) => 0,
        }
    }

    /// Writes the beginning of `output`, and returns the number of bytes. With [`Framing::Frames`], only this method finds
    /// the boundaries of frames.
    #[inline]
    pub(crate) fn poll_write_output(
        &mut self,
        context: &mut Context<'_>,
        output: &Output,
        now: Time,
    ) -> Poll<io::Result<usize>> {
        let room = match self.buffers() {
            Some((buffers, socket)) => ready!(buffers.poll_room(socket, context))?,
            None => usize::MAX,
        };
        let written = ready!(self.poll_write_within(context, output, room))?;
        if let Some((buffers, socket)) = self.buffers() {
            buffers.note_written(socket, written, now);
        }
        Poll::Ready(Ok(written))
    }

    #[inline]
    fn poll_write_within(
        &mut self,
        context: &mut Context<'_>,
        output: &Output,
        mut room: usize,
    ) -> Poll<io::Result<usize>> {
        if let Kind::WebSocket(stream, websocket) = &mut self.0
            && let Framing::Frames(frame_length) = websocket.framing()
        {
            return websocket.poll_write_frames(stream, context, output, frame_length);
        }
        let mut slices = [IoSlice::new(&[]); SLICES];
        let mut filled = 0;
        if output.pending() <= room {
            filled = output.slices(&mut slices);
        } else {
            for (slice, piece) in slices.iter_mut().zip(output.pieces()) {
                *slice = IoSlice::new(&piece[..piece.len().min(room)]);
                (room, filled) = (room - slice.len(), filled + 1);
            }
        }
        Pin::new(self).poll_write_vectored(context, &slices[..filled])
    }

    /// Ready when a read may have a result.
    #[inline]
    pub(crate) fn poll_read_ready(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.0 {
            Kind::WebSocket(_, websocket) if websocket.has_input_ended() => Poll::Ready(Ok(())),
            Kind::Direct(stream) | Kind::WebSocket(stream, _) => stream.poll_read_ready(context),
            Kind::Pipe(pipe) => pipe.poll_read_ready(context).map(Ok),
        }
    }
}

impl AsyncRead for Socket {
    #[inline]
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match &mut self.get_mut().0 {
            Kind::Direct(stream) => Pin::new(stream).poll_read(context, buffer),
            Kind::WebSocket(stream, websocket) => websocket.poll_read(stream, context, buffer),
            Kind::Pipe(pipe) => Pin::new(pipe).poll_read(context, buffer),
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
        match &mut self.get_mut().0 {
            Kind::Direct(stream) => Pin::new(stream).poll_write_vectored(context, slices),
            Kind::WebSocket(stream, websocket) => websocket.poll_write(stream, context, slices),
            Kind::Pipe(pipe) => Pin::new(pipe).poll_write_vectored(context, slices),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    #[inline]
    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.get_mut().0 {
            Kind::Direct(stream) => Pin::new(stream).poll_flush(context),
            Kind::WebSocket(stream, websocket) => websocket.poll_flush(stream, context),
            Kind::Pipe(pipe) => Pin::new(pipe).poll_flush(context),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.get_mut().0 {
            Kind::Direct(stream) => Pin::new(stream).poll_shutdown(context),
            Kind::WebSocket(stream, websocket) => {
                ready!(websocket.poll_close(stream, context))?;
                Pin::new(stream).poll_shutdown(context)
            }
            Kind::Pipe(pipe) => Pin::new(pipe).poll_shutdown(context),
        }
    }
}
