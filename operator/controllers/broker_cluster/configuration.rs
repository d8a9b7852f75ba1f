//! Determines which configuration a broker has loaded, and gets a new one to its pod within seconds. The
//! kubelet refreshes a pod's volumes when the pod changes, so the operator updates an annotation on the pod.

use crate::broker_client::{BrokerClient, Overview, ReadResult};
use crate::crd::{BrokerCluster, BrokerClusterStatus, Configuration};
use crate::error::Error;
use crate::names::MANAGER;
use crate::resources::config_map;
use crate::status::Health;
use fairlead_api::configuration::{ConfigurationStatus, File};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::api::{Api, Patch, PatchParams};
use kube::{Client, ResourceExt};
use serde_json::json;

/// The annotation with the time when kubelet was last asked to check the volumes.
const REFRESH_ANNOTATION: &str = "fairlead.dev/configuration-changed";
/// The least time before kubelet is asked again.
const MIN_INTERVAL: SignedDuration = SignedDuration::from_secs(3);

/// A file that the broker should have read, by the end of its path and its hash.
#[derive(Clone)]
pub struct WantedFile {
    name: String,
    sha256: String,
}

impl WantedFile {
    /// Creates this for a file with this content.
    pub fn new(name: &str, content: &str) -> Self {
        Self { name: name.into(), sha256: config_map::sha256(content) }
    }

    fn is_in(&self, files: &[File]) -> bool {
        let is = |file: &File| {
            file.name.rsplit('/').next() == Some(&*self.name)
                && file.sha256.eq_ignore_ascii_case(&self.sha256)
        };
        files.iter().any(is)
    }
}

/// The state of a broker's configuration.
#[derive(Debug, PartialEq, Eq)]
pub enum ConfigurationState {
    /// The broker has the wanted configuration.
    UpToDate,
    /// The broker has not read the new configuration yet.
    Outdated,
    /// The broker has refused the new configuration, for this reason.
    Refused(String),
}

/// Returns the configuration that the broker has read.
///
/// # Errors
/// When it does not answer.
pub async fn read(client: &BrokerClient) -> Result<ConfigurationStatus, Error> {
    let found = client.find("/api/configuration").await?;
    found.ok_or_else(|| Error::Refused("the broker does not report its configuration".into()))
}

/// Compares the broker's files with the wanted ones.
pub fn compare_files(found: &ConfigurationStatus, wanted: &[WantedFile]) -> ConfigurationState {
    let all_in = |files: &[File]| wanted.iter().all(|file| file.is_in(files));
    match &found.error {
        Some(error) if all_in(&error.files) => ConfigurationState::Refused(error.message.clone()),
        _ if all_in(&found.files) => ConfigurationState::UpToDate,
        _ => ConfigurationState::Outdated,
    }
}

/// The hash of the broker.yaml in force.
fn broker_yaml(found: &ConfigurationStatus) -> Option<String> {
    let is = |file: &&File| file.name.rsplit('/').next() == Some(config_map::FILE);
    found.files.iter().find(is).map(|file| file.sha256.clone())
}

/// Writes a broker's version into the status.
///
/// # Errors
/// When the broker does not answer.
pub async fn record_version(client: &BrokerClient, status: &mut BrokerClusterStatus) -> Result<(), Error> {
    if let ReadResult::Found(overview) = client.get::<Overview>("/api/overview").await? {
        status.version = Some(overview.product_version);
    }
    Ok(())
}

/// Writes a broker's configuration into the status. `matches_spec` says whether it is that of the current spec.
pub fn record(
    cluster: &BrokerCluster,
    found: &ConfigurationStatus,
    matches_spec: bool,
    status: &mut BrokerClusterStatus,
) {
    let known = status.configuration.get_or_insert_with(Configuration::default);
    known.sha256 = broker_yaml(found).unwrap_or_default();
    known.waiting_for_restart.clone_from(&found.waiting_for_restart);
    if matches_spec {
        known.generation = cluster.metadata.generation;
        known.allowed_bridge_hosts = cluster.spec.allowed_bridge_hosts().to_vec();
    }
}

/// Removes the hosts for bridges from the status if the spec has others. A list that is removed and quickly added
/// again would otherwise count as loaded while a broker has the file without it.
pub fn clear_replaced_hosts(cluster: &BrokerCluster, status: &mut BrokerClusterStatus) {
    if let Some(known) = &mut status.configuration
        && known.allowed_bridge_hosts != cluster.spec.allowed_bridge_hosts()
    {
        known.allowed_bridge_hosts.clear();
    }
}

/// The state of ready brokers. It adds to the message what a restart would apply.
pub fn ready(message: &str, status: &BrokerClusterStatus) -> Health {
    let mut waiting =
        status.configuration.as_ref().map(|known| known.waiting_for_restart.clone()).unwrap_or_default();
    waiting.extend(status.available_template_version.iter().map(|version| format!("pod template {version}")));
    let brokers = if status.replicas > 1 { "them" } else { "it" };
    Health::ready(match Some(waiting.join(", ")).filter(|keys| !keys.is_empty()) {
        Some(keys) => format!("{message}; restart {brokers} to apply {keys}"),
        None => message.to_owned(),
    })
}

/// Lets kubelet check a pod's volumes, unless it was asked only just now.
///
/// # Errors
/// When the API server refuses.
pub async fn request_refresh(client: &Client, pod: &Pod) -> Result<(), Error> {
    let now = Timestamp::now();
    let asked = pod.annotations().get(REFRESH_ANNOTATION).and_then(|time| time.parse::<Timestamp>().ok());
    if asked.is_some_and(|asked| now.duration_since(asked) < MIN_INTERVAL) {
        return Ok(());
    }
    let pods: Api<Pod> = Api::namespaced(client.clone(), &pod.namespace().unwrap_or_default());
    let patch = json!({ "metadata": { "annotations": { REFRESH_ANNOTATION: now.to_string() } } });
    let params = PatchParams { field_manager: Some(MANAGER.into()), ..PatchParams::default() };
    match pods.patch_metadata(&pod.name_any(), &params, &Patch::Merge(patch)).await {
        Err(kube::Error::Api(status)) if status.is_not_found() => Ok(()),
        other => other.map(drop).map_err(Into::into),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(in_force: &str, refused: Option<&str>) -> ConfigurationStatus {
        let files = |content: &str| {
            json!([
                { "name": "/etc/fairlead/config/broker.yaml", "sha256": config_map::sha256(content) },
                { "name": "/etc/fairlead/secrets/users.yaml", "sha256": config_map::sha256("users") },
            ])
        };
        let error = refused.map(|content| json!({ "message": "line 1", "files": files(content) }));
        serde_json::from_value(json!({ "files": files(in_force), "error": error })).unwrap()
    }

    #[test]
    fn the_hosts_for_bridges_are_reported_only_while_they_are_loaded() {
        let mut status = BrokerClusterStatus::default();
        let mut reported = |hosts: &[&str], matches_spec| {
            let cluster =
                crate::resources::snapshot::cluster(json!({ "bridges": { "allowedHosts": hosts } }));
            clear_replaced_hosts(&cluster, &mut status);
            record(&cluster, &found("any", None), matches_spec, &mut status);
            status.configuration.as_ref().unwrap().allowed_bridge_hosts.join(",")
        };
        assert_eq!(reported(&["a:1"], false), "");
        assert_eq!(reported(&["a:1"], true), "a:1");
        assert_eq!(reported(&["a:1"], false), "a:1", "another change is pending");
        assert_eq!(reported(&[], false), "");
        assert_eq!(reported(&["a:1"], false), "");
    }

    #[test]
    fn the_current_configuration_is_recognized_by_hashes() {
        let wanted = [WantedFile::new("broker.yaml", "new"), WantedFile::new("users.yaml", "users")];
        assert_eq!(compare_files(&found("new", None), &wanted), ConfigurationState::UpToDate);
        assert_eq!(compare_files(&found("old", None), &wanted), ConfigurationState::Outdated);
        assert_eq!(
            compare_files(&found("old", Some("new")), &wanted),
            ConfigurationState::Refused("line 1".into())
        );
        assert_eq!(compare_files(&found("old", Some("older")), &wanted), ConfigurationState::Outdated);
        assert_eq!(broker_yaml(&found("old", None)), Some(config_map::sha256("old")));
    }
}
