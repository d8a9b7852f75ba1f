//! Kind Exchange: an exchange of a broker, and what is bound to it as its source.

use super::common::{
    AdoptionPolicy, Arguments, Binding, ClusterRef, DeclaredStatus, DeletionPolicy, SAME_CLUSTER, SAME_NAME,
    SAME_VHOST, UpdatePolicy, default_vhost, free_form, yes,
};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How an exchange routes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
pub enum ExchangeType {
    /// To queues whose key is the message's.
    #[default]
    #[serde(rename = "direct")]
    Direct,
    /// To queues whose pattern fits the message's key.
    #[serde(rename = "topic")]
    Topic,
    /// To all queues.
    #[serde(rename = "fanout")]
    Fanout,
    /// By the message's headers.
    #[serde(rename = "headers")]
    Headers,
    /// To one queue by the hash of the message's key.
    #[serde(rename = "x-consistent-hash")]
    ConsistentHash,
    /// To one queue by chance.
    #[serde(rename = "x-random")]
    Random,
    /// To one queue by the hash of the key, modulo the number of queues.
    #[serde(rename = "x-modulus-hash")]
    ModulusHash,
    /// By the selectors of RabbitMQ's JMS client.
    #[serde(rename = "x-jms-topic")]
    JmsTopic,
}

/// An exchange: it takes messages and routes them to queues.
#[derive(CustomResource, Clone, Debug, Deserialize, Serialize, KubeSchema)]
#[kube(
    group = "fairlead.dev",
    version = "v1alpha1",
    kind = "Exchange",
    namespaced,
    category = "fairlead",
    doc = "An exchange of a Fairlead broker",
    status = "DeclaredStatus"
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = SAME_CLUSTER, validation = SAME_NAME, validation = SAME_VHOST)]
pub struct ExchangeSpec {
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
    /// How it routes.
    #[serde(default, rename = "type")]
    pub type_: ExchangeType,
    /// Whether it is there after a restart of the broker.
    #[serde(default = "yes")]
    pub durable: bool,
    /// Whether it goes when the last binding from it goes.
    #[serde(default)]
    pub auto_delete: bool,
    /// Whether only other exchanges may send to it.
    #[serde(default)]
    pub internal: bool,
    /// Further properties, such as alternate-exchange.
    #[serde(default)]
    #[schemars(schema_with = "free_form")]
    pub arguments: Arguments,
    /// Exchanges that it gets messages from.
    #[serde(default)]
    #[schemars(length(max = 1000))]
    pub bindings: Vec<Binding>,
    /// What happens to it when this object is deleted.
    #[serde(default)]
    pub deletion_policy: DeletionPolicy,
    /// What happens when the broker has one of that name already.
    #[serde(default)]
    pub adoption_policy: AdoptionPolicy,
    /// What happens when the broker has it with other properties.
    #[serde(default)]
    pub update_policy: UpdatePolicy,
}
