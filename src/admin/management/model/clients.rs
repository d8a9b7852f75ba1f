//! Connections, channels and consumers.

use super::Table;
use super::statistics::LazyDetails;
use crate::cluster::clients::OnNode;
use crate::lists::rates::{Figures, Kind};
use crate::to_json;
use fairlead_engine::report::{ChannelReport, ConnectionReport, ConsumerReport, PublisherReport};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;
use std::borrow::Cow;
use std::sync::Arc;

/// An AMQP connection.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Connection {
    name: String,
    node: Arc<str>,
    #[serde(rename = "type")]
    kind: &'static str,
    vhost: String,
    user: String,
    protocol: Cow<'static, str>,
    state: Cow<'static, str>,
    ssl: bool,
    auth_mechanism: Cow<'static, str>,
    host: String,
    port: u16,
    peer_host: String,
    peer_port: u16,
    /// Milliseconds since 1970.
    connected_at: u64,
    frame_max: u32,
    /// The heartbeat interval, in seconds.
    timeout: u16,
    channels: u64,
    /// The client property `connection_name`, or null.
    user_provided_name: Value,
    /// The container id of an AMQP 1.0 client.
    #[serde(skip_serializing_if = "Option::is_none")]
    container_id: Option<String>,
    client_properties: Table,
    recv_oct: u64,
    recv_oct_details: LazyDetails,
    send_oct: u64,
    send_oct_details: LazyDetails,
}

impl Connection {
    /// `bytes` has the numbers of received and sent bytes.
    pub(crate) fn new(report: &ConnectionReport, node: &Arc<str>, bytes: &Figures<'_, 2>) -> Connection {
        let (recv_oct, recv_oct_details) = bytes.get(Kind::Data, &[0]);
        let (send_oct, send_oct_details) = bytes.get(Kind::Data, &[1]);
        let named = report.client_properties.iter().find(|(name, _)| name == "connection_name");
        let container = report.client_properties.iter().rfind(|(name, _)| name == "container_id");
        Connection {
            name: report.name.clone(),
            node: Arc::clone(node),
            kind: "network",
            vhost: report.vhost.clone(),
            user: report.user.clone(),
            protocol: report.protocol.clone(),
            state: report.state.clone(),
            ssl: report.encrypted,
            auth_mechanism: report.mechanism.clone(),
            host: report.local.ip().to_string(),
            port: report.local.port(),
            peer_host: report.peer.ip().to_string(),
            peer_port: report.peer.port(),
            connected_at: report.connected_at,
            frame_max: report.frame_max,
            timeout: report.heartbeat,
            channels: report.channels,
            user_provided_name: named.map_or(Value::Null, |(_, name)| to_json::value(name)),
            container_id: container.and_then(|(_, id)| id.as_text()).map(str::to_owned),
            client_properties: to_json::map(&report.client_properties),
            recv_oct,
            recv_oct_details,
            send_oct,
            send_oct_details,
        }
    }
}

/// The connection or channel that an object belongs to.
#[derive(Default, Serialize, JsonSchema)]
pub(crate) struct Owner {
    pub(crate) name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) number: Option<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) connection_name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) node: Option<Arc<str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) user: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) peer_host: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) peer_port: Option<u16>,
}

/// The name of a channel or session.
pub(crate) fn channel_name(connection: &str, number: u16) -> String {
    format!("{connection} ({number})")
}

/// An AMQP 0-9-1 channel or an AMQP 0-10 session.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Channel {
    name: String,
    number: u16,
    session_name: String,
    connection_details: Owner,
    node: Arc<str>,
    vhost: String,
    user: String,
    state: &'static str,
    consumer_count: u64,
    messages_unacknowledged: u64,
    messages_unconfirmed: u64,
    prefetch_count: u32,
    global_prefetch_count: u32,
    confirm: bool,
    transactional: bool,
    /// Not included in lists.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) consumer_details: Option<Vec<Consumer>>,
}

impl Channel {
    pub(crate) fn new(
        report: &OnNode<ChannelReport>,
        consumers: Option<&[OnNode<ConsumerReport>]>,
    ) -> Channel {
        let node = &report.node;
        Channel {
            name: channel_name(&report.connection, report.number),
            number: report.number,
            session_name: report.name.clone(),
            connection_details: Owner {
                name: report.connection.clone(),
                peer_host: Some(report.peer.ip().to_string()),
                peer_port: Some(report.peer.port()),
                ..Owner::default()
            },
            node: Arc::clone(node),
            vhost: report.vhost.clone(),
            user: report.user.clone(),
            state: "running",
            consumer_count: report.consumers,
            messages_unacknowledged: report.unacknowledged,
            messages_unconfirmed: report.unconfirmed,
            prefetch_count: report.prefetch,
            global_prefetch_count: report.global_prefetch,
            confirm: report.confirm,
            transactional: report.transactional,
            consumer_details: consumers.map(|all| all.iter().map(|one| Consumer::new(one, node)).collect()),
        }
    }
}

/// A consumer of a queue.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Consumer {
    consumer_tag: String,
    queue: QueueName,
    channel_details: Owner,
    ack_required: bool,
    exclusive: bool,
    prefetch_count: u32,
    priority: i32,
    active: bool,
    activity_status: Activity,
    /// Milliseconds, or 0 if there is no timeout.
    consumer_timeout: u64,
    arguments: Table,
    /// The number of deliveries that the consumer holds.
    #[serde(skip_serializing_if = "Option::is_none")]
    messages_unacknowledged: Option<u64>,
    /// The number of deliveries that the consumer has acknowledged.
    #[serde(skip_serializing_if = "Option::is_none")]
    ack: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ack_details: Option<AckRate>,
    /// Milliseconds since 1970.
    #[schemars(extend("nullable" = true))]
    #[serde(skip_serializing_if = "Option::is_none")]
    last_ack_at: Option<Option<u64>>,
}

/// A consumer has a rate, but no samples.
#[derive(Serialize, JsonSchema)]
struct AckRate {
    /// Acknowledgements per second over the last 5 s.
    rate: f64,
}

/// A connection that has published to a queue in the last 10 minutes. It may have closed since.
#[derive(Serialize, JsonSchema)]
pub(crate) struct RecentPublisher {
    connection: String,
    user: String,
    /// The name that the client has given itself.
    client_name: Option<String>,
    /// Milliseconds since 1970. It is up to 5 s before the last publish.
    last_at: u64,
}

impl RecentPublisher {
    pub(crate) fn new(report: &PublisherReport) -> RecentPublisher {
        let PublisherReport { connection, user, client_name, last_at } = report.clone();
        RecentPublisher { connection, user, client_name, last_at }
    }
}

/// A reference to a queue.
#[derive(Serialize, JsonSchema)]
pub(crate) struct QueueName {
    vhost: Arc<str>,
    name: Arc<str>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub(crate) enum Activity {
    Up,
    Waiting,
}

impl Consumer {
    pub(crate) fn new(report: &ConsumerReport, node: &Arc<str>) -> Consumer {
        let settings = &report.settings;
        Consumer {
            consumer_tag: settings.tag.clone(),
            queue: QueueName { vhost: Arc::clone(&report.vhost), name: Arc::clone(&report.queue) },
            channel_details: Owner {
                name: channel_name(&report.connection, report.channel),
                number: Some(report.channel),
                connection_name: Some(report.connection.clone()),
                node: Some(Arc::clone(node)),
                user: Some(report.user.clone()),
                peer_host: Some(report.peer.ip().to_string()),
                peer_port: Some(report.peer.port()),
            },
            ack_required: settings.acknowledge,
            exclusive: settings.exclusive,
            prefetch_count: settings.window.unwrap_or(0),
            priority: settings.priority,
            active: report.active,
            activity_status: if report.active { Activity::Up } else { Activity::Waiting },
            consumer_timeout: report.timeout.unwrap_or(0),
            arguments: to_json::map(&settings.arguments),
            messages_unacknowledged: report.settlements.map(|it| it.unacknowledged),
            ack: report.settlements.map(|it| it.acknowledged),
            ack_details: report.settlements.map(|it| AckRate { rate: f64::from(it.per_minute) / 60.0 }),
            last_ack_at: report.settlements.map(|it| it.last_at),
        }
    }
}
