//! The socket of a connection, and its buffer of unprocessed input.

use super::{Address, Error};
use crate::socket;
use fairlead_amqp_0_10::codec::{Frame, frame};
use fairlead_tls::Stream;
use std::io;
use std::net::IpAddr;
use tokio::io::Interest;

/// Bytes that one read takes at most.
const READ: usize = 64 * 1024;

/// Bytes that are held at most while we write and do not look at them.
const HELD_MAX: usize = 64 * 1024 * 1024;

#[derive(Debug)]
pub struct Wire {
    stream: Stream,
    buffer: Vec<u8>,
    /// Where in the buffer the bytes begin that were not taken.
    start: usize,
    /// The agreed largest frame, in bytes, its header included.
    pub frame_max: u16,
}

impl Wire {
    pub async fn connect(address: &Address, source: Option<IpAddr>) -> Result<Wire, Error> {
        let stream = socket::connect(&address.host, address.port, address.tls.as_ref(), source)
            .await
            .map_err(|source| Error::Connect { address: address.to_string(), source })?;
        Ok(Wire::over(stream))
    }

    pub fn over(stream: Stream) -> Wire {
        Wire { stream, buffer: Vec::new(), start: 0, frame_max: u16::MAX }
    }

    pub fn into_stream(self) -> Stream {
        self.stream
    }

    /// Waits until the broker has sent something and reads it. Nothing is lost when the wait is given up.
    pub async fn read(&mut self) -> Result<(), Error> {
        loop {
            self.stream.ready(Interest::READABLE).await.map_err(read_error)?;
            if self.try_read()? {
                return Ok(());
            }
        }
    }

    /// Reads what has come; false if nothing has.
    pub fn try_read(&mut self) -> Result<bool, Error> {
        self.buffer.drain(..self.start);
        self.start = 0;
        if self.buffer.len() > HELD_MAX {
            return Err(Error::TooMuch {
                maximum: HELD_MAX,
                what: "while it was not reading from the connection",
            });
        }
        self.buffer.reserve(READ);
        match self.stream.try_read_buf(&mut self.buffer) {
            Ok(0) => Err(Error::EndOfStream),
            Ok(_) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(false),
            Err(error) if is_reset(&error) => Err(Error::EndOfStream),
            Err(source) => Err(read_error(source)),
        }
    }

    /// Writes all of it. Meanwhile it reads, so that a broker which waits for us to read goes on.
    pub async fn write(&mut self, mut bytes: &[u8]) -> Result<(), Error> {
        let write_error = |source| Error::Io { action: "write", source };
        loop {
            match self.stream.try_write_all(&mut bytes) {
                Ok(()) => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    let interest = Interest::READABLE | Interest::WRITABLE;
                    let ready = self.stream.ready(interest).await.map_err(write_error)?;
                    if ready.is_readable() {
                        self.try_read()?;
                    }
                }
                Err(source) => return Err(write_error(source)),
            }
        }
    }

    /// The bytes that were read and not taken.
    pub fn pending(&self) -> &[u8] {
        &self.buffer[self.start..]
    }

    /// Takes bytes that are no frame.
    pub fn skip(&mut self, count: usize) {
        self.start += count;
    }

    /// Takes the next whole frame.
    pub fn next_frame(&mut self) -> Result<Option<Frame<'_>>, Error> {
        match frame::decode(&self.buffer[self.start..], self.frame_max)? {
            Some((frame, length)) => {
                self.start += length;
                Ok(Some(frame))
            }
            None => Ok(None),
        }
    }
}

fn read_error(source: io::Error) -> Error {
    Error::Io { action: "read", source }
}

fn is_reset(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe)
}
