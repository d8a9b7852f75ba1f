//! A WebSocket after its handshake, as a stream of bytes.

use super::decoder::{Decoder, InputEnd};
use fairlead_kernel::output::Output;
use fairlead_tls::Stream;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tungstenite::protocol::frame::FrameHeader;
use tungstenite::protocol::frame::coding::{CloseCode, Control, Data, OpCode};

/// The most payload in one write. Netty refuses larger frames by default.
const MAX_PAYLOAD: usize = 64 * 1024;
/// The size of an AMQP protocol header, and the minimum size of an AMQP frame.
const AMQP_HEADER: usize = 8;

/// How a protocol divides its output among WebSocket messages.
#[derive(Clone, Copy, Debug, Default)]
pub enum Framing {
    /// Binary messages, in which each protocol header and each SASL frame of AMQP 1.0 is alone.
    Amqp,
    /// Binary messages with any boundaries.
    #[default]
    Binary,
    /// One message for each frame, which is text if it is valid UTF-8. The function reads the length of a frame
    /// from its head, which must be in one piece of the output. The client may send text too.
    Frames(fn(&[u8]) -> Option<usize>),
}

#[derive(Debug, Default)]
pub(super) struct WebSocket {
    framing: Framing,
    /// The payload bytes that the last frame still lacks. No other frame can be encoded before them.
    missing: usize,
    decoder: Decoder,
    /// Encoded frames, of which the stream has taken the first `written` bytes.
    output: Vec<u8>,
    written: usize,

    has_sent_close: bool,
}

impl WebSocket {
    pub(super) fn new(framing: Framing) -> WebSocket {
        let mut websocket = WebSocket { framing, ..WebSocket::default() };
        websocket.decoder.accepts_text = matches!(framing, Framing::Frames(_));
        websocket
    }

    #[inline]
    pub(super) fn framing(&self) -> Framing {
        self.framing
    }

    #[inline]
    pub(super) fn unsent(&self) -> usize {
        self.output.len() - self.written
    }

    #[inline]
    pub(super) fn has_input_ended(&self) -> bool {
        self.decoder.end.is_some()
    }

    pub(super) fn poll_read(
        &mut self,
        stream: &mut Stream,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(end) = self.decoder.end {
            // The connection ends even if the client does not read the close frame.
            let _ = self.poll_close(stream, context);
            return Poll::Ready(match end {
                InputEnd::Closed => Ok(()),
                InputEnd::Invalid(_, expected) => Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    format!("invalid WebSocket frame, {expected}"),
                )),
            });
        }
        // The pong to the previous read's ping is due even if the caller has nothing to write.
        let _ = self.poll_flush(stream, context)?;
        let start = buffer.filled().len();
        ready!(Pin::new(stream).poll_read(context, buffer))?;
        let received = &mut buffer.filled_mut()[start..];
        let (is_end, payload) = (received.is_empty(), self.decoder.decode(received));
        buffer.set_filled(start + payload);
        if payload == 0 && !is_end {
            // Yielding instead of reading again keeps a flood of empty frames from starving other tasks and the timeouts.
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        Poll::Ready(Ok(()))
    }

    /// Takes more bytes once the stream has taken all earlier ones. As with TLS, the caller has to flush.
    pub(super) fn poll_write(
        &mut self,
        stream: &mut Stream,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_flush(stream, context))?;
        let mut length = slices.iter().map(|slice| slice.len()).sum::<usize>().min(MAX_PAYLOAD);
        if let Framing::Amqp = self.framing {
            length = length.min(self.next_handshake_unit(slices));
        }
        self.push_frame(OpCode::Data(Data::Binary), slices, length)?;
        let _ = self.poll_flush(stream, context)?;
        Poll::Ready(Ok(length))
    }

    /// Like [`WebSocket::poll_write`], with one message for each protocol frame. A large frame takes several calls. Its
    /// rest stays in `output` meanwhile, where subscribers share a body and the broker counts its memory.
    pub(super) fn poll_write_frames(
        &mut self,
        stream: &mut Stream,
        context: &mut Context<'_>,
        output: &Output,
        frame_length: fn(&[u8]) -> Option<usize>,
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_flush(stream, context))?;
        if self.has_sent_close {
            return Poll::Ready(Ok(output.pending()));
        }
        let (mut rest, mut taken) = (Cursor { piece: &[], later: output.pieces() }, 0);
        while taken < output.pending() {
            if self.missing == 0 {
                let length = frame_length(rest.peek()).ok_or(io::ErrorKind::InvalidData)?;
                // Ending a call between two frames lets a pong pass.
                if taken > 0 && taken + length > MAX_PAYLOAD {
                    break;
                }
                let kind = if is_utf_8(rest.clone().take(length)) { Data::Text } else { Data::Binary };
                self.push_header(OpCode::Data(kind), length)?;
                self.missing = length;
            }
            let length = self.missing.min(MAX_PAYLOAD);
            rest.take(length).for_each(|piece| self.output.extend_from_slice(piece));
            (self.missing, taken) = (self.missing - length, taken + length);
            if self.missing > 0 {
                break;
            }
        }
        let _ = self.poll_flush(stream, context)?;
        Poll::Ready(Ok(taken))
    }

    /// The size of the protocol header or SASL frame with which `slices` start. Each gets its own message, for clients that
    /// read a protocol header as one message.
    fn next_handshake_unit(&mut self, slices: &[IoSlice<'_>]) -> usize {
        let mut bytes = slices.iter().flat_map(|slice| slice.iter().copied());
        let size = [(); 4].map(|()| bytes.next().unwrap_or(0));
        if size == *b"AMQP" {
            if bytes.next() == Some(0) {
                self.framing = Framing::Binary;
            }
            return AMQP_HEADER;
        }
        (u32::from_be_bytes(size) as usize).max(AMQP_HEADER)
    }

    pub(super) fn poll_flush(
        &mut self,
        stream: &mut Stream,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            while self.unsent() > 0 {
                match ready!(Pin::new(&mut *stream).poll_write(context, &self.output[self.written..]))? {
                    0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                    count => self.written += count,
                }
            }
            // An idle connection keeps no buffer.
            (self.output, self.written) = (Vec::new(), 0);
            let Some(ping) = self.decoder.ping.take_if(|_| self.missing == 0) else {
                return Pin::new(stream).poll_flush(context);
            };
            self.push_frame(OpCode::Control(Control::Pong), &[IoSlice::new(&ping)], ping.len())?;
        }
    }

    /// Sends the close frame, once. It is omitted if the last frame is incomplete.
    pub(super) fn poll_close(
        &mut self,
        stream: &mut Stream,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        let (code, reason) = match self.decoder.end {
            Some(InputEnd::Invalid(code, expected)) => (code, expected),
            Some(InputEnd::Closed) | None => (CloseCode::Normal, ""),
        };
        let payload = [&u16::from(code).to_be_bytes(), reason.as_bytes()].concat();
        self.push_frame(OpCode::Control(Control::Close), &[IoSlice::new(&payload)], payload.len())?;
        self.has_sent_close = true;
        self.poll_flush(stream, context)
    }

    /// Encodes a frame with the first `length` bytes of `slices`. No frame may follow the close frame.
    fn push_frame(&mut self, opcode: OpCode, slices: &[IoSlice<'_>], length: usize) -> io::Result<()> {
        if self.has_sent_close || self.missing > 0 {
            return Ok(());
        }
        self.push_header(opcode, length)?;
        append(&mut self.output, slices, length);
        Ok(())
    }

    /// Encodes the header of a frame with `length` bytes of payload.
    fn push_header(&mut self, opcode: OpCode, length: usize) -> io::Result<()> {
        let header = FrameHeader { opcode, ..FrameHeader::default() };
        self.output.reserve(header.len(length as u64) + length.min(MAX_PAYLOAD));
        header.format(length as u64, &mut self.output).map_err(io::Error::other)
    }
}

/// A position in the pieces of an [`Output`].
#[derive(Clone)]
struct Cursor<'a, I> {
    piece: &'a [u8],
    later: I,
}

impl<'a, I: Iterator<Item = &'a [u8]>> Cursor<'a, I> {
    /// The next contiguous bytes, which are empty only at the end.
    fn peek(&mut self) -> &'a [u8] {
        if self.piece.is_empty() {
            self.piece = self.later.next().unwrap_or_default();
        }
        self.piece
    }

    /// Moves past the next `length` bytes, and returns their pieces.
    fn take(&mut self, mut length: usize) -> impl Iterator<Item = &'a [u8]> {
        std::iter::from_fn(move || {
            let count = self.peek().len().min(length);
            length -= count;
            self.piece.split_off(..count).filter(|piece| !piece.is_empty())
        })
    }
}

/// Whether the pieces together are valid UTF-8. A character may span several of them.
fn is_utf_8<'a>(pieces: impl Iterator<Item = &'a [u8]>) -> bool {
    let mut divided = Vec::new();
    for mut piece in pieces {
        while !divided.is_empty()
            && let Some(byte) = piece.split_off_first()
        {
            divided.push(*byte);
            match str::from_utf8(&divided) {
                Ok(_) => divided.clear(),
                Err(error) if error.error_len().is_some() => return false,
                Err(_) => {}
            }
        }
        match str::from_utf8(piece) {
            Ok(_) => {}
            Err(error) if error.error_len().is_some() => return false,
            Err(error) => divided.extend_from_slice(&piece[error.valid_up_to()..]),
        }
    }
    divided.is_empty()
}

/// Appends the first `length` bytes of `slices`.
fn append(bytes: &mut Vec<u8>, slices: &[IoSlice<'_>], length: usize) {
    let end = bytes.len() + length;
    for slice in slices {
        bytes.extend_from_slice(&slice[..slice.len().min(end - bytes.len())]);
    }
}
