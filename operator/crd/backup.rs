//! The Backup custom resource, and the part of a BrokerCluster's spec that restores a backup.

use super::common::conditions;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The desired backups of a BrokerCluster.
#[derive(CustomResource, Clone, Debug, Deserialize, Serialize, KubeSchema)]
#[kube(
    group = "fairlead.dev",
    version = "v1alpha1",
    kind = "Backup",
    namespaced,
    category = "fairlead",
    shortname = "flb",
    doc = "A backup of a BrokerCluster, which is taken once or on a schedule",
    status = "BackupStatus",
    validation = (
        "self.metadata.name.matches('^[a-z0-9]([-a-z0-9]{0,43}[a-z0-9])?$')",
        "metadata.name must have 1 to 45 characters from a-z, 0-9 and '-', because it becomes part of the names of Jobs",
    ),
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = super::common::SAME_CLUSTER)]
#[x_kube(validation = (
    "has(self.schedule) == has(oldSelf.schedule)",
    "schedule cannot be added or removed: create another Backup, or set suspend",
))]
#[x_kube(validation = (
    "has(self.schedule) || !has(self.timeZone) && !self.suspend",
    "timeZone and suspend require a schedule",
))]
pub struct BackupSpec {
    /// The BrokerCluster, in the same namespace, to back up. Immutable.
    pub cluster_ref: LocalClusterRef,
    /// Where the backups are stored. Deleting this resource does not delete them.
    pub storage: BackupStorage,
    /// When to take backups, in the format of a CronJob, such as `0 3 * * *`. Without a schedule, one backup is
    /// taken immediately.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub schedule: Option<String>,
    /// The time zone of the schedule, such as `Europe/Berlin`. Defaults to UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub time_zone: Option<String>,
    /// If true, the schedule starts no backups.
    #[serde(default)]
    pub suspend: bool,
    /// How many backups of this resource to keep. Older ones are deleted after each successful backup. By default,
    /// all are kept. Backups with another data id, such as those from before a loss of the volumes, are never deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 10_000))]
    pub keep: Option<i32>,
    /// How many seconds a backup may take, including its retries.
    #[serde(default = "six_hours")]
    #[schemars(range(min = 10))]
    pub timeout_seconds: i32,
    /// The service account of the backup's pod, for IRSA or EKS Pod Identity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,
}

/// A reference to a BrokerCluster in the same namespace.
#[derive(Clone, Debug, Deserialize, Serialize, JsonSchema)]
pub struct LocalClusterRef {
    /// The name of the BrokerCluster.
    #[schemars(length(min = 1, max = 63))]
    pub name: String,
}

/// The backup from which a new BrokerCluster starts.
#[derive(Clone, Debug, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Restore {
    /// Where the backup is stored, as in the Backup resource that has taken it.
    pub storage: BackupStorage,
    /// The name of the backup, as in `status.lastBackup.name` of a Backup. Defaults to the newest complete backup.
    /// It is required if one Backup has stored unrelated data there, for example before and after a loss of the volumes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), pattern(r"^[A-Za-z0-9][-._A-Za-z0-9]*$"))]
    pub backup: Option<String>,
    /// The service account of the pod that reads the backup, for IRSA or EKS Pod Identity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,
}

/// A place for backups.
#[derive(Clone, Debug, Deserialize, Serialize, KubeSchema)]
#[x_kube(validation = ("has(self.s3) != has(self.volume)", "storage needs exactly one of s3 and volume"))]
pub struct BackupStorage {
    /// A bucket of Amazon S3 or of a compatible server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3: Option<S3Storage>,
    /// A persistent volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume: Option<VolumeStorage>,
}

/// A bucket for backups.
#[derive(Clone, Debug, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct S3Storage {
    /// The name of the bucket, which must exist.
    #[schemars(length(max = 255), pattern(r"^[A-Za-z0-9][-._A-Za-z0-9]*$"))]
    pub bucket: String,
    /// The path within the bucket, such as `shop/broker`. Use another one for each BrokerCluster.
    #[serde(default)]
    #[schemars(length(max = 512), pattern(r"^[-._/A-Za-z0-9]*$"))]
    pub prefix: String,
    /// The region of the bucket, such as `eu-west-1`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub region: Option<String>,
    /// The URL of the server, if it is not Amazon S3. With `http://`, the backup is sent unencrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024), pattern(r"^https?://"))]
    pub endpoint: Option<String>,
    /// The name of a Secret with the keys `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`. Without it, the pod
    /// needs a service account with IRSA or EKS Pod Identity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
    /// The name of a Secret with the key `ca.crt`, if the server's certificate is from a private CA.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub ca_secret_name: Option<String>,
}

/// A volume for backups.
#[derive(Clone, Debug, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct VolumeStorage {
    /// The name of a PersistentVolumeClaim in the same namespace.
    #[schemars(length(min = 1, max = 253))]
    pub claim_name: String,
    /// The directory within the volume, such as `broker`. Use another one for each BrokerCluster.
    #[serde(default)]
    #[schemars(length(max = 512), pattern(r"^([A-Za-z0-9][-._A-Za-z0-9]*/?)*$"))]
    pub path: String,
}

/// The observed state of the backups.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BackupStatus {
    /// The generation of the spec that this status describes.
    #[serde(default)]
    pub observed_generation: i64,
    /// The conditions Ready, Progressing and Degraded, and Reconciling or Stalled while one of them is true. Ready is
    /// true if the most recent backup has succeeded, or if a schedule waits for its first backup.
    #[serde(default)]
    #[schemars(schema_with = "conditions")]
    pub conditions: Vec<Condition>,
    /// The most recent complete backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_backup: Option<CompleteBackup>,
}

/// A backup that can be restored.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct CompleteBackup {
    /// The name of the backup in its storage.
    pub name: String,
    /// When the backup began. It contains every message that was confirmed before.
    pub started_at: Time,
    /// The size of the backup in bytes.
    pub bytes: i64,
    /// Whether the stored backup was read back and checked as a restore would check it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verified: Option<bool>,
}

fn six_hours() -> i32 {
    6 * 3600
}
