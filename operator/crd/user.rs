//! Kind User: a user of a broker, what it may do, and a Secret for the applications that log in as it.

use super::common::{
    AdoptionPolicy, ClusterRef, DeclaredStatus, DeletionPolicy, SAME_CLUSTER, SAME_NAME, default_vhost,
};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What a user may do in a virtual host: regular expressions for names of exchanges and queues.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize, JsonSchema)]
pub struct Permission {
    /// The virtual host.
    #[serde(default = "default_vhost")]
    #[schemars(length(min = 1, max = 255))]
    pub vhost: String,
    /// What it may make and delete.
    #[serde(default)]
    #[schemars(length(max = 4096))]
    pub configure: String,
    /// What it may publish to.
    #[serde(default)]
    #[schemars(length(max = 4096))]
    pub write: String,
    /// What it may consume from.
    #[serde(default)]
    #[schemars(length(max = 4096))]
    pub read: String,
}

/// What a user without entries in `permissions` may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
pub enum Access {
    /// Everything in every virtual host.
    All,
    /// Nothing.
    None,
}

/// A user. Its Secret `NAME-binding` has what a client needs to connect, in the layout of Service Binding.
#[derive(CustomResource, Clone, Debug, Deserialize, Serialize, KubeSchema)]
#[kube(
    group = "fairlead.dev",
    version = "v1alpha1",
    kind = "User",
    namespaced,
    category = "fairlead",
    doc = "A user of a Fairlead broker, and a Secret for those who log in as it",
    status = "DeclaredStatus"
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = SAME_CLUSTER, validation = SAME_NAME)]
#[x_kube(validation = ("!has(self.access) || !has(self.permissions) || size(self.permissions) == 0", "access is for a user without permissions: expected one of them"))]
pub struct UserSpec {
    /// The broker that has it.
    pub cluster_ref: ClusterRef,
    /// Its name in the broker; the object's own if it is not given. For a service account it is
    /// system:serviceaccount:NAMESPACE:NAME.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub name: Option<String>,
    /// What it may do in management: administrator, policymaker, monitoring, management.
    #[serde(default)]
    #[schemars(length(max = 16), inner(length(min = 1, max = 64)))]
    pub tags: Vec<String>,
    /// What it may do, by virtual host. Clients are told to use the first. A user that has never had an entry here
    /// may do everything in every virtual host, unless access says otherwise.
    #[serde(default)]
    #[schemars(length(max = 100))]
    #[x_kube(validation = ("self.all(a, self.exists_one(b, a.vhost == b.vhost))", "two entries have the same vhost"))]
    pub permissions: Vec<Permission>,
    /// In place of permissions: All, or None.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<Access>,
    /// What happens to it when this object is deleted.
    #[serde(default)]
    pub deletion_policy: DeletionPolicy,
    /// What happens when the broker has one of that name already.
    #[serde(default)]
    pub adoption_policy: AdoptionPolicy,
}
