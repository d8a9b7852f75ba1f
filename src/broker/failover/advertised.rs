//! The addresses that this node advertises to clients.

use crate::config::{Cluster, host_of};
use std::net::{IpAddr, SocketAddr};

/// The AMQP ports that this node has opened.
#[derive(Clone, Copy, Debug)]
pub struct Listeners {
    /// The port without TLS.
    pub plain: SocketAddr,
    /// The port with TLS, if TLS is enabled.
    pub tls: Option<SocketAddr>,
}

/// Returns `cluster.advertise`, or else the node's host in `cluster.peers` with its AMQP ports.
pub(super) fn own_addresses(cluster: &Cluster, listeners: Listeners) -> Vec<String> {
    if !cluster.advertise.is_empty() {
        return cluster.advertise.clone();
    }
    let addresses = default_addresses(host_of(&cluster.peers[&cluster.name]), listeners);
    if addresses.is_empty() {
        tracing::info!(
            "this node is not offered to AMQP 0-10 clients for failover, because its AMQP ports are on \
             loopback or it has only an IPv6 address; set cluster.advertise to offer it"
        );
    }
    addresses
}

fn default_addresses(host: &str, listeners: Listeners) -> Vec<String> {
    let address = |(transport, listener): (&str, Option<SocketAddr>)| {
        let listener = listener?;
        Some(format!("{transport}:{}:{}", reachable_host(host, listener.ip())?, listener.port()))
    };
    [("tcp", Some(listeners.plain)), ("ssl", listeners.tls)].into_iter().filter_map(address).collect()
}

/// The host at which clients reach a listener, if they can. Clients cannot parse IPv6 addresses.
fn reachable_host(host: &str, listener: IpAddr) -> Option<String> {
    let ip = host.parse::<IpAddr>().ok();
    if listener.is_loopback() && !ip.map_or(host == "localhost", |ip| ip.is_loopback()) {
        return None;
    }
    // A name is kept even if the listener has one address, because certificates are issued for names.
    let Some(ip) = ip else { return Some(host.to_owned()) };
    let ip = if listener.is_unspecified() { ip } else { listener };
    ip.is_ipv4().then(|| ip.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_has_the_listeners_that_clients_can_reach() {
        for (host, plain, tls, expected) in [
            ("mq1", "0.0.0.0:1", Some("[::]:2"), "tcp:mq1:1,ssl:mq1:2"),
            ("mq1", "127.0.0.1:1", Some("10.0.0.1:2"), "ssl:mq1:2"),
            ("localhost", "127.0.0.1:1", None, "tcp:localhost:1"),
            ("10.0.0.1", "0.0.0.0:1", Some("10.1.0.1:2"), "tcp:10.0.0.1:1,ssl:10.1.0.1:2"),
            ("fd00::1", "[::]:1", None, ""),
        ] {
            let listeners =
                Listeners { plain: plain.parse().unwrap(), tls: tls.map(|it| it.parse().unwrap()) };
            assert_eq!(default_addresses(host, listeners).join(","), expected);
        }
    }
}
