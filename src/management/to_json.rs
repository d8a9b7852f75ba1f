//! Converts reports to the JSON of RabbitMQ's management API.

use crate::api::bindings::properties_key;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use fairlead_amqp_0_9_1::translate::exchange_type_of;
use fairlead_engine::administration::VirtualHostReport;
use fairlead_engine::report::{
    BindingReport, BranchReport, ChannelReport, ConnectionReport, ConsumerReport, ExchangeReport, QueueReport,
};
use fairlead_kernel::Value;
use fairlead_kernel::settings::{Argument, Destination, QueueKind};
use serde_json::{Map, Value as Json, json};

/// Converts an AMQP value. Bytes become a string, in base64 unless they are UTF-8.
pub(crate) fn value(value: &Value) -> Json {
    match value {
        Value::Void => Json::Null,
        Value::Boolean(v) => json!(v),
        Value::Float32(v) => json!(v),
        Value::Float64(v) => json!(v),
        Value::Timestamp(v) | Value::UInt64(v) => json!(v),
        Value::Decimal { scale, mantissa } => json!(f64::from(*mantissa) / 10f64.powi(i32::from(*scale))),
        Value::Text(v) => json!(v),
        Value::Bytes(v) => str::from_utf8(v).map_or_else(|_| json!(BASE64.encode(v)), |text| json!(text)),
        Value::List(items) => items.iter().map(self::value).collect(),
        Value::Map(entries) => map(entries),
        Value::Int8(_)
        | Value::UInt8(_)
        | Value::Int16(_)
        | Value::UInt16(_)
        | Value::Int32(_)
        | Value::UInt32(_)
        | Value::Int64(_) => json!(value.as_integer()),
    }
}

/// Converts named values to an object.
pub(crate) fn map(entries: &[(String, Value)]) -> Json {
    Json::Object(entries.iter().map(|(name, v)| (name.clone(), value(v))).collect())
}

fn arguments(arguments: &[Argument]) -> Json {
    Json::Object(arguments.iter().map(|a| (a.name.clone(), value(&a.value))).collect::<Map<_, _>>())
}

/// Converts a prepared branch of a distributed transaction.
pub(crate) fn branch(branch: &BranchReport) -> Json {
    json!({
        "vhost": &*branch.vhost,
        "xid": branch.xid.to_string(),
        "global_id": branch.xid.global.escape_ascii().to_string(),
        "branch_id": branch.xid.branch.escape_ascii().to_string(),
        "queues": branch.queues.iter().map(|name| &**name).collect::<Vec<_>>(),
        "bytes": branch.bytes,
    })
}

/// The name of a queue type.
pub(crate) fn queue_type(kind: QueueKind) -> &'static str {
    match kind {
        QueueKind::Classic => "classic",
        QueueKind::Quorum => "quorum",
    }
}

/// Converts the declaration of a queue. `node` is the name of its node.
pub(crate) fn queue(queue: &QueueReport, node: &str) -> Json {
    let settings = &queue.settings;
    json!({
        "name": &*queue.name,
        "vhost": &*queue.vhost,
        "node": node,
        "type": queue_type(settings.kind),
        "durable": settings.durable,
        "auto_delete": settings.auto_delete,
        "arguments": arguments(&settings.arguments),
    })
}

/// Converts an exchange.
pub(crate) fn exchange(exchange: &ExchangeReport) -> Json {
    let settings = &exchange.settings;
    json!({
        "name": &*exchange.name,
        "vhost": &*exchange.vhost,
        "type": exchange_type_of(settings.kind.name()),
        "durable": settings.durable,
        "auto_delete": settings.auto_delete,
        "internal": settings.internal,
        "arguments": arguments(&settings.arguments),
        "policy": exchange.policy.as_deref(),
    })
}

/// Converts a binding.
pub(crate) fn binding(report: &BindingReport) -> Json {
    let binding = &report.binding;
    let (destination, kind) = match &binding.destination {
        Destination::Queue(name) => (name, "queue"),
        Destination::Exchange(name) => (name, "exchange"),
    };
    json!({
        "source": binding.source,
        "vhost": &*report.vhost,
        "destination": destination,
        "destination_type": kind,
        "routing_key": binding.key,
        "arguments": map(&binding.arguments),
        "properties_key": properties_key::of(binding),
    })
}

/// Converts a virtual host.
pub(crate) fn vhost(host: &VirtualHostReport, node: &str) -> Json {
    json!({
        "name": &*host.name,
        "description": host.description,
        "tags": host.tags,
        "tracing": false,
        "metadata": { "description": host.description, "tags": host.tags },
        "default_queue_type": queue_type(host.default_queue_type),
        "protected_from_deletion": host.protected,
        "cluster_state": { node: "running" },
    })
}

/// Converts a connection.
pub(crate) fn connection(connection: &ConnectionReport, node: &str) -> Json {
    json!({
        "name": connection.name,
        "vhost": connection.vhost,
        "user": connection.user,
        "protocol": connection.protocol,
        "state": connection.state,
        "ssl": connection.encrypted,
        "auth_mechanism": connection.mechanism,
        "peer_host": connection.peer.ip().to_string(),
        "peer_port": connection.peer.port(),
        "host": connection.local.ip().to_string(),
        "port": connection.local.port(),
        "connected_at": connection.connected_at,
        "frame_max": connection.frame_max,
        "timeout": connection.heartbeat,
        "channels": connection.channels,
        "node": node,
        "type": "network",
        "user_provided_name": user_provided_name(&connection.client_properties),
        "client_properties": map(&connection.client_properties),
    })
}

/// The name that the client gave its connection, or null.
fn user_provided_name(properties: &[(String, Value)]) -> Json {
    let named = properties.iter().find(|(name, _)| name == "connection_name");
    named.map_or(Json::Null, |(_, name)| value(name))
}

/// The name of a channel or session.
pub(crate) fn channel_name(connection: &str, number: u16) -> String {
    format!("{connection} ({number})")
}

/// Converts a channel or session.
pub(crate) fn channel(channel: &ChannelReport, node: &str) -> Json {
    json!({
        "name": channel_name(&channel.connection, channel.number),
        "number": channel.number,
        "session_name": channel.name,
        "connection_details": {
            "name": channel.connection,
            "peer_host": channel.peer.ip().to_string(),
            "peer_port": channel.peer.port(),
        },
        "node": node,
        "messages_unconfirmed": channel.unconfirmed,
        "vhost": channel.vhost,
        "user": channel.user,
        "state": "running",
        "consumer_count": channel.consumers,
        "messages_unacknowledged": channel.unacknowledged,
        "prefetch_count": channel.prefetch,
        "global_prefetch_count": channel.global_prefetch,
        "confirm": channel.confirm,
        "transactional": channel.transactional,
    })
}

/// Converts a consumer.
pub(crate) fn consumer(consumer: &ConsumerReport, node: &str) -> Json {
    let settings = &consumer.settings;
    json!({
        "consumer_tag": settings.tag,
        "queue": { "name": &*consumer.queue, "vhost": &*consumer.vhost },
        "channel_details": {
            "name": channel_name(&consumer.connection, consumer.channel),
            "number": consumer.channel,
            "connection_name": consumer.connection,
            "node": node,
            "peer_host": consumer.peer.ip().to_string(),
            "peer_port": consumer.peer.port(),
            "user": consumer.user,
        },
        "ack_required": settings.acknowledge,
        "exclusive": settings.exclusive,
        "prefetch_count": settings.window.unwrap_or(0),
        "priority": settings.priority,
        "active": consumer.active,
        "activity_status": if consumer.active { "up" } else { "waiting" },
        "consumer_timeout": consumer.timeout.unwrap_or(0),
        "arguments": map(&settings.arguments),
    })
}
