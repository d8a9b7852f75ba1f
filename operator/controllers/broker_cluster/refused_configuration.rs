//! Rolls back a configuration that the broker rejected.
//!
//! A rejected configuration in the ConfigMap would make a restarted pod fail, so the operator restores the
//! one that is in effect. An annotation records the rejected configuration and the reason, so that it is not
//! retried.

use crate::controllers::common::apply::{apply_over, find};
use crate::controllers::pods;
use crate::crd::{BrokerCluster, BrokerClusterStatus};
use crate::error::{Error, truncated};
use crate::resources::config_map::{self, FILE, sha256};

use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use kube::api::DynamicObject;
use kube::core::ApiResource;
use kube::{Client, ResourceExt};
use serde_json::{Value, json};

/// The key with the file that was in force before the current one was written. The broker ignores it, because it does
/// not end with `.yaml`.
const BEFORE: &str = "broker.yaml.before";
/// A stored ConfigMap can have that file in this annotation instead. It is only read.
const BEFORE_ANNOTATION: &str = "fairlead.dev/configuration-before";
/// The annotation with the hash of the refused file, followed by the reason.
const REFUSED: &str = "fairlead.dev/configuration-refused";

/// Why the broker has refused this file, if it has.
pub fn reason(config_map: Option<&DynamicObject>, file: &str, image: &str) -> Option<String> {
    let (hash, reason) = config_map?.annotations().get(REFUSED)?.split_once('\n')?;
    (hash == attempt(file, image)).then(|| reason.to_owned())
}

/// The hash of a file for one image. Another image may accept what this one refuses.
fn attempt(file: &str, image: &str) -> String {
    sha256(&format!("{image}\n{file}"))
}

/// Keeps the file in force, which has the hash `in_force`, in the new ConfigMap.
pub fn keep_before(wanted: &mut Value, there: &Value, in_force: Option<&str>) {
    let file = config_map::file_for(there, wanted["data"][config_map::TLS_FILE].is_string());
    let is_in_force = file.as_str().is_some_and(|file| Some(&*sha256(file)) == in_force);
    let is_replaced = *file != wanted["data"][FILE];
    let before = if is_replaced && is_in_force { file } else { file_before(there) };
    if !before.is_null() {
        wanted["data"][BEFORE] = before.clone();
    }
}

fn file_before(config_map: &Value) -> &Value {
    config_map["data"].get(BEFORE).unwrap_or(&config_map["metadata"]["annotations"][BEFORE_ANNOTATION])
}

/// Puts the file in force back, if it is known.
///
/// # Errors
/// When the API server refuses.
pub async fn put_back(
    client: &Client,
    cluster: &BrokerCluster,
    image: Option<&str>,
    reason: &str,
) -> Result<(), Error> {
    let kind = ApiResource::erase::<ConfigMap>(&());
    let there = find(client, cluster, &kind, &config_map::name(&cluster.name_any())).await?;
    let there = json!(there);
    let file = config_map::file_for(&there, cluster.spec.tls.is_some()).as_str().unwrap_or_default();
    match file_before(&there).as_str() {
        Some(before) => {
            let config_map = without(cluster, before, file, image.unwrap_or_default(), reason);
            apply_over(client, cluster, &kind, config_map, config_map::keep_for_other_pods).await.map(drop)
        }
        None => Ok(()),
    }
}

/// Puts the file in force back if the broker was restarted before it had judged a new one, and now refuses to start with it.
///
/// # Errors
/// When the API server refuses.
pub async fn put_back_after_crash(
    client: &Client,
    cluster: &BrokerCluster,
    pods: &[Pod],
    status: &BrokerClusterStatus,
) -> Result<(), Error> {
    // The broker ends with code 2 for a wrong configuration.
    let Some((2, words)) = pods.iter().filter_map(pods::container).find_map(pods::last_failure) else {
        return Ok(());
    };
    let there =
        find(client, cluster, &ApiResource::erase::<ConfigMap>(&()), &config_map::name(&cluster.name_any()))
            .await?;
    let there = json!(there);
    let before = file_before(&there).as_str();
    let was_in_force =
        |file: &&str| status.configuration.as_ref().is_some_and(|known| known.sha256 == sha256(file));
    // Errors name their file. A pod with another certificate setting could not start with the previous file either.
    if words.contains(FILE)
        && before
            .filter(was_in_force)
            .is_some_and(|file| config_map::has_tls(file) == cluster.spec.tls.is_some())
    {
        put_back(client, cluster, status.image.as_deref(), words).await?;
    }
    Ok(())
}

/// The ConfigMap with the file `before`, and the reason why it does not have `file`.
fn without(cluster: &BrokerCluster, before: &str, file: &str, image: &str, reason: &str) -> Value {
    let mut config_map = config_map::config_map(cluster, before);
    let reason = truncated(reason.to_owned());
    config_map["metadata"]["annotations"][REFUSED] = json!(format!("{}\n{reason}", attempt(file, image)));
    config_map
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::snapshot;

    #[test]
    fn the_current_file_is_kept_through_refused_ones_and_these_are_recognized() {
        let cluster = snapshot::cluster(json!({}));
        let next = |file, there: &Value| {
            let mut wanted = config_map::config_map(&cluster, file);
            keep_before(&mut wanted, there, Some(&sha256("good")));
            wanted
        };
        let before = |config_map: &Value| file_before(config_map).clone();
        let good = next("good", &Value::Null);
        assert_eq!(before(&good), Value::Null);
        let wrong = next("wrong", &good);
        assert_eq!(before(&wrong), "good");
        assert_eq!(before(&next("wrong", &wrong)), "good");
        assert_eq!(before(&next("wrong too", &wrong)), "good");

        let put_back = without(&cluster, "good", "wrong", "a:1", "line 1:\nno such key");
        assert_eq!(put_back["data"][FILE], "good");
        let put_back: DynamicObject = serde_json::from_value(put_back).unwrap();
        let known = |file, image| reason(Some(&put_back), file, image);
        assert_eq!(known("wrong", "a:1").as_deref(), Some("line 1:\nno such key"));
        assert_eq!([known("wrong", "a:2"), known("better", "a:1")], [None, None]);
    }
}
