//! Bytes between a socket and rustls.
//!
//! ```text
//! socket -> one large read -> allowance -> rustls -> the reader's buffer
//! the writer's slices -> rustls -> one vectored write -> socket
//! ```
//!
//! Only the handshake waits. All else fails with `WouldBlock`, and wakes the task if it was given a context.

use bytes::BufMut;
use rustls::Connection;
use std::cell::RefCell;
use std::future::poll_fn;
use std::io::{self, BufRead, ErrorKind, IoSlice, Read, Write};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// The least and the most bytes that a read asks the socket for.
const READ_MIN: usize = 16 * 1024;
const READ_MAX: usize = 256 * 1024;
/// The most bytes that a write encrypts, and so the most that wait for the socket.
const WRITE_MAX: usize = 320 * 1024;
/// Type, version and length. Spec: RFC 8446, clause 5.1.
const RECORD_HEADER: usize = 5;
/// The longest record. Spec: RFC 5246, clause 6.2.3.
const RECORD_MAX: usize = RECORD_HEADER + 18 * 1024;
/// Bytes are copied in pieces of this size. For longer ones the C library takes `rep movsb`, which some processors
/// of AMD run slowly at the odd addresses that records have.
const PIECE: usize = 2048;

thread_local! {
    static READ_BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_MAX]);
}

/// What an unknown peer may still send. rustls gets only whole records that fit into it.
pub struct Allowance {
    left: usize,
    all: usize,
    when: &'static str,
}

impl Allowance {
    pub fn new(bytes: usize, when: &'static str) -> Allowance {
        Allowance { left: bytes, all: bytes, when }
    }

    /// Counts and returns the first record of `raw`, if it is whole.
    fn admit<'a>(&mut self, raw: &'a [u8]) -> Result<Option<&'a [u8]>, String> {
        let Some(&[kind, major, _, high, low]) = raw.first_chunk() else { return Ok(None) };
        if !(20..=23).contains(&kind) || major != 3 {
            return Err(NOT_TLS.to_owned());
        }
        let length = RECORD_HEADER + usize::from(u16::from_be_bytes([high, low]));
        if length > self.left {
            return Err(format!(
                "the peer sends too much {}: expected at most {} bytes",
                self.when, self.all
            ));
        }
        Ok(raw.get(..length).inspect(|_| self.left -= length))
    }
}

const NOT_TLS: &str = "the peer does not speak TLS: expected a record of TLS 1.2 or 1.3";

/// Why nothing follows the plain text that rustls holds.
enum End {
    Closed,
    Fault(String),
}

pub struct Encrypted {
    pub socket: TcpStream,
    allowance: Option<Allowance>,
    pub user: Option<String>,
    session: Connection,
    /// Bytes that were read and not given to rustls, in memory of exactly their size.
    ahead: Vec<u8>,
    /// Whether a read can get no further without the socket.
    drained: bool,
    end: Option<End>,
}

impl Encrypted {
    pub fn new(socket: TcpStream, mut session: Connection) -> Box<Encrypted> {
        session.set_buffer_limit(Some(WRITE_MAX));
        Box::new(Encrypted {
            socket,
            allowance: None,
            user: None,
            session,
            ahead: Vec::new(),
            drained: false,
            end: None,
        })
    }

    /// Bounds what the peer may send from now on, or ends the bound.
    pub fn allow(&mut self, allowance: Option<Allowance>) {
        self.allowance = allowance;
        // An unfinished record must be judged anew before more is read behind it.
        self.drained &= self.ahead.is_empty();
    }

    pub fn peer_certificate(&self) -> Option<&[u8]> {
        Some(self.session.peer_certificates()?.first()?)
    }

    /// Whether a read may have a result even if the socket has nothing.
    pub fn holds_input(&self) -> bool {
        !self.drained || self.end.is_some()
    }

    pub async fn handshake(&mut self) -> io::Result<()> {
        poll_fn(|context| to_poll(self.continue_handshake(context))).await
    }

    fn continue_handshake(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        loop {
            self.check()?;
            self.flush(Some(context))?;
            if !self.session.is_handshaking() {
                return Ok(());
            }
            if self.end.is_some() {
                return Err(io::Error::new(
                    ErrorKind::UnexpectedEof,
                    "the peer left during the TLS handshake",
                ));
            }
            self.receive(Some(context), &mut [0; 0].as_mut_slice())?;
        }
    }

    /// Reads plain text. Returns the number of bytes, 0 at the end of the stream.
    pub fn read(
        &mut self,
        mut context: Option<&mut Context<'_>>,
        out: &mut impl BufMut,
    ) -> io::Result<usize> {
        let room = out.remaining_mut();
        if !self.drained {
            let ahead = std::mem::take(&mut self.ahead);
            self.decrypt(&ahead, out);
        }
        while room > 0 && out.remaining_mut() == room {
            if self.end.is_some() {
                return self.check().map(|()| 0);
            }
            self.receive(context.as_deref_mut(), out)?;
        }
        Ok(room - out.remaining_mut())
    }

    /// The same as [`Encrypted::read`], but a large `out` takes the encrypted bytes too. The plain text replaces
    /// them while they are in the processor's cache.
    pub fn read_in_place(&mut self, context: &mut Context<'_>, out: &mut ReadBuf<'_>) -> io::Result<()> {
        let before = out.filled().len();
        let buffer = &mut out.initialized_mut()[before..];
        if buffer.len() >= 2 * RECORD_MAX && self.allowance.is_none() && !self.holds_input() {
            // The room in front is for the unfinished record that rustls may hold.
            let (mut filled, mut next) = (0, RECORD_MAX);
            let end = next + Socket(&mut self.socket, Some(context)).read(&mut buffer[next..])?;
            while next < end && self.end.is_none() {
                next += self.feed(&buffer[next..end]);
                let mut room = &mut buffer[filled..next];
                self.take_plain_text(&mut room);
                filled = next - room.len();
            }
            out.advance(filled);
            self.decrypt(&[], out);
        }
        if out.filled().len() == before {
            self.read(Some(context), out)?;
        }
        Ok(())
    }

    fn check(&self) -> io::Result<()> {
        match &self.end {
            Some(End::Fault(fault)) => Err(io::Error::new(ErrorKind::InvalidData, fault.clone())),
            Some(End::Closed) | None => Ok(()),
        }
    }

    /// Reads from the socket once, and decrypts. `ahead` has at most an unfinished record within the allowance.
    fn receive(&mut self, context: Option<&mut Context<'_>>, out: &mut impl BufMut) -> io::Result<()> {
        let held = self.ahead.len();
        let size = match &self.allowance {
            Some(allowance) => allowance.left.saturating_add(RECORD_HEADER).min(READ_MAX),
            // rustls may hold most of a record. Room is left for it, so that all that is read fits into `out`.
            None => out.remaining_mut().saturating_sub(READ_MIN).clamp(READ_MIN, READ_MAX),
        };
        READ_BUFFER.with_borrow_mut(|buffer| {
            let count = Socket(&mut self.socket, context).read(&mut buffer[held..size])?;
            if count == 0 {
                // Many clients send no close_notify. AMQP and HTTP notice by themselves what is cut off.
                self.end = Some(End::Closed);
            } else {
                buffer[..held].copy_from_slice(&std::mem::take(&mut self.ahead));
                self.decrypt(&buffer[..held + count], out);
            }
            Ok(())
        })
    }

    /// Passes `raw` through rustls until `out` is full, and keeps the rest.
    fn decrypt(&mut self, mut raw: &[u8], out: &mut impl BufMut) {
        self.drained = loop {
            self.take_plain_text(out);
            if !out.has_remaining_mut() && !self.session.is_handshaking() {
                break false;
            }
            if raw.is_empty() || self.end.is_some() {
                break true;
            }
            match self.feed(raw) {
                0 if self.end.is_none() => break true,
                count => raw = &raw[count..],
            }
        };
        // rustls shrinks its empty buffer only when it is about to read.
        let _ = self.session.read_tls(&mut Nothing);
        self.ahead = raw.to_vec();
    }

    /// Gives rustls about one record. Returns the number of bytes that it took. A fault ends the input.
    fn feed(&mut self, raw: &[u8]) -> usize {
        self.try_feed(raw).unwrap_or_else(|fault| {
            self.end = Some(End::Fault(fault));
            // The alert tells the peer why, if its socket takes it.
            let _ = self.flush(None);
            0
        })
    }

    fn try_feed(&mut self, mut raw: &[u8]) -> Result<usize, String> {
        if let Some(allowance) = &mut self.allowance {
            let Some(record) = allowance.admit(raw)? else { return Ok(0) };
            raw = record;
        }
        let offered = raw.len();
        loop {
            let count = self.session.read_tls(&mut InPieces(&mut raw)).map_err(|error| error.to_string())?;
            if count == 0 || raw.is_empty() || self.allowance.is_none() {
                break;
            }
        }
        match self.session.process_new_packets() {
            Ok(state) if state.peer_has_closed() => self.end = Some(End::Closed),
            Ok(_) => {}
            Err(rustls::Error::InvalidMessage(rustls::InvalidMessage::InvalidContentType)) => {
                return Err(NOT_TLS.to_owned());
            }
            Err(error) => return Err(error.to_string()),
        }
        Ok(offered - raw.len())
    }

    fn take_plain_text(&mut self, out: &mut impl BufMut) {
        let mut reader = self.session.reader();
        while out.has_remaining_mut()
            && let Ok(text @ [_, ..]) = reader.fill_buf()
        {
            let count = text.len().min(out.remaining_mut());
            text[..count].chunks(PIECE).for_each(|piece| out.put_slice(piece));
            reader.consume(count);
        }
    }

    /// Encrypts and writes, once all that came before is written. What the socket does not take needs a flush.
    pub fn write(
        &mut self,
        mut context: Option<&mut Context<'_>>,
        slices: &[IoSlice<'_>],
    ) -> io::Result<usize> {
        self.flush(context.as_deref_mut())?;
        let pieces = slices.iter().flat_map(|slice| slice.chunks(PIECE)).map(IoSlice::new);
        let pieces: Vec<_> = pieces.take(slices.len() + WRITE_MAX / PIECE).collect();
        let count = self.session.writer().write_vectored(&pieces)?;
        match self.flush(context) {
            Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
            _ => Ok(count),
        }
    }

    pub fn flush(&mut self, context: Option<&mut Context<'_>>) -> io::Result<()> {
        let mut socket = Socket(&mut self.socket, context);
        while self.session.wants_write() {
            if self.session.write_tls(&mut socket)? == 0 {
                return Err(ErrorKind::WriteZero.into());
            }
        }
        Ok(())
    }

    pub fn shutdown(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        // rustls sends it only once.
        self.session.send_close_notify();
        self.flush(Some(context))?;
        from_poll(Pin::new(&mut self.socket).poll_shutdown(context))
    }
}

/// A source that copies its bytes [`PIECE`] by piece.
struct InPieces<'a, 'b>(&'a mut &'b [u8]);

impl Read for InPieces<'_, '_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        buffer.chunks_mut(PIECE).map(|piece| self.0.read(piece)).sum()
    }
}

/// A source that never has anything, and never ends.
struct Nothing;

impl Read for Nothing {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(ErrorKind::WouldBlock.into())
    }
}

/// A socket as rustls wants it, with the task to wake.
struct Socket<'a, 'b, 'c>(&'a mut TcpStream, Option<&'b mut Context<'c>>);

impl Read for Socket<'_, '_, '_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(context) = &mut self.1 else { return self.0.try_read(buffer) };
        let mut buffer = ReadBuf::new(buffer);
        from_poll(Pin::new(&mut *self.0).poll_read(context, &mut buffer))?;
        Ok(buffer.filled().len())
    }
}

impl Write for Socket<'_, '_, '_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let Some(context) = &mut self.1 else { return self.0.try_write_vectored(slices) };
        from_poll(Pin::new(&mut *self.0).poll_write_vectored(context, slices))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn from_poll<T>(poll: Poll<io::Result<T>>) -> io::Result<T> {
    match poll {
        Poll::Ready(result) => result,
        Poll::Pending => Err(ErrorKind::WouldBlock.into()),
    }
}

pub fn to_poll<T>(result: io::Result<T>) -> Poll<io::Result<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::WouldBlock => Poll::Pending,
        result => Poll::Ready(result),
    }
}
