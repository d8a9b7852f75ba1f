//! Kind BrokerCluster: a broker with its volume, Services and configuration.

use super::common::{conditions, free_form, yes};
use k8s_openapi::api::core::v1::{
    Affinity, LocalObjectReference, ResourceRequirements, Toleration, TopologySpreadConstraint,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// A broker, with all that it needs in Kubernetes.
#[derive(CustomResource, Clone, Debug, Deserialize, Serialize, KubeSchema)]
#[kube(
    group = "fairlead.dev",
    version = "v1alpha1",
    kind = "BrokerCluster",
    namespaced,
    category = "fairlead",
    doc = "A Fairlead broker, with its volume, Services and configuration",
    status = "BrokerClusterStatus",
    validation = (
        "self.metadata.name.matches('^[a-z]([-a-z0-9]{0,50}[a-z0-9])?$')",
        "metadata.name is to be a Service's name too: 1 to 52 of a-z, 0-9 and '-', beginning with a letter",
    ),
)]
#[serde(rename_all = "camelCase")]
pub struct BrokerClusterSpec {
    /// How many brokers.
    #[serde(default = "one")]
    #[x_kube(validation = ("self == 1", "expected 1, for this version runs 1 broker in a cluster"))]
    pub replicas: i32,
    /// The image that the broker runs. Not given, it is the operator's default when the cluster is made, and stays that
    /// until one is given here: no upgrade of the operator restarts a broker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub image: Option<String>,
    /// When a node gets the image.
    #[serde(default)]
    pub image_pull_policy: PullPolicy,
    /// Secrets with logins for the image's registry.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub image_pull_secrets: Vec<LocalObjectReference>,
    /// What the broker's container asks for, and its limits.
    #[serde(default = "default_resources")]
    pub resources: ResourceRequirements,
    /// The volume that messages are kept on.
    #[serde(default)]
    pub storage: Storage,
    /// Keys of broker.yaml. Most changes are in force within seconds; the status names those that wait for a restart.
    #[serde(default)]
    #[schemars(schema_with = "free_form")]
    pub config: Map<String, Value>,
    /// TLS, on the ports 5671 and 15671. Passwords are then refused without it. A change here restarts the broker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<Tls>,
    /// Whether a service account's token for the audience fairlead logs in, as the User whose name is
    /// system:serviceaccount:NAMESPACE:NAME.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub service_account_logins: bool,
    /// The Service that clients connect to.
    #[serde(default)]
    pub service: Service,
    /// Where the broker's pod may run.
    #[serde(default)]
    pub placement: Placement,
    /// What others are told about its metrics.
    #[serde(default)]
    pub monitoring: Monitoring,
}

impl BrokerClusterSpec {
    /// The name of the Secret with the certificate, if the cluster has TLS.
    pub fn tls_secret(&self) -> Option<&str> {
        self.tls.as_ref().map(|tls| &*tls.secret_name)
    }
}

/// A broker's certificate.
#[derive(Clone, Debug, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Tls {
    /// A Secret of type kubernetes.io/tls in this namespace: tls.crt, tls.key, and ca.crt if clients are to be told
    /// the authority. Its content can change without a restart.
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: String,
}

/// When a node gets an image.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
pub enum PullPolicy {
    /// At each start of a container.
    Always,
    /// When it has none of that name.
    #[default]
    IfNotPresent,
    /// Not at all: it has to be there.
    Never,
}

/// A volume. It stays when the cluster is deleted, and a cluster of the same name uses it again.
#[derive(Clone, Debug, Deserialize, Serialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = (
    "has(self.className) == has(oldSelf.className) && (!has(self.className) || self.className == oldSelf.className)",
    "storage.className cannot be changed",
))]
pub struct Storage {
    /// Its size.
    #[serde(default = "default_size")]
    #[x_kube(
        validation = ("self == oldSelf", "storage.size cannot be changed in this version"),
        validation = Rule::new("type(self) == int || isQuantity(self)").message(Message::Expression(
            "'\"' + string(self) + '\" is no size: expected one such as 10Gi or 10G'".into(),
        )),
    )]
    pub size: Quantity,
    /// Its StorageClass; the cluster's default if it is not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub class_name: Option<String>,
}

impl Default for Storage {
    fn default() -> Self {
        Self { size: default_size(), class_name: None }
    }
}

/// How a Service is reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
pub enum ServiceType {
    /// From inside of the cluster.
    #[default]
    ClusterIP,
    /// By a port of every node.
    NodePort,
    /// By a load balancer of the cloud.
    LoadBalancer,
}

/// The Service for clients.
#[derive(Clone, Debug, Default, Deserialize, Serialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = (
    "!has(self.loadBalancerClass) || self.type == 'LoadBalancer'",
    "service.loadBalancerClass is only for type LoadBalancer",
))]
pub struct Service {
    /// How it is reached.
    #[serde(default, rename = "type")]
    pub type_: ServiceType,
    /// Annotations, by which clouds set up their load balancers.
    #[serde(default)]
    pub annotations: BTreeMap<String, String>,
    /// Which load balancer, where there are several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub load_balancer_class: Option<String>,
}

/// Where pods may run; each as in a pod's spec.
#[derive(Clone, Debug, Default, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Placement {
    /// Labels that a node must have.
    #[serde(default)]
    pub node_selector: BTreeMap<String, String>,
    /// Taints of nodes that do not keep it away.
    #[serde(default)]
    pub tolerations: Vec<Toleration>,
    /// Nodes and pods that it is to be near to, or far from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub affinity: Option<Affinity>,
    /// How pods are spread over zones or nodes.
    #[serde(default)]
    pub topology_spread_constraints: Vec<TopologySpreadConstraint>,
}

/// What others are told about metrics.
#[derive(Clone, Debug, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Monitoring {
    /// Whether a PodMonitor is made, where the cluster knows that kind.
    #[serde(default = "yes")]
    pub pod_monitor: bool,
}

impl Default for Monitoring {
    fn default() -> Self {
        Self { pod_monitor: true }
    }
}

/// How a broker is.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BrokerClusterStatus {
    /// The generation of the spec that this is about.
    #[serde(default)]
    pub observed_generation: i64,
    /// Ready, Progressing and Degraded.
    #[serde(default)]
    #[schemars(schema_with = "conditions")]
    pub conditions: Vec<Condition>,
    /// The image that the broker runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// The version that the broker says it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Where clients find it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoints: Option<Endpoints>,
    /// Which configuration is in force.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub configuration: Option<Configuration>,
}

/// Addresses, as HOST:PORT.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize, JsonSchema)]
pub struct Endpoints {
    /// For AMQP.
    pub amqp: String,
    /// For metrics, health and management.
    pub http: String,
    /// For AMQP over TLS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub amqps: Option<String>,
    /// For management over TLS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub https: Option<String>,
}

/// The configuration of a broker that runs.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Configuration {
    /// The SHA-256 of the broker.yaml in force.
    pub sha256: String,
    /// The generation of the spec that it was written for, once that is in force.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generation: Option<i64>,
    /// Keys whose values wait for the broker's next start.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waiting_for_restart: Vec<String>,
}

fn one() -> i32 {
    1
}

fn default_size() -> Quantity {
    Quantity("10Gi".into())
}

fn default_resources() -> ResourceRequirements {
    let quantity = |name: &str, value: &str| (name.to_owned(), Quantity(value.into()));
    ResourceRequirements {
        requests: Some([quantity("cpu", "100m"), quantity("memory", "128Mi")].into()),
        limits: Some([quantity("memory", "512Mi")].into()),
        claims: None,
    }
}
