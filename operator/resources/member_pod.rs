//! What the pod of a cluster node has in addition to the pod of a single broker.

use super::{CLUSTER_PORT, config_map, labels, link_secret, members_config_map};
use crate::crd::BrokerCluster;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use serde_json::{Value, json};

/// The label of a Kubernetes node with its availability zone.
pub const ZONE_LABEL: &str = "topology.kubernetes.io/zone";
/// The name of the volume with the files of the members. Only the pods of a cluster have it.
const VOLUME: &str = "cluster";

/// Turns the pod spec of a single broker into that of a cluster node.
pub fn extend(spec: &mut Value, cluster: &BrokerCluster) {
    let name = cluster.name_any();
    append(
        &mut spec["volumes"],
        [
            json!({ "name": VOLUME, "configMap": { "name": members_config_map::name(&name) } }),
            json!({ "name": "link", "secret": { "secretName": link_secret::name(&name), "defaultMode": 0o440 } }),
        ],
    );
    if cluster.spec.tls.is_some() {
        spec["volumes"][0]["configMap"]["items"] =
            json!([{ "key": config_map::TLS_FILE, "path": config_map::FILE }]);
    }
    if spec["affinity"]["podAntiAffinity"].is_null() {
        spec["affinity"]["podAntiAffinity"] = spreading(&name);
    }
    let container = &mut spec["containers"][0];
    append(
        &mut container["volumeMounts"],
        [
            json!({ "name": VOLUME, "mountPath": members_config_map::DIRECTORY, "readOnly": true }),
            json!({ "name": "link", "mountPath": link_secret::DIRECTORY, "readOnly": true }),
        ],
    );
    append(
        &mut container["ports"],
        [json!({ "name": "cluster", "containerPort": CLUSTER_PORT, "protocol": "TCP" })],
    );
    let pod = json!({ "name": "POD", "valueFrom": { "fieldRef": { "fieldPath": "metadata.name" } } });
    append(&mut container["env"], [pod]);
    // Later files override earlier ones, and spec.config may override the timeouts of this file.
    if let Value::Array(arguments) = &mut container["args"] {
        arguments.splice(..0, [json!("--config"), json!(file_path("$(POD)"))]);
    }
}

/// The path of a pod's own configuration file.
pub fn file_path(pod: &str) -> String {
    format!("{}/{}", members_config_map::DIRECTORY, members_config_map::file_name(pod))
}

/// Prefers different hosts and zones. A requirement would keep a pod from returning to its local volume, and a
/// topology spread constraint ignores the hosts that have no zone.
fn spreading(cluster: &str) -> Value {
    let term = |key| {
        let pods = json!({ "matchLabels": labels::selecting(cluster) });
        json!({ "weight": 100, "podAffinityTerm": { "topologyKey": key, "labelSelector": pods } })
    };
    json!({ "preferredDuringSchedulingIgnoredDuringExecution": (["kubernetes.io/hostname", ZONE_LABEL].map(term)) })
}

/// Adds items to a JSON list.
pub fn append(list: &mut Value, items: impl IntoIterator<Item = Value>) {
    if let Value::Array(list) = list {
        list.extend(items);
    }
}

/// Whether a StatefulSet creates cluster nodes.
pub fn is_template_of(set: &Value) -> bool {
    let volumes = set["spec"]["template"]["spec"]["volumes"].as_array();
    volumes.into_iter().flatten().any(|volume| volume["name"] == VOLUME)
}

/// Whether a pod runs a cluster node instead of a single broker.
pub fn is_member(pod: &Pod) -> bool {
    pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten()).any(|volume| volume.name == VOLUME)
}
