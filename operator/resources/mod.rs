//! Builds the Kubernetes objects that a BrokerCluster or a User needs. Each file has a pure function from the
//! spec to one object.
//!
//! - `covers`: compares an existing object with the desired one.
//! - `overlay`, `pod_overlay`: merge and check the user's overlays.
//! - `labels`, `password`, `pod_security`, `quantity`: shared helpers.

pub mod admin_secret;
pub mod backup_job;
pub mod backup_pod;
pub mod binding_secret;
pub mod check_pod;
pub mod client_service;
pub mod config_map;
pub mod covers;
pub mod disruption_budget;
pub mod keys_secret;
pub mod labels;
pub mod link_certificate;
pub mod link_secret;
pub mod link_tls;
pub mod member_pod;
pub mod members_config_map;
pub mod network_policy;
pub mod overlay;
pub mod password;
pub mod pod_monitor;
pub mod pod_overlay;
pub mod pod_security;
pub mod pods_service;
pub mod quantity;
pub mod stateful_set;

#[cfg(test)]
pub mod snapshot;

use crate::crd::{BrokerCluster, Protocol};
use kube::{Resource, ResourceExt};
use serde_json::{Value, json};

/// The AMQP port of a broker's pod.
pub const AMQP_PORT: u16 = 5672;
/// The port of a broker's pod for metrics, health and management.
pub const HTTP_PORT: u16 = 15672;
/// The port for AMQP over TLS.
pub const AMQPS_PORT: u16 = 5671;
/// The port for management over TLS.
pub const HTTPS_PORT: u16 = 15671;
/// The port for the connections between the nodes of a cluster.
pub const CLUSTER_PORT: u16 = 5680;
/// Where a pod has its volume.
const DATA_DIRECTORY: &str = "/var/lib/fairlead";
/// Where a pod has the Secret of `spec.tls`.
const TLS_FOLDER: &str = "/etc/fairlead/tls";

impl Protocol {
    /// All protocols.
    const ALL: [Protocol; 2] = [Protocol::Mqtt, Protocol::Stomp];

    /// The protocol's key in the sections `listeners` and `tls` of broker.yaml.
    fn key(self) -> &'static str {
        self.port(false).0
    }

    /// The name and the number of the port with or without TLS.
    fn port(self, has_tls: bool) -> (&'static str, u16) {
        match (self, has_tls) {
            (Protocol::Mqtt, false) => ("mqtt", 1883),
            (Protocol::Mqtt, true) => ("mqtts", 8883),
            (Protocol::Stomp, false) => ("stomp", 61613),
            (Protocol::Stomp, true) => ("stomps", 61614),
        }
    }
}

/// The ports of a cluster's pods, with their names.
fn ports(cluster: &BrokerCluster) -> impl Iterator<Item = (&'static str, u16)> {
    let tls = cluster.spec.tls.iter().flat_map(|_| [("amqps", AMQPS_PORT), ("https", HTTPS_PORT)]);
    let requested = cluster.spec.protocols.iter().flat_map(|protocol| {
        [Some(protocol.port(false)), cluster.spec.tls.as_ref().map(|_| protocol.port(true))]
            .into_iter()
            .flatten()
    });
    [("amqp", AMQP_PORT), ("http", HTTP_PORT)].into_iter().chain(tls).chain(requested)
}

/// These ports of the pods as the ports of a Service.
fn service_ports(ports: impl Iterator<Item = (&'static str, u16)>) -> Value {
    let port = |(name, port)| json!({ "name": name, "port": port, "protocol": "TCP", "targetPort": name });
    ports.map(port).collect()
}

/// The metadata of a cluster's object: name, labels, and the owner with which it is deleted.
pub fn metadata(cluster: &BrokerCluster, name: &str) -> Value {
    json!({
        "name": name,
        "namespace": cluster.namespace(),
        "labels": labels::of(&cluster.name_any()),
        "ownerReferences": [cluster.controller_owner_ref(&())],
    })
}

/// A name that is derived from another. If it would be too long for Kubernetes, a hash replaces the end of the first part.
pub fn with_suffix(name: &str, suffix: &str) -> String {
    const MAX_NAME: usize = 253;
    if name.len() + suffix.len() <= MAX_NAME {
        return format!("{name}{suffix}");
    }
    let kept = &name[..name.floor_char_boundary(MAX_NAME - suffix.len() - 8)];
    format!("{kept}{}{suffix}", &config_map::sha256(name)[..8])
}
