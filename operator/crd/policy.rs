//! Kind Policy: limits for every queue, and alternates for every exchange, whose name matches.

use super::common::{
    AdoptionPolicy, Arguments, ClusterRef, DeclaredStatus, DeletionPolicy, SAME_CLUSTER, SAME_NAME,
    SAME_VHOST, default_vhost, free_form,
};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What a policy is about.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum AppliesTo {
    /// Queues and exchanges.
    #[default]
    All,
    /// Queues.
    Queues,
    /// Exchanges.
    Exchanges,
    /// Classic queues.
    ClassicQueues,
    /// Quorum queues.
    QuorumQueues,
}

/// A policy: limits and other properties for all queues or exchanges whose name matches, also for those that exist.
#[derive(CustomResource, Clone, Debug, Deserialize, Serialize, KubeSchema)]
#[kube(
    group = "fairlead.dev",
    version = "v1alpha1",
    kind = "Policy",
    plural = "policies",
    namespaced,
    category = "fairlead",
    doc = "Properties of all queues or exchanges of a Fairlead broker whose name matches",
    status = "DeclaredStatus"
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = SAME_CLUSTER, validation = SAME_NAME, validation = SAME_VHOST)]
pub struct PolicySpec {
    /// The broker that has it.
    pub cluster_ref: ClusterRef,
    /// Its virtual host.
    #[serde(default = "default_vhost")]
    #[schemars(length(min = 1, max = 255))]
    pub vhost: String,
    /// Its name in the broker; the object's own if it is not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub name: Option<String>,
    /// A regular expression, found anywhere in a name.
    #[schemars(length(max = 4096))]
    pub pattern: String,
    /// What it is about.
    #[serde(default)]
    pub apply_to: AppliesTo,
    /// Of several policies that match a name, the highest is in force.
    #[serde(default)]
    pub priority: i32,
    /// The properties, such as max-length or message-ttl; at least one.
    #[schemars(schema_with = "free_form")]
    pub definition: Arguments,
    /// What happens to it when this object is deleted.
    #[serde(default)]
    pub deletion_policy: DeletionPolicy,
    /// What happens when the broker has one of that name already.
    #[serde(default)]
    pub adoption_policy: AdoptionPolicy,
}
