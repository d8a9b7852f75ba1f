//! The Vhost custom resource: a virtual host.

use super::bridge::QueueType;
use super::common::{
    AdoptionPolicy, ClusterRef, DataDeletionPolicy, DeclaredStatus, SAME_CLUSTER, SAME_NAME,
};
use super::limits::VhostLimits;
use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

/// The desired state of a virtual host, which is a namespace for exchanges and queues in a broker.
#[derive(CustomResource, Clone, Debug, Deserialize, Serialize, KubeSchema)]
#[kube(
    group = "fairlead.dev",
    version = "v1alpha1",
    kind = "Vhost",
    namespaced,
    category = "fairlead",
    shortname = "flv",
    doc = "A virtual host of a Fairlead broker",
    status = "DeclaredStatus"
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = SAME_CLUSTER, validation = SAME_NAME)]
pub struct VhostSpec {
    /// The BrokerCluster that hosts the virtual host. Immutable.
    pub cluster_ref: ClusterRef,
    /// The name of the virtual host in the broker. Defaults to `metadata.name`. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub name: Option<String>,
    /// A free-form description of the virtual host.
    #[serde(default)]
    #[schemars(length(max = 1024))]
    pub description: String,
    /// The type of new durable queues that name none. Without this field, the operator leaves the setting alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_queue_type: Option<QueueType>,
    /// The limits of the virtual host. Without this field, limits that were set in another way stay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<VhostLimits>,
    /// What happens to the virtual host when this resource is deleted. `Delete` deletes it with all its
    /// queues and messages. `DeleteIfEmpty` waits until it has no queues, and this resource remains until
    /// then. `Retain` keeps it. The operator deletes only a virtual host that it created.
    #[serde(default)]
    pub deletion_policy: DataDeletionPolicy,
    /// What to do if the virtual host already exists in the broker. `Adopt` updates the existing virtual host
    /// from the spec, but never deletes it. `Fail` leaves it unchanged and marks this resource as Degraded.
    #[serde(default)]
    pub adoption_policy: AdoptionPolicy,
}
