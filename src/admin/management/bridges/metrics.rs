//! The metrics of the bridges that run on this node. `limits.bridges` bounds their number.

use crate::MetricsError;
use fairlead_bridge::pump::{State, Status};
use fairlead_bridge::service::Observed;
use prometheus::core::Collector;
use prometheus::proto::MetricFamily;
use prometheus::{GaugeVec, IntCounterVec, IntGaugeVec, Opts};

/// A name after `fairlead_bridge_`, its help text, and its value.
type Series<T> = (&'static str, &'static str, fn(&Status) -> T);

const COUNTERS: [Series<u64>; 5] = [
    ("messages_forwarded_total", "Messages that the target has confirmed.", |it| it.forwarded),
    ("messages_parked_total", "Undeliverable messages that went to the parking queue.", |it| it.parked),
    ("messages_dropped_total", "Copies that were unroutable or in a loop.", |it| it.dropped),
    ("duplicates_total", "Forwarded messages that a local queue dropped as duplicates.", |it| it.duplicates),
    ("failures_total", "Failed connections and connection attempts.", |it| it.failures),
];

const GAUGES: [Series<Option<f64>>; 4] = [
    ("held_messages", "Messages that are too large to read, and stay at the source.", |it| {
        Some(it.held as f64)
    }),
    ("backlog_messages", "Ready messages in the source or buffer queue.", |it| {
        it.backlog.map(|count| count as f64)
    }),
    ("unconfirmed_messages", "Messages that the target has not confirmed yet.", |it| {
        Some(it.unconfirmed as f64)
    }),
    ("oldest_unconfirmed_seconds", "Age of the oldest unconfirmed message.", |it| {
        Some(it.oldest_unconfirmed_seconds)
    }),
];

pub(crate) fn families(bridges: &[Observed]) -> Result<Vec<MetricFamily>, MetricsError> {
    let options = |name: &str, help: &str| Opts::new(format!("fairlead_bridge_{name}"), help);
    let labelled = || bridges.iter().map(|it| ([&*it.bridge.key.0, &*it.bridge.key.1], &it.status));
    let states = IntGaugeVec::new(
        options("state", "1 for the current state of a bridge."),
        &["vhost", "bridge", "state"],
    )?;
    for ([vhost, bridge], status) in labelled() {
        for (state, name) in State::ALL {
            states.with_label_values(&[vhost, bridge, name]).set((status.state == state).into());
        }
    }
    let mut families = states.collect();
    for (name, help, value) in COUNTERS {
        let counters = IntCounterVec::new(options(name, help), &["vhost", "bridge"])?;
        labelled().for_each(|(labels, status)| counters.with_label_values(&labels).inc_by(value(status)));
        families.extend(counters.collect());
    }
    for (name, help, value) in GAUGES {
        let gauges = GaugeVec::new(options(name, help), &["vhost", "bridge"])?;
        let known = labelled().filter_map(|(labels, status)| Some((labels, value(status)?)));
        known.for_each(|(labels, value)| gauges.with_label_values(&labels).set(value));
        families.extend(gauges.collect());
    }
    families.retain(|family| !family.get_metric().is_empty());
    Ok(families)
}
