//! The socket of a connection, and its buffer of unprocessed input.

use super::{Address, Error};
use crate::{Socket, socket};
use fairlead_amqp_0_10::codec::{Frame, frame};
use fairlead_tls::Stream;
use std::io;
use std::net::IpAddr;
use tokio::io::Interest;

#[derive(Debug)]
pub struct Wire {
    pub socket: Socket,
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
        Wire { socket: Socket::new(stream, Vec::new()), frame_max: u16::MAX }
    }

    /// Waits until the broker has sent something and reads it. Nothing is lost when the wait is given up.
    pub async fn read(&mut self) -> Result<(), Error> {
        // Unlike `Socket::read`, this leaves the socket marked as readable, so a failed write finds the broker's reason.
        loop {
            let ready = self.socket.stream.ready(Interest::READABLE).await;
            ready.map_err(|source| Error::Io { action: "read", source })?;
            if self.try_read()? {
                return Ok(());
            }
        }
    }

    /// Reads what has come; false if nothing has.
    pub fn try_read(&mut self) -> Result<bool, Error> {
        Ok(self.socket.try_read().map_err(read_error)?.is_some())
    }

    /// Writes all of it. Meanwhile it reads, so that a broker which waits for us to read goes on.
    pub async fn write(&mut self, mut bytes: &[u8]) -> Result<(), Error> {
        let write_error = |source| Error::Io { action: "write", source };
        loop {
            match self.socket.stream.try_write_all(&mut bytes) {
                Ok(()) => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    let interest = Interest::READABLE | Interest::WRITABLE;
                    let ready = self.socket.stream.ready(interest).await.map_err(write_error)?;
                    if ready.is_readable() {
                        self.try_read()?;
                    }
                }
                Err(source) => return Err(write_error(source)),
            }
        }
    }

    /// Takes the next whole frame.
    pub fn next_frame(&mut self) -> Result<Option<Frame<'_>>, Error> {
        Ok(self.socket.take(|bytes| frame::decode(bytes, self.frame_max))?)
    }
}

fn read_error(error: crate::Error) -> Error {
    match error {
        crate::Error::Io { action, source } if !is_reset(&source) => Error::Io { action, source },
        crate::Error::TooMuch { maximum, .. } => {
            Error::TooMuch { maximum: maximum as usize, what: "while it was not reading from the connection" }
        }
        _ => Error::EndOfStream,
    }
}

fn is_reset(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe)
}
