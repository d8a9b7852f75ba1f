//! The User custom resource: a broker user, its permissions, and a Secret with its credentials.

#![allow(dead_code, reason = "KubeSchema copies the spec with its skipped field, which nothing reads there")]

use super::common::{
    AdoptionPolicy, ClusterRef, DeclaredStatus, DeletionPolicy, SAME_CLUSTER, SAME_NAME, default_vhost,
};
use super::limits::ClientLimits;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A user's permissions in one virtual host.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize, JsonSchema)]
pub struct Permission {
    /// The virtual host.
    #[serde(default = "default_vhost")]
    #[schemars(length(min = 1, max = 255))]
    pub vhost: String,
    /// A regular expression for the names of the queues and exchanges that the user may declare and delete.
    #[serde(default)]
    #[schemars(length(max = 4096))]
    pub configure: String,
    /// A regular expression for the names that the user may write to, for example by publishing.
    #[serde(default)]
    #[schemars(length(max = 4096))]
    pub write: String,
    /// A regular expression for the names that the user may read from, for example by consuming.
    #[serde(default)]
    #[schemars(length(max = 4096))]
    pub read: String,
}

/// The keys that a user may use with one topic exchange.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize, JsonSchema)]
pub struct TopicPermission {
    /// The virtual host.
    #[serde(default = "default_vhost")]
    #[schemars(length(min = 1, max = 255))]
    pub vhost: String,
    /// The topic exchange.
    #[schemars(length(min = 1, max = 255))]
    pub exchange: String,
    /// A regular expression for the routing keys with which the user may publish.
    #[serde(default)]
    #[schemars(length(max = 4096))]
    pub write: String,
    /// A regular expression for the keys with which the user may bind.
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

/// The desired state of a user. The operator writes the connection details to the Secret `NAME-binding`, in
/// the format of the Service Binding specification.
#[derive(CustomResource, Clone, Debug, Deserialize, Serialize, KubeSchema)]
#[kube(
    group = "fairlead.dev",
    version = "v1alpha1",
    kind = "User",
    namespaced,
    category = "fairlead",
    shortname = "flu",
    doc = "A user of a Fairlead broker, with a Secret that holds its credentials",
    status = "DeclaredStatus"
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = SAME_CLUSTER, validation = SAME_NAME)]
#[x_kube(validation = ("!has(self.access) || !has(self.permissions) || size(self.permissions) == 0", "access and permissions are mutually exclusive: set only one of them"))]
pub struct UserSpec {
    /// The BrokerCluster that hosts the user. Immutable.
    pub cluster_ref: ClusterRef,
    /// The name of the user in the broker. Defaults to `metadata.name`. For a service account, use
    /// `system:serviceaccount:NAMESPACE:NAME`. The other names of a tenant's users begin with `NAMESPACE_`, and so
    /// does their default. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub name: Option<String>,
    /// The user's management roles: `administrator`, `policymaker`, `monitoring` or `management`. A tenant's user can
    /// have only `management`.
    #[serde(default)]
    #[schemars(length(max = 16), inner(length(min = 1, max = 64)))]
    pub tags: Vec<String>,
    /// The user's permissions, with one entry per virtual host. The user's Secret names the first entry's
    /// virtual host. Without entries and without `access`, the user has no access. Only a tenant's user that has
    /// never had an entry has full access to the tenant's virtual hosts.
    #[serde(default)]
    #[schemars(length(max = 100))]
    #[x_kube(validation = ("self.all(a, self.exists_one(b, a.vhost == b.vhost))", "each vhost may appear only once in permissions"))]
    pub permissions: Vec<Permission>,
    /// Further restrictions for topic exchanges, with one entry per exchange. Without this field, topic permissions
    /// that were set in another way stay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 100))]
    #[x_kube(validation = (
        "self.all(a, self.exists_one(b, a.vhost == b.vhost && a.exchange == b.exchange))",
        "each exchange may appear only once in topicPermissions",
    ))]
    pub topic_permissions: Option<Vec<TopicPermission>>,
    /// The limits of the user. Without this field, limits that were set in another way stay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<ClientLimits>,
    /// An alternative to `permissions`. `All` grants full access to every virtual host, and `None` grants no
    /// access.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<Access>,
    /// How many seconds the previous password remains valid after the password in the Secret has changed. This
    /// gives applications time to load the new password. With 0, the previous password ends immediately.
    #[serde(default)]
    #[schemars(range(min = 0, max = 2_592_000))]
    pub password_overlap_seconds: i32,
    /// What happens to the user when this resource is deleted. `Delete` deletes it from the broker, if the
    /// operator created it. `Retain` keeps it.
    #[serde(default)]
    pub deletion_policy: DeletionPolicy,
    /// What to do if the user already exists in the broker. `Adopt` updates the existing user from the spec,
    /// but never deletes it. `Fail` leaves it unchanged and marks this resource as Degraded.
    #[serde(default)]
    pub adoption_policy: AdoptionPolicy,
    /// Set by the operator in its own copy of a tenant's resource.
    #[serde(skip)]
    pub tenant_vhosts: Option<Vec<String>>,
}

impl User {
    /// The name of the user in the broker.
    pub fn login_name(&self) -> &str {
        self.spec.name.as_deref().or(self.metadata.name.as_deref()).unwrap_or_default()
    }
}
