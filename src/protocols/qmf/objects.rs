//! Finds the objects that consoles see, with their names, their ages and the data for their values.

use super::Agent;
use super::encode::{MapWriter, object_name};
use super::federation::{LinkObject, RouteObject};
use super::schema::{Class, SCHEMA};
use super::values;
use fairlead_engine::details::{ExchangeDetails, QueueDetails};
use fairlead_engine::report::{ChannelReport, ConnectionReport, ConsumerReport};
use fairlead_kernel::settings::{Binding, Destination};
use std::sync::Arc;

/// The key of the only broker object.
pub const BROKER: &str = "amqp-broker";

/// An object, as it was when it was looked up.
pub struct Object {
    /// The object's class.
    pub class: &'static Class,
    /// The object's key within its class.
    pub key: String,
    /// The time of creation, in nanoseconds since the Unix epoch.
    pub created: u64,
    data: ObjectData,
}

enum ObjectData {
    System,
    Memory,
    Broker,
    Vhost,
    Queue(Box<QueueDetails>),
    Exchange(ExchangeDetails),
    Binding(Binding),
    Link(Box<LinkObject>),
    Route(Box<RouteObject>),
    Connection(Box<ConnectionReport>),
    Session(Box<(ConnectionReport, ChannelReport)>),
    Subscription(Box<(ConnectionReport, ChannelReport, ConsumerReport)>),
}

/// The name of a connection for consoles: its local address, then its peer's.
pub fn address_of(local: std::net::SocketAddr, peer: std::net::SocketAddr) -> String {
    format!("qpid.{local}-{peer}")
}

/// The name of a session for consoles: its user and its name. A session without a name gets its connection
/// and its number instead.
fn session_name(connection: &ConnectionReport, session: &ChannelReport) -> String {
    match session.name.as_str() {
        "" => format!("{}:{}", address_of(connection.local, connection.peer), session.number),
        name => format!("{}@QPID.{name}", session.user),
    }
}

/// The key of a binding.
pub fn binding_key(exchange: &str, queue: &str, key: &str) -> String {
    format!("{},{},{key}", object_name("exchange", exchange), object_name("queue", queue))
}

/// The key of a virtual host.
pub fn vhost_key(vhost: &str) -> String {
    format!("{},{vhost}", object_name("broker", BROKER))
}

impl Object {
    /// The engine's name of a connection object.
    pub fn connection_name(&self) -> Option<&str> {
        match &self.data {
            ObjectData::Connection(report) => Some(&report.name),
            _ => None,
        }
    }

    /// Writes the object's values.
    pub fn write(&self, agent: &Agent, map: &mut MapWriter<'_>) {
        match &self.data {
            ObjectData::System => values::node::system(agent, map),
            ObjectData::Memory => values::node::memory(agent, map),
            ObjectData::Broker => values::node::broker(agent, map),
            ObjectData::Vhost => values::node::vhost(agent, map),
            ObjectData::Queue(look) => values::queue::queue(agent, look, map),
            ObjectData::Exchange(look) => values::queue::exchange(agent, look, map),
            ObjectData::Binding(binding) => values::queue::binding(binding, map),
            ObjectData::Link(link) => link.write(&agent.vhost, map),
            ObjectData::Route(route) => route.write(map),
            ObjectData::Connection(it) => values::client::connection(agent, it, map),
            ObjectData::Session(it) => values::client::session(agent, &it.0, (&it.1, &self.key), map),
            ObjectData::Subscription(it) => {
                let name = session_name(&it.0, &it.1);
                values::client::subscription(&name, &it.2, map);
            }
        }
    }
}

impl Agent {
    /// Returns all objects of a class, or the one with this key. Some classes never have objects in this
    /// broker.
    pub async fn objects(&self, class: &str, key: Option<&str>) -> Vec<Object> {
        let Some(class) = SCHEMA.class(class) else { return Vec::new() };
        if matches!(class.name, "connection" | "session" | "subscription") {
            self.broker.reports().connections_caught_up().await;
        }
        let since_start = |key: String, data: ObjectData| Object { class, key, created: self.started, data };
        let mut objects: Vec<Object> = match class.name {
            "system" => vec![since_start(self.system_id_text(), ObjectData::System)],
            "memory" => vec![since_start("amqp-broker".to_owned(), ObjectData::Memory)],
            "broker" => vec![since_start(BROKER.to_owned(), ObjectData::Broker)],
            "vhost" => vec![since_start(vhost_key(&self.vhost), ObjectData::Vhost)],
            "queue" => {
                let looks = self.broker.reports().queue_details(&self.vhost, key).into_iter();
                looks
                    .map(|it| since_start(it.report.name.to_string(), ObjectData::Queue(Box::new(it))))
                    .collect()
            }
            "exchange" => {
                let looks = self.broker.reports().exchange_details(&self.vhost, key).into_iter();
                looks.map(|it| since_start(it.name.to_string(), ObjectData::Exchange(it))).collect()
            }
            "binding" => {
                let bindings = self.broker.reports().queue_bindings(&self.vhost).into_iter();
                let key = |it: &Binding| match &it.destination {
                    Destination::Queue(queue) => binding_key(&it.source, queue, &it.key),
                    Destination::Exchange(exchange) => binding_key(&it.source, exchange, &it.key),
                };
                bindings.map(|it| since_start(key(&it), ObjectData::Binding(it))).collect()
            }
            "connection" => self.connections(class),
            "session" => self.sessions(class),
            "subscription" => self.subscriptions(class),
            "link" => {
                let links = self.federation.links().await.into_iter();
                links.map(|it| since_start(it.name.clone(), ObjectData::Link(Box::new(it)))).collect()
            }
            "bridge" => {
                let routes = self.federation.routes().into_iter();
                routes.map(|it| since_start(it.name.clone(), ObjectData::Route(Box::new(it)))).collect()
            }
            _ => Vec::new(),
        };
        if let Some(key) = key {
            objects.retain(|object| object.key == key);
        }
        objects
    }

    /// The object with this full name.
    pub async fn object(&self, name: &str) -> Option<Object> {
        let mut parts = name.splitn(3, ':');
        let (_, class, key) = (parts.next()?, parts.next()?, parts.next()?);
        self.objects(class, Some(key)).await.into_iter().next()
    }

    fn connections_here(&self) -> Vec<ConnectionReport> {
        let all = self.broker.reports().connections().into_iter();
        all.filter(|connection| *connection.vhost == *self.vhost).collect()
    }

    fn connections(&self, class: &'static Class) -> Vec<Object> {
        let object = |it: ConnectionReport| Object {
            class,
            key: address_of(it.local, it.peer),
            created: it.connected_at * 1_000_000,
            data: ObjectData::Connection(Box::new(it)),
        };
        self.connections_here().into_iter().map(object).collect()
    }

    /// All sessions, each with its connection.
    fn sessions_here(&self) -> Vec<(ConnectionReport, ChannelReport)> {
        let connections = self.connections_here();
        let of = |session: ChannelReport| {
            let connection = connections.iter().find(|it| it.name == session.connection)?;
            Some((connection.clone(), session))
        };
        self.broker.reports().channels().into_iter().filter_map(of).collect()
    }

    fn sessions(&self, class: &'static Class) -> Vec<Object> {
        let object = |it: (ConnectionReport, ChannelReport)| Object {
            class,
            key: session_name(&it.0, &it.1),
            created: it.0.connected_at * 1_000_000,
            data: ObjectData::Session(Box::new(it)),
        };
        self.sessions_here().into_iter().map(object).collect()
    }

    fn subscriptions(&self, class: &'static Class) -> Vec<Object> {
        let sessions = self.sessions_here();
        let of = |consumer: ConsumerReport| {
            let (connection, session) = sessions
                .iter()
                .find(|(_, it)| it.connection == consumer.connection && it.number == consumer.channel)?;
            let name = session_name(connection, session);
            let queue: &Arc<str> = &consumer.queue;
            let (session_name, queue) = (object_name("session", &name), object_name("queue", queue));
            Some(Object {
                class,
                key: format!("{session_name},{queue},{}", consumer.settings.tag),
                created: connection.connected_at * 1_000_000,
                data: ObjectData::Subscription(Box::new((connection.clone(), session.clone(), consumer))),
            })
        };
        self.broker.reports().consumers().into_iter().filter_map(of).collect()
    }
}
