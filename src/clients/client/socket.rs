//! Connects by TCP to the first reachable address of a host, optionally with TLS, and buffers the input.

use crate::inbox::Inbox;
use crate::{Error, Tls};
use fairlead_tls::Stream;
use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::io::{AsyncReadExt, Interest};
use tokio::net::{TcpSocket, TcpStream, lookup_host};

/// Detects a vanished broker. Unlike heartbeats, this also works while a command waits for its input or its output.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(60))
    .with_interval(Duration::from_secs(15))
    .with_retries(8);

/// A stream with a read buffer, in which the frames of any protocol are decoded in place.
#[derive(Debug)]
pub struct Socket {
    pub(crate) stream: Stream,
    pub(crate) inbox: Inbox,
}

impl Socket {
    /// `unread` are the bytes that were already read from the stream.
    #[must_use]
    pub fn new(stream: Stream, unread: Vec<u8>) -> Socket {
        Socket { stream, inbox: Inbox::new(unread) }
    }

    /// Takes the item at the start of the buffer. `decode` returns it with its length, or `None` if it is incomplete.
    #[inline]
    pub fn take<'a, T, E>(
        &'a mut self,
        decode: impl FnOnce(&'a [u8]) -> Result<Option<(T, usize)>, E>,
    ) -> Result<Option<T>, E> {
        self.inbox.take(decode)
    }

    /// Waits until the broker has sent something and reads it; gives the number of bytes.
    pub async fn read(&mut self) -> Result<usize, Error> {
        // After a short read, this knows that the socket is empty. `try_read` would ask the system once more.
        let read = self.stream.read(self.inbox.room()?).await;
        self.take_read(read)
    }

    /// Reads what has come, without waiting; `None` if nothing has.
    pub fn try_read(&mut self) -> Result<Option<usize>, Error> {
        match self.stream.try_read_buf(&mut self.inbox.room()?) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
            read => self.take_read(read).map(Some),
        }
    }

    fn take_read(&mut self, read: io::Result<usize>) -> Result<usize, Error> {
        match read.map_err(|source| Error::Io { action: "read", source })? {
            0 => Err(Error::EndOfStream("while more was expected")),
            count => {
                self.inbox.filled(count);
                Ok(count)
            }
        }
    }

    /// Writes all of `bytes`.
    pub async fn write(&mut self, mut bytes: &[u8]) -> Result<(), Error> {
        let failed = |source| Error::Io { action: "write", source };
        loop {
            match self.stream.try_write_all(&mut bytes) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.stream.ready(Interest::WRITABLE).await.map_err(failed)?;
                }
                written => return written.map_err(failed),
            }
        }
    }
}

/// Connects, from the `source` address if one is given.
pub async fn connect(host: &str, port: u16, tls: Option<&Tls>, source: Option<IpAddr>) -> io::Result<Stream> {
    let socket = connect_plain(host, port, source).await?;
    match tls {
        Some(tls) => tls.connect(host, socket).await,
        None => Ok(socket.into()),
    }
}

async fn connect_plain(host: &str, port: u16, source: Option<IpAddr>) -> io::Result<TcpStream> {
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the host has no address");
    for place in lookup_host((host, port)).await? {
        match connect_to(place, source).await {
            Ok(stream) => return Ok(stream),
            Err(error) => last = error,
        }
    }
    Err(last)
}

async fn connect_to(place: SocketAddr, source: Option<IpAddr>) -> io::Result<TcpStream> {
    let socket = if place.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    if let Some(source) = source {
        socket.bind(SocketAddr::new(source, 0))?;
    }
    let stream = socket.connect(place).await?;
    // Batches are made here, on purpose: the kernel must not wait to make its own.
    stream.set_nodelay(true)?;
    SockRef::from(&stream).set_tcp_keepalive(&KEEPALIVE)?;
    Ok(stream)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_idle_connection_is_probed_within_a_minute() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let stream = connect_to(listener.local_addr().unwrap(), None).await.unwrap();
        let socket = SockRef::from(&stream);
        assert!(
            socket.keepalive().unwrap() && socket.tcp_keepalive_time().unwrap() <= Duration::from_secs(60)
        );
    }
}
