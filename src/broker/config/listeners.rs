//! The ports without TLS, and what they accept.

use super::access;
use crate::config::yaml::section::Section;
use crate::config::yaml::values::{address, boolean, choice};
use fairlead_management::{Protocol, WebSocketClients};
use std::net::SocketAddr;

const PROTOCOLS: [(&str, Protocol); 3] =
    [("amqp", Protocol::Amqp), ("mqtt", Protocol::Mqtt), ("stomp", Protocol::Stomp)];

/// The addresses to listen on. Port 0 picks a free one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listeners {
    /// The address for AMQP.
    pub amqp: SocketAddr,
    /// The address for metrics, health and management.
    pub http: SocketAddr,
    /// The address for MQTT alone.
    pub mqtt: Option<SocketAddr>,
    /// The address for STOMP alone.
    pub stomp: Option<SocketAddr>,
    /// The address for MQTT over WebSocket alone.
    pub mqtt_websocket: Option<SocketAddr>,
    /// The address for STOMP over WebSocket alone.
    pub stomp_websocket: Option<SocketAddr>,
    /// The protocols of the AMQP ports, and of WebSockets on the HTTP ports.
    pub protocols: Vec<Protocol>,
    /// Whether the connections of clients begin with a PROXY protocol header.
    pub proxy_protocol: bool,
    /// Whether a connection may busy-poll for its client's reply.
    pub busy_poll: bool,
    /// Which clients may open a WebSocket on the HTTP ports.
    pub websocket: WebSocketClients,
    /// The origins of the web pages that may open a WebSocket.
    pub websocket_origins: Vec<String>,
    /// The product name for AMQP 0-9-1 clients.
    pub product: Product,
}

/// The product name that AMQP 0-9-1 clients see. Some behave differently for each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Product {
    /// `RabbitMQ`, the broker that Fairlead is compatible with.
    #[default]
    RabbitMq,
    /// `Fairlead`, the broker's own name.
    Fairlead,
}

const PRODUCTS: [(&str, Product); 2] = [("RabbitMQ", Product::RabbitMq), ("Fairlead", Product::Fairlead)];

impl Listeners {
    /// The keys and addresses of the ports that are configured.
    pub fn open(&self) -> impl Iterator<Item = (&'static str, SocketAddr)> {
        let all = [
            ("amqp", Some(self.amqp)),
            ("http", Some(self.http)),
            ("mqtt", self.mqtt),
            ("stomp", self.stomp),
            ("mqtt_websocket", self.mqtt_websocket),
            ("stomp_websocket", self.stomp_websocket),
        ];
        all.into_iter().filter_map(|(key, address)| Some((key, address?)))
    }

    /// Whether a port accepts WebSockets from clients that are not local.
    pub fn accepts_any_websocket(&self) -> bool {
        self.websocket == WebSocketClients::All || self.mqtt_websocket.or(self.stomp_websocket).is_some()
    }

    pub(super) fn read(section: &Section) -> Listeners {
        let any = || SocketAddr::from(([0, 0, 0, 0], 0));
        let listeners = Listeners {
            amqp: section.optional("amqp", address).unwrap_or_else(any),
            http: section.optional("http", address).unwrap_or_else(any),
            mqtt: optional_address(section, "mqtt"),
            stomp: optional_address(section, "stomp"),
            mqtt_websocket: optional_address(section, "mqtt_websocket"),
            stomp_websocket: optional_address(section, "stomp_websocket"),
            protocols: section.values("protocols", choice(&PROTOCOLS)),
            websocket: section.required("websocket", choice(&access::WEBSOCKET_CLIENTS)),
            websocket_origins: section.values("websocket_origins", access::origin),
            busy_poll: section.required("busy_poll", boolean),
            proxy_protocol: section.required("proxy_protocol", boolean),
            product: section.required("product", choice(&PRODUCTS)),
        };
        if listeners.protocols.is_empty() {
            section.fault("protocols", "an empty list, expected one or more of amqp, mqtt and stomp");
        }
        let open: Vec<_> = listeners.open().collect();
        for (index, &(key, address)) in open.iter().enumerate() {
            if let Some((other_key, other)) =
                open[index + 1..].iter().find(|(_, other)| overlap(address, *other))
            {
                let text = format!(
                    "{key} ({address}) conflicts with {other_key} ({other}), expected different addresses or ports"
                );
                section.conflict([key, other_key], text);
            }
        }
        listeners
    }
}

/// Whether two listeners would use the same address. "[::]" stands for all addresses, and "0.0.0.0" for those
/// of IPv4.
pub(super) fn overlap(one: SocketAddr, other: SocketAddr) -> bool {
    let takes = |one: SocketAddr, other: SocketAddr| {
        one.ip() == other.ip() || (one.ip().is_unspecified() && (one.is_ipv6() || other.is_ipv4()))
    };
    one.port() != 0 && one.port() == other.port() && (takes(one, other) || takes(other, one))
}

/// Reads an address whose default is empty, which means no listener.
pub(super) fn optional_address(section: &Section, key: &'static str) -> Option<SocketAddr> {
    section.has_text(key).then(|| section.optional(key, address)).flatten()
}
