//! The pod `NAME-check`, which runs `fairlead check-config` with a new image, configuration and certificate.

use super::link_tls::{self, Stage};
use super::{config_map, member_pod, metadata, stateful_set};
use crate::crd::BrokerCluster;
use kube::ResourceExt;
use serde_json::{Value, json};

/// The name of the pod and of its ConfigMap.
pub fn name(cluster: &str) -> String {
    format!("{cluster}-check")
}

/// Creates the ConfigMap with the configuration to check. The broker's own must keep the one in effect.
pub fn check_config_map(cluster: &BrokerCluster, broker_yaml: &str) -> Value {
    let mut config_map = config_map::config_map(cluster, broker_yaml);
    config_map["metadata"]["name"] = json!(name(&cluster.name_any()));
    config_map
}

/// Creates the pod from the template of a StatefulSet. It has an empty data volume and no ports, and fits beside the
/// broker.
pub fn check_pod(cluster: &BrokerCluster, set: &Value) -> Value {
    let mut metadata = metadata(cluster, &name(&cluster.name_any()));
    // The Services must not select it.
    metadata["labels"]["app.kubernetes.io/component"] = json!("check");

    let mut spec = set["spec"]["template"]["spec"].clone();
    // The check is repeated, because a Secret may be corrected.
    spec["restartPolicy"] = json!("OnFailure");
    spec["terminationGracePeriodSeconds"] = json!(1);
    spec["topologySpreadConstraints"] = Value::Null;
    spec["affinity"] = json!({ "nodeAffinity": spec["affinity"]["nodeAffinity"] });
    spec["volumes"][0]["configMap"]["name"] = json!(name(&cluster.name_any()));
    if let Value::Array(volumes) = &mut spec["volumes"] {
        volumes.push(json!({ "name": stateful_set::DATA, "emptyDir": {} }));
    }
    let container = &mut spec["containers"][0];
    for field in ["ports", "startupProbe", "livenessProbe", "readinessProbe"] {
        container[field] = Value::Null;
    }
    let first_node = member_pod::file_path(&stateful_set::pod_name(&cluster.name_any(), 0));
    let mut arguments = vec!["check-config"];
    arguments.extend(member_pod::is_template_of(set).then_some(&*first_node));
    arguments.extend(["/etc/fairlead/config", "/etc/fairlead/secrets", super::keys_secret::DIRECTORY]);
    arguments.extend((Stage::of_set(set) != Stage::Plain).then_some(link_tls::DIRECTORY));
    container["args"] = json!(arguments);
    container["resources"]["requests"] = json!({ "cpu": "1m", "memory": "8Mi" });

    json!({ "apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec })
}
