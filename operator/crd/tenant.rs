//! The tenants of a BrokerCluster: namespaces that may use only some of its virtual hosts.

use super::bridge::QueueType;
use super::limits::VhostLimits;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A team that is confined to its own virtual hosts.
#[derive(Clone, Debug, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Tenant {
    /// The namespaces of the tenant. Removing one deletes its users from the broker and pauses its bridges.
    #[schemars(
        length(min = 1, max = 16),
        inner(length(max = 63), pattern(r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))
    )]
    pub namespaces: Vec<String>,
    /// The virtual hosts of the tenant, which cannot include `/`. The operator creates them, and never deletes them.
    #[schemars(length(min = 1, max = 16), inner(length(min = 1, max = 255)))]
    pub vhosts: Vec<String>,
    /// The limits of each of these virtual hosts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<VhostLimits>,
    /// The type of new durable queues that name none. Without this field, the operator leaves the setting alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_queue_type: Option<QueueType>,
    /// The remotes that the tenant's bridges may name, as `HOST:PORT`. `HOST` is a DNS name, `*.SUFFIX` or an IP
    /// address, and `PORT` is a number or `*`. `spec.bridges.allowedHosts` must allow them too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 64),
        inner(length(max = 261), pattern(r"^((\*\.)?[-_.A-Za-z0-9]+|\[[:.0-9A-Fa-f]+\]):(\*|[0-9]{1,5})$"))
    )]
    pub allowed_bridge_hosts: Vec<String>,
}

impl Tenant {
    /// Whether this is one of the tenant's virtual hosts.
    pub fn has_vhost(&self, vhost: &str) -> bool {
        self.vhosts.iter().any(|own| own == vhost)
    }
}
