//! The Services in the spec of a BrokerCluster.

use super::common::free_form;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::BTreeMap;

const CLASS_NEEDS_TYPE: (&str, &str) = (
    "!has(self.loadBalancerClass) || self.type == 'LoadBalancer'",
    "loadBalancerClass requires the type LoadBalancer",
);
/// Kubernetes would refuse this change of the Service.
const SAME_CLASS: (&str, &str) = (
    "self.type != 'LoadBalancer' || oldSelf.type != 'LoadBalancer' || (has(self.loadBalancerClass) ? self.loadBalancerClass : '') == (has(oldSelf.loadBalancerClass) ? oldSelf.loadBalancerClass : '')",
    "loadBalancerClass cannot be changed while the type is LoadBalancer: set the type to ClusterIP first",
);

/// The type of a Service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
pub enum ServiceType {
    /// Reachable only inside the Kubernetes cluster.
    #[default]
    ClusterIP,
    /// Reachable on a port of every node.
    NodePort,
    /// Reachable through a cloud load balancer.
    LoadBalancer,
}

/// The Service for clients.
#[derive(Clone, Debug, Default, Deserialize, Serialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = CLASS_NEEDS_TYPE, validation = SAME_CLASS)]
pub struct Service {
    /// The type of the Service.
    #[serde(default, rename = "type")]
    pub type_: ServiceType,
    /// Annotations for the Service, for example to configure a cloud load balancer.
    #[serde(default)]
    pub annotations: BTreeMap<String, String>,
    /// The load balancer implementation to use, if there are several. Requires the type `LoadBalancer`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub load_balancer_class: Option<String>,
    /// A part of a Service, with `metadata` and `spec`, that is merged into the Service. Ports are merged by name.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    #[schemars(schema_with = "free_form")]
    pub overlay: Map<String, Value>,
}

/// The Service for clients outside Kubernetes. It differs from [`Service`] only in its default type.
#[derive(Clone, Debug, Deserialize, Serialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = CLASS_NEEDS_TYPE, validation = SAME_CLASS)]
pub struct ExternalService {
    /// The type of the Service.
    #[serde(default = "load_balancer", rename = "type")]
    pub type_: ServiceType,
    /// Annotations for the Service, for example to configure a cloud load balancer.
    #[serde(default)]
    pub annotations: BTreeMap<String, String>,
    /// The load balancer implementation to use, if there are several. Requires the type `LoadBalancer`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub load_balancer_class: Option<String>,
    /// A part of a Service, with `metadata` and `spec`, that is merged into the Service. Ports are merged by name.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    #[schemars(schema_with = "free_form")]
    pub overlay: Map<String, Value>,
}

impl From<ExternalService> for Service {
    fn from(ExternalService { type_, annotations, load_balancer_class, overlay }: ExternalService) -> Self {
        Self { type_, annotations, load_balancer_class, overlay }
    }
}

fn load_balancer() -> ServiceType {
    ServiceType::LoadBalancer
}
