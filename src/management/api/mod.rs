//! `/api`, with the paths and the JSON of RabbitMQ's management API. The overview is here, and each kind of
//! object has a file.
//!
//! - `changes`: carries out all changes.
//! - `fields`: reads the body of a request.
//! - `pages`: lists in pages, filtered by name.
//! - `properties_key`: the last segment of a binding's address.

pub(crate) mod bindings;
pub(crate) mod branches;
mod changes;
pub(crate) mod connections;
pub(crate) mod exchanges;
mod fields;
pub(crate) mod nodes;
pub(crate) mod pages;
pub(crate) mod policies;
pub(crate) mod properties_key;
pub(crate) mod queues;
pub(crate) mod restrictions;
pub(crate) mod users;
pub(crate) mod vhosts;

pub(crate) use changes::{administer, subject};
pub(crate) use fields::{Fields, read_body};

use crate::AppState;
use crate::answers::Fault;
use axum::Json;
use axum::extract::State;
use axum::http::{Method, Uri};
use fairlead_engine::counters::Counter;
use fairlead_engine::report::Overview;
use serde_json::{Value, json};

/// The RabbitMQ version that this API and the broker's AMQP 0-9-1 are compatible with. Clients ask for it.
pub const RABBITMQ_VERSION: &str = "3.13.7";

/// Answers a request whose path does not exist.
pub(crate) async fn not_found(uri: Uri) -> Fault {
    Fault::NoAddress(uri.path().to_owned())
}

/// Answers a request whose path exists, but not for this method.
pub(crate) async fn no_method(method: Method) -> Fault {
    Fault::NoMethod(method)
}

/// Returns an error if this virtual host does not exist.
pub(crate) fn check_vhost(state: &AppState, vhost: &str) -> Result<(), Fault> {
    let exists = state.source.vhosts().iter().any(|name| **name == *vhost);
    if exists { Ok(()) } else { Err(Fault::NoVirtualHost(vhost.to_owned())) }
}

/// Shows the broker's version and totals.
pub(crate) async fn overview(State(state): State<AppState>) -> Json<Value> {
    let overview = state.source.overview();
    let journal = state.source.journal();
    Json(json!({
        "product_name": "Fairlead",
        "product_version": env!("CARGO_PKG_VERSION"),
        "rabbitmq_version": RABBITMQ_VERSION,
        "management_version": RABBITMQ_VERSION,
        "node": &*state.options.node,
        "listeners": nodes::listeners(&state),
        "uptime": overview.uptime_seconds * 1000,
        "object_totals": {
            "connections": overview.connections,
            "channels": overview.channels,
            "consumers": overview.consumers,
            "queues": overview.queues,
            "exchanges": overview.exchanges,
        },
        "queue_totals": {
            "messages": overview.messages_ready + overview.messages_unacknowledged,
            "messages_ready": overview.messages_ready,
            "messages_unacknowledged": overview.messages_unacknowledged,
        },
        "message_stats": message_stats(&overview),
        "mem_used": overview.memory_used,
        "mem_limit": overview.memory_limit,
        "mem_alarm": overview.memory_alarm,
        "disk_free": journal.as_ref().map(|journal| journal.free_bytes),
        "disk_free_limit": journal.as_ref().map(|journal| journal.free_mark),
        "disk_free_alarm": overview.disk_alarm,
    }))
}

fn message_stats(overview: &Overview) -> Value {
    let count = |wanted| overview.counters.iter().find(|(c, _)| *c == wanted).map_or(0, |(_, count)| *count);
    let delivered: u64 =
        [Counter::Delivered, Counter::DeliveredSettled, Counter::Got].into_iter().map(count).sum();
    json!({
        "publish": count(Counter::Published),
        "confirm": count(Counter::Confirmed),
        "return_unroutable": count(Counter::UnroutableReturned),
        "drop_unroutable": count(Counter::UnroutableDropped),
        "deliver": count(Counter::Delivered),
        "deliver_no_ack": count(Counter::DeliveredSettled),
        "get": count(Counter::Got),
        "deliver_get": delivered,
        "redeliver": count(Counter::Redelivered),
        "ack": count(Counter::Acknowledged),
    })
}
