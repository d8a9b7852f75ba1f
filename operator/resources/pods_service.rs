//! The Service `NAME-pods`, which gives each pod a host name, even while it is not ready.

use super::{labels, metadata, ports, service_ports};
use crate::crd::BrokerCluster;
use kube::ResourceExt;
use serde_json::{Value, json};

/// The name of the Service. A StatefulSet cannot change it later.
pub fn name(cluster: &str) -> String {
    format!("{cluster}-pods")
}

/// Creates the Service.
pub fn pods_service(cluster: &BrokerCluster) -> Value {
    let cluster_name = cluster.name_any();
    json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": metadata(cluster, &name(&cluster_name)),
        "spec": {
            "clusterIP": "None",
            "publishNotReadyAddresses": true,
            "selector": labels::selecting(&cluster_name),
            "ports": service_ports(ports(cluster)),
        },
    })
}

#[cfg(test)]
mod tests {
    use super::super::snapshot;
    use super::*;

    #[test]
    fn it_is_as_before() {
        snapshot::check("pods_service", &pods_service(&snapshot::cluster(json!({}))));
    }
}
