//! The Grafana dashboard of the chart, and the alerts for Prometheus, ask for metrics that a broker has, and the docs have all.

use fairlead_tests::Broker;
use serde_json::Value;
use std::collections::BTreeSet;

const DASHBOARD: &str = include_str!("../../../charts/fairlead/dashboards/fairlead.json");
const ALERTS: &str = include_str!("../../../config/prometheus/alerts.yaml");
const PAGE: &str = include_str!("../../../docs/operating/alerts.md");
const METRICS: &str = include_str!("../../../docs/reference/metrics.md");

/// The prefixes of metrics that need the operator or a feature in use. They are looked up in the reference instead.
const CONDITIONAL: [&str; 7] = [
    "fairlead_operator_",
    "fairlead_finding",
    "fairlead_bridge_",
    "fairlead_stream_lag_",
    "fairlead_group_leader",
    "fairlead_group_behind_bytes",
    "fairlead_certificate_expiry_timestamp_seconds",
];

/// The metrics of a broker that has a queue and a stream, which have their own series, and those of a node.
fn metrics() -> String {
    metrics_with("topology: {queues: [{name: orders}, {name: events, arguments: {x-queue-type: stream}}]}")
        + &metrics_with(crate::LONE_NODE)
}

fn metrics_with(configuration: &str) -> String {
    let broker = Broker::start_with(configuration).expect("a broker");
    let url = format!("{}/metrics", broker.http_url().unwrap());
    ureq::get(url).call().unwrap().body_mut().read_to_string().unwrap()
}

/// The metrics that queries name, less those that a broker has.
fn missing<'a>(queries: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let metrics = metrics();
    let words = queries.flat_map(|query| query.split(|c: char| !c.is_alphanumeric() && c != '_'));
    let names: BTreeSet<&str> = words.filter(|word| word.starts_with("fairlead_")).collect();
    assert!(names.len() > 8, "only {names:?} are asked for");
    let exists = |name: &str| {
        if CONDITIONAL.iter().any(|prefix| name.starts_with(prefix)) {
            is_documented(name)
        } else {
            metrics.contains(&format!("# TYPE {} ", name.trim_end_matches("_bucket")))
        }
    };
    names.into_iter().filter(|name| !exists(name)).collect()
}

fn is_documented(name: &str) -> bool {
    METRICS.contains(&format!("`{name}`")) || METRICS.contains(&format!("`{name}{{"))
}

#[test]
fn every_panel_asks_for_metrics_that_there_are() {
    let dashboard: Value = serde_json::from_str(DASHBOARD).unwrap();
    let panels = dashboard["panels"].as_array().unwrap();
    let queries = panels.iter().filter_map(|panel| panel["targets"].as_array()).flatten();
    assert_eq!(missing(queries.map(|target| target["expr"].as_str().unwrap())), Vec::<&str>::new());
}

#[test]
fn every_alert_asks_for_metrics_that_there_are_and_has_a_section_in_the_docs() {
    assert_eq!(missing(ALERTS.lines()), Vec::<&str>::new());
    for name in ALERTS.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")) {
        assert!(PAGE.contains(&format!("\n## {name}\n")), "{name} has no section");
        assert!(ALERTS.contains(&format!("alerts.md#{}\n", name.to_lowercase())), "{name} does not name it");
    }
}

#[test]
fn every_metric_is_in_the_docs() {
    let metrics = metrics();
    let names = metrics.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next());
    let missing: Vec<&str> = names.filter(|name| !is_documented(name)).collect();
    assert!(missing.is_empty(), "{missing:?}");
}

#[test]
fn the_chart_has_the_same_alerts() {
    assert_eq!(ALERTS, include_str!("../../../charts/fairlead/alerts.yaml"));
}
