//! Connects by TCP to the first reachable address of a host, optionally with TLS.

use crate::Tls;
use fairlead_tls::Stream;
use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::net::{TcpSocket, TcpStream, lookup_host};

/// Detects a vanished broker. Unlike heartbeats, this also works while a command waits for its input or its output.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(60))
    .with_interval(Duration::from_secs(15))
    .with_retries(8);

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
