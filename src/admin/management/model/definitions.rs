//! The objects of a definitions file. They only have the fields that an import reads.

use super::access::{Limits, TopicPermission};
use super::policies::{Parameter, Policy};
use super::topology::Metadata;
use super::{Serialised, Table};
use fairlead_api::objects::{DestinationType, Permission};
use schemars::JsonSchema;
use serde::Serialize;
use std::sync::Arc;

/// Topology, users and settings in RabbitMQ's export format. The definitions of a single virtual host omit the sections
/// that belong to the whole broker, and `vhost` in their exchanges, queues, bindings and policies.
#[derive(Default, Serialize, JsonSchema)]
pub(crate) struct Definitions {
    pub(crate) rabbit_version: &'static str,
    pub(crate) rabbitmq_version: &'static str,
    pub(crate) product_name: &'static str,
    pub(crate) product_version: &'static str,
    pub(crate) fairlead_format: u32,
    /// Only in the definitions of one virtual host whose default queue type is `quorum`. An import sets that default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) metadata: Option<Metadata>,
    pub(crate) exchanges: Vec<Serialised<ExportedExchange>>,
    pub(crate) queues: Vec<Serialised<ExportedQueue>>,
    pub(crate) bindings: Vec<Serialised<ExportedBinding>>,
    pub(crate) policies: Vec<Serialised<Policy>>,
    pub(crate) parameters: Vec<Serialised<ExportedParameter>>,
    /// The bridges that are neither shovels nor federation, in the form of parameters.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) fairlead_bridges: Vec<Serialised<ExportedParameter>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) vhosts: Option<Vec<Serialised<ExportedVirtualHost>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) users: Option<Vec<Serialised<ExportedUser>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) permissions: Option<Vec<Serialised<Permission>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) topic_permissions: Option<Vec<Serialised<TopicPermission>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) global_parameters: Option<Vec<Serialised<Parameter>>>,
    /// The settings that this format cannot express, so that an import would not restore them.
    pub(crate) incomplete: Vec<String>,
}

/// An exchange in a definitions file.
#[derive(Serialize, JsonSchema)]
pub(crate) struct ExportedExchange {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) vhost: Option<Arc<str>>,
    pub(crate) name: Arc<str>,
    #[serde(rename = "type")]
    pub(crate) kind: &'static str,
    pub(crate) durable: bool,
    pub(crate) auto_delete: bool,
    pub(crate) internal: bool,
    pub(crate) arguments: Table,
}

/// A queue in a definitions file.
#[derive(Serialize, JsonSchema)]
pub(crate) struct ExportedQueue {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) vhost: Option<Arc<str>>,
    pub(crate) name: Arc<str>,
    pub(crate) durable: bool,
    pub(crate) auto_delete: bool,
    pub(crate) arguments: Table,
    /// Whether a quorum queue has the delivery limit and the priorities of RabbitMQ 4. In an import, the default is true
    /// if RabbitMQ 4 has exported the file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) rabbitmq_4_quorum_defaults: Option<bool>,
}

/// A binding in a definitions file.
#[derive(Serialize, JsonSchema)]
pub(crate) struct ExportedBinding {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) vhost: Option<Arc<str>>,
    pub(crate) source: String,
    pub(crate) destination: String,
    pub(crate) destination_type: DestinationType,
    pub(crate) routing_key: String,
    pub(crate) arguments: Table,
}

/// A virtual host in a definitions file.
#[derive(Serialize, JsonSchema)]
pub(crate) struct ExportedVirtualHost {
    pub(crate) name: Arc<str>,
    pub(crate) description: String,
    pub(crate) tags: Vec<String>,
    pub(crate) metadata: Metadata,
}

/// A user in a definitions file.
#[derive(Serialize, JsonSchema)]
pub(crate) struct ExportedUser {
    pub(crate) name: Arc<str>,
    pub(crate) tags: Arc<[String]>,
    /// Empty if the user has no password, and omitted if the user has `fairlead_scram` instead.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) password_hash: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) hashing_algorithm: Option<&'static str>,
    /// The SCRAM verifiers of a password that has no hash in RabbitMQ's format. RabbitMQ ignores them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) fairlead_scram: Option<String>,
    /// Set for a `guest` that has only its permissions, unlike the built-in one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) fairlead_restricted: Option<bool>,
    pub(crate) limits: Limits,
    /// The limits that RabbitMQ does not have.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) fairlead_limits: Option<Limits>,
}

/// A parameter of a virtual host in a definitions file.
#[derive(Serialize, JsonSchema)]
pub(crate) struct ExportedParameter {
    #[serde(flatten)]
    pub(crate) parameter: Parameter,
    /// The limits that RabbitMQ does not have.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) fairlead_limits: Option<Limits>,
    /// The user whose permissions restrict a bridge. It is empty if that user may no longer run the bridge.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) fairlead_owner: Option<String>,
}
