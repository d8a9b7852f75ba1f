//! Connections to other nodes, over TCP or mutual TLS. The cluster layer limits their number and applies the
//! timeouts.

use crate::config::host_of;
use fairlead_cluster::{Boxed, DialError, Incoming, Stream, Transport};
use fairlead_tls::Mutual;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream, lookup_host};

/// The pause after the system has refused to accept, for want of files for example.
const PAUSE: Duration = Duration::from_millis(500);

/// The network of a real node.
pub struct Tcp {
    listener: Arc<TcpListener>,
    tls: Option<Arc<Mutual>>,
}

impl Tcp {
    /// Takes connections from a listener that has `TCP_NODELAY`.
    pub fn new(listener: TcpListener, tls: Option<Arc<Mutual>>) -> Tcp {
        Tcp { listener: Arc::new(listener), tls }
    }
}

impl Transport for Tcp {
    fn dial(&self, address: &str) -> Boxed<Result<Box<dyn Stream>, DialError>> {
        let (address, tls) = (address.to_owned(), self.tls.clone());
        Box::pin(async move {
            let socket = connect(&address).await?;
            let Some(tls) = tls else { return Ok(boxed(socket)) };
            let stream = tls.connect(host_of(&address), socket).await;
            stream.map(boxed).map_err(|error| DialError::Failed(format!("TLS: {error}")))
        })
    }

    fn accept(&self) -> Boxed<Incoming> {
        let (listener, tls) = (Arc::clone(&self.listener), self.tls.clone());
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
                tls.accept(socket).await.map(boxed).map_err(|error| format!("TLS: {error}"))
            });
            Incoming { from: from.to_string(), stream }
        })
    }
}

fn boxed(stream: impl Stream + 'static) -> Box<dyn Stream> {
    Box::new(stream)
}

/// Tries each address of the host. A refusal is taken for the peer's end, so it counts only if all refuse.
async fn connect(address: &str) -> Result<TcpStream, DialError> {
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
