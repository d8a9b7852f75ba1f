//! The bytes of a socket after its TLS handshake.
//!
//! ```text
//! socket -> one large read into the reader's buffer -> allowance -> decrypted where they are
//! the writer's slices -> copied into records -> encrypted where they are -> one write -> socket
//! ```
//!
//! Nothing waits: it fails with `WouldBlock`, and wakes the task if it was given a context.

use crate::records::framing::{Allowance, RECORD_MAX};
use crate::records::{Fault, Records};
use bytes::{Buf, BufMut, Bytes};
use std::cell::RefCell;
use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// A reader's buffer of this size takes the encrypted bytes too. Smaller ones get a copy of the plain text.
const IN_PLACE_FROM: usize = 3 * RECORD_MAX;
/// The most bytes that a write encrypts, and so the most that wait for the socket.
const WRITE_MAX: usize = 320 * 1024;

thread_local! {
    static READ_BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; IN_PLACE_FROM]);
    /// Lent to a connection until its socket has taken all.
    static WRITE_BUFFER: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

pub struct Encrypted {
    pub socket: TcpStream,
    pub allowance: Allowance,
    /// Whether the peer has shown a certificate.
    pub has_certificate: bool,
    /// The user that the certificate names.
    pub user: Option<String>,
    records: Records,
    /// Bytes that were read and not decrypted, in memory of exactly their size. Fewer than [`RECORD_MAX`].
    ahead: Vec<u8>,
    /// Plain text that a reader had no room for.
    text: Bytes,
    /// Why nothing follows `text`: the end of the stream, or a fault.
    end: Option<Result<(), Fault>>,
    /// Records for the socket, and how many of their bytes it has taken.
    outgoing: Vec<u8>,
    sent: usize,
}

impl Encrypted {
    /// `ahead` is what was read behind the handshake: fewer than [`RECORD_MAX`] bytes.
    pub fn new(socket: TcpStream, records: Records, ahead: Vec<u8>) -> Box<Encrypted> {
        Box::new(Encrypted {
            socket,
            allowance: Allowance::UNLIMITED,
            has_certificate: false,
            user: None,
            records,
            ahead,
            text: Bytes::new(),
            end: None,
            outgoing: Vec::new(),
            sent: 0,
        })
    }

    /// Whether a read may have a result even if the socket has nothing.
    pub fn holds_input(&self) -> bool {
        !self.text.is_empty()
            || self.end.is_some()
            || !matches!(self.allowance.first_record(&self.ahead), Ok(None))
    }

    /// Reads plain text, and may overwrite the rest of `out`. Returns the number of bytes, 0 at the end of the stream.
    pub fn read(&mut self, context: Option<&mut Context<'_>>, mut out: &mut [u8]) -> io::Result<usize> {
        if out.len() >= IN_PLACE_FROM && self.text.is_empty() {
            self.receive(context, out)
        } else {
            self.read_buf(context, &mut out)
        }
    }

    /// The same as [`Encrypted::read`], for any buffer and with one more copy.
    pub fn read_buf(
        &mut self,
        context: Option<&mut Context<'_>>,
        out: &mut impl BufMut,
    ) -> io::Result<usize> {
        if self.text.is_empty() && out.has_remaining_mut() {
            return READ_BUFFER.with_borrow_mut(|buffer| {
                let size = out.remaining_mut().saturating_add(RECORD_MAX).min(buffer.len());
                let count = self.receive(context, &mut buffer[..size])?;
                let (taken, rest) = buffer[..count].split_at(count.min(out.remaining_mut()));
                out.put_slice(taken);
                self.text = Bytes::copy_from_slice(rest);
                Ok(taken.len())
            });
        }
        let count = self.text.len().min(out.remaining_mut());
        out.put(self.text.copy_to_bytes(count));
        Ok(count)
    }

    /// Reads into a `buffer` of at least [`RECORD_MAX`] bytes until plain text is at its front.
    fn receive(&mut self, mut context: Option<&mut Context<'_>>, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            if let Some(end) = self.end.clone() {
                return Ok(end.map(|()| 0)?);
            }
            let held = self.ahead.len();
            let mut filled = held;
            if !self.holds_input() {
                let size = self.allowance.room().min(buffer.len());
                match self.read_socket(context.as_deref_mut(), &mut buffer[held..size])? {
                    // Many clients send no close_notify. AMQP and HTTP notice by themselves what is cut off.
                    0 => self.end = Some(Ok(())),
                    count => filled += count,
                }
            }
            buffer[..held].copy_from_slice(&std::mem::take(&mut self.ahead));
            let mut count = 0;
            if let Err(fault) = self.decrypt(&mut buffer[..filled], &mut count) {
                self.fail(&fault);
            }
            if count > 0 {
                return Ok(count);
            }
        }
    }

    /// Decrypts all whole records to the front of `buffer`, and keeps the rest. `count` has the bytes of the
    /// good records, also after a fault.
    fn decrypt(&mut self, buffer: &mut [u8], count: &mut usize) -> Result<(), Fault> {
        let mut next = 0;
        while let Some(length) = self.allowance.first_record(&buffer[next..])? {
            self.allowance.take(length);
            let Some(data) = self.records.open(&mut buffer[*count..next + length], next - *count)? else {
                self.end = Some(Ok(()));
                return Ok(());
            };
            *count += data;
            next += length;
        }
        self.ahead = buffer[next..].to_vec();
        Ok(())
    }

    /// Ends both directions. An alert tells the peer why, if its socket takes it.
    fn fail(&mut self, fault: &Fault) {
        self.end = Some(Err(fault.clone()));
        self.records.fail(fault, &mut self.outgoing);
        let _ = self.flush(None);
    }

    fn read_socket(&mut self, context: Option<&mut Context<'_>>, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(context) = context else { return self.socket.try_read(buffer) };
        let mut buffer = ReadBuf::new(buffer);
        from_poll(Pin::new(&mut self.socket).poll_read(context, &mut buffer))?;
        Ok(buffer.filled().len())
    }

    /// Encrypts and writes, once all that came before is written. What the socket does not take needs a flush.
    pub fn write(
        &mut self,
        mut context: Option<&mut Context<'_>>,
        slices: &[IoSlice<'_>],
    ) -> io::Result<usize> {
        if self.records.has_ended() {
            self.end.clone().transpose()?;
            return Err(ErrorKind::BrokenPipe.into());
        }
        self.flush(context.as_deref_mut())?;
        self.outgoing = WRITE_BUFFER.take();
        let count =
            self.records.seal(slices, WRITE_MAX, &mut self.outgoing).inspect_err(|fault| self.fail(fault))?;
        match self.flush(context) {
            Err(error) if error.kind() != ErrorKind::WouldBlock => return Err(error),
            // A peer that does not read must not keep a large buffer for a few bytes.
            Err(_) if self.unsent() < self.outgoing.capacity() / 2 => self.return_buffer(),
            _ => {}
        }
        Ok(count)
    }

    pub fn unsent(&self) -> usize {
        self.outgoing.len() - self.sent
    }

    pub fn flush(&mut self, mut context: Option<&mut Context<'_>>) -> io::Result<()> {
        while let rest @ [_, ..] = &self.outgoing[self.sent..] {
            let count = match &mut context {
                Some(context) => from_poll(Pin::new(&mut self.socket).poll_write(context, rest)),
                None => self.socket.try_write(rest),
            }?;
            if count == 0 {
                return Err(ErrorKind::WriteZero.into());
            }
            self.sent += count;
        }
        if self.outgoing.capacity() > 0 {
            self.return_buffer();
        }
        Ok(())
    }

    /// Keeps only the unsent bytes. The thread gets the buffer, unless it has a larger one.
    fn return_buffer(&mut self) {
        let unsent = self.outgoing[std::mem::take(&mut self.sent)..].to_vec();
        let mut buffer = std::mem::replace(&mut self.outgoing, unsent);
        if WRITE_BUFFER.with_borrow(Vec::capacity) < buffer.capacity() {
            buffer.clear();
            WRITE_BUFFER.set(buffer);
        }
    }

    pub fn shutdown(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        self.records.close(&mut self.outgoing);
        self.flush(Some(context))?;
        from_poll(Pin::new(&mut self.socket).poll_shutdown(context))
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
