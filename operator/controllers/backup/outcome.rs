//! Reads the result that `fairlead backup` leaves as the termination message of its container.

use super::super::pods;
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
    /// Why older backups could not be deleted.
    pub warning: Option<String>,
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

    /// The backup as the status describes it. The API server keeps only whole seconds.
    pub fn backup(&self) -> CompleteBackup {
        let started_at = Time(Timestamp::from_second(self.started_at.0.as_second()).unwrap_or_default());
        CompleteBackup { name: self.name.clone(), started_at, bytes: self.bytes }
    }
}

/// Why the last run of a pod's container has failed, if it has.
pub fn failure(pod: &Pod) -> Option<Health> {
    let (code, text) = pods::last_failure(pods::container(pod)?)?;
    Some(match serde_json::from_str(text) {
        Ok(Failure { reason, message }) => Health::degraded(&reason, message),
        Err(_) if text.contains("unrecognized subcommand") => Health::degraded(
            "BrokerTooOld",
            "the broker's image has no command for backups: upgrade it".into(),
        ),
        Err(_) => {
            Health::degraded("Failed", format!("pod '{}' exited with code {code}: {text}", pod.name_any()))
        }
    })
}
