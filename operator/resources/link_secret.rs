//! The Secret `NAME-link`, with which the nodes of a cluster authenticate each other.

use super::{labels, metadata};
use crate::crd::BrokerCluster;
use kube::ResourceExt;
use serde_json::{Value, json};

/// Where a pod has the Secret.
pub const DIRECTORY: &str = "/etc/fairlead/link";

/// The name of the Secret.
pub fn name(cluster: &str) -> String {
    format!("{cluster}-link")
}

/// Creates the Secret. During a rotation, the user adds the key `previous`.
pub fn link_secret(cluster: &BrokerCluster, password: &str) -> Value {
    let cluster_name = cluster.name_any();
    let mut metadata = metadata(cluster, &name(&cluster_name));
    metadata["labels"][labels::CLUSTER] = json!(cluster_name);
    json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": metadata,
        "type": "Opaque",
        "stringData": { "password": password },
    })
}
