//! The operator's metrics.

use prometheus::core::Collector;
use prometheus::{
    Encoder, HistogramOpts, HistogramTimer, HistogramVec, IntCounterVec, IntGauge, IntGaugeVec, Opts,
    Registry, TextEncoder,
};

/// The operator's metrics.
#[derive(Clone)]
pub struct Metrics {
    registry: Registry,
    reconciles: IntCounterVec,
    errors: IntCounterVec,
    durations: HistogramVec,
    leading: IntGauge,
    /// The resources by kind and state.
    pub resources: IntGaugeVec,
    /// The degraded resources, by kind, namespace, name and reason.
    pub degraded: IntGaugeVec,
    /// The resources that wait for a missing object or a login, with the same labels.
    pub waiting: IntGaugeVec,
    /// The resources whose BrokerCluster does not exist, by their kind and by its namespace and name.
    pub cluster_missing: IntGaugeVec,
    /// Whether a BrokerCluster serves no client although it should, by its namespace and name.
    pub cluster_down: IntGaugeVec,
    /// When one of its containers was last killed for memory.
    pub cluster_memory_kill: IntGaugeVec,
    /// When the last complete backup began, by namespace and name of the Backup.
    pub backup_time: IntGaugeVec,
    /// The size of that backup.
    pub backup_bytes: IntGaugeVec,
    /// Whether the last attempt has failed.
    pub backup_failed: IntGaugeVec,
}

impl Metrics {
    /// Creates the metrics with all values at zero.
    ///
    /// # Errors
    /// Two metrics have the same name.
    pub fn new() -> Result<Self, prometheus::Error> {
        let registry = Registry::new();
        let options = |name: &str, help: &str| Opts::new(format!("fairlead_operator_{name}"), help);
        let by_kind = |name, help| register(&registry, IntCounterVec::new(options(name, help), &["kind"])?);
        let gauge =
            |name, help, labels: &[&str]| register(&registry, IntGaugeVec::new(options(name, help), labels)?);
        let by_backup = |name, help| gauge(name, help, &["backup_namespace", "backup"]);
        let by_cluster = |name, help| gauge(name, help, &["resource_namespace", "resource"]);
        let durations = HistogramOpts::from(options(
            "reconcile_duration_seconds",
            "The duration of reconciliations, by resource kind",
        ));
        let leading = options("leading", "1 if this replica is the leader, otherwise 0");
        Ok(Self {
            reconciles: by_kind("reconciles_total", "Reconciliations, by resource kind")?,
            errors: by_kind("errors_total", "Reconciliations that failed, by resource kind")?,
            durations: register(&registry, HistogramVec::new(durations, &["kind"])?)?,
            leading: register(&registry, IntGauge::with_opts(leading)?)?,
            resources: gauge("resources", "Resources, by kind and state", &["kind", "state"])?,
            degraded: gauge(
                "resource_degraded",
                "1 for a resource that needs attention",
                &["kind", "resource_namespace", "resource", "reason"],
            )?,
            waiting: gauge(
                "resource_waiting",
                "1 for a resource that waits for a missing object or a login",
                &["kind", "resource_namespace", "resource", "reason"],
            )?,
            cluster_missing: gauge(
                "cluster_missing",
                "Resources that refer to a BrokerCluster that does not exist",
                &["kind", "resource_namespace", "resource"],
            )?,
            cluster_down: by_cluster(
                "cluster_down",
                "1 if a BrokerCluster serves no client although it should, otherwise 0",
            )?,
            cluster_memory_kill: by_cluster(
                "cluster_last_oom_kill_timestamp_seconds",
                "When a container of a BrokerCluster was last killed for memory, in seconds since 1970",
            )?,
            backup_time: by_backup(
                "backup_last_success_timestamp_seconds",
                "When the last complete backup began, in seconds since 1970",
            )?,
            backup_bytes: by_backup("backup_size_bytes", "The size of the last complete backup")?,
            backup_failed: by_backup(
                "backup_failed",
                "1 if the last attempt to take a backup failed, otherwise 0",
            )?,
            registry,
        })
    }

    /// Counts a check of an object. Its duration is recorded when the result is dropped.
    pub fn reconciled(&self, kind: &str) -> HistogramTimer {
        self.reconciles.with_label_values(&[kind]).inc();
        // A counter that first appears with the value 1 shows no increase.
        self.errors.with_label_values(&[kind]);
        self.durations.with_label_values(&[kind]).start_timer()
    }

    /// Counts a check that ended with an error.
    pub fn failed(&self, kind: &str) {
        self.errors.with_label_values(&[kind]).inc();
    }

    /// Records that this replica leads from now on.
    pub fn leads(&self) {
        self.leading.set(1);
    }

    /// Returns all metrics in Prometheus' text format.
    ///
    /// # Errors
    /// When a metric cannot be written.
    pub fn text(&self) -> Result<String, prometheus::Error> {
        let mut text = Vec::new();
        TextEncoder::new().encode(&self.registry.gather(), &mut text)?;
        Ok(String::from_utf8_lossy(&text).into_owned())
    }
}

fn register<M: Collector + Clone + 'static>(registry: &Registry, metric: M) -> Result<M, prometheus::Error> {
    registry.register(Box::new(metric.clone()))?;
    Ok(metric)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checks_and_errors_are_counted_by_kind() {
        let metrics = Metrics::new().unwrap();
        metrics.reconciled("Queue").observe_duration();
        metrics.reconciled("Queue").observe_duration();
        metrics.failed("User");
        let text = metrics.text().unwrap();
        for line in [
            "fairlead_operator_reconciles_total{kind=\"Queue\"} 2",
            "fairlead_operator_errors_total{kind=\"User\"} 1",
            "fairlead_operator_leading 0",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is not in\n{text}");
        }
    }
}
