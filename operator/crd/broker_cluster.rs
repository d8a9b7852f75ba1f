//! The BrokerCluster custom resource: a broker with its volume, Services and configuration.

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

/// The desired state of a broker and of its Kubernetes objects.
#[derive(CustomResource, Clone, Debug, Deserialize, Serialize, KubeSchema)]
#[kube(
    group = "fairlead.dev",
    version = "v1alpha1",
    kind = "BrokerCluster",
    namespaced,
    category = "fairlead",
    doc = "A Fairlead broker or a cluster of brokers, with its volumes, Services and configuration",
    status = "BrokerClusterStatus",
    scale(
        spec_replicas_path = ".spec.replicas",
        status_replicas_path = ".status.replicas",
        label_selector_path = ".status.selector",
    ),
    validation = (
        "self.metadata.name.matches('^[a-z]([-a-z0-9]{0,50}[a-z0-9])?$')",
        "metadata.name must be a valid Service name: 1 to 52 characters from a-z, 0-9 and '-', starting with a letter",
    ),
)]
#[serde(rename_all = "camelCase")]
pub struct BrokerClusterSpec {
    /// The number of brokers: 1 for a single broker, and 3 or 5 for a cluster with replicated queues. 0 stops all
    /// brokers and keeps their volumes. A single broker can become a cluster, but a cluster cannot become a single
    /// broker.
    #[serde(default = "one")]
    #[x_kube(validation = (
        "self in [0, 1, 3, 5]",
        "replicas must be 0, 1, 3 or 5: an even number of brokers tolerates no more failures than one broker fewer",
    ))]
    pub replicas: i32,
    /// If true, the operator restarts no pod and postpones changes that need a restart. Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub upgrade_paused: bool,
    /// The members with lost volumes that the operator may replace even though confirmed messages can be lost. Each
    /// entry has the form `POD/ID`, and the condition `Degraded` names the required entries. An entry applies to
    /// one volume only, so it has no effect on a later loss.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(max = 80), pattern(r"^[-a-z0-9]+/[0-9a-f]{16}$")))]
    pub accept_data_loss: Vec<String>,
    /// If true, a cluster gets a NetworkPolicy that restricts port 5680 to its own pods and allows the client ports
    /// from everywhere. Set it to false if your own policies restrict the clients.
    #[serde(default = "yes")]
    pub network_policy: bool,
    /// The broker's container image. If it is not set, the broker keeps the image that was the operator's
    /// default when the BrokerCluster was created, so upgrading the operator does not restart the broker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub image: Option<String>,
    /// The pull policy for the broker's image.
    #[serde(default)]
    pub image_pull_policy: PullPolicy,
    /// The Secrets with credentials for the image registry.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub image_pull_secrets: Vec<LocalObjectReference>,
    /// The resource requests and limits of the broker's container.
    #[serde(default = "default_resources")]
    pub resources: ResourceRequirements,
    /// The persistent volume of each broker. It is kept when the BrokerCluster is deleted, and a new
    /// BrokerCluster with the same name reuses it.
    #[serde(default)]
    pub storage: Storage,
    /// The broker's configuration, with the keys of broker.yaml. Most changes take effect within seconds.
    /// `status.configuration.waitingForRestart` lists the changes that need a restart.
    #[serde(default)]
    #[schemars(schema_with = "free_form")]
    pub config: Map<String, Value>,
    /// Enables TLS on ports 5671 and 15671. The broker then rejects passwords on unencrypted connections.
    /// Changing this field restarts the broker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<Tls>,
    /// If true, clients can log in with a service account token for the audience `fairlead`. The token logs
    /// in as the user `system:serviceaccount:NAMESPACE:NAME`, which a User resource must declare. Defaults to
    /// false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub service_account_logins: bool,
    /// The Service that clients connect to.
    #[serde(default)]
    pub service: Service,
    /// Scheduling constraints for the brokers' pods. Without `affinity.podAntiAffinity`, the pods of a cluster
    /// prefer different nodes and zones.
    #[serde(default)]
    pub placement: Placement,
    /// How Prometheus discovers the broker's metrics.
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
    /// The name of a Secret of type `kubernetes.io/tls` in the same namespace. It must contain `tls.crt` and
    /// `tls.key`. If it also contains `ca.crt`, that CA certificate is passed on to clients. Changing the
    /// Secret's content does not restart the broker.
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: String,
}

/// An image pull policy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
pub enum PullPolicy {
    /// Pull the image whenever a container starts.
    Always,
    /// Pull the image only if the node does not have it.
    #[default]
    IfNotPresent,
    /// Never pull the image. It must already be on the node.
    Never,
}

/// The broker's persistent volume.
#[derive(Clone, Debug, Deserialize, Serialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = (
    "has(self.className) == has(oldSelf.className) && (!has(self.className) || self.className == oldSelf.className)",
    "storage.className cannot be changed",
))]
pub struct Storage {
    /// The size of the volume, such as `10Gi`. Immutable.
    #[serde(default = "default_size")]
    #[x_kube(
        validation = ("self == oldSelf", "storage.size cannot be changed in this version"),
        validation = Rule::new("type(self) == int || isQuantity(self)").message(Message::Expression(
            "'\"' + string(self) + '\" is not a valid size: expected a quantity such as 10Gi or 10G'".into(),
        )),
    )]
    pub size: Quantity,
    /// The StorageClass of the volume. Defaults to the Kubernetes cluster's default StorageClass. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub class_name: Option<String>,
}

impl Default for Storage {
    fn default() -> Self {
        Self { size: default_size(), class_name: None }
    }
}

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
#[x_kube(validation = (
    "!has(self.loadBalancerClass) || self.type == 'LoadBalancer'",
    "service.loadBalancerClass requires service.type LoadBalancer",
))]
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
}

/// Scheduling constraints. Each field has the same meaning as in a pod spec.
#[derive(Clone, Debug, Default, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Placement {
    /// The labels that a node must have to run the pod.
    #[serde(default)]
    pub node_selector: BTreeMap<String, String>,
    /// The node taints that the pod tolerates.
    #[serde(default)]
    pub tolerations: Vec<Toleration>,
    /// The pod's affinity and anti-affinity rules.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub affinity: Option<Affinity>,
    /// How pods are spread over zones or nodes.
    #[serde(default)]
    pub topology_spread_constraints: Vec<TopologySpreadConstraint>,
}

/// Settings for the discovery of metrics.
#[derive(Clone, Debug, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Monitoring {
    /// If true, the operator creates a PodMonitor, provided that the PodMonitor CRD is installed.
    #[serde(default = "yes")]
    pub pod_monitor: bool,
}

impl Default for Monitoring {
    fn default() -> Self {
        Self { pod_monitor: true }
    }
}

/// The observed state of the broker.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BrokerClusterStatus {
    /// The generation of the spec that this status describes.
    #[serde(default)]
    pub observed_generation: i64,
    /// The conditions Ready, Progressing, Degraded, AllReplicasReady, QuorumHealthy and UpgradePaused.
    #[serde(default)]
    #[schemars(schema_with = "conditions")]
    pub conditions: Vec<Condition>,
    /// The number of pods.
    #[serde(default)]
    pub replicas: i32,
    /// The number of pods that serve clients.
    #[serde(default)]
    pub ready_replicas: i32,
    /// The label selector of the pods, for the `scale` subresource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
    /// The pods that are members of the cluster. A single broker has none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<String>,
    /// The pod that leads the cluster metadata.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// The image that the broker runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// The version that the broker reports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The addresses that clients connect to, as HOST:PORT.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoints: Option<Endpoints>,
    /// The configuration that is in effect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub configuration: Option<Configuration>,
}

/// Addresses, as HOST:PORT.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize, JsonSchema)]
pub struct Endpoints {
    /// The address for AMQP.
    pub amqp: String,
    /// The address for metrics, health checks and management.
    pub http: String,
    /// The address for AMQP over TLS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub amqps: Option<String>,
    /// The address for management over TLS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub https: Option<String>,
}

/// The configuration of a running broker.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Configuration {
    /// The SHA-256 hash of the broker.yaml that is in effect.
    pub sha256: String,
    /// The generation of the spec that the configuration was generated from. It is set when that
    /// configuration takes effect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generation: Option<i64>,
    /// The changed keys that take effect only after the broker restarts.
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
