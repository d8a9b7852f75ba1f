//! Accepts HTTP connections, gives each a slot and a time limit, and passes its requests to the router.
//!
//! - `connection_slots`: limits the number of connections.
//! - `console`: serves the files of the web console.
//! - `names`: removes the prefix from names in paths.
//! - `request_body`: limits the memory used by requests.
//! - `scrapes`: the port for metrics under RabbitMQ's names.
//! - `socket`: the Unix socket for the broker's own user.
//! - `startup`: responds to requests while the broker is starting.
//! - `unread`: limits the memory used by responses that clients have not read.
//! - `websocket`: upgrades connections for AMQP 1.0, MQTT and STOMP.

pub(crate) mod connection_slots;
mod console;
pub(crate) mod names;
pub(crate) mod request_body;
pub(crate) mod scrapes;
pub(crate) mod socket;
pub(crate) mod startup;
pub(crate) mod unread;
pub(crate) mod websocket;

use crate::access::LocalAddress;
use crate::open_files;
use crate::port::connection_slots::{AllSlots, ConnectionSlot};
use axum::extract::ConnectInfo;
use axum::http::uri::PathAndQuery;
use axum::http::{Request, Uri};
use axum::{Extension, Router};
use fairlead_engine::auth::is_local_connection;
use fairlead_kernel::session::Transport;
use fairlead_tls::{Acceptor, Stream};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, Semaphore, oneshot};
use tokio::time::timeout;

/// The number of HTTP connections at a time. One more replaces the connection that has been idle longest.
const CONNECTIONS: usize = 256;
/// At most this many replaced connections may still read their last answer.
const CLOSING_CONNECTIONS: usize = 1024;
/// How long a replaced connection may take to read its last answer.
const CLOSING_TIME: Duration = Duration::from_secs(1);
/// How long a client may take to send the head of a request, including its silence before it.
const HEADER_TIME: Duration = Duration::from_secs(30);
/// The read buffer of a connection, which no budget counts. It also limits the head of a request.
const BUFFER_BYTES: usize = 128 << 10;
/// How long a connection may last. A client that wants more connects again.
const CONNECTION_TIME: Duration = Duration::from_secs(300);
/// How long to wait after the system had no socket for a new connection.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);
/// How long a new connection waits for the descriptor of an evicted one.
const EVICTION_TIMEOUT: Duration = Duration::from_millis(250);

/// Answers requests for as long as the future is polled.
pub(crate) async fn serve(
    listener: TcpListener,
    all_slots: AllSlots,
    router: Router,
    tls: Option<Arc<Acceptor>>,
) {
    let slots = all_slots.add_port(CONNECTIONS);
    let sockets = Arc::new(Semaphore::new(CONNECTIONS + CLOSING_CONNECTIONS));
    loop {
        // The semaphore is never closed.
        let Ok(socket) = Arc::clone(&sockets).acquire_owned().await else { return };
        match listener.accept().await {
            Ok((stream, _)) if !make_room(&stream, &all_slots) => {
                tracing::debug!("HTTP connection rejected: too many open files");
            }
            Ok((stream, peer)) => {
                // A listener for IPv6 and IPv4 sees IPv4 clients as mapped IPv6 addresses.
                let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
                let Ok(local) = stream.local_addr() else { continue };
                let (router, tls) = (for_connection(router.clone(), peer, local, tls.is_some()), tls.clone());
                let (slot, mut evicted) = slots.acquire().await;
                let socket_closed = Arc::clone(&all_slots.socket_closed);
                tokio::spawn(async move {
                    let stream = return_borrowed_descriptor(stream, &socket_closed).await;
                    if let Some(stream) = shake_hands(stream, tls, &mut evicted).await {
                        answer(stream, router, slot, evicted).await;
                    }
                    drop(socket);
                    socket_closed.notify_waiters();
                });
            }
            Err(error) => {
                tracing::warn!(%error, "failed to accept an HTTP connection");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
}

/// Answers the requests of one connection that has no listener.
pub(crate) async fn serve_stream(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    router: Router,
    peer: SocketAddr,
    local: SocketAddr,
) {
    let slots = AllSlots::default().add_port(1);
    let (slot, evicted) = slots.acquire().await;
    answer(stream, for_connection(router, peer, local, false), slot, evicted).await;
}

/// Tells the handlers how their client is connected.
fn for_connection(router: Router, peer: SocketAddr, local: SocketAddr, encrypted: bool) -> Router {
    let transport = Transport { encrypted, ..Transport::plain(is_local_connection(peer, local)) };
    router
        .layer(Extension(ConnectInfo(peer)))
        .layer(Extension(LocalAddress(local)))
        .layer(Extension(transport))
}

/// Whether a new connection may keep its file descriptor. When these are short it takes the place of an idle connection, and
/// borrows from the journal's reserve until that one has closed.
fn make_room(stream: &TcpStream, all_slots: &AllSlots) -> bool {
    open_files::are_left(stream, open_files::FOR_THE_JOURNAL)
        || (open_files::are_left(stream, open_files::FOR_THE_JOURNAL * 3 / 4) && all_slots.evict_idle())
}

/// Moves a socket from the journal's reserve to the descriptor that its evicted predecessor frees. Otherwise the next
/// connection would take that descriptor, and the reserve would fill up with long-lived sockets.
async fn return_borrowed_descriptor(stream: TcpStream, socket_closed: &Notify) -> TcpStream {
    let is_low = |socket: &TcpStream| open_files::are_left(socket, open_files::FOR_THE_JOURNAL);
    if is_low(&stream) {
        return stream;
    }
    let moved = async {
        loop {
            let closed = socket_closed.notified();
            let copy = stream.as_fd().try_clone_to_owned().and_then(|fd| TcpStream::from_std(fd.into()));
            match copy.ok().filter(is_low) {
                Some(copy) => return copy,
                None => closed.await,
            }
        }
    };
    let moved = tokio::time::timeout(EVICTION_TIMEOUT, moved).await;
    moved.unwrap_or(stream)
}

/// Begins TLS if the port has it. `None` if that fails, takes too long, or the slot is given to another.
async fn shake_hands(
    stream: TcpStream,
    tls: Option<Arc<Acceptor>>,
    evicted: &mut oneshot::Receiver<()>,
) -> Option<Stream> {
    let Some(tls) = tls else { return Some(stream.into()) };
    let accepted = tokio::select! {
        accepted = timeout(HEADER_TIME, tls.accept_http(stream)) => accepted.ok()?,
        _ = evicted => return None,
    };
    accepted.inspect_err(|error| tracing::debug!(%error, "HTTPS connection rejected")).ok()
}

/// Answers the requests of one connection, until it ends or its slot is given to another.
async fn answer(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    router: Router,
    slot: ConnectionSlot,
    evicted: oneshot::Receiver<()>,
) {
    let router = TowerToHyperService::new(router);
    let service = service_fn(|mut request: Request<Incoming>| {
        let busy = slot.mark_busy();
        strip_trailing_slash(request.uri_mut());
        let answer = router.call(request);
        async move {
            let answer = answer.await;
            drop(busy);
            answer
        }
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIME)
        .max_buf_size(BUFFER_BYTES)
        .serve_connection(TokioIo::new(stream), service)
        .with_upgrades();
    let mut connection = pin!(connection);
    tokio::select! {
        // The client went away or was too slow, so there is nobody to answer.
        _ = timeout(CONNECTION_TIME, connection.as_mut()) => return,
        _ = evicted => connection.as_mut().graceful_shutdown(),
    }
    let _ = timeout(CLOSING_TIME, connection).await;
}

/// Treats `/api/queues/` as `/api/queues`. Flower even asks for `/api/queues//`.
fn strip_trailing_slash(uri: &mut Uri) {
    let path = uri.path().trim_end_matches('/');
    if path.is_empty() || path.len() == uri.path().len() {
        return;
    }
    let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    let Ok(stripped) = PathAndQuery::try_from(format!("{path}{query}")) else { return };
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(stripped);
    if let Ok(stripped) = Uri::from_parts(parts) {
        *uri = stripped;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trailing_slash_is_stripped_and_an_encoded_one_is_a_name() {
        for (asked, found) in [
            ("/", "/"),
            ("/api/queues//", "/api/queues"),
            ("/api/queues/", "/api/queues"),
            ("/api/queues", "/api/queues"),
            ("/api/queues/%2F", "/api/queues/%2F"),
            ("/api/queues/%2F/?page=1", "/api/queues/%2F?page=1"),
            ("/api/queues?name=a/", "/api/queues?name=a/"),
            ("http://broker:15672/api/queues/", "http://broker:15672/api/queues"),
        ] {
            let mut uri: Uri = asked.parse().unwrap();
            strip_trailing_slash(&mut uri);
            assert_eq!(uri, found, "{asked}");
        }
    }
}
