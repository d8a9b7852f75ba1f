//! The status of a BrokerCluster.

use super::common::conditions;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The observed state of the broker.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BrokerClusterStatus {
    /// The generation of the spec that this status describes.
    #[serde(default)]
    pub observed_generation: i64,
    /// The conditions Ready, Progressing, Degraded, AllReplicasReady, QuorumHealthy, UpgradePaused and Available, and
    /// Reconciling, Stalled or QuotaReached while one of them is true.
    #[serde(default)]
    #[schemars(schema_with = "conditions")]
    pub conditions: Vec<Condition>,
    /// The number of pods.
    #[serde(default)]
    pub replicas: i32,
    /// The number of pods that serve clients.
    #[serde(default)]
    pub ready_replicas: i32,
    /// The label selector of the pods, for the `scale` subresource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
    /// The pods that are members of the cluster. A single broker has none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<String>,
    /// The pod that leads the cluster metadata.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// Whether all pods of the cluster refuse unencrypted connections from each other. A single broker has no value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub links_encrypted: Option<bool>,
    /// The image that the broker runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// The version that the broker reports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The addresses that clients connect to, as HOST:PORT.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoints: Option<Endpoints>,
    /// The configuration that is in effect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub configuration: Option<Configuration>,
    /// The version of the pod template that the StatefulSet has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub template_version: Option<String>,
    /// The version of the pod template that a restart would bring. It is set only if that is another version, for
    /// example after an upgrade of the operator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub available_template_version: Option<String>,
    /// Identifies the volume of a single broker, so that the operator notices its loss.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume_id: Option<String>,
    /// Identifies the data of a single broker, so that the operator notices if its volume is erased.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_id: Option<String>,
    /// The id of the cluster, so that the operator notices the loss of all volumes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// The name of the backup from which the broker has started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_backup: Option<String>,
    /// The last container that was killed for exceeding its memory limit. It stays when the pod is replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_memory_kill: Option<MemoryKill>,
    /// The virtual hosts of tenants that are at a limit, each with what it refuses.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub reached_quotas: BTreeMap<String, String>,
    /// Warnings about settings that are valid but probably unintended, about a certificate that expires soon, and
    /// about bridges that a restore has paused.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A container that was killed for exceeding its memory limit.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize, JsonSchema)]
pub struct MemoryKill {
    /// The name of the pod.
    pub pod: String,
    /// The name of the container.
    pub container: String,
    /// When the container was killed.
    pub at: Time,
}

/// Addresses, as HOST:PORT.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize, JsonSchema)]
pub struct Endpoints {
    /// The address for AMQP.
    pub amqp: String,
    /// The address for metrics, health checks and management.
    pub http: String,
    /// The address for AMQP over TLS, once all pods listen there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub amqps: Option<String>,
    /// The address for management over TLS, once all pods listen there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub https: Option<String>,
    /// The address of the load balancer for AMQP, with the TLS port if TLS is enabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external: Option<String>,
}

/// The configuration of a running broker.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Configuration {
    /// The SHA-256 hash of the broker.yaml that is in effect.
    pub sha256: String,
    /// The generation of the spec that the configuration was generated from. It is set when that
    /// configuration takes effect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generation: Option<i64>,
    /// The changed keys that take effect only after the broker restarts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waiting_for_restart: Vec<String>,
    /// The value of `spec.bridges.allowedHosts`, once the brokers have loaded it. Until then, the operator starts
    /// no Bridge that has a remote.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub allowed_bridge_hosts: Vec<String>,
}
