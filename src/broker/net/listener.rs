//! Opens listening sockets. One socket accepts both IPv4 and IPv6 where the machine has both.

use socket2::{Domain, Protocol, Socket, TcpKeepalive, Type};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;
use tokio::net::TcpListener;

/// The number of connections that may wait to be accepted.
const BACKLOG: i32 = 4096;
/// Load balancers forget a connection after a few idle minutes, and Linux's first probe would come after two hours.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(60))
    .with_interval(Duration::from_secs(15))
    .with_retries(8);

/// The payload of a jumbo frame, in bytes.
#[cfg(target_os = "linux")]
const MAX_SEGMENT: u32 = 8960;

/// Listens on `address`; port 0 picks a free one. The IPv6 wildcard address also accepts IPv4 clients. On a
/// machine without IPv6, the IPv4 wildcard takes its place.
///
/// Errors contain the address.
pub fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let named =
        |error: io::Error| io::Error::new(error.kind(), format!("cannot listen on {address}: {error}"));
    match open(address) {
        Err(error) if address.is_ipv6() && address.ip().is_unspecified() && lacks_ipv6(&error) => {
            open((Ipv4Addr::UNSPECIFIED, address.port()).into()).map_err(named)
        }
        other => other.map_err(named),
    }
}

fn lacks_ipv6(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::Unsupported | io::ErrorKind::AddrNotAvailable)
        || error.raw_os_error() == Some(rustix::io::Errno::AFNOSUPPORT.raw_os_error())
}

fn open(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    // A restart must not wait for the last run's connections to time out.
    socket.set_reuse_address(true)?;
    if address.is_ipv6() {
        socket.set_only_v6(!address.ip().is_unspecified())?;
    }
    // Accepted sockets inherit this option, so a small frame never waits for a full segment.
    socket.set_tcp_nodelay(true)?;
    // With keep-alive, a client whose machine has vanished does not keep its exclusive queues for ever, even
    // if it wants no heartbeats.
    socket.set_tcp_keepalive(&KEEPALIVE)?;
    // A socket with the smallest receive buffer would drop every segment of the loopback interface, and stall.
    #[cfg(target_os = "linux")]
    socket.set_tcp_mss(MAX_SEGMENT)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use socket2::SockRef;
    use tokio::net::TcpStream;

    #[tokio::test]
    async fn the_ipv6_wildcard_takes_ipv4_too_without_delay() {
        let listener = listen("[::]:0".parse().unwrap()).unwrap();
        let port = listener.local_addr().unwrap().port();
        let client = TcpStream::connect((Ipv4Addr::LOCALHOST, port));
        let (client, accepted) = tokio::join!(client, listener.accept());
        client.unwrap();
        let accepted = accepted.unwrap().0;
        assert!(accepted.nodelay().unwrap() && SockRef::from(&accepted).keepalive().unwrap());
        assert_eq!(SockRef::from(&accepted).tcp_keepalive_time().unwrap(), Duration::from_secs(60));
    }

    #[tokio::test]
    async fn a_taken_port_is_named() {
        let first = listen("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = first.local_addr().unwrap();
        let error = listen(address).unwrap_err();
        assert!(error.to_string().contains(&address.to_string()), "{error}");
    }
}
