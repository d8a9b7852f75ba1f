//! The Service `NAME`, through which clients connect as soon as the broker is ready.

use super::{labels, metadata, service_ports};
use crate::crd::BrokerCluster;
use kube::ResourceExt;
use serde_json::{Value, json};

/// Creates the Service.
pub fn client_service(cluster: &BrokerCluster) -> Value {
    let name = cluster.name_any();
    let wanted = &cluster.spec.service;
    let mut metadata = metadata(cluster, &name);
    if !wanted.annotations.is_empty() {
        metadata["annotations"] = json!(wanted.annotations);
    }
    let mut spec = json!({
        "type": wanted.type_,
        "selector": labels::selecting(&name),
        "ports": service_ports(cluster),
    });
    if let Some(class) = &wanted.load_balancer_class {
        spec["loadBalancerClass"] = json!(class);
    }
    json!({ "apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec })
}

/// The host name of the Service within the Kubernetes cluster.
pub fn host(namespace: &str, cluster: &str) -> String {
    format!("{cluster}.{namespace}.svc")
}

#[cfg(test)]
mod tests {
    use super::super::snapshot;
    use super::*;

    #[test]
    fn it_is_as_before() {
        snapshot::check("client_service", &client_service(&snapshot::cluster(json!({}))));
        let service = json!({
            "type": "LoadBalancer",
            "annotations": { "service.beta.kubernetes.io/aws-load-balancer-scheme": "internal" },
            "loadBalancerClass": "service.k8s.aws/nlb",
        });
        let cluster = snapshot::cluster(json!({ "service": service }));
        snapshot::check("client_service_of_a_load_balancer", &client_service(&cluster));
    }
}
