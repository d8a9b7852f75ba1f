//! The Exchange custom resource: an exchange and its bindings to source exchanges.

use super::common::{
    AdoptionPolicy, Arguments, Binding, ClusterRef, DataDeletionPolicy, DeclaredStatus, SAME_CLUSTER,
    SAME_NAME, SAME_VHOST, UpdatePolicy, default_vhost, free_form, yes,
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
    /// After the delay in the header `x-delay`, by the type in the argument `x-delayed-type`.
    #[serde(rename = "x-delayed-message")]
    Delayed,
    /// By the selectors of RabbitMQ's JMS client.
    #[serde(rename = "x-jms-topic")]
    JmsTopic,
}

/// The desired state of an exchange, which routes published messages to queues.
#[derive(CustomResource, Clone, Debug, Deserialize, Serialize, KubeSchema)]
#[kube(
    group = "fairlead.dev",
    version = "v1alpha1",
    kind = "Exchange",
    namespaced,
    category = "fairlead",
    shortname = "flx",
    doc = "An exchange of a Fairlead broker",
    status = "DeclaredStatus"
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = SAME_CLUSTER, validation = SAME_NAME, validation = SAME_VHOST)]
#[x_kube(validation = Rule::new("self.updatePolicy != 'InPlace'").message("updatePolicy InPlace is only for queues"))]
pub struct ExchangeSpec {
    /// The BrokerCluster that hosts the exchange. Immutable.
    pub cluster_ref: ClusterRef,
    /// The virtual host of the exchange. Immutable.
    #[serde(default = "default_vhost")]
    #[schemars(length(min = 1, max = 255))]
    pub vhost: String,
    /// The name of the exchange in the broker. Defaults to `metadata.name`. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub name: Option<String>,
    /// The exchange type, which determines how messages are routed.
    #[serde(default, rename = "type")]
    pub type_: ExchangeType,
    /// If true, the exchange survives a broker restart.
    #[serde(default = "yes")]
    pub durable: bool,
    /// If true, the exchange is deleted when its last outgoing binding is removed.
    #[serde(default)]
    pub auto_delete: bool,
    /// If true, clients cannot publish to the exchange. It receives messages only from other exchanges.
    #[serde(default)]
    pub internal: bool,
    /// The exchange's arguments, such as `alternate-exchange`.
    #[serde(default)]
    #[schemars(schema_with = "free_form")]
    pub arguments: Arguments,
    /// The bindings through which this exchange receives messages from other exchanges.
    #[serde(default)]
    #[schemars(length(max = 1000))]
    pub bindings: Vec<Binding>,
    /// What happens to the exchange when this resource is deleted. `DeleteIfEmpty`, the default, waits until
    /// the deletion loses no message, for example one that waits in a delayed exchange. `Delete` does not wait,
    /// and `Retain` keeps the exchange. The operator deletes the exchange only if it created it.
    #[serde(default, skip_serializing_if = "super::common::is_default")]
    pub deletion_policy: DataDeletionPolicy,
    /// What to do if the exchange already exists in the broker. `Adopt` uses the existing exchange and never
    /// deletes it. `Fail` leaves it unchanged and marks this resource as Degraded.
    #[serde(default)]
    pub adoption_policy: AdoptionPolicy,
    /// What to do if the exchange exists with different properties. `Fail` leaves it unchanged and marks this
    /// resource as Degraded. `Recreate` deletes and recreates the exchange. `RecreateIfEmpty` recreates the
    /// exchange only when it has no outgoing bindings and no waiting messages. The operator recreates only an
    /// exchange that it created.
    #[serde(default)]
    pub update_policy: UpdatePolicy,
}
