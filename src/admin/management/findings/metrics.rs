//! The findings as metrics: a count for every code, and a series that names the object of each finding.

use super::kinds::{CATALOGUE, Code};
use super::tracker::Finding;
use crate::parameters::global::cluster_name;
use crate::{AppState, MetricsError, mqtt};
use prometheus::core::Collector;
use prometheus::proto::MetricFamily;
use prometheus::{IntGaugeVec, Opts};
use std::cmp::Reverse;

/// The most series of one code. Each code has its own limit, so that a common finding cannot hide a rare one.
const MAX_SERIES: usize = 100;
/// The most bytes of the cluster's name in a label.
const MAX_NAME: usize = 128;
/// The labels that can name an object. A series has at most one of them.
const OBJECT_LABELS: [&str; 4] = ["queue", "exchange", "bridge", "peer"];

/// One series. The order puts the largest problems first, and is the same on all nodes.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Series<'a> {
    /// The order of magnitude of the affected messages. Their exact number would change the selection at every scrape.
    size: Reverse<Option<u32>>,
    vhost: &'a str,
    name: &'a str,
    label: &'static str,
}

impl<'a> Series<'a> {
    /// `None` for a problem of another node that the other node exports itself.
    fn of(Finding { code, object, evidence, .. }: &'a Finding, node: &str) -> Option<Series<'a>> {
        let size = Reverse(evidence.first().and_then(|(_, count)| count.checked_ilog10()));
        let (label, name, size) = match object.kind {
            "node" if matches!(code, Code::NodeAway | Code::LinkCut | Code::NewerData) => {
                ("peer", object.name.rsplit('@').next()?, size)
            }
            "node" if *object.name == *node => ("", "", size),
            "node" => return None,
            // Metrics need no login, so they do not reveal client ids.
            "queue" if object.name.starts_with(mqtt::SESSION_PREFIX) => {
                ("queue", "mqtt-subscription-*", Reverse(Some(u32::MAX)))
            }
            "exchange" if object.name.is_empty() => ("exchange", "amq.default", size),
            kind => (kind, &*object.name, size),
        };
        Some(Series { size, vhost: object.vhost(), name, label })
    }
}

pub(crate) fn families(state: &AppState) -> Result<Vec<MetricFamily>, MetricsError> {
    let gauge = |name: &str, help: &str, labels: &[&str]| IntGaugeVec::new(Opts::new(name, help), labels);
    let identity =
        gauge("fairlead_identity_info", "The name of this broker, or of its cluster.", &["broker"])?;
    let counts = gauge("fairlead_findings", "Findings by code.", &["code", "severity", "alert"])?;
    let labels = [&["broker", "code", "vhost"][..], &OBJECT_LABELS].concat();
    let named = gauge("fairlead_finding", "1 while an object has a problem.", &labels)?;
    let help = "Findings that have no series of their own because of the series limit.";
    let omitted = gauge("fairlead_findings_without_series", help, &["broker", "code"])?;

    let (published, name) = (state.findings.current(), cluster_name(state));
    let broker = &name[..name.floor_char_boundary(MAX_NAME)];
    identity.with_label_values(&[broker]).set(1);
    let mut by_code: Vec<(i64, Vec<Series<'_>>)> = CATALOGUE.iter().map(|_| (0, Vec::new())).collect();
    for (finding, is_recent) in published.tracker.with_recency() {
        let (count, series) = &mut by_code[finding.code as usize];
        *count += 1;
        series.extend(Series::of(finding, &state.options.node).filter(|_| is_recent));
    }
    for (kind, (count, mut series)) in CATALOGUE.iter().zip(by_code) {
        counts.with_label_values(&[kind.name, kind.severity.name(), kind.alert]).set(count);
        series.dedup();
        if series.len() > MAX_SERIES {
            omitted.with_label_values(&[broker, kind.name]).set((series.len() - MAX_SERIES) as i64);
            series.select_nth_unstable(MAX_SERIES);
        }
        for it in series.iter().take(MAX_SERIES) {
            // To Prometheus, an empty label is the same as none.
            let [queue, exchange, bridge, peer] =
                OBJECT_LABELS.map(|label| if label == it.label { it.name } else { "" });
            named.with_label_values(&[broker, kind.name, it.vhost, queue, exchange, bridge, peer]).set(1);
        }
    }
    let families = [identity, counts, named, omitted].into_iter().flat_map(|it| it.collect());
    Ok(families.filter(|family| !family.get_metric().is_empty()).collect())
}
