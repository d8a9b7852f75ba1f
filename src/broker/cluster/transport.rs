//! Connections to other nodes, over TCP or mutual TLS. The cluster layer limits their number and applies the
//! timeouts.

use super::origins::Origins;
use crate::config::host_of;
use fairlead_cluster::{Boxed, DialError, Incoming, Stream, Transport};
use fairlead_tls::Mutual;
use std::io;
use std::io::ErrorKind::{ConnectionReset, UnexpectedEof};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::net::{TcpListener, TcpStream, ToSocketAddrs, lookup_host};

/// The pause after the system has refused to accept, for want of files for example.
const PAUSE: Duration = Duration::from_millis(500);

/// How long a peer's name may take to lead to a connection before the peer's origin is tried too.
const FALL_BACK_AFTER: Duration = Duration::from_millis(250);

/// The network of a real node.
pub struct Tcp {
    listener: Arc<TcpListener>,
    tls: Option<Arc<Mutual>>,
    is_tls_optional: bool,
    origins: Origins,
}

impl Tcp {
    /// Takes connections from a listener that has `TCP_NODELAY`.
    pub fn new(listener: TcpListener, tls: Option<Arc<Mutual>>, is_tls_optional: bool) -> Tcp {
        Tcp { listener: Arc::new(listener), tls, is_tls_optional, origins: Origins::default() }
    }
}

impl Transport for Tcp {
    fn dial(&self, address: &str) -> Boxed<Result<Box<dyn Stream>, DialError>> {
        let origin = self.origins.recent(address, Instant::now());
        let (address, tls, is_optional) = (address.to_owned(), self.tls.clone(), self.is_tls_optional);
        Box::pin(async move {
            let socket = connect_or_fall_back(&address, origin).await?;
            let Some(tls) = tls else { return Ok(boxed(socket)) };
            match tls.connect(host_of(&address), socket).await {
                // A node without TLS closes the connection. A wrong certificate must remain an error.
                Err(error) if is_optional && matches!(error.kind(), UnexpectedEof | ConnectionReset) => {
                    connect_or_fall_back(&address, origin).await.map(boxed)
                }
                stream => stream.map(boxed).map_err(|error| DialError::Failed(format!("TLS: {error}"))),
            }
        })
    }

    fn accept(&self) -> Boxed<Incoming> {
        let (listener, tls, is_optional) =
            (Arc::clone(&self.listener), self.tls.clone(), self.is_tls_optional);
        Box::pin(async move {
            let (socket, from) = loop {
                match listener.accept().await {
                    Ok(accepted) => break accepted,
                    Err(error) => tracing::warn!(%error, "cannot accept a connection from another node"),
                }
                tokio::time::sleep(PAUSE).await;
            };
            let stream = Box::pin(async move {
                let Some(tls) = tls else { return Ok(boxed(socket)) };
                if is_optional && !begins_with_tls(&socket).await {
                    return Ok(boxed(socket));
                }
                tls.accept(socket).await.map(boxed).map_err(|error| format!("TLS: {error}"))
            });
            Incoming { from: from.to_string(), stream }
        })
    }

    fn note_origin(&self, address: &str, origin: &str) {
        self.origins.note(address, origin, Instant::now());
    }
}

async fn begins_with_tls(socket: &TcpStream) -> bool {
    const HANDSHAKE_RECORD: u8 = 22;
    let mut first = [0];
    socket.peek(&mut first).await.is_ok() && first == [HANDSHAKE_RECORD]
}

fn boxed(stream: impl Stream + 'static) -> Box<dyn Stream> {
    Box::new(stream)
}

/// Connects by name, and falls back to the address that the peer has recently connected from. DNS caches keep the old
/// address of a pod for up to 30 s. Only the name's outcome counts as an error, because the origin may be a proxy.
async fn connect_or_fall_back(address: &str, origin: Option<SocketAddr>) -> Result<TcpStream, DialError> {
    let mut by_name = std::pin::pin!(connect(address));
    let Some(origin) = origin else { return by_name.await };
    match tokio::time::timeout(FALL_BACK_AFTER, &mut by_name).await {
        Ok(Ok(socket)) => Ok(socket),
        Ok(Err(error)) => {
            let by_origin = tokio::time::timeout(FALL_BACK_AFTER, connect(origin)).await;
            by_origin.ok().and_then(Result::ok).ok_or(error)
        }
        Err(_) => tokio::select! {
            result = by_name => result,
            Ok(socket) = connect(origin) => Ok(socket),
        },
    }
}

/// Tries each address of the host. A refusal is taken for the peer's end, so it counts only if all refuse.
async fn connect(address: impl ToSocketAddrs) -> Result<TcpStream, DialError> {
    let failed = |error: io::Error| DialError::Failed(error.to_string());
    let mut outcome = DialError::Refused;
    for address in lookup_host(address).await.map_err(failed)? {
        match TcpStream::connect(address).await {
            // If nobody listens on a port of this machine, a socket may get that very port and reach itself.
            Ok(socket) if socket.local_addr().is_ok_and(|own| own == address) => {}
            Ok(socket) => return socket.set_nodelay(true).map(|()| socket).map_err(failed),
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {}
            Err(error) => outcome = failed(error),
        }
    }
    Err(outcome)
}
