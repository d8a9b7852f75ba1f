//! `/metrics`: the metrics in Prometheus text format, generated for each scrape.
//!
//! Metric names include their units. Only the queues with the most messages have their own series, up to a limit, so that
//! ten thousand reply queues do not create ten thousand series. The totals always include all queues of this node.

pub(crate) mod journal;
pub(crate) mod names;
pub(crate) mod process;
pub(crate) mod rabbitmq;
mod streams;

use crate::openapi::{Operation, Output};
use crate::{AppState, Listeners, findings, memory, mqtt};
use axum::Extension;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use fairlead_engine::counters::Counter;
use fairlead_engine::report::{Overview, QueueReport};
use fairlead_kernel::settings::Role;
use prometheus::core::Collector;
use prometheus::proto::MetricFamily;
use prometheus::{Encoder, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry, TextEncoder};
use std::fmt::Write;
use tracing::error;

/// The metrics could not be written.
#[derive(Debug, thiserror::Error)]
pub enum MetricsError {
    /// Prometheus does not accept a name or label, or two metrics have the same name.
    #[error("metrics could not be gathered: {0}")]
    Prometheus(#[from] prometheus::Error),
}

/// Answers `/metrics`.
pub(crate) async fn metrics(
    State(state): State<AppState>,
    listeners: Option<Extension<Listeners>>,
) -> Scrape {
    Scrape(scrape(&state, listeners.as_deref()))
}

fn scrape(state: &AppState, listeners: Option<&Listeners>) -> Result<Vec<u8>, MetricsError> {
    let source = &state.source;
    let mut families = source.journal().as_ref().map(journal::families).unwrap_or_default();
    families.extend(state.options.configuration.families());
    families.push(journal::counter(
        "spans_lost",
        "Spans that could not be exported to the trace collector.",
        (state.options.lost_spans)() as f64,
    ));
    let is_stopping =
        state.options.life.is_leaving() || source.not_ready().iter().any(|it| it.reason == "draining");
    families.push(journal::gauge("stopping", "1 while the broker shuts down.", is_stopping.into()));
    if let Some(cluster) = &state.options.cluster {
        families.extend(cluster.families()?);
    }
    if let Some(listeners) = listeners {
        families.extend(certificate_expiries(listeners)?);
    }
    families.extend(crate::bridges::metrics::families(&state.options.bridges.observe_here())?);
    families.extend(memory::families(state)?);
    families.extend(login_backends(state)?);
    families.extend(discards(state)?);
    families.extend(findings::metrics::families(state)?);
    let mut queues = source.queues();
    queues.retain(|queue| queue.runs_here);
    families.extend(streams::families(state, &queues)?);
    families.extend(mqtt::metrics::families(&queues)?);
    let now = state.broker.clock().now().0 / 1_000_000;
    render(&source.own_overview(), families, queues, state.options.queue_metrics, now)
}

fn discards(state: &AppState) -> Result<Vec<MetricFamily>, MetricsError> {
    let help = "Messages that ended without reaching a consumer or another queue.";
    let family = IntCounterVec::new(Opts::new("fairlead_messages_discarded_total", help), &["reason"])?;
    for (reason, messages) in state.broker.reports().discard_totals(None) {
        family.with_label_values(&[reason.name()]).inc_by(messages);
    }
    Ok(family.collect())
}

fn login_backends(state: &AppState) -> Result<Vec<MetricFamily>, MetricsError> {
    let help = "0 while the last request to a login backend has failed, and 1 otherwise.";
    let family = IntGaugeVec::new(Opts::new("fairlead_login_backend_up", help), &["backend"])?;
    for backend in state.broker.reports().login_backends() {
        family.with_label_values(&[backend.name]).set(backend.problem.is_none().into());
    }
    Ok(family.collect().into_iter().filter(|family| !family.get_metric().is_empty()).collect())
}

fn certificate_expiries(listeners: &Listeners) -> Result<Vec<MetricFamily>, MetricsError> {
    let help = "When the certificate chain of a port expires, in seconds since 1970.";
    let expiries =
        IntGaugeVec::new(Opts::new("fairlead_certificate_expiry_timestamp_seconds", help), &["protocol"])?;
    listeners.expiries().for_each(|(protocol, expiry)| expiries.with_label_values(&[protocol]).set(expiry));
    Ok(expiries.collect().into_iter().filter(|family| !family.get_metric().is_empty()).collect())
}

/// The metrics in Prometheus text format, or the error that prevented their encoding.
pub(crate) struct Scrape(Result<Vec<u8>, MetricsError>);

impl Output for Scrape {
    fn describe(operation: &mut Operation<'_>) {
        let text = operation.schemas.response::<String>();
        operation.response(StatusCode::OK, "text/plain", &text);
    }
}

impl IntoResponse for Scrape {
    fn into_response(self) -> Response {
        match self.0 {
            Ok(text) => ([(header::CONTENT_TYPE, prometheus::TEXT_FORMAT)], text).into_response(),
            Err(fault) => {
                error!(%fault, "failed to serve metrics");
                (StatusCode::INTERNAL_SERVER_ERROR, fault.to_string()).into_response()
            }
        }
    }
}

/// `now` is in milliseconds since 1970.
fn render(
    overview: &Overview,
    more: Vec<MetricFamily>,
    queues: Vec<QueueReport>,
    bound: usize,
    now: u64,
) -> Result<Vec<u8>, MetricsError> {
    let registry = Registry::new();
    for (counter, value) in &overview.counters {
        let (name, help) = name_and_help(*counter);
        let metric = IntCounter::new(format!("fairlead_{name}_total"), help)?;
        metric.inc_by(*value);
        registry.register(Box::new(metric))?;
    }
    let delayed = (
        "messages_delayed",
        "Messages that wait for their due time.",
        queues.iter().map(|it| it.delayed).sum(),
    );
    for (name, help, value) in gauges(overview).into_iter().chain([delayed]) {
        let metric = IntGauge::new(format!("fairlead_{name}"), help)?;
        metric.set(i64::try_from(value).unwrap_or(i64::MAX));
        registry.register(Box::new(metric))?;
    }
    let mut text = queue_series(&registry, queues, bound, now)?.into_bytes();
    let mut families = registry.gather();
    families.extend(more);
    TextEncoder::new().encode(&families, &mut text)?;
    Ok(text)
}

fn gauges(overview: &Overview) -> [(&'static str, &'static str, u64); 17] {
    [
        ("uptime_seconds", "Seconds since the broker started.", overview.uptime_seconds),
        ("connections", "Open connections.", overview.connections),
        ("channels", "Open channels and sessions.", overview.channels),
        ("consumers", "Consumers.", overview.consumers),
        ("queues", "Queues.", overview.queues),
        (
            "queues_bequeathing",
            "Deleted queues that are still sending their dead letters, or their messages to an alternate exchange.",
            overview.emptying_queues,
        ),
        ("exchanges", "Exchanges.", overview.exchanges),
        ("messages_ready", "Messages ready for delivery.", overview.messages_ready),
        ("messages_backlog", "Ready messages, without streams and the state of MQTT.", overview.backlog[0]),
        (
            "messages_unacknowledged",
            "Messages delivered and not yet settled.",
            overview.messages_unacknowledged,
        ),
        ("distributed_transactions", "Current branches of distributed transactions.", overview.branches),
        (
            "distributed_transactions_in_doubt",
            "Prepared branches that are waiting for their transaction manager.",
            overview.branches_prepared,
        ),
        ("message_memory_bytes", "Memory held for messages.", overview.memory_used),
        ("delayed_memory_bytes", "Memory held for delayed messages.", overview.delayed_memory),
        (
            "message_memory_limit_bytes",
            "Message memory above which publishers are blocked.",
            overview.memory_limit,
        ),
        ("memory_alarm", "1 while a memory alarm blocks publishers.", overview.memory_alarm.into()),
        ("disk_alarm", "1 while a disk alarm blocks publishers.", overview.disk_alarm.into()),
    ]
}

/// A name, a help text, and the value for one queue.
type QueueMetric = (&'static str, &'static str, fn(&QueueReport) -> u64);

const QUEUE_COUNTERS: [QueueMetric; 12] = [
    ("queue_messages_published_total", "Messages put into a queue.", |q| q.published),
    ("queue_messages_delivered_total", "Deliveries from a queue.", |q| q.delivered),
    ("queue_messages_acknowledged_total", "Messages of a queue that were acknowledged.", |q| q.acknowledged),
    ("queue_messages_refused_total", "Messages rejected by a queue's limit.", |q| q.refused),
    ("queue_messages_expired_total", "Messages of a queue whose time to live ran out.", |q| q.expired),
    (
        "queue_messages_displaced_total",
        "Messages dropped from a full queue to make room for newer ones.",
        |q| q.displaced,
    ),
    ("queue_messages_exhausted_total", "Messages of a queue that reached the delivery limit.", |q| {
        q.exhausted
    }),
    ("queue_messages_dead_lettered_total", "Messages that a queue dead-lettered.", |q| q.dead_lettered),
    ("queue_messages_duplicate_total", "Publishes that a queue dropped as duplicates.", |q| q.duplicates),
    ("queue_suspected_retries_total", "Dropped duplicates that were probably retries.", |q| {
        q.duplicates_of_held
    }),
    ("queue_deliveries_timed_out_total", "Deliveries that were not settled in time.", |q| q.timed_out),
    ("queue_acknowledgements_ignored_total", "Late acknowledgements that removed no message.", |q| {
        q.ignored_acknowledgements
    }),
];

fn queue_series(
    registry: &Registry,
    mut queues: Vec<QueueReport>,
    bound: usize,
    now: u64,
) -> Result<String, MetricsError> {
    queues.retain(|queue| !mqtt::belongs_to_session(queue));
    let omitted = queues.len().saturating_sub(bound);
    queues.sort_by_key(|queue| std::cmp::Reverse(queue.ready + queue.unacknowledged + queue.delayed));
    queues.truncate(bound);
    let gauges: [QueueMetric; 7] = [
        ("queue_messages_ready", "Ready messages of a queue.", |q| q.ready),
        ("queue_messages_unacknowledged", "Unsettled messages of a queue.", |q| q.unacknowledged),
        ("queue_messages_delayed", "Delayed messages of a queue.", |q| q.delayed),
        ("queue_message_bytes", "Bytes of the bodies in a queue.", |q| q.bytes),
        ("queue_memory_bytes", "Memory used by a queue.", |q| q.memory),
        ("queue_consumers", "Consumers of a queue.", |q| q.consumers),
        ("queue_paused", "1 if a queue is paused.", |q| q.settings.is_paused.into()),
    ];
    let (mut text, mut queues) = (String::new(), Vec::from_iter(queues.iter().map(|it| (labels(it), it))));
    for (kind, metrics) in [("gauge", &gauges[..]), ("counter", &QUEUE_COUNTERS[..])] {
        for &(name, help, read) in metrics {
            write_family(&mut text, [name, kind, help], &queues, read);
        }
    }
    queues.retain(|(_, it)| Role::of(&it.name, &it.settings).has_backlog());
    let backlog = ["queue_messages_backlog", "gauge", "Ready messages that wait to be consumed."];
    write_family(&mut text, backlog, &queues, |it| it.ready);
    let age = ["queue_oldest_message_age_seconds", "gauge", "How long the oldest ready message has waited."];
    write_family(&mut text, age, &queues, |it| {
        it.oldest_ready_since.map_or(0, |since| now.saturating_sub(since) / 1000)
    });
    let metric = IntGauge::new(
        "fairlead_queues_without_series",
        "Queues that have no series of their own because of the series limit.",
    )?;
    metric.set(i64::try_from(omitted).unwrap_or(i64::MAX));
    registry.register(Box::new(metric))?;
    Ok(text)
}

fn labels(queue: &QueueReport) -> String {
    let escape = |value: &str| value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
    format!("queue=\"{}\",vhost=\"{}\"", escape(&queue.name), escape(&queue.vhost))
}

/// Writes one metric of all queues. A registry would copy, hash and sort the labels again for each metric.
fn write_family(
    text: &mut String,
    [name, kind, help]: [&str; 3],
    queues: &[(String, &QueueReport)],
    read: impl Fn(&QueueReport) -> u64,
) {
    if !queues.is_empty() {
        writeln!(text, "# HELP fairlead_{name} {help}\n# TYPE fairlead_{name} {kind}").ok();
    }
    for (labels, queue) in queues {
        writeln!(text, "fairlead_{name}{{{labels}}} {}", read(queue)).ok();
    }
}

/// The name of a counter, without prefix and suffix, and its help text.
#[allow(clippy::too_many_lines, reason = "a table with one entry per counter")]
fn name_and_help(counter: Counter) -> (&'static str, &'static str) {
    match counter {
        Counter::Published => ("messages_published", "Messages received from publishers."),
        Counter::PublishedBytes => ("messages_published_bytes", "Bytes of bodies received from publishers."),
        Counter::Enqueued => ("messages_enqueued", "Messages put into queues, one for each queue."),
        Counter::UnroutableDropped => ("messages_unroutable_dropped", "Messages that reached no queue."),
        Counter::UnroutableReturned => ("messages_unroutable_returned", "Mandatory messages returned."),
        Counter::Confirmed => ("publishes_confirmed", "Publishes confirmed."),
        Counter::ConfirmsDelayed => ("confirms_delayed", "Confirms delayed until a queue had capacity."),
        Counter::Refused => ("publishes_refused", "Publishes refused by a queue's limit."),
        Counter::Delivered => ("deliveries_acknowledged_mode", "Deliveries with manual acknowledgement."),
        Counter::DeliveredSettled => ("deliveries_settled_mode", "Deliveries without acknowledgement."),
        Counter::DeliveredBytes => {
            ("deliveries_bytes", "Bytes of deliveries passed to connections, including headers and overhead.")
        }
        Counter::Redelivered => ("deliveries_repeated", "Deliveries marked as redelivered."),
        Counter::Got => ("gets", "Messages fetched by get requests."),
        Counter::GotEmpty => ("gets_empty", "Get requests that found the queue empty."),
        Counter::Acknowledged => ("settlements_accepted", "Deliveries acknowledged."),
        Counter::Rejected => ("settlements_rejected", "Deliveries rejected without being requeued."),
        Counter::Released => ("settlements_released", "Deliveries returned to their queue."),
        Counter::DeadLettered => ("messages_dead_lettered", "Dead letters republished."),
        Counter::DeadLettersDropped => ("messages_dead_letters_dropped", "Unroutable dead letters."),
        Counter::DeadLettersRefused => {
            ("messages_dead_letters_refused", "Dead letters lost because a full queue refused them.")
        }
        Counter::Replies => ("direct_replies", "Direct replies delivered."),
        Counter::BranchesPrepared => {
            ("distributed_transactions_prepared", "Branches of distributed transactions prepared.")
        }
        Counter::BranchesCommitted => {
            ("distributed_transactions_committed", "Branches of distributed transactions committed.")
        }
        Counter::BranchesRolledBack => {
            ("distributed_transactions_rolled_back", "Branches of distributed transactions rolled back.")
        }
        Counter::BranchesTimedOut => {
            ("distributed_transactions_timed_out", "Branches rolled back because they took too long.")
        }
        Counter::MessagesUnreadable => {
            ("messages_unreadable", "Messages lost because they could not be read from disk.")
        }
        Counter::MessagesRepaired => {
            ("messages_repaired", "Damaged messages that were restored from another replica or from memory.")
        }
        Counter::DelayedDue => ("delayed_messages_due", "Delayed messages that have become due."),
        Counter::DelayedLateness => {
            ("delayed_lateness_microseconds", "Total time by which delayed messages became ready late.")
        }
        Counter::QueuesCreated => ("queues_created", "Queues created."),
        Counter::QueuesDeleted => ("queues_deleted", "Queues deleted."),
        Counter::ConnectionsOpened => ("connections_opened", "Connections accepted."),
        Counter::ConnectionsClosed => ("connections_closed", "Connections ended."),
        Counter::ConnectionsRefused => ("connections_refused", "Connections rejected."),
        Counter::LoginsRefused => ("logins_refused", "Logins refused."),
        Counter::SessionsOpened => ("channels_opened", "Channels and sessions opened."),
        Counter::SessionsClosed => ("channels_closed", "Channels and sessions ended."),
        Counter::SessionsDetached => ("sessions_detached", "Detached sessions that were kept."),
        Counter::SessionsResumed => ("sessions_resumed", "Detached sessions that were resumed."),
        Counter::SessionsExpired => ("sessions_expired", "Detached sessions that timed out."),
        Counter::SessionErrors => ("channel_errors", "Errors that closed a channel or session."),
        Counter::ConnectionErrors => ("connection_errors", "Errors that closed a connection."),
        Counter::BytesIn => ("received_bytes", "Bytes read from sockets."),
        Counter::BytesOut => ("sent_bytes", "Bytes written to sockets."),
        Counter::MemoryAlarms => ("memory_alarms", "Memory alarms raised."),
        Counter::DiskAlarms => ("disk_alarms", "Disk alarms raised."),
        Counter::SnapshotsMade => ("snapshots", "Completed data directory snapshots."),
        Counter::SnapshotsFailed => ("snapshots_failed", "Failed data directory snapshots."),
        Counter::ManagementRequests => ("management_requests", "Requests that the QMF agent answered."),
        Counter::ManagementRefused => ("management_requests_refused", "Requests that the QMF agent refused."),
        Counter::ManagementEvents => ("management_events", "Events that the QMF agent published."),
        Counter::ManagementObjects => ("management_objects", "Objects that the QMF agent published."),
        Counter::MetadataProposals => {
            ("metadata_proposals", "Decided proposals of this node to change the cluster metadata.")
        }
        Counter::MetadataProposalsSkipped => {
            ("metadata_proposals_skipped", "Proposals of this node that changed nothing.")
        }
        Counter::JournalWaits => {
            ("journal_waits", "Times that a publisher was paused because of the journal's write backlog.")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    fn queue(name: &str, ready: u64) -> QueueReport {
        QueueReport {
            node: None,
            group: None,
            runs_here: true,
            vhost: "/".into(),
            name: name.into(),
            settings: Arc::default(),
            policy: None,
            operator_policy: None,
            owner: None,
            ready,
            unacknowledged: 1,
            bytes: 0,
            unstored_bytes: 0,
            prepared_bytes: 0,
            leaving: 0,
            delayed: 0,
            next_due: None,
            oldest_ready_since: None,
            stream: None,
            ready_bytes: 0,
            memory: 0,
            consumers: 0,
            published: ready,
            delivered: 0,
            to_acknowledge: 0,
            acknowledged: 0,
            rates: fairlead_engine::report::Rates::default(),
            history: fairlead_engine::samples::History::default(),
            redelivered: 0,
            refused: 3,
            expired: 4,
            displaced: 5,
            exhausted: 6,
            forgotten_ids: 0,
            duplicates: 0,
            duplicates_of_held: 0,
            timed_out: 0,
            ignored_acknowledgements: 0,
            dead_lettered: 7,
            traffic: fairlead_engine::report::Traffic::default(),
            exclusive: false,
        }
    }

    #[test]
    fn the_series_of_a_queue_are_written_as_the_library_writes_them() {
        let name = "a\\n\"} 1\né";
        let options = Opts::new("fairlead_queue_messages_ready", "Ready messages of a queue.");
        let family = IntGaugeVec::new(options, &["vhost", "queue"]).unwrap();
        family.with_label_values(&[name, name]).set(7);
        let queues = vec![QueueReport { vhost: name.into(), ..queue(name, 7) }];
        let text = queue_series(&Registry::new(), queues, 1, 0).unwrap();
        assert!(text.contains(&TextEncoder::new().encode_to_string(&family.collect()).unwrap()), "{text}");
    }

    #[test]
    fn the_longest_queues_have_series_and_the_rest_are_counted() {
        let overview =
            Overview { counters: Counter::ALL.iter().map(|c| (*c, 7)).collect(), ..Overview::default() };
        let queues = (0..100).map(|n| queue(&format!("q{n}"), n)).collect();
        let text = String::from_utf8(render(&overview, Vec::new(), queues, 10, 0).unwrap()).unwrap();
        assert!(text.contains("fairlead_messages_published_total 7"), "{text}");
        assert!(text.contains("fairlead_queue_messages_ready{queue=\"q99\",vhost=\"/\"} 99"), "{text}");
        assert!(!text.contains("queue=\"q89\""), "{text}");
        for (name, value) in
            [("refused", 3), ("expired", 4), ("displaced", 5), ("exhausted", 6), ("dead_lettered", 7)]
        {
            let line = format!("fairlead_queue_messages_{name}_total{{queue=\"q99\",vhost=\"/\"}} {value}\n");
            assert!(text.contains(&line), "{line}{text}");
        }
        assert!(text.contains("fairlead_queues_without_series 90"), "{text}");
        let none = String::from_utf8(render(&overview, Vec::new(), Vec::new(), 10, 0).unwrap()).unwrap();
        assert!(none.contains("fairlead_queues_without_series 0"), "{none}");
    }
}
