//! Types that several custom resources share.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Arguments by name, as AMQP 0-9-1 names them.
pub type Arguments = BTreeMap<String, Value>;

/// A validation rule and its message. An object in a broker cannot be renamed or moved, so these fields
/// cannot be changed either.
pub const SAME_CLUSTER: (&str, &str) = (
    "self.clusterRef == oldSelf.clusterRef",
    "clusterRef cannot be changed: delete this resource and create it again",
);
/// The rule that the name in the broker cannot be changed, like `SAME_CLUSTER`.
pub const SAME_NAME: (&str, &str) = (
    "(has(self.name) ? self.name : '') == (has(oldSelf.name) ? oldSelf.name : '')",
    "name cannot be changed: create a new resource and delete this one",
);
/// The rule that the virtual host cannot be changed, like `SAME_CLUSTER`.
pub const SAME_VHOST: (&str, &str) = ("self.vhost == oldSelf.vhost", "vhost cannot be changed");

/// A reference to a BrokerCluster.
#[derive(Clone, Debug, Deserialize, Serialize, JsonSchema)]
pub struct ClusterRef {
    /// The name of the BrokerCluster.
    #[schemars(length(min = 1, max = 63))]
    pub name: String,
    /// The namespace of the BrokerCluster. Defaults to the namespace of this resource. A BrokerCluster in another
    /// namespace must list this resource's namespace in `spec.allowedNamespaces` or `spec.tenants`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63), pattern(r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub namespace: Option<String>,
}

/// What happens to the broker object when its resource is deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
pub enum DeletionPolicy {
    /// Delete the broker object, if the operator created it.
    #[default]
    Delete,
    /// Keep the broker object.
    Retain,
}

/// What happens to a broker object that can hold messages when its resource is deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
pub enum DataDeletionPolicy {
    /// Delete the broker object and its messages, if the operator created it.
    Delete,
    /// Keep the broker object.
    Retain,
    /// Delete the broker object when it is empty. Until then, the resource remains and reports the reason.
    #[default]
    DeleteIfEmpty,
}

impl From<DeletionPolicy> for DataDeletionPolicy {
    fn from(policy: DeletionPolicy) -> Self {
        match policy {
            DeletionPolicy::Delete => DataDeletionPolicy::Delete,
            DeletionPolicy::Retain => DataDeletionPolicy::Retain,
        }
    }
}

/// What to do if the object already exists in the broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
pub enum AdoptionPolicy {
    /// Use the existing object, and keep it when the resource is deleted.
    #[default]
    Adopt,
    /// Leave the existing object unchanged, and mark the resource as Degraded.
    Fail,
}

/// What to do if the broker object differs from the spec in immutable properties.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
pub enum UpdatePolicy {
    /// Leave the object unchanged, and mark the resource as Degraded.
    #[default]
    Fail,
    /// Delete and recreate the object, if the operator created it. Its messages are lost.
    Recreate,
    /// Like `Recreate`, but only if the queue is empty or the exchange is unused.
    RecreateIfEmpty,
    /// Change the arguments of a queue that also have a policy key, and treat other differences like `Fail`.
    InPlace,
}

/// A binding to an exchange.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Binding {
    /// The exchange that messages come from.
    #[schemars(length(min = 1, max = 255))]
    pub source: String,
    /// The binding key. For a topic exchange, this is a pattern.
    #[serde(default)]
    #[schemars(length(max = 255))]
    pub routing_key: String,
    /// The binding's arguments, which are mainly used with headers exchanges.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "free_form")]
    pub arguments: Arguments,
}

/// The observed state of the object in the broker.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DeclaredStatus {
    /// The generation of the spec that this status describes.
    #[serde(default)]
    pub observed_generation: i64,
    /// The conditions Ready, Progressing and Degraded, and Reconciling or Stalled while one of them is true. A
    /// tenant's resource also has QuotaReached while its virtual host is at a limit.
    #[serde(default)]
    #[schemars(schema_with = "conditions")]
    pub conditions: Vec<Condition>,
    /// True if the operator created the object in the broker. The operator never deletes an object that it
    /// did not create.
    #[serde(default)]
    pub created: bool,
    /// The bindings that the operator created for this resource. Each is deleted when it is removed from the
    /// spec.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub bindings: Vec<Binding>,
    /// Users only. The Secret with the address, user name and password for clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub binding: Option<SecretName>,
    /// Users only. True if the spec has ever listed permissions. For a tenant's user, an empty list then
    /// means no access instead of full access to the tenant's virtual hosts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restricted: bool,
    /// Users only. The user's effective access. `All` is full access to every virtual host, and `None` is no
    /// access. `Listed` is the permissions in the spec. `Adopted` is those permissions plus the ones that the
    /// user had before it was adopted. `Tenant` is full access to the virtual hosts of the user's tenant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<EffectiveAccess>,
    /// Users and Vhosts only. True if the operator has applied `spec.limits`, so it removes the limits with that field.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_limits: bool,
    /// Users only. True if the operator has applied `spec.topicPermissions`, so it removes them with that field.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_topic_permissions: bool,
    /// Warnings about settings that are valid but probably unintended.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The bindings that the operator has yet to restore after recreating the queue or exchange.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub saved_bindings: Vec<SavedBinding>,
    /// Queues only. A recent sample of the queue's statistics. A large change is written at most once per minute,
    /// and a small change at most once in 10 minutes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub statistics: Option<super::QueueStatistics>,
    /// Bridges only. The bridge in the broker, once the operator has applied it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bridge: Option<super::AppliedBridge>,
}

/// What a user may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
pub enum EffectiveAccess {
    /// Everything in every virtual host.
    All,
    /// What the permissions allow.
    Listed,
    /// Nothing.
    None,
    /// What the permissions allow, and what the user could do before this object.
    Adopted,
    /// Everything in the virtual hosts of its tenant.
    Tenant,
}

/// A binding that is saved while its queue or exchange is recreated.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SavedBinding {
    /// The exchange that messages come from.
    pub source: String,
    /// The queue or exchange that receives the messages.
    pub destination: String,
    /// Whether the destination is an exchange.
    pub to_exchange: bool,
    /// The binding key.
    pub routing_key: String,
    /// The binding's arguments.
    #[schemars(schema_with = "free_form")]
    pub arguments: Arguments,
}

/// A Secret in the same namespace.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SecretName {
    /// The name of the Secret.
    pub name: String,
    /// The resource version of the Secret from which the broker's current password was taken.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resource_version: Option<String>,
    /// The SHA-256 hash of the CA certificate that was written to the Secret. It is set only with TLS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authority_sha256: Option<String>,
    /// The protocols other than AMQP whose ports were written to the Secret.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub protocols: BTreeSet<Protocol>,
}

/// A protocol that has its own ports only on request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    /// MQTT 3.1, 3.1.1 and 5.
    Mqtt,
    /// STOMP 1.0 to 1.2.
    Stomp,
}

/// The schema of an object with any keys and values. The broker validates them.
pub fn free_form(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true })
}

/// The schema of a number of bytes. A validation rule for quantities would be too costly inside a list.
pub fn size(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "x-kubernetes-int-or-string": true,
        "minimum": 0,
        "pattern": r"^[0-9]{1,18}(\.[0-9]{1,9})?([KMGTP]i|[kMGTP])?$",
    })
}

/// The schema of conditions. They are merged by their type, so that several writers can each have their own.
pub fn conditions(generator: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "array",
        "items": generator.subschema_for::<Condition>(),
        "x-kubernetes-list-type": "map",
        "x-kubernetes-list-map-keys": ["type"],
    })
}

/// Keeps a default out of the schema. Kubernetes would store it, and an operator of another version may not know the value.
pub fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The default of fields that are true unless something else is given.
pub fn yes() -> bool {
    true
}

/// The default virtual host, which always exists.
pub fn default_vhost() -> String {
    "/".into()
}
