//! The Job or the CronJob of a Backup. Kubernetes runs the schedule, so backups continue while the operator is down.

use super::config_map::sha256;
use super::covers::without_empty;
use crate::crd::Backup;
use kube::{Resource, ResourceExt};
use serde_json::{Value, json};

/// The label of Jobs and pods with the name of their Backup.
pub const BACKUP: &str = "fairlead.dev/backup";
/// The label with the UID of the Backup. Jobs of a deleted Backup with the same name have another one.
const UID: &str = "fairlead.dev/backup-uid";
/// The label with a hash of the Job's spec.
pub const VERSION: &str = "fairlead.dev/backup-version";

/// The selector for the Jobs and the pods of a Backup.
pub fn selector(backup: &Backup) -> String {
    format!("{UID}={}", backup.uid().unwrap_or_default())
}

/// Creates the Job, or the CronJob if the Backup has a schedule. `pod` is the spec of its pods.
pub fn workload(backup: &Backup, pod: Value) -> Value {
    let (name, timeout) = (backup.name_any(), backup.spec.timeout_seconds);
    let pod = without_empty(pod);
    let version = &sha256(&format!("{:?}{timeout}{pod}", backup.uid()))[..8];
    let labels = json!({
        "app.kubernetes.io/name": "fairlead",
        "app.kubernetes.io/component": "backup",
        "app.kubernetes.io/managed-by": "fairlead-operator",
        BACKUP: name,
        UID: backup.uid(),
        VERSION: version,
    });
    let template = json!({ "metadata": { "labels": labels }, "spec": pod });
    let job = json!({ "backoffLimit": 3, "activeDeadlineSeconds": timeout, "template": template });
    let metadata = |name: String| {
        let owners = [backup.controller_owner_ref(&())];
        json!({ "name": name, "namespace": backup.namespace(), "labels": labels, "ownerReferences": owners })
    };
    let Some(schedule) = &backup.spec.schedule else {
        // A Job cannot be changed, so another spec needs another Job.
        let metadata = metadata(format!("{name}-{version}"));
        return json!({ "apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": job });
    };
    json!({
        "apiVersion": "batch/v1",
        "kind": "CronJob",
        "metadata": metadata(format!("{name}-backup")),
        "spec": {
            "schedule": schedule,
            "timeZone": backup.spec.time_zone.as_deref().unwrap_or("Etc/UTC"),
            "suspend": backup.spec.suspend,
            "concurrencyPolicy": "Forbid",
            "successfulJobsHistoryLimit": 1,
            "failedJobsHistoryLimit": 1,
            "jobTemplate": { "metadata": { "labels": labels }, "spec": job },
        },
    })
}

#[cfg(test)]
mod tests {
    use super::super::{backup_pod, snapshot};
    use super::*;

    #[test]
    fn it_is_as_before() {
        let s3 = json!({ "bucket": "b", "prefix": "/shop/", "endpoint": "https://s3.example", "secretName": "keys", "caSecretName": "ca" });
        let spec = json!({ "clusterRef": { "name": "broker" }, "storage": { "s3": s3 }, "schedule": "0 3 * * *", "keep": 7 });
        let backup: Backup = snapshot::object("Backup", "nightly", spec);
        let cluster = snapshot::cluster(json!({ "tls": { "secretName": "pair" } }));
        snapshot::check(
            "backup_cron_job",
            &workload(&backup, backup_pod::create_spec(&backup, &cluster, "a:1", true)),
        );
    }
}
