//! Reads the result that `fairlead backup` leaves as the termination message of its container.

use crate::controllers::pods;
use crate::crd::CompleteBackup;
use crate::status::Health;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use serde::Deserialize;

/// The result of a command that has succeeded.
#[derive(Deserialize)]
pub struct Success {
    pub name: String,
    started_at: Time,
    bytes: i64,
    verified: Option<bool>,
    /// Why older backups could not be deleted, or why another backup may be the right one to restore.
    pub warning: Option<String>,
    other_data: Option<OtherData>,
}

/// The stored backups of the same Backup that have another data id.
#[derive(Deserialize)]
struct OtherData {
    backups: usize,
    /// Whether one is of a broker whose data the current broker has not inherited.
    unrelated: bool,
    newest: String,
}

#[derive(Deserialize)]
struct Failure {
    reason: String,
    message: String,
}

impl Success {
    /// The result of a pod, if it has succeeded.
    pub fn of(pod: &Pod) -> Option<Self> {
        serde_json::from_str(pods::result(pod)?).ok()
    }

    /// The state of a Backup whose last attempt has this result.
    pub fn health(self) -> Health {
        let complete = format!("backup '{}' is complete", self.name);
        let health = match self.other_data {
            None => Health::ready(complete),
            Some(OtherData { backups, unrelated: false, .. }) => Health::ready(format!(
                "{complete}; backups from before a restore or an upgrade, which spec.keep never deletes: {backups}"
            )),
            Some(OtherData { newest, .. }) => {
                let message = format!(
                    "{complete}, but the earlier backup '{newest}' has other data, so the broker may have lost its messages: restore that backup, or end this report by deleting the earlier backups or by changing spec.storage"
                );
                Health::ready(complete).and(Health::degraded("DataReplaced", message))
            }
        };
        self.warning.into_iter().map(|it| Health::degraded("RetentionFailed", it)).fold(health, Health::and)
    }

    /// The backup as the status describes it. The API server keeps only whole seconds.
    pub fn backup(&self) -> CompleteBackup {
        let started_at = Time(Timestamp::from_second(self.started_at.0.as_second()).unwrap_or_default());
        CompleteBackup { name: self.name.clone(), started_at, bytes: self.bytes, verified: self.verified }
    }
}

/// Why the last run of a pod's container has failed, if it has.
pub fn failure(pod: &Pod) -> Option<Health> {
    let (code, text) = pods::last_failure(pods::container(pod)?)?;
    Some(match serde_json::from_str(text) {
        Ok(Failure { reason, message }) => Health::degraded(&reason, message),
        Err(_) => {
            Health::degraded("Failed", format!("pod '{}' exited with code {code}: {text}", pod.name_any()))
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn health(other_data: &Value) -> Health {
        let result = json!({ "name": "new", "started_at": "2026-01-31T02:00:00.118Z", "bytes": 1, "other_data": other_data });
        serde_json::from_value::<Success>(result).unwrap().health()
    }

    #[test]
    fn only_backups_of_unrelated_data_degrade_a_backup() {
        assert_eq!(health(&Value::Null).message, "backup 'new' is complete");
        let related = health(&json!({ "backups": 2, "unrelated": false, "newest": "good" }));
        assert!(!related.degraded && related.message.ends_with("never deletes: 2"));
        let replaced = health(&json!({ "backups": 2, "unrelated": true, "newest": "good" }));
        assert!(
            replaced.degraded && replaced.reason == "DataReplaced" && replaced.message.contains("'good'")
        );
    }
}
