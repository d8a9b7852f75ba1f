//! The operator's metrics.

use prometheus::{Encoder, IntCounterVec, IntGauge, Opts, Registry, TextEncoder};

/// The operator's metrics, with counters for each kind.
#[derive(Clone)]
pub struct Metrics {
    registry: Registry,
    reconciles: IntCounterVec,
    errors: IntCounterVec,
    leading: IntGauge,
}

impl Metrics {
    /// Creates the metrics with all values at zero.
    ///
    /// # Errors
    /// Two metrics have the same name.
    pub fn new() -> Result<Self, prometheus::Error> {
        let by_kind = |name: &str, help: &str| IntCounterVec::new(Opts::new(name, help), &["kind"]);
        let metrics = Self {
            registry: Registry::new(),
            reconciles: by_kind("fairlead_operator_reconciles_total", "Reconciliations, by resource kind")?,
            errors: by_kind(
                "fairlead_operator_errors_total",
                "Reconciliations that failed, by resource kind",
            )?,
            leading: IntGauge::new(
                "fairlead_operator_leading",
                "1 if this replica is the leader, otherwise 0",
            )?,
        };
        metrics.registry.register(Box::new(metrics.reconciles.clone()))?;
        metrics.registry.register(Box::new(metrics.errors.clone()))?;
        metrics.registry.register(Box::new(metrics.leading.clone()))?;
        Ok(metrics)
    }

    /// Counts a check of an object.
    pub fn reconciled(&self, kind: &str) {
        self.reconciles.with_label_values(&[kind]).inc();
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checks_and_errors_are_counted_by_kind() {
        let metrics = Metrics::new().unwrap();
        metrics.reconciled("Queue");
        metrics.reconciled("Queue");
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
