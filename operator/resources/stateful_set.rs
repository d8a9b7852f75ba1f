//! The StatefulSet `NAME`, with the brokers' pods and their volumes.
//!
//! Changing the pod template restarts the broker, so the template changes only when the user changes a
//! setting that affects the pod. An operator upgrade leaves the existing template unchanged.

use super::config_map::sha256;
use super::covers::{covers, without_empty};
use super::link_tls::Stage;
use super::{
    DATA_DIRECTORY, HTTP_PORT, TLS_FOLDER, admin_secret, config_map, keys_secret, labels, member_pod,
    metadata, overlay, pod_security, pods_service, ports,
};
use crate::crd::{BrokerCluster, Protocol};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The annotation with the hash of what the user has requested for the pod.
const REQUESTED: &str = "fairlead.dev/asked-of-pod";
/// The annotation with the version of the pod template, which is a hash of the template.
const VERSION: &str = "fairlead.dev/template-version";
/// The annotation of a BrokerCluster whose every change restarts the brokers with the current pod template.
pub const RESTART: &str = "fairlead.dev/restart";
/// The fields that a StatefulSet cannot change.
const FIXED: [&str; 4] = ["serviceName", "podManagementPolicy", "selector", "volumeClaimTemplates"];
/// The name of the broker's container.
pub const CONTAINER: &str = "broker";
/// The name of the volume, with which its claim's name begins.
pub const DATA: &str = "data";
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

/// Adds the annotations and the user's overlay to the pod template, and gives it its version. `scrapes_by_default`
/// applies if `spec.monitoring.annotations` is not set.
pub fn customize(set: &mut Value, cluster: &BrokerCluster, scrapes_by_default: bool) {
    let template = &mut set["spec"]["template"];
    if cluster.spec.monitoring.annotations.unwrap_or(scrapes_by_default) {
        template["metadata"]["annotations"] = json!({
            "prometheus.io/scrape": "true",
            "prometheus.io/port": HTTP_PORT.to_string(),
            "prometheus.io/path": "/metrics",
        });
    }
    if let Some(restart) = cluster.annotations().get(RESTART) {
        template["metadata"]["annotations"][RESTART] = json!(restart);
    }
    overlay::merge(template, &cluster.spec.pod_overlay);
    let version = sha256(&without_empty(template.clone()).to_string());
    set["metadata"]["annotations"][VERSION] = json!(version[..10]);
}

/// The version of a StatefulSet's pod template.
pub fn template_version(set: &Value) -> Option<&str> {
    set["metadata"]["annotations"][VERSION].as_str()
}

/// Identifies what the user had requested when the operator last replaced the pod template.
pub fn request(set: &Value) -> &Value {
    &set["metadata"]["annotations"][REQUESTED]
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
        "protocols": spec.protocols,
        "podOverlay": spec.pod_overlay,
        "runAsPlatformUser": spec.run_as_platform_user.then_some(true),
        "scrapeAnnotations": spec.monitoring.annotations,
        "restart": cluster.annotations().get(RESTART),
    }))
}

/// Keeps the existing template, unless the user has asked for another pod.
pub fn keep(wanted: &mut Value, there: &Value) {
    for field in FIXED {
        wanted["spec"][field] = there["spec"][field].clone();
    }
    if !replaces_pod(wanted, there) {
        let is_current = || covers(&there["spec"]["template"], &wanted["spec"]["template"]);
        let version = template_version(there).or_else(|| template_version(wanted).filter(|_| is_current()));
        wanted["metadata"]["annotations"][VERSION] = json!(version.unwrap_or("unversioned"));
        wanted["spec"]["template"] = there["spec"]["template"].clone();
    }
}

/// Whether the user has asked for another pod than the existing StatefulSet has.
pub fn replaces_pod(wanted: &Value, there: &Value) -> bool {
    request(wanted) != request(there)
        || image(wanted) != image(there)
        || Stage::of_set(wanted) != Stage::of_set(there)
}

/// The template of the volume claims.
pub fn claim(cluster: &BrokerCluster) -> Value {
    let storage = &cluster.spec.storage;
    let mut spec = json!({
        "accessModes": ["ReadWriteOnce"],
        "resources": { "requests": { "storage": storage.size } },
    });
    if let Some(class) = &storage.class_name {
        spec["storageClassName"] = json!(class);
    }
    let annotations = unowned_annotations();
    let metadata =
        json!({ "name": DATA, "labels": labels::of(&cluster.name_any()), "annotations": annotations });
    json!({ "metadata": metadata, "spec": spec })
}

/// The annotations of an object that outlives its BrokerCluster. Argo CD can mistake an object with the label `instance`
/// for one of its own that has left the repository.
pub fn unowned_annotations() -> Value {
    json!({
        "argocd.argoproj.io/compare-options": "IgnoreExtraneous",
        "argocd.argoproj.io/sync-options": "Prune=false,Delete=false",
    })
}

fn template(cluster: &BrokerCluster, image: &str) -> Value {
    let placement = &cluster.spec.placement;
    let name = cluster.name_any();
    json!({
        "metadata": { "labels": labels::of(&name) },
        "spec": {
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            // This has to be longer than timeouts.drain.
            "terminationGracePeriodSeconds": 60,
            "securityContext": pod_security::of_pod(cluster),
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
                { "name": keys_secret::VOLUME, "secret": { "secretName": keys_secret::name(&name) } },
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

/// The protocols whose ports a pod has. Until the pod is replaced, the spec may name others.
pub fn protocols(pod: &Pod) -> BTreeSet<Protocol> {
    let containers = pod.spec.iter().flat_map(|spec| &spec.containers);
    let ports = containers.filter(|it| it.name == CONTAINER).flat_map(|it| it.ports.iter().flatten());
    let has_port =
        |protocol: &Protocol| ports.clone().any(|it| it.name.as_deref() == Some(protocol.port(false).0));
    Protocol::ALL.into_iter().filter(has_port).collect()
}

fn container(cluster: &BrokerCluster, image: &str) -> Value {
    let port = |(name, port)| json!({ "name": name, "containerPort": port, "protocol": "TCP" });
    let token_file = format!("{}/{}", keys_secret::DIRECTORY, keys_secret::METRICS_TOKEN);
    json!({
        "name": CONTAINER,
        "image": image,
        "imagePullPolicy": cluster.spec.image_pull_policy,
        "args": ["--config", "/etc/fairlead/config", "--config", "/etc/fairlead/secrets", "--config", keys_secret::DIRECTORY],
        "env": [{ "name": "FAIRLEAD_METRICS_TOKEN_FILE", "value": token_file }],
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
        "securityContext": pod_security::of_container(),
        // Whole folders are mounted, because kubelet does not update a file that is mounted alone.
        "volumeMounts": [
            { "name": "config", "mountPath": "/etc/fairlead/config", "readOnly": true },
            { "name": "secrets", "mountPath": "/etc/fairlead/secrets", "readOnly": true },
            { "name": DATA, "mountPath": DATA_DIRECTORY },
            { "name": keys_secret::VOLUME, "mountPath": keys_secret::DIRECTORY, "readOnly": true },
        ],
    })
}

#[cfg(test)]
mod tests;
