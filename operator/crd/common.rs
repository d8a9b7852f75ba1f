//! Types that several kinds share.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// Arguments by name, as AMQP 0-9-1 names them.
pub type Arguments = BTreeMap<String, Value>;

/// A validation rule and its message. An object in a broker cannot be renamed or moved, so these fields
/// cannot be changed either.
pub const SAME_CLUSTER: (&str, &str) =
    ("self.clusterRef.name == oldSelf.clusterRef.name", "clusterRef cannot be changed");
/// The rule that the name in the broker cannot be changed, like `SAME_CLUSTER`.
pub const SAME_NAME: (&str, &str) = (
    "(has(self.name) ? self.name : '') == (has(oldSelf.name) ? oldSelf.name : '')",
    "name cannot be changed: make a new object, and delete this one",
);
/// The rule that the virtual host cannot be changed, like `SAME_CLUSTER`.
pub const SAME_VHOST: (&str, &str) = ("self.vhost == oldSelf.vhost", "vhost cannot be changed");

/// The BrokerCluster in the same namespace that has it.
#[derive(Clone, Debug, Deserialize, Serialize, JsonSchema)]
pub struct ClusterRef {
    /// Its name.
    #[schemars(length(min = 1, max = 63))]
    pub name: String,
}

/// What happens in the broker when the object is deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
pub enum DeletionPolicy {
    /// What this object made is deleted with it.
    #[default]
    Delete,
    /// It stays.
    Retain,
}

/// What happens in the broker when an object that can hold messages is deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
pub enum DataDeletionPolicy {
    /// What this object made is deleted with it, messages too.
    Delete,
    /// It stays.
    Retain,
    /// It is deleted once it is empty; until then the object stays, and says why.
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

/// What happens when the broker has something of that name already.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
pub enum AdoptionPolicy {
    /// It is used as it is, and stays when this object is deleted.
    #[default]
    Adopt,
    /// It is left alone, and this object is degraded.
    Fail,
}

/// What happens when the broker has it with other properties that cannot be changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
pub enum UpdatePolicy {
    /// It stays as it is, and this object is degraded.
    #[default]
    Fail,
    /// It is deleted and made anew, if this object made it; its messages are lost.
    Recreate,
    /// As Recreate, but only while it holds no message.
    RecreateIfEmpty,
}

/// A binding to an exchange.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Binding {
    /// The exchange that messages come from.
    #[schemars(length(min = 1, max = 255))]
    pub source: String,
    /// The routing key, or for a topic exchange its pattern.
    #[serde(default)]
    #[schemars(length(max = 255))]
    pub routing_key: String,
    /// Arguments, for a headers exchange above all.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "free_form")]
    pub arguments: Arguments,
}

/// How something that a broker has is.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DeclaredStatus {
    /// The generation of the spec that this is about.
    #[serde(default)]
    pub observed_generation: i64,
    /// Ready, Progressing and Degraded.
    #[serde(default)]
    #[schemars(schema_with = "conditions")]
    pub conditions: Vec<Condition>,
    /// Whether the operator made it in the broker. What was there before is never deleted.
    #[serde(default)]
    pub created: bool,
    /// The bindings that this object made; one that leaves the spec is deleted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub bindings: Vec<Binding>,
    /// The Secret that clients take address, name and password from (users only).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub binding: Option<SecretName>,
    /// Whether its spec has ever listed permissions. An empty list then means none, not all (users only).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restricted: bool,
    /// What the user may do (users only).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<EffectiveAccess>,
    /// What is accepted, but is probably not meant so.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Bindings that are still to be restored, after the queue or exchange was created again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub saved_bindings: Vec<SavedBinding>,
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
}

/// A binding of a queue or an exchange that is created again.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SavedBinding {
    /// The exchange that messages come from.
    pub source: String,
    /// The queue or exchange that they go to.
    pub destination: String,
    /// Whether the destination is an exchange.
    pub to_exchange: bool,
    /// The routing key.
    pub routing_key: String,
    /// The arguments.
    #[schemars(schema_with = "free_form")]
    pub arguments: Arguments,
}

/// A Secret in the same namespace.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SecretName {
    /// Its name.
    pub name: String,
    /// Its version whose password the broker has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resource_version: Option<String>,
    /// If it is for TLS: the SHA-256 of the authority that was written into it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authority_sha256: Option<String>,
}

/// The schema of an object with any keys and values. The broker validates them.
pub fn free_form(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true })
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

/// The default of fields that are true unless something else is given.
pub fn yes() -> bool {
    true
}

/// The default virtual host, which always exists.
pub fn default_vhost() -> String {
    "/".into()
}
