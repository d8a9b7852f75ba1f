//! Moves bytes between a socket and a rustls connection, and limits what a peer may send before it has logged in.
//!
//! No operation waits. It fails with `WouldBlock` instead, and registers the task's waker if it was given a context.

use bytes::{Buf, BufMut, BytesMut};
use rustls::{Connection, Error, InvalidMessage};
use std::cell::RefCell;
use std::future::poll_fn;
use std::io::{self, BufRead, ErrorKind, IoSlice, Read, Write};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// The range of the size of one socket read. rustls itself would ask for only 4 KiB per system call.
const MIN_READ: usize = 4 * 1024;
const MAX_READ: usize = 256 * 1024;
/// The most bytes that one write encrypts, and therefore the most that wait for the socket.
const MAX_WRITE: usize = 320 * 1024;

thread_local! {
    static READ_BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; MAX_READ]);
}

/// The number of bytes that a peer may send in one phase of its connection.
pub struct InputLimit {
    remaining: usize,
    total: usize,
    phase: &'static str,
}

impl InputLimit {
    pub fn new(bytes: usize, phase: &'static str) -> InputLimit {
        InputLimit { remaining: bytes, total: bytes, phase }
    }

    fn take(&mut self, bytes: usize) -> Result<(), String> {
        let InputLimit { remaining, total, phase } = self;
        let exceeded = || format!("the peer sent too much data {phase}: expected at most {total} bytes");
        *remaining = remaining.checked_sub(bytes).ok_or_else(exceeded)?;
        Ok(())
    }
}

/// A socket with its TLS session.
pub struct Encrypted {
    pub socket: TcpStream,
    pub limit: Option<InputLimit>,
    /// The user that the peer's certificate names.
    pub user: Option<String>,
    session: Connection,
    /// Plaintext that did not fit into the reader's buffer.
    plaintext: BytesMut,
    /// What follows `plaintext`: the end of the stream, or a TLS error.
    end: Option<Result<(), String>>,
}

impl Encrypted {
    /// Performs the handshake, in which the peer may send `max_bytes`.
    pub async fn handshake(
        socket: TcpStream,
        session: impl Into<Connection>,
        max_bytes: usize,
    ) -> io::Result<Box<Encrypted>> {
        let limit = Some(InputLimit::new(max_bytes, "in its TLS handshake"));
        let mut this = Box::new(Encrypted {
            socket,
            limit,
            user: None,
            session: session.into(),
            plaintext: BytesMut::new(),
            end: None,
        });
        this.session.set_buffer_limit(Some(MAX_WRITE));
        poll_fn(|context| to_poll(this.advance_handshake(context))).await?;
        this.limit = None;
        Ok(this)
    }

    fn advance_handshake(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        loop {
            if self.session.is_handshaking()
                && let Some(end) = self.end.clone()
            {
                end.map_err(invalid_data)?;
                return Err(io::Error::new(
                    ErrorKind::UnexpectedEof,
                    "the peer closed the connection during the TLS handshake",
                ));
            }
            self.flush(Some(context))?;
            if !self.session.is_handshaking() {
                return Ok(());
            }
            self.receive(Some(context), &mut &mut [0u8; 0][..])?;
        }
    }

    /// The peer's own certificate in DER, if it has presented one. rustls has verified it.
    pub fn peer_certificate(&self) -> Option<&[u8]> {
        Some(self.session.peer_certificates()?.first()?)
    }

    /// Whether a read has a result even if the socket has no data.
    pub fn has_buffered_input(&self) -> bool {
        !self.plaintext.is_empty() || self.end.is_some()
    }

    /// Reads plaintext. Returns the number of bytes, which is 0 at the end of the stream.
    pub fn read(
        &mut self,
        mut context: Option<&mut Context<'_>>,
        out: &mut impl BufMut,
    ) -> io::Result<usize> {
        let capacity = out.remaining_mut();
        if !self.plaintext.is_empty() {
            out.put((&mut self.plaintext).take(capacity));
            if self.plaintext.is_empty() {
                self.plaintext = BytesMut::new();
            }
        }
        while capacity > 0 && out.remaining_mut() == capacity {
            if let Some(end) = self.end.clone() {
                return end.map(|()| 0).map_err(invalid_data);
            }
            self.receive(context.as_deref_mut(), out)?;
        }
        Ok(capacity - out.remaining_mut())
    }

    /// Reads the socket once and decrypts the complete records. A TLS error is kept until earlier plaintext is read.
    fn receive(&mut self, context: Option<&mut Context<'_>>, out: &mut impl BufMut) -> io::Result<()> {
        // At the limit, one more byte shows that the peer exceeds it.
        let allowed = self.limit.as_ref().map_or(MAX_READ, |limit| limit.remaining.max(1));
        let size = out.remaining_mut().clamp(MIN_READ, MAX_READ).min(allowed);
        READ_BUFFER.with_borrow_mut(|buffer| {
            let count = Socket { stream: &mut self.socket, context }.read(&mut buffer[..size])?;
            if count == 0 {
                // Many clients send no close_notify. AMQP and HTTP detect a truncated message themselves.
                self.end = Some(Ok(()));
            } else if let Err(error) = self.decrypt(&buffer[..count], out) {
                self.end = Some(Err(error));
            }
            Ok::<(), io::Error>(())
        })?;
        // This sends alerts. If the socket fails, the next read or write reports that.
        let _ = self.flush(None);
        Ok(())
    }

    fn decrypt(&mut self, mut records: &[u8], out: &mut impl BufMut) -> Result<(), String> {
        self.limit.as_mut().map_or(Ok(()), |limit| limit.take(records.len()))?;
        while !records.is_empty() && self.end.is_none() {
            self.session.read_tls(&mut records).map_err(|error| error.to_string())?;
            let state = self.session.process_new_packets();
            let mut reader = self.session.reader();
            let mut has_plaintext = false;
            while let Ok(chunk @ [_, ..]) = reader.fill_buf() {
                has_plaintext = true;
                let (length, fitting) = (chunk.len(), chunk.len().min(out.remaining_mut()));
                out.put_slice(&chunk[..fitting]);
                self.plaintext.put_slice(&chunk[fitting..]);
                reader.consume(length);
            }
            if state.map_err(describe)?.peer_has_closed() {
                self.end = Some(Ok(()));
            } else if has_plaintext && records.is_empty() {
                // rustls shrinks its buffer only when it next reads, so a silent peer would keep that of its last record.
                let _ = self.session.read_tls(&mut NoInput);
            }
        }
        Ok(())
    }

    /// Encrypts and writes, once all earlier output is written. What the socket does not accept needs a flush.
    pub fn write(
        &mut self,
        mut context: Option<&mut Context<'_>>,
        slices: &[IoSlice<'_>],
    ) -> io::Result<usize> {
        self.end.clone().transpose().map_err(invalid_data)?;
        self.flush(context.as_deref_mut())?;
        let count = self.session.writer().write_vectored(slices)?;
        match self.flush(context) {
            Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
            _ => Ok(count),
        }
    }

    /// The number of encrypted bytes that the socket has not accepted yet.
    pub fn unsent(&mut self) -> usize {
        if !self.session.wants_write() {
            return 0;
        }
        self.session.process_new_packets().map_or(0, |state| state.tls_bytes_to_write())
    }

    pub fn flush(&mut self, context: Option<&mut Context<'_>>) -> io::Result<()> {
        let mut socket = Socket { stream: &mut self.socket, context };
        while self.session.wants_write() {
            if self.session.write_tls(&mut socket)? == 0 {
                return Err(ErrorKind::WriteZero.into());
            }
        }
        Ok(())
    }

    pub fn shutdown(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        self.session.send_close_notify();
        self.flush(Some(context))?;
        from_poll(Pin::new(&mut self.socket).poll_shutdown(context))
    }
}

/// A reader that never has data. An empty slice would signal the end of the stream instead.
struct NoInput;

impl Read for NoInput {
    fn read(&mut self, _buffer: &mut [u8]) -> io::Result<usize> {
        Err(ErrorKind::WouldBlock.into())
    }
}

/// A tokio socket behind the blocking traits that rustls uses.
struct Socket<'a, 'b, 'c> {
    stream: &'a mut TcpStream,
    context: Option<&'b mut Context<'c>>,
}

impl Read for Socket<'_, '_, '_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(context) = &mut self.context else { return self.stream.try_read(buffer) };
        let mut buffer = ReadBuf::new(buffer);
        from_poll(Pin::new(&mut *self.stream).poll_read(context, &mut buffer))?;
        Ok(buffer.filled().len())
    }
}

impl Write for Socket<'_, '_, '_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match &mut self.context {
            Some(context) => from_poll(Pin::new(&mut *self.stream).poll_write_vectored(context, slices)),
            None => self.stream.try_write_vectored(slices),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn describe(error: Error) -> String {
    match error {
        Error::InvalidMessage(
            InvalidMessage::InvalidContentType | InvalidMessage::UnknownProtocolVersion,
        ) => "the peer does not speak TLS: expected a record of TLS 1.2 or 1.3".to_owned(),
        other => other.to_string(),
    }
}

fn invalid_data(error: String) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, error)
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
