//! The Secret `NAME-keys`, with the key for the passwords of bridges and the token for the metrics.
//!
//! Its file of settings is mounted together with the key, and the token is named in the environment. So an existing pod
//! never gets a setting for a file that it lacks, and an older image ignores the token.

use super::config_map::{sha256, yaml};
use super::{labels, metadata, stateful_set};
use crate::crd::BrokerCluster;
use crate::error::Error;
use kube::ResourceExt;
use serde_json::{Value, json};

/// The name of the volume.
pub const VOLUME: &str = "operator-keys";
/// Where a pod has the Secret.
pub const DIRECTORY: &str = "/etc/fairlead/operator-keys";
/// The key with the token that Prometheus sends. It is empty without tenants, so that every scrape sees all queues.
pub const METRICS_TOKEN: &str = "metrics-token";

/// The name of the Secret.
pub fn name(cluster: &str) -> String {
    format!("{cluster}-keys")
}

/// Creates the Secret. It has no owner, because the volumes that need its key outlive their BrokerCluster.
///
/// # Errors
/// The file cannot be written as YAML.
pub fn keys_secret(cluster: &BrokerCluster, password: &str) -> Result<Value, Error> {
    let (cluster_name, spec) = (cluster.name_any(), &cluster.spec);
    let mut metadata = metadata(cluster, &name(&cluster_name));
    metadata["labels"][labels::CLUSTER] = json!(cluster_name);
    metadata["ownerReferences"] = json!([]);
    metadata["annotations"] = stateful_set::unowned_annotations();
    let has_own_key = spec.config.get("bridges").is_some_and(|bridges| bridges.get("key_file").is_some());
    let key_file = format!("{DIRECTORY}/password");
    let settings = if has_own_key { json!({}) } else { json!({ "bridges": { "key_file": key_file } }) };
    let token = if spec.tenants.is_empty() { String::new() } else { sha256(&format!("metrics {password}")) };
    Ok(json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": metadata,
        "type": "Opaque",
        "stringData": { "password": password, METRICS_TOKEN: token, "keys.yaml": yaml(&settings)? },
    }))
}

#[cfg(test)]
mod tests {
    use super::super::snapshot;
    use super::*;

    fn secret(spec: Value) -> Value {
        keys_secret(&snapshot::cluster(spec), "secret").unwrap()
    }

    #[test]
    fn it_is_as_before() {
        snapshot::check("keys_secret", &secret(json!({})));
    }

    #[test]
    fn a_key_of_the_user_stays_and_only_tenants_need_a_token() {
        let own = secret(json!({ "config": { "bridges": { "key_file": "/own" } } }));
        assert_eq!(
            (&own["stringData"]["keys.yaml"], &own["stringData"][METRICS_TOKEN]),
            (&json!("{}\n"), &json!(""))
        );
        let shared = secret(json!({ "tenants": [{ "namespaces": ["shop"], "vhosts": ["shop"] }] }));
        assert_eq!(shared["stringData"][METRICS_TOKEN].as_str().map(str::len), Some(64));
    }
}
