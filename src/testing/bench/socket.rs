//! A socket with a read buffer, in which frames are decoded in place.

use fairlead_client::Error;
use fairlead_tls::Stream;
use std::io;
use tokio::io::Interest;

/// The most bytes that one read takes. The longest frame fits.
const BUFFER: usize = 256 * 1024;

/// The socket of a connection. Dropping it closes the connection.
#[derive(Debug)]
pub struct Socket {
    stream: Stream,
    buffer: Vec<u8>,
    /// The bytes from `start` to `end` have been read but not taken.
    start: usize,
    end: usize,
}

impl Socket {
    /// `unread` are the bytes that were already read from the stream.
    pub fn new(stream: Stream, mut unread: Vec<u8>) -> Self {
        let end = unread.len();
        unread.resize(end + BUFFER, 0);
        Socket { stream, buffer: unread, start: 0, end }
    }

    /// Takes the item at the start of the buffer. `decode` returns it with its length, or `None` if it is incomplete.
    #[inline]
    pub fn take<'a, T, E>(
        &'a mut self,
        decode: impl FnOnce(&'a [u8]) -> Result<Option<(T, usize)>, E>,
    ) -> Result<Option<T>, E> {
        let Some((item, length)) = decode(&self.buffer[self.start..self.end])? else { return Ok(None) };
        self.start += length;
        Ok(Some(item))
    }

    /// Waits until the broker has sent something and reads it.
    pub async fn read(&mut self) -> Result<(), Error> {
        loop {
            self.stream
                .ready(Interest::READABLE)
                .await
                .map_err(|source| Error::Io { action: "read", source })?;
            if self.try_read()? {
                return Ok(());
            }
        }
    }

    /// Reads what has come, without waiting; false if nothing has.
    pub fn try_read(&mut self) -> Result<bool, Error> {
        self.buffer.copy_within(self.start..self.end, 0);
        self.end -= self.start;
        self.start = 0;
        match self.stream.try_read_buf(&mut &mut self.buffer[self.end..]) {
            Ok(0) => Err(Error::EndOfStream("while more was expected")),
            Ok(count) => {
                self.end += count;
                Ok(true)
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(false),
            Err(source) => Err(Error::Io { action: "read", source }),
        }
    }

    /// Writes encoded frames, all of them.
    pub async fn write(&mut self, mut bytes: &[u8]) -> Result<(), Error> {
        loop {
            match self.stream.try_write_all(&mut bytes) {
                Ok(()) => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.stream
                        .ready(Interest::WRITABLE)
                        .await
                        .map_err(|source| Error::Io { action: "write", source })?;
                }
                Err(source) => return Err(Error::Io { action: "write", source }),
            }
        }
    }
}
