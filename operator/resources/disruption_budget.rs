//! The PodDisruptionBudget `NAME`, which lets Kubernetes evict one pod of a cluster at a time, or none.

use super::{labels, metadata};
use crate::crd::BrokerCluster;
use kube::ResourceExt;
use serde_json::{Value, json};

/// Creates the PodDisruptionBudget. `is_redundant` says whether any one pod can stop without stopping a queue.
pub fn disruption_budget(cluster: &BrokerCluster, is_redundant: bool) -> Value {
    let name = cluster.name_any();
    // A group has three replicas even in a cluster of five, so two evictions could stop it.
    let at_once = u8::from(is_redundant && !cluster.spec.block_evictions);
    let mut spec =
        json!({ "maxUnavailable": at_once, "selector": { "matchLabels": labels::selecting(&name) } });
    if !is_redundant && !cluster.spec.block_evictions {
        // A broken pod has closed the budget, and may need another node to recover.
        spec["unhealthyPodEvictionPolicy"] = json!("AlwaysAllow");
    }
    json!({
        "apiVersion": "policy/v1",
        "kind": "PodDisruptionBudget",
        "metadata": metadata(cluster, &name),
        "spec": spec,
    })
}
