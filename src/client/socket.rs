//! Connects by TCP to the first reachable address of a host, optionally with TLS.

use crate::Tls;
use fairlead_tls::Stream;
use std::io;
use std::net::{IpAddr, SocketAddr};
use tokio::net::{TcpSocket, TcpStream, lookup_host};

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
    Ok(stream)
}
