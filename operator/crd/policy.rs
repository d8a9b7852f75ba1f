//! The Policy custom resource: settings for all queues and exchanges whose names match a pattern.

use super::common::{
    AdoptionPolicy, Arguments, ClusterRef, DataDeletionPolicy, DeclaredStatus, SAME_CLUSTER, SAME_NAME,
    SAME_VHOST, default_vhost, free_form,
};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The type of object that a policy applies to.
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
    /// Streams.
    Streams,
}

/// The desired state of a policy, which applies settings to new and existing queues or exchanges whose names
/// match a pattern.
#[derive(CustomResource, Clone, Debug, Deserialize, Serialize, KubeSchema)]
#[kube(
    group = "fairlead.dev",
    version = "v1alpha1",
    kind = "Policy",
    plural = "policies",
    namespaced,
    category = "fairlead",
    shortname = "flp",
    doc = "Settings for the queues or exchanges of a Fairlead broker whose names match a pattern",
    status = "DeclaredStatus"
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = SAME_CLUSTER, validation = SAME_NAME, validation = SAME_VHOST)]
pub struct PolicySpec {
    /// The BrokerCluster that hosts the policy. Immutable.
    pub cluster_ref: ClusterRef,
    /// The virtual host of the policy. Immutable.
    #[serde(default = "default_vhost")]
    #[schemars(length(min = 1, max = 255))]
    pub vhost: String,
    /// The name of the policy in the broker. Defaults to `metadata.name`. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub name: Option<String>,
    /// A regular expression that selects queues or exchanges. It may match any part of a name.
    #[schemars(length(max = 4096))]
    pub pattern: String,
    /// The type of object that the policy applies to.
    #[serde(default)]
    pub apply_to: AppliesTo,
    /// If several policies match a name, the one with the highest priority applies.
    #[serde(default)]
    pub priority: i32,
    /// The settings to apply, such as `max-length` or `message-ttl`. At least one is required.
    #[schemars(schema_with = "free_form")]
    pub definition: Arguments,
    /// The most messages that creating, changing or deleting the policy may drop, dead-letter or give a shorter time to
    /// live. While the broker's preview counts more, the change waits and this resource is Degraded. By default, there is
    /// no limit, and `deletionPolicy` decides about the deletion.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub max_removed_messages: Option<i64>,
    /// What happens to the policy when this resource is deleted. `DeleteIfEmpty`, the default, waits until the
    /// deletion loses no message, for example in the buffer of a federation link. `Delete` does not wait, and
    /// `Retain` keeps the policy. The operator deletes the policy only if it created it.
    #[serde(default, skip_serializing_if = "super::common::is_default")]
    pub deletion_policy: DataDeletionPolicy,
    /// What to do if the policy already exists in the broker. `Adopt` updates the existing policy from the
    /// spec, but never deletes it. `Fail` leaves it unchanged and marks this resource as Degraded.
    #[serde(default)]
    pub adoption_policy: AdoptionPolicy,
}
