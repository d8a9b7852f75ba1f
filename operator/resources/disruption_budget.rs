//! The PodDisruptionBudget `NAME`, which lets Kubernetes evict one pod of a cluster at a time, or none.

use super::{labels, metadata};
use crate::crd::BrokerCluster;
use kube::ResourceExt;
use serde_json::{Value, json};

/// Creates the PodDisruptionBudget.
pub fn disruption_budget(cluster: &BrokerCluster) -> Value {
    let name = cluster.name_any();
    // A group has three replicas even in a cluster of five, so two evictions could stop it.
    let at_once = u8::from(!cluster.spec.block_evictions);
    json!({
        "apiVersion": "policy/v1",
        "kind": "PodDisruptionBudget",
        "metadata": metadata(cluster, &name),
        "spec": { "maxUnavailable": at_once, "selector": { "matchLabels": labels::selecting(&name) } },
    })
}
