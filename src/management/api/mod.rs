//! `/api`, with the paths and the JSON of RabbitMQ's management API. The overview is here, and each kind of
//! object has a file.
//!
//! - `changes`: carries out all changes.
//! - `fields`: reads the body of a request, within bounds.
//! - `pages`: pages, order, columns and samples, as a request asks for them.

pub(crate) mod bindings;
pub(crate) mod branches;
pub(crate) mod changes;
pub(crate) mod connections;
pub(crate) mod exchanges;
pub(crate) mod fields;
pub(crate) mod nodes;
pub(crate) mod owners;
pub(crate) mod pages;
pub(crate) mod policies;
pub(crate) mod queues;
pub(crate) mod restrictions;
pub(crate) mod users;
pub(crate) mod vhosts;

pub(crate) use changes::{administer, subject};
pub(crate) use fields::{BODY_BYTES, Fields, kind_of};

use crate::AppState;
use crate::access::Visible;
use crate::answers::{Answer, Fault};
use crate::cluster::refresh_figures;
use crate::lists::object::Object;
use crate::lists::rates::{Figures, Kind, named};
use crate::parameters::global::cluster_name;
use axum::extract::Request;
use axum::extract::{Query, State};
use axum::http::{Method, Uri};
use axum::middleware::Next;
use fairlead_amqp_0_9_1::translate::EXCHANGE_TYPES;
use fairlead_engine::counters::Counter;
use fairlead_engine::report::Overview;
use fairlead_engine::samples::RETENTION;
use pages::Paging;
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

/// Lists federation links or shovels. There are none, but Telegraf and the Java client fail without these lists.
pub(crate) async fn empty_list(_: Visible, Query(paging): Query<Paging>) -> Answer {
    paging.list::<()>(&[], |()| "", |(), _| {})
}

/// Shows the broker's version, and the totals of the virtual hosts that the caller may see.
pub(crate) async fn overview(
    State(state): State<AppState>,
    visible: Visible,
    Query(paging): Query<Paging>,
) -> Answer {
    refresh_figures(&state).await;
    if !state.source.vhosts().iter().all(|vhost| visible.includes(vhost)) {
        return partial_overview(&state, &visible, &paging);
    }
    let (overview, histories) = (state.source.overview(), state.samples.broker());
    let lengths =
        Figures::new([overview.messages_ready, overview.messages_unacknowledged], &histories.lengths);
    let counts = std::array::from_fn(|place| overview.count(Counter::ALL[place]));
    let counts = Figures::new(counts, &histories.counters);
    paging.one(|object| {
        object.members(&summary(&state, &overview));
        object.object("queue_totals", |totals| lengths.put_lengths(totals));
        object.object("message_stats", |stats| put_message_stats(stats, &counts));
        object.object("churn_rates", |churn| put_churn(churn, &counts));
    })
}

/// The overview for a user who may not see all virtual hosts.
fn partial_overview(state: &AppState, visible: &Visible, paging: &Paging) -> Answer {
    let queues = visible.of(state.source.queues(), |queue| &queue.vhost);
    let overview = Overview {
        connections: visible.of_user(state.source.connections(), |it| (&it.vhost, &it.user)).len() as u64,
        channels: visible.of_user(state.source.channels(), |it| (&it.vhost, &it.user)).len() as u64,
        exchanges: visible.of(state.source.exchanges(), |it| &it.vhost).len() as u64,
        consumers: queues.iter().map(|queue| queue.consumers).sum(),
        queues: queues.len() as u64,
        ..state.source.overview()
    };
    let hosts = visible.of(state.source.vhosts(), |vhost| vhost);
    let histories: Vec<_> = hosts.iter().map(|vhost| state.samples.host(vhost).messages).collect();
    let mut figures = Figures::sum_of(&histories);
    figures
        .set_lengths(queues.iter().map(|it| it.ready).sum(), queues.iter().map(|it| it.unacknowledged).sum());
    paging.one(|object| {
        object.members(&summary(state, &overview));
        object.object("queue_totals", |totals| figures.put_lengths(totals));
        object.object("message_stats", |stats| figures.put_counts(stats));
        object.object("churn_rates", |_| {});
    })
}

/// Middleware that refuses a dry run of any change but an import. The change would be made for real.
pub(crate) async fn refuse_dry_run(request: Request, next: Next) -> Answer {
    let Query(parameters) = Query::<Vec<(String, String)>>::try_from_uri(request.uri()).unwrap_or_default();
    let is_asked =
        parameters.iter().any(|(name, value)| ["dry_run", "dry-run"].contains(&&**name) && value != "false");
    if is_asked && !request.method().is_safe() && !request.uri().path().starts_with("/api/definitions") {
        return Err(Fault::Address(
            "dry_run is only supported for an import of definitions; nothing was changed".to_owned(),
        ));
    }
    Ok(next.run(request).await)
}

/// The part of the overview that has no rates.
fn summary(state: &AppState, overview: &Overview) -> Value {
    let journal = state.source.journal();
    let ages = RETENTION.map(|(age, _)| age);
    json!({
        "product_name": "Fairlead",
        "product_version": env!("CARGO_PKG_VERSION"),
        "rabbitmq_version": RABBITMQ_VERSION,
        "management_version": RABBITMQ_VERSION,
        "node": &*state.options.node,
        "listeners": nodes::listeners(state),
        "contexts": [],
        "cluster_name": cluster_name(state),
        "exchange_types": EXCHANGE_TYPES.map(|(name, _)| json!({ "name": name, "enabled": true })),
        "rates_mode": "basic",
        "sample_retention_policies": { "global": ages, "basic": ages, "detailed": [] },
        // Clients cannot read an overview without these three.
        "erlang_version": "",
        "erlang_full_version": "",
        "statistics_db_event_queue": 0,
        "uptime": overview.uptime_seconds * 1000,
        "object_totals": {
            "connections": overview.connections,
            "channels": overview.channels,
            "consumers": overview.consumers,
            "queues": overview.queues,
            "exchanges": overview.exchanges,
        },
        "mem_used": overview.memory_used,
        "mem_limit": overview.memory_limit,
        "mem_alarm": overview.memory_alarm,
        "disk_free": journal.as_ref().map(|journal| journal.free_bytes),
        "disk_free_limit": journal.as_ref().map(|journal| journal.free_mark),
        "disk_free_alarm": overview.disk_alarm,
    })
}

type Counts<'a> = Figures<'a, { Counter::ALL.len() }>;

fn put_message_stats(stats: &mut Object<'_>, counts: &Counts<'_>) {
    for (names, counter) in [
        (named!("publish"), Counter::Published),
        (named!("confirm"), Counter::Confirmed),
        (named!("return_unroutable"), Counter::UnroutableReturned),
        (named!("drop_unroutable"), Counter::UnroutableDropped),
        (named!("deliver"), Counter::Delivered),
        (named!("deliver_no_ack"), Counter::DeliveredSettled),
        (named!("get"), Counter::Got),
        (named!("get_empty"), Counter::GotEmpty),
        (named!("redeliver"), Counter::Redelivered),
        (named!("ack"), Counter::Acknowledged),
    ] {
        counts.put(stats, Kind::Messages, names, &[counter as usize]);
    }
    let deliveries = [Counter::Delivered, Counter::DeliveredSettled, Counter::Got].map(|it| it as usize);
    counts.put(stats, Kind::Messages, named!("deliver_get"), &deliveries);
}

fn put_churn(churn: &mut Object<'_>, counts: &Counts<'_>) {
    for (names, counter) in [
        (named!("connection_created"), Counter::ConnectionsOpened),
        (named!("connection_closed"), Counter::ConnectionsClosed),
        (named!("channel_created"), Counter::SessionsOpened),
        (named!("channel_closed"), Counter::SessionsClosed),
        (named!("queue_created"), Counter::QueuesCreated),
        (named!("queue_deleted"), Counter::QueuesDeleted),
    ] {
        counts.put(churn, Kind::Node, names, &[counter as usize]);
    }
}
