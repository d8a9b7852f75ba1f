//! The limits of virtual hosts and users.

use super::common::size;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The limits on the clients of a user or of a virtual host.
#[derive(Clone, Debug, Default, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[allow(clippy::struct_field_names, reason = "these are the names in the CRDs")]
pub struct ClientLimits {
    /// The most connections to each pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub max_connections: Option<i64>,
    /// The most channels and sessions on each pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub max_channels: Option<i64>,
    /// The most published messages per second on each pod. Faster publishers are slowed down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub max_publish_rate: Option<i64>,
}

/// The limits of a virtual host.
#[derive(Clone, Debug, Default, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct VhostLimits {
    #[serde(flatten)]
    pub clients: ClientLimits,
    /// The most queues, including those that clients declare.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub max_queues: Option<i64>,
    /// The size of all messages, such as `10Gi`, at which publishes are refused. This is the broker's
    /// `max-stored-bytes`, so it includes headers, except in queues that were created without this limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "size")]
    pub max_bytes: Option<Quantity>,
}
