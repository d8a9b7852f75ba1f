//! The Queue custom resource: a queue and its bindings.

use super::common::{
    AdoptionPolicy, Arguments, Binding, ClusterRef, DataDeletionPolicy, DeclaredStatus, SAME_CLUSTER,
    SAME_NAME, SAME_VHOST, UpdatePolicy, default_vhost, free_form, yes,
};
use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

/// The desired state of a queue, which stores messages until they are consumed.
#[derive(CustomResource, Clone, Debug, Deserialize, Serialize, KubeSchema)]
#[kube(
    group = "fairlead.dev",
    version = "v1alpha1",
    kind = "Queue",
    namespaced,
    category = "fairlead",
    shortname = "flq",
    doc = "A queue of a Fairlead broker, with its bindings",
    status = "DeclaredStatus"
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = SAME_CLUSTER, validation = SAME_NAME, validation = SAME_VHOST)]
pub struct QueueSpec {
    /// The BrokerCluster that hosts the queue. Immutable.
    pub cluster_ref: ClusterRef,
    /// The virtual host of the queue. Immutable.
    #[serde(default = "default_vhost")]
    #[schemars(length(min = 1, max = 255))]
    pub vhost: String,
    /// The name of the queue in the broker. Defaults to `metadata.name`. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub name: Option<String>,
    /// If true, the queue and its persistent messages survive a broker restart.
    #[serde(default = "yes")]
    pub durable: bool,
    /// If true, the queue is deleted when its last consumer is cancelled.
    #[serde(default)]
    pub auto_delete: bool,
    /// The queue's arguments, such as `x-max-length` or `x-dead-letter-exchange`.
    #[serde(default)]
    #[schemars(schema_with = "free_form")]
    pub arguments: Arguments,
    /// The bindings through which the queue receives messages from exchanges.
    #[serde(default)]
    #[schemars(length(max = 1000))]
    pub bindings: Vec<Binding>,
    /// If true, the queue delivers no messages, and if false, it is resumed. Without this field, the operator
    /// leaves the state alone, so that it does not undo a pause from the console or the command line.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused: Option<bool>,
    /// The broker warns when the oldest ready message has waited for longer than this. A change needs no
    /// `updatePolicy`, and keeps the messages. This field overrides the argument `x-message-age-warning`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 315_360_000))]
    pub message_age_warning_seconds: Option<i32>,
    /// What happens to the queue when this resource is deleted. `Delete` deletes the queue and its messages.
    /// `DeleteIfEmpty` waits until the queue is empty and no delayed message depends on it, and this resource
    /// remains until then. `Retain` keeps the queue. The operator deletes only a queue that it created.
    #[serde(default)]
    pub deletion_policy: DataDeletionPolicy,
    /// What to do if the queue already exists in the broker. `Adopt` uses the existing queue and never
    /// deletes it. `Fail` leaves it unchanged and marks this resource as Degraded.
    #[serde(default)]
    pub adoption_policy: AdoptionPolicy,
    /// What to do if the queue exists with different properties. `Fail` leaves it unchanged and marks this
    /// resource as Degraded. `Recreate` deletes and recreates the queue, and its messages are lost.
    /// `RecreateIfEmpty` recreates the queue only when it is empty. The operator recreates only a queue that
    /// it created. `InPlace` changes the arguments that also have a policy key, and keeps messages and
    /// consumers. If that would remove messages, it needs `deletionPolicy: Delete` and a queue that the
    /// operator created.
    #[serde(default)]
    pub update_policy: UpdatePolicy,
}
