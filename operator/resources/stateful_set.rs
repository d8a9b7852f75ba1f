//! The StatefulSet `NAME`, with the brokers' pods and their volumes.
//!
//! Changing the pod template restarts the broker, so the template changes only when the user changes a
//! setting that affects the pod. An operator upgrade leaves the existing template unchanged.

use super::config_map::sha256;
use super::covers::without_empty;
use super::{
    HTTP_PORT, TLS_FOLDER, admin_secret, config_map, labels, member_pod, metadata, pods_service, ports,
};
use crate::crd::BrokerCluster;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use serde_json::{Value, json};

/// The annotation with the hash of what the user has requested for the pod.
const REQUESTED: &str = "fairlead.dev/asked-of-pod";
/// The fields that a StatefulSet cannot change.
const FIXED: [&str; 4] = ["serviceName", "podManagementPolicy", "selector", "volumeClaimTemplates"];
/// The name of the broker's container.
pub const CONTAINER: &str = "broker";
/// The name of the volume, with which its claim's name begins.
const DATA: &str = "data";
/// The name of the volume with the Secret of `spec.tls`.
const TLS: &str = "tls";

/// Creates the StatefulSet of a single broker.
pub fn stateful_set(cluster: &BrokerCluster, image: &str) -> Value {
    let name = cluster.name_any();
    let mut metadata = metadata(cluster, &name);
    metadata["annotations"][REQUESTED] = json!(sha256(&requested(cluster, image).to_string()));
    json!({
        "apiVersion": "apps/v1",
        "kind": "StatefulSet",
        "metadata": metadata,
        "spec": {
            "serviceName": pods_service::name(&name),
            "replicas": cluster.spec.replicas,
            // A pod that does not start must not block others, nor its own replacement.
            "podManagementPolicy": "Parallel",
            "selector": { "matchLabels": labels::selecting(&name) },
            "template": with_tls(template(cluster, image), cluster),
            "volumeClaimTemplates": [claim(cluster)],
        },
    })
}

/// Creates the StatefulSet of a cluster with `size` pods.
pub fn clustered(cluster: &BrokerCluster, image: &str, size: usize) -> Value {
    let mut set = stateful_set(cluster, image);
    let mut requested = requested(cluster, image);
    requested["clustered"] = json!(true);
    set["metadata"]["annotations"][REQUESTED] = json!(sha256(&requested.to_string()));
    set["spec"]["replicas"] = json!(size);
    // The operator restarts the pods, because readiness does not say whether the next pod may stop.
    set["spec"]["updateStrategy"] = json!({ "type": "OnDelete" });
    member_pod::extend(&mut set["spec"]["template"]["spec"], cluster);
    set
}

/// The number of pods that a StatefulSet should have, or 0 for null.
pub fn size(set: &Value) -> usize {
    set["spec"]["replicas"].as_u64().and_then(|size| usize::try_from(size).ok()).unwrap_or_default()
}

/// The broker's image in a StatefulSet.
pub fn image(set: &Value) -> Option<&str> {
    set["spec"]["template"]["spec"]["containers"][0]["image"].as_str()
}

/// The name of the pod with this ordinal.
pub fn pod_name(cluster: &str, ordinal: usize) -> String {
    format!("{cluster}-{ordinal}")
}

/// The name of the volume claim with this ordinal.
pub fn claim_name(cluster: &str, ordinal: usize) -> String {
    format!("{DATA}-{}", pod_name(cluster, ordinal))
}

/// The ordinal at the end of the name of a pod or a claim. A cluster has at most 64 nodes.
pub fn ordinal(name: &str) -> Option<usize> {
    name.rsplit_once('-')?.1.parse().ok().filter(|ordinal| *ordinal < 64)
}

/// What the user has requested for the pod. Empty values are left out, so that a field of a later version
/// changes nothing until it is used.
fn requested(cluster: &BrokerCluster, image: &str) -> Value {
    let spec = &cluster.spec;
    without_empty(json!({
        "image": image,
        "imagePullPolicy": spec.image_pull_policy,
        "imagePullSecrets": spec.image_pull_secrets,
        "resources": spec.resources,
        "placement": spec.placement,
        "tls": spec.tls,
    }))
}

/// Keeps the existing template, unless the user has asked for another pod.
pub fn keep(wanted: &mut Value, there: &Value) {
    for field in FIXED {
        wanted["spec"][field] = there["spec"][field].clone();
    }
    if !replaces_pod(wanted, there) {
        wanted["spec"]["template"] = there["spec"]["template"].clone();
    }
}

/// Whether the user has asked for another pod than the existing StatefulSet has.
pub fn replaces_pod(wanted: &Value, there: &Value) -> bool {
    let hash = |set: &Value| set["metadata"]["annotations"][REQUESTED].clone();
    hash(wanted) != hash(there) || image(wanted) != image(there)
}

fn claim(cluster: &BrokerCluster) -> Value {
    let storage = &cluster.spec.storage;
    let mut spec = json!({
        "accessModes": ["ReadWriteOnce"],
        "resources": { "requests": { "storage": storage.size } },
    });
    if let Some(class) = &storage.class_name {
        spec["storageClassName"] = json!(class);
    }
    json!({ "metadata": { "name": DATA, "labels": labels::of(&cluster.name_any()) }, "spec": spec })
}

fn template(cluster: &BrokerCluster, image: &str) -> Value {
    let placement = &cluster.spec.placement;
    let name = cluster.name_any();
    json!({
        "metadata": {
            "labels": labels::of(&name),
            "annotations": {
                "prometheus.io/scrape": "true",
                "prometheus.io/port": HTTP_PORT.to_string(),
                "prometheus.io/path": "/metrics",
            },
        },
        "spec": {
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            // This has to be longer than timeouts.drain.
            "terminationGracePeriodSeconds": 60,
            "securityContext": {
                "runAsNonRoot": true,
                "runAsUser": 10001,
                "runAsGroup": 10001,
                "fsGroup": 10001,
                "fsGroupChangePolicy": "OnRootMismatch",
                "seccompProfile": { "type": "RuntimeDefault" },
            },
            "imagePullSecrets": cluster.spec.image_pull_secrets,
            "nodeSelector": placement.node_selector,
            "tolerations": placement.tolerations,
            "affinity": placement.affinity,
            "topologySpreadConstraints": placement.topology_spread_constraints,
            "containers": [container(cluster, image)],
            "volumes": [
                { "name": "config", "configMap": { "name": config_map::name(&name) } },
                {
                    "name": "secrets",
                    "secret": {
                        "secretName": admin_secret::name(&name),
                        "items": [{ "key": admin_secret::FILE, "path": admin_secret::FILE }],
                    },
                },
            ],
        },
    })
}

/// Mounts the Secret of `spec.tls`, if there is one.
fn with_tls(mut template: Value, cluster: &BrokerCluster) -> Value {
    let Some(secret) = cluster.spec.tls_secret() else { return template };
    if let Value::Array(volumes) = &mut template["spec"]["volumes"] {
        volumes.push(json!({ "name": TLS, "secret": { "secretName": secret, "defaultMode": 0o440 } }));
    }
    if let Value::Array(mounts) = &mut template["spec"]["containers"][0]["volumeMounts"] {
        mounts.push(json!({ "name": TLS, "mountPath": TLS_FOLDER, "readOnly": true }));
    }
    template
}

/// The Secret that a pod has its certificate from. Until the pod is replaced, the spec may name another.
pub fn tls_secret(pod: &Pod) -> Option<&str> {
    let volume = pod.spec.as_ref()?.volumes.as_ref()?.iter().find(|volume| volume.name == TLS)?;
    volume.secret.as_ref()?.secret_name.as_deref()
}

fn container(cluster: &BrokerCluster, image: &str) -> Value {
    let port = |(name, port)| json!({ "name": name, "containerPort": port, "protocol": "TCP" });
    json!({
        "name": CONTAINER,
        "image": image,
        "imagePullPolicy": cluster.spec.image_pull_policy,
        "args": ["--config", "/etc/fairlead/config", "--config", "/etc/fairlead/secrets"],
        "ports": ports(cluster).map(port).collect::<Value>(),
        "resources": cluster.spec.resources,
        // Reading a long journal takes time.
        "startupProbe": {
            "httpGet": { "path": "/health/live", "port": "http" }, "periodSeconds": 1, "failureThreshold": 600,
        },
        "livenessProbe": { "httpGet": { "path": "/health/live", "port": "http" }, "timeoutSeconds": 5 },
        "readinessProbe": {
            "httpGet": { "path": "/health/ready", "port": "http" }, "periodSeconds": 1, "timeoutSeconds": 2,
        },
        // The broker's last messages then appear in the pod's status, from which ours takes them.
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "securityContext": {
            "allowPrivilegeEscalation": false,
            "readOnlyRootFilesystem": true,
            "capabilities": { "drop": ["ALL"] },
        },
        // Whole folders are mounted, because kubelet does not update a file that is mounted alone.
        "volumeMounts": [
            { "name": "config", "mountPath": "/etc/fairlead/config", "readOnly": true },
            { "name": "secrets", "mountPath": "/etc/fairlead/secrets", "readOnly": true },
            { "name": DATA, "mountPath": "/var/lib/fairlead" },
        ],
    })
}

#[cfg(test)]
mod tests {
    use super::super::snapshot;
    use super::*;

    /// The annotation must never change for the same spec. If another version of the operator computed
    /// another one, its upgrade would restart every broker.
    #[test]
    fn it_is_as_before() {
        snapshot::check(
            "stateful_set",
            &stateful_set(&snapshot::cluster(json!({})), "example.org/fairlead:1"),
        );
        let cluster = snapshot::cluster(json!({
            "imagePullPolicy": "Always",
            "imagePullSecrets": [{ "name": "registry" }],
            "resources": { "limits": { "memory": "2Gi" } },
            "storage": { "size": "100Gi", "className": "gp3" },
            "placement": {
                "nodeSelector": { "disk": "fast" },
                "tolerations": [{ "key": "broker", "operator": "Exists" }],
                "topologySpreadConstraints": [
                    { "maxSkew": 1, "topologyKey": "topology.kubernetes.io/zone", "whenUnsatisfiable": "DoNotSchedule" },
                ],
            },
        }));
        snapshot::check("stateful_set_with_all", &stateful_set(&cluster, "example.org/fairlead:1"));
    }

    #[test]
    fn the_pods_of_a_cluster_do_not_depend_on_its_size() {
        let set =
            |replicas: usize| clustered(&snapshot::cluster(json!({ "replicas": replicas })), "a:1", replicas);
        snapshot::check("stateful_set_of_a_cluster", &set(3));
        assert!(!replaces_pod(&set(5), &set(3)));
        assert!(replaces_pod(&set(3), &stateful_set(&snapshot::cluster(json!({})), "a:1")));
    }

    #[test]
    fn the_template_of_another_version_stays_until_the_user_asks_for_another_pod() {
        let made = |spec, image| stateful_set(&snapshot::cluster(spec), image);
        let mut there = made(json!({}), "a:1");
        there["spec"]["template"]["spec"]["terminationGracePeriodSeconds"] = json!(90);
        there["spec"]["serviceName"] = json!("another");
        let kept = |mut wanted: Value| {
            keep(&mut wanted, &there);
            assert_eq!(wanted["spec"]["serviceName"], "another");
            wanted["spec"]["template"] == there["spec"]["template"]
        };
        assert!(kept(made(json!({}), "a:1")));
        assert!(kept(made(json!({ "config": { "limits": { "queues": 1 } } }), "a:1")));
        assert!(!kept(made(json!({}), "a:2")));
        assert!(!kept(made(json!({ "placement": { "nodeSelector": { "disk": "fast" } } }), "a:1")));
    }

    #[test]
    fn settings_unrelated_to_the_pod_do_not_change_its_template() {
        let template = |spec| stateful_set(&snapshot::cluster(spec), "a")["spec"]["template"].clone();
        let before = template(json!({}));
        let after = template(json!({
            "config": { "limits": { "queues": 1 } },
            "service": { "type": "LoadBalancer" },
            "monitoring": { "podMonitor": false },
            "serviceAccountLogins": true,
        }));
        assert_eq!(before, after);
    }
}
