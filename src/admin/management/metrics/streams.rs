//! The metrics of this node's streams: the lag of each stored offset, and what readers have missed.

use super::MetricsError;
use crate::AppState;
use crate::api::offsets::lag_seconds;
use fairlead_engine::report::QueueReport;
use prometheus::core::Collector;
use prometheus::proto::MetricFamily;
use prometheus::{IntCounterVec, IntGaugeVec, Opts};
use std::cmp::Reverse;

/// Each family has at most as many series as there may be queues with series. Those with the highest values are kept.
pub(super) fn families(state: &AppState, queues: &[QueueReport]) -> Result<Vec<MetricFamily>, MetricsError> {
    let (limit, now) = (state.options.queue_metrics, state.broker.clock().now());
    let gauge =
        |name: &str, help: &str| IntGaugeVec::new(Opts::new(name, help), &["vhost", "queue", "consumer"]);
    let messages = gauge("fairlead_stream_lag_messages", "Offsets of a stream from a stored offset on.")?;
    let seconds =
        gauge("fairlead_stream_lag_seconds", "How long the message at a stored offset has waited.")?;
    let help = "Offsets that a stream removed before a consumer got to them.";
    let skipped = IntCounterVec::new(Opts::new("fairlead_stream_skipped_total", help), &["vhost", "queue"])?;
    let mut streams: Vec<_> =
        queues.iter().filter_map(|queue| Some((queue, queue.stream?.skipped))).collect();
    streams.sort_by_key(|(_, skipped)| Reverse(*skipped));
    for (queue, count) in streams.iter().take(limit) {
        skipped.with_label_values(&[&*queue.vhost, &*queue.name]).inc_by(*count);
    }
    let mut readers = Vec::new();
    for (queue, _) in streams {
        let report = state.broker.operations().local_stream_report(&queue.vhost, &queue.name);
        readers.extend(report.into_iter().flat_map(|it| it.stored).map(|reader| (queue, reader)));
    }
    readers.sort_by_key(|(_, reader)| Reverse(reader.lag));
    for (queue, reader) in readers.iter().take(limit) {
        let labels = [&*queue.vhost, &*queue.name, &*reader.name];
        messages.with_label_values(&labels).set(reader.lag.cast_signed());
        seconds.with_label_values(&labels).set(lag_seconds(reader, now).cast_signed());
    }
    let families = [messages.collect(), seconds.collect(), skipped.collect()].into_iter().flatten();
    Ok(families.filter(|family| !family.get_metric().is_empty()).collect())
}
