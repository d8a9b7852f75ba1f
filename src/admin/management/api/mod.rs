//! The handlers under `/api`, which uses the paths and JSON of RabbitMQ's management API. This file has the overview, and
//! each kind of object has its own module.
//!
//! - `changes`: executes and logs commands.
//! - `fields`: parses and validates request bodies within memory limits.
//! - `pages`: paging, sorting, columns and samples.

pub(crate) mod bindings;
pub(crate) mod branches;
pub(crate) mod changes;
pub(crate) mod connections;
pub(crate) mod exchanges;
pub(crate) mod fair_keys;
pub(crate) mod fields;
pub(crate) mod nodes;
pub(crate) mod offsets;
pub(crate) mod owners;
pub(crate) mod pages;
pub(crate) mod policies;
pub(crate) mod queues;
pub(crate) mod restrictions;
pub(crate) mod users;
pub(crate) mod vhosts;

pub(crate) use changes::{administer_logged, subject};
pub(crate) use fields::{BODY_BYTES, Fields, kind_of};

use crate::AppState;
use crate::access::Visible;
use crate::answers::{Answer, Fault};
use crate::cluster::refresh_figures;
use crate::lists::queue_selection::indexes;
use crate::lists::rates::{Figures, Kind};
use crate::model::broker::{self, ExchangeType, ObjectTotals, Retention};
use crate::model::statistics::{Churn, MessageStats, QueueTotals};
use crate::parameters::global::cluster_name;
use axum::extract::State;
use axum::http::{Method, Uri};
use fairlead_amqp_0_9_1::translate::exchange_type_names;
use fairlead_engine::counters::Counter;
use fairlead_engine::report::Overview;
use fairlead_engine::samples::RETENTION;
use pages::{One, Paging};

pub use fairlead_api::RABBITMQ_VERSION;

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

/// Shows the broker's version, and the totals of the virtual hosts that the caller may see.
pub(crate) async fn overview(
    State(state): State<AppState>,
    visible: Visible,
    paging: Paging,
) -> Answer<One<broker::Overview>> {
    refresh_figures(&state).await;
    if !state.source.vhosts().iter().all(|vhost| visible.includes(vhost)) {
        return partial_overview(&state, &visible, &paging);
    }
    let (overview, histories) = (state.source.overview(), state.samples.broker());
    paging.one(|sampling| {
        let lengths = Figures::new(sampling, overview.backlog, &histories.lengths).lengths();
        let counts = std::array::from_fn(|index| overview.count(Counter::ALL[index]));
        let counts = Figures::new(sampling, counts, &histories.counters);
        build_overview(&state, &overview, lengths, message_stats(&counts), churn(&counts))
    })
}

/// The overview for a user who may not see all virtual hosts.
fn partial_overview(state: &AppState, visible: &Visible, paging: &Paging) -> Answer<One<broker::Overview>> {
    let indexes = indexes(state, visible);
    let queues: Vec<_> = indexes.iter().flat_map(|index| index.queues()).collect();
    let overview = Overview {
        connections: visible.of_user(state.source.connections(), |it| (&it.vhost, &it.user)).len() as u64,
        channels: visible.of_user(state.source.channels(), |it| (&it.vhost, &it.user)).len() as u64,
        exchanges: visible.of(state.source.exchanges(), |it| &it.vhost).len() as u64,
        consumers: queues.iter().map(|queue| queue.consumers()).sum(),
        queues: queues.len() as u64,
        ..state.source.overview()
    };
    let hosts = visible.of(state.source.vhosts(), |vhost| vhost);
    let (messages, lengths): (Vec<_>, Vec<_>) =
        hosts.iter().map(|vhost| state.samples.host(vhost)).map(|it| (it.messages, it.queues)).unzip();
    let backlogs = || queues.iter().filter(|it| it.has_backlog());
    paging.one(|sampling| {
        let mut lengths = Figures::sum_of(sampling, &lengths);
        lengths.set_lengths(
            backlogs().map(|it| it.ready()).sum(),
            backlogs().map(|it| it.unacknowledged()).sum(),
        );
        let message_stats = Figures::sum_of(sampling, &messages).message_stats();
        build_overview(state, &overview, lengths.lengths(), message_stats, Churn::default())
    })
}

fn build_overview(
    state: &AppState,
    overview: &Overview,
    queue_totals: QueueTotals,
    message_stats: MessageStats,
    churn_rates: Churn,
) -> broker::Overview {
    let journal = state.source.journal();
    let ages = RETENTION.map(|(age, _)| age);
    broker::Overview {
        product_name: "Fairlead",
        product_version: env!("CARGO_PKG_VERSION"),
        rabbitmq_version: RABBITMQ_VERSION,
        management_version: RABBITMQ_VERSION,
        node: state.options.node.clone(),
        findings_pending_seconds: state.findings.current().pending_seconds,
        listeners: nodes::listeners(state),
        contexts: Vec::new(),
        cluster_name: cluster_name(state),
        exchange_types: exchange_type_names().map(|name| ExchangeType { name, enabled: true }).into(),
        rates_mode: "basic",
        sample_retention_policies: Retention {
            global: ages.into(),
            basic: ages.into(),
            detailed: Vec::new(),
        },
        // Clients cannot read an overview without these three.
        erlang_version: "",
        erlang_full_version: "",
        statistics_db_event_queue: 0,
        uptime: overview.uptime_seconds * 1000,
        object_totals: ObjectTotals {
            connections: overview.connections,
            channels: overview.channels,
            consumers: overview.consumers,
            queues: overview.queues,
            exchanges: overview.exchanges,
        },
        mem_used: overview.memory_used,
        mem_limit: overview.memory_limit,
        mem_alarm: overview.memory_alarm,
        disk_free: journal.as_ref().map(|journal| journal.free_bytes),
        disk_free_limit: journal.as_ref().map(|journal| journal.free_mark),
        disk_free_alarm: overview.disk_alarm,
        queue_totals,
        message_stats,
        churn_rates,
    }
}

type Counts<'a> = Figures<'a, { Counter::ALL.len() }>;

fn message_stats(counts: &Counts<'_>) -> MessageStats {
    let get = |counter: Counter| counts.optional(Kind::Messages, &[counter as usize]);
    let mut stats = MessageStats::default();
    (stats.publish, stats.publish_details) = get(Counter::Published);
    (stats.confirm, stats.confirm_details) = get(Counter::Confirmed);
    (stats.return_unroutable, stats.return_unroutable_details) = get(Counter::UnroutableReturned);
    (stats.drop_unroutable, stats.drop_unroutable_details) = get(Counter::UnroutableDropped);
    (stats.deliver, stats.deliver_details) = get(Counter::Delivered);
    (stats.deliver_no_ack, stats.deliver_no_ack_details) = get(Counter::DeliveredSettled);
    (stats.get, stats.get_details) = get(Counter::Got);
    (stats.get_empty, stats.get_empty_details) = get(Counter::GotEmpty);
    (stats.redeliver, stats.redeliver_details) = get(Counter::Redelivered);
    (stats.ack, stats.ack_details) = get(Counter::Acknowledged);
    let deliveries = [Counter::Delivered, Counter::DeliveredSettled, Counter::Got].map(|it| it as usize);
    (stats.deliver_get, stats.deliver_get_details) = counts.optional(Kind::Messages, &deliveries);
    stats
}

fn churn(counts: &Counts<'_>) -> Churn {
    let get = |counter: Counter| counts.optional(Kind::Node, &[counter as usize]);
    let mut churn = Churn::default();
    (churn.connection_created, churn.connection_created_details) = get(Counter::ConnectionsOpened);
    (churn.connection_closed, churn.connection_closed_details) = get(Counter::ConnectionsClosed);
    (churn.channel_created, churn.channel_created_details) = get(Counter::SessionsOpened);
    (churn.channel_closed, churn.channel_closed_details) = get(Counter::SessionsClosed);
    (churn.queue_created, churn.queue_created_details) = get(Counter::QueuesCreated);
    (churn.queue_deleted, churn.queue_deleted_details) = get(Counter::QueuesDeleted);
    churn
}
