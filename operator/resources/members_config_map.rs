//! The ConfigMap `NAME-cluster`, with one configuration file per pod of a cluster.
//!
//! These files are separate from broker.yaml, because a single broker that is about to become a node still reads
//! that file and would reject the cluster keys.

use super::{CLUSTER_PORT, config_map, link_secret, metadata, pods_service, stateful_set};
use crate::crd::BrokerCluster;
use crate::error::Error;
use kube::ResourceExt;
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// Where a pod has the ConfigMap.
pub const DIRECTORY: &str = "/etc/fairlead/cluster";

/// The domain that stands in for a pod that has not started. A lookup of its real name would fail too, but DNS
/// servers would cache that failure, typically for 30 s.
pub const NOT_STARTED: &str = "not-started.invalid";

/// The settings that do not follow from the spec.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// Whether the first pod may have the data directory of a single broker.
    pub adopt: bool,
    /// The zones of the pods, by ordinal.
    pub zones: BTreeMap<usize, String>,
    /// The ordinals of the pods that have had an address.
    pub started: BTreeSet<usize>,
}

impl Settings {
    /// Reads the settings from the `data` of the ConfigMap.
    pub fn read(data: &Value) -> Self {
        let mut settings = Self::default();
        for (key, file) in data.as_object().into_iter().flatten() {
            let file: Value = serde_yaml::from_str(file.as_str().unwrap_or_default()).unwrap_or_default();
            settings.adopt |= file["cluster"]["adopt"] == true;
            let ordinal = key.strip_suffix(".yaml").and_then(stateful_set::ordinal);
            settings.zones.extend(ordinal.zip(file["cluster"]["zone"].as_str().map(ToOwned::to_owned)));
            let peers = file["cluster"]["peers"].as_object().into_iter().flatten();
            let started =
                peers.filter(|(_, address)| address.as_str().is_some_and(|it| !it.contains(NOT_STARTED)));
            let started = started.filter_map(|(pod, _)| stateful_set::ordinal(pod));
            settings.started.extend(started.filter(|peer| Some(*peer) != ordinal));
        }
        settings
    }
}

/// The name of the ConfigMap.
pub fn name(cluster: &str) -> String {
    format!("{cluster}-cluster")
}

/// The domain of the pods. A Service for each peer would reject connections while its pod restarts, which looks like a
/// crash.
pub fn domain(cluster: &BrokerCluster) -> String {
    format!("{}.{}.svc", pods_service::name(&cluster.name_any()), cluster.namespace().unwrap_or_default())
}

/// The name of a pod's file.
pub fn file_name(pod: &str) -> String {
    format!("{pod}.yaml")
}

/// Creates the ConfigMap for `size` pods.
///
/// # Errors
/// A file cannot be written as YAML.
pub fn members_config_map(cluster: &BrokerCluster, size: usize, settings: &Settings) -> Result<Value, Error> {
    let cluster_name = cluster.name_any();
    let domain = domain(cluster);
    let pods = || (0..size).map(|ordinal| (ordinal, stateful_set::pod_name(&cluster_name, ordinal)));
    let mut data = Map::new();
    for (ordinal, pod) in pods() {
        let entry = |(peer, name): (usize, String)| {
            let domain =
                if peer == ordinal || settings.started.contains(&peer) { &domain } else { NOT_STARTED };
            let address = format!("{name}.{domain}:{CLUSTER_PORT}");
            (name, address)
        };
        let peers: BTreeMap<_, _> = pods().map(entry).collect();
        let mut file = json!({
            "cluster": {
                "name": pod,
                "listen": format!("[::]:{CLUSTER_PORT}"),
                "peers": peers,
                "secret_file": format!("{}/password", link_secret::DIRECTORY),
                "previous_secret_file": format!("{}/previous", link_secret::DIRECTORY),
                "lists": "all",
            },
            // The Service needs this time to stop sending new clients to a pod that is terminating.
            "timeouts": { "leave": "2 s" },
        });
        if let Some(zone) = settings.zones.get(&ordinal) {
            file["cluster"]["zone"] = json!(zone);
        }
        if settings.adopt {
            file["cluster"]["adopt"] = json!(true);
        }
        data.insert(file_name(&pod), json!(config_map::yaml(&file)?));
    }
    let metadata = metadata(cluster, &name(&cluster_name));
    Ok(json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data }))
}

#[cfg(test)]
mod tests {
    use super::super::snapshot;
    use super::*;

    #[test]
    fn the_settings_can_be_read_back_from_the_files() {
        let settings = Settings {
            adopt: true,
            zones: [(0, "a".into()), (2, "1".into())].into(),
            started: [0, 1].into(),
        };
        let config_map = members_config_map(&snapshot::cluster(json!({})), 3, &settings).unwrap();
        snapshot::check("members_config_map", &config_map);
        assert_eq!(Settings::read(&config_map["data"]), settings);
    }
}
