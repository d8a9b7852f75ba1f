//! Refuses the parts of `spec.podOverlay` that would break the broker's container.

use super::overlay::{self, refuse};
use super::stateful_set::CONTAINER;
use crate::crd::BrokerCluster;
use crate::error::Error;
use k8s_openapi::api::core::v1::PodTemplateSpec;
use serde_json::Value;
use std::path::Path;

const FIELD: &str = "spec.podOverlay";
const OURS: &str = "no value, because the broker depends on the operator's value";
/// The names of the operator's volumes, including those that only a cluster or TLS needs.
const VOLUMES: [&str; 8] = [
    "data",
    "config",
    "secrets",
    "tls",
    "cluster",
    "link",
    super::link_tls::VOLUME,
    super::keys_secret::VOLUME,
];
/// The paths that a further mount must neither hide nor lie within.
const PATHS: [&str; 8] = [
    "/usr/bin/fairlead",
    "/var/lib/fairlead",
    "/etc/fairlead/config",
    "/etc/fairlead/secrets",
    super::TLS_FOLDER,
    super::members_config_map::DIRECTORY,
    super::link_secret::DIRECTORY,
    super::link_tls::DIRECTORY,
];

/// Checks the overlay, and the pod template into which it was merged.
///
/// # Errors
/// Names the first field that is not allowed or not valid.
pub fn check(cluster: &BrokerCluster, template: &Value) -> Result<(), Error> {
    let given = &cluster.spec.pod_overlay;
    overlay::check_metadata(FIELD, given)?;
    overlay::check::<PodTemplateSpec>(FIELD, template)?;
    let Some(spec) = given.get("spec") else { return Ok(()) };
    refuse_fields(
        &format!("{FIELD}.spec"),
        spec,
        &["hostname", "subdomain", "restartPolicy", "hostNetwork"],
    )?;
    if let Some(name) = texts(&spec["volumes"], "name").find(|name| VOLUMES.contains(name)) {
        return Err(refuse(
            &format!("{FIELD}.spec.volumes[{name}]"),
            "another name, because the operator uses this one",
        ));
    }
    for container in spec["containers"].as_array().into_iter().flatten() {
        let name = container["name"].as_str().unwrap_or_default();
        let path = format!("{FIELD}.spec.containers[{name}]");
        if name == CONTAINER {
            check_broker(&path, container)?;
        } else if name.is_empty() || container["image"].is_null() {
            return Err(refuse(&path, "a name and an image for a further container, or the name 'broker'"));
        }
    }
    Ok(())
}

/// Checks that a broker can still open its files. Only their owner can, unless a new `fsGroup` makes Kubernetes change
/// their permissions. `old` and `new` are StatefulSets, and `old` may be null.
///
/// # Errors
/// The user changes, and the group does not.
pub fn check_user(old: &Value, new: &Value) -> Result<(), Error> {
    let identity = |set: &Value| {
        let pod = &set["spec"]["template"]["spec"];
        let own = pod["containers"][0]["securityContext"]["runAsUser"].as_i64();
        (own.or(pod["securityContext"]["runAsUser"].as_i64()), pod["securityContext"]["fsGroup"].as_i64())
    };
    match (identity(old), identity(new)) {
        ((Some(before), old_group), (Some(user), new_group)) if user != before && old_group == new_group => {
            Err(Error::Invalid {
                field: format!("runAsUser in {FIELD}"),
                value: user.to_string(),
                expected: format!(
                    "{before}, which owns the broker's files, or a new securityContext.fsGroup as well"
                ),
            })
        }
        _ => Ok(()),
    }
}

fn check_broker(path: &str, container: &Value) -> Result<(), Error> {
    refuse_fields(path, container, &["command", "args", "ports"])?;
    if let Some(field) =
        ["image", "imagePullPolicy", "resources"].iter().find(|field| !container[field].is_null())
    {
        return Err(refuse(&format!("{path}.{field}"), &format!("no value: use spec.{field}")));
    }
    for probe in ["startupProbe", "livenessProbe", "readinessProbe"] {
        refuse_fields(
            &format!("{path}.{probe}"),
            &container[probe],
            &["httpGet", "exec", "tcpSocket", "grpc"],
        )?;
    }
    if let Some(name) =
        texts(&container["env"], "name").find(|name| *name == "POD" || name.starts_with("FAIRLEAD_"))
    {
        return Err(refuse(
            &format!("{path}.env[{name}]"),
            "another variable: configure the broker in spec.config",
        ));
    }
    let collides = |mount: &&str| {
        PATHS.iter().any(|ours| Path::new(ours).starts_with(mount) || Path::new(mount).starts_with(ours))
    };
    match texts(&container["volumeMounts"], "mountPath").find(collides) {
        Some(mount) => Err(refuse(
            &format!("{path}.volumeMounts[{mount}]"),
            "another path, because the broker uses this one",
        )),
        None => Ok(()),
    }
}

fn refuse_fields(path: &str, object: &Value, fields: &[&str]) -> Result<(), Error> {
    match fields.iter().find(|field| !object[field].is_null()) {
        Some(field) => Err(refuse(&format!("{path}.{field}"), OURS)),
        None => Ok(()),
    }
}

/// One field of each entry of a list.
fn texts<'a>(list: &'a Value, field: &'a str) -> impl Iterator<Item = &'a str> {
    list.as_array().into_iter().flatten().filter_map(move |entry| entry[field].as_str())
}

#[cfg(test)]
mod tests {
    use super::super::{snapshot, stateful_set};
    use super::*;
    use serde_json::json;

    fn checked(overlay: Value) -> Result<Value, String> {
        let cluster = snapshot::cluster(json!({ "podOverlay": overlay }));
        let mut set = stateful_set::clustered(&cluster, "a:1", 3);
        stateful_set::customize(&mut set, &cluster, true);
        let template = set["spec"]["template"].take();
        check(&cluster, &template).map(|()| template).map_err(|error| error.to_string())
    }

    #[test]
    fn an_overlay_adds_to_the_pod() {
        let broker = json!({ "name": "broker", "env": [{ "name": "TZ", "value": "UTC" }], "livenessProbe": { "timeoutSeconds": 9 } });
        let sidecar = json!({ "name": "proxy", "image": "b:1", "resources": { "limits": { "cpu": 0.5 } } });
        let template = checked(json!({ "spec": { "containers": [sidecar, broker] } })).unwrap();
        let containers = &template["spec"]["containers"];
        assert_eq!(texts(containers, "name").collect::<Vec<_>>(), ["broker", "proxy"]);
        assert_eq!(
            texts(&containers[0]["env"], "name").collect::<Vec<_>>(),
            ["FAIRLEAD_METRICS_TOKEN_FILE", "POD", "TZ"]
        );
        assert_eq!(containers[0]["livenessProbe"]["httpGet"]["path"], "/health/live");
    }

    #[test]
    fn what_would_break_the_broker_is_refused_by_name() {
        let broker =
            |field: &str, value| json!({ "spec": { "containers": [{ "name": "broker", field: value }] } });
        for (overlay, place) in [
            (broker("args", json!(["a"])), "spec.containers[broker].args is set"),
            (broker("image", json!("b")), "use spec.image"),
            (broker("env", json!([{ "name": "FAIRLEAD_DATA_DIR" }])), "env[FAIRLEAD_DATA_DIR]"),
            (
                broker("volumeMounts", json!([{ "name": "a", "mountPath": "/var/lib" }])),
                "volumeMounts[/var/lib]",
            ),
            (broker("readinessProbe", json!({ "exec": { "command": ["true"] } })), "readinessProbe.exec"),
            (
                broker("evn", json!([])),
                "containers[broker].evn is set: expected only fields that Kubernetes knows",
            ),
            (json!({ "spec": { "containers": [{ "name": "fairlead" }] } }), "or the name 'broker'"),
            (json!({ "spec": { "volumes": [{ "name": "data", "emptyDir": {} }] } }), "volumes[data]"),
            (
                json!({ "spec": { "volumes": [{ "name": "a", "emptyDir": { "sizeLimit": "1GB" } }] } }),
                "\"1GB\"",
            ),
            (json!({ "spec": { "priority": "high" } }), "spec.podOverlay.spec.priority: invalid type"),
            (json!({ "spec": 1 }), "spec.podOverlay.spec: invalid type"),
            (json!({ "priorityClassName": "high" }), "expected only metadata and spec"),
            (json!({ "metadata": { "labels": { "app.kubernetes.io/name": "a" } } }), "by this label"),
        ] {
            let error = checked(overlay).unwrap_err();
            assert!(error.contains(place), "{error}");
        }
    }
}
