//! The PodMonitor `NAME`, which lets the Prometheus operator read the broker's metrics.

use super::{keys_secret, labels, metadata};
use crate::crd::BrokerCluster;
use kube::ResourceExt;
use kube::core::{ApiResource, GroupVersionKind};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The kind PodMonitor. It may not be installed.
pub fn kind() -> ApiResource {
    ApiResource::from_gvk(&GroupVersionKind::gvk("monitoring.coreos.com", "v1", "PodMonitor"))
}

/// Creates the PodMonitor. The labels of the spec override `default_labels`.
pub fn pod_monitor(cluster: &BrokerCluster, default_labels: &BTreeMap<String, String>) -> Value {
    let name = cluster.name_any();
    let mut metadata = metadata(cluster, &name);
    for (label, value) in default_labels.iter().chain(&cluster.spec.monitoring.labels) {
        metadata["labels"][label] = json!(value);
    }
    let mut endpoint = json!({ "port": "http", "path": "/metrics" });
    if !cluster.spec.tenants.is_empty() {
        let token = json!({ "name": keys_secret::name(&name), "key": keys_secret::METRICS_TOKEN });
        endpoint["authorization"] = json!({ "credentials": token });
    }
    json!({
        "apiVersion": "monitoring.coreos.com/v1",
        "kind": "PodMonitor",
        "metadata": metadata,
        "spec": {
            "selector": { "matchLabels": labels::selecting(&name) },
            // The dashboards and alerts tell BrokerClusters apart by this label.
            "podTargetLabels": ["app.kubernetes.io/instance"],
            "podMetricsEndpoints": [endpoint],
        },
    })
}

#[cfg(test)]
mod tests {
    use super::super::snapshot;
    use super::*;

    #[test]
    fn it_is_as_before() {
        let cluster = snapshot::cluster(json!({ "monitoring": { "labels": { "team": "shop" } } }));
        let defaults =
            [("release", "prometheus"), ("team", "all")].map(|(label, value)| (label.into(), value.into()));
        snapshot::check("pod_monitor", &pod_monitor(&cluster, &defaults.into()));
    }

    #[test]
    fn with_tenants_prometheus_sends_the_token() {
        let cluster =
            snapshot::cluster(json!({ "tenants": [{ "namespaces": ["shop"], "vhosts": ["shop"] }] }));
        let endpoint = &pod_monitor(&cluster, &BTreeMap::new())["spec"]["podMetricsEndpoints"][0];
        assert_eq!(
            endpoint["authorization"]["credentials"],
            json!({ "name": "broker-keys", "key": "metrics-token" })
        );
    }
}
