//! The NetworkPolicy `NAME`, which restricts the cluster port to the cluster's own pods.

use super::{AMQP_PORT, AMQPS_PORT, CLUSTER_PORT, HTTP_PORT, HTTPS_PORT, labels, metadata};
use crate::crd::BrokerCluster;
use kube::ResourceExt;
use serde_json::{Value, json};

/// Creates the NetworkPolicy.
pub fn network_policy(cluster: &BrokerCluster) -> Value {
    let name = cluster.name_any();
    let pods = json!({ "matchLabels": labels::selecting(&name) });
    let port = |port| json!({ "port": port, "protocol": "TCP" });
    json!({
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": metadata(cluster, &name),
        "spec": {
            "podSelector": pods,
            "policyTypes": ["Ingress"],
            "ingress": [
                { "from": [{ "podSelector": pods }], "ports": [port(CLUSTER_PORT)] },
                // A policy blocks every port of its pods that it does not list.
                { "ports": ([AMQP_PORT, AMQPS_PORT, HTTP_PORT, HTTPS_PORT].map(port)) },
            ],
        },
    })
}

#[cfg(test)]
mod tests {
    use super::super::snapshot;
    use super::*;

    #[test]
    fn it_is_as_before() {
        snapshot::check("network_policy", &network_policy(&snapshot::cluster(json!({}))));
    }
}
