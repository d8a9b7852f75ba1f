//! The BrokerCluster custom resource: a broker with its volume, Services and configuration.

use super::backup::Restore;
use super::broker_cluster_status::BrokerClusterStatus;
use super::common::{Protocol, free_form, size, yes};
use super::service::{ExternalService, Service};
use super::tenant::Tenant;
use k8s_openapi::api::core::v1::{
    Affinity, LocalObjectReference, ResourceRequirements, Toleration, TopologySpreadConstraint,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

use kube::{CustomResource, KubeSchema};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};

/// The desired state of a broker and of its Kubernetes objects.
#[derive(CustomResource, Clone, Debug, Deserialize, Serialize, KubeSchema)]
#[kube(
    group = "fairlead.dev",
    version = "v1alpha1",
    kind = "BrokerCluster",
    namespaced,
    category = "fairlead",
    shortname = "flc",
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
#[x_kube(validation = (
    "!has(self.restore) || has(oldSelf.restore)",
    "restore cannot be added to an existing BrokerCluster: create a new BrokerCluster from the backup",
))]
#[x_kube(validation = (
    "!has(self.tenants) || !has(self.allowedNamespaces) || self.tenants.all(t, !('*' in self.allowedNamespaces) && t.namespaces.all(n, !(n in self.allowedNamespaces)))",
    "allowedNamespaces gives control of the whole broker, so it cannot contain a tenant's namespace or '*'",
))]
#[x_kube(validation = (
    "!has(self.tenants) || !has(oldSelf.allowedNamespaces) || self.tenants.all(t, !('*' in oldSelf.allowedNamespaces) && t.namespaces.all(n, !(n in oldSelf.allowedNamespaces)))",
    "an allowed namespace cannot become a tenant in one step, because its logins and bridges would keep their rights: delete its Users and Bridges, remove it or '*' from allowedNamespaces, and then add the tenant",
))]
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
    /// The lost volumes whose messages you give up. The operator then replaces the member of a cluster, or stops
    /// reporting the loss of a single broker's volume or of all volumes of a cluster. Each entry has the form `POD/ID`,
    /// or `NAME/ID` for all volumes, and the condition `Degraded` names the required entries. An entry applies to one
    /// loss only, so it has no effect on a later one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(max = 80), pattern(r"^[-a-z0-9]+/[0-9a-f]{16}$")))]
    pub accept_data_loss: Vec<String>,
    /// If true, a cluster gets a NetworkPolicy that restricts port 5680 to its own pods and allows the client ports
    /// from everywhere. Set it to false if your own policies restrict the clients.
    #[serde(default = "yes")]
    pub network_policy: bool,
    /// Whether the traffic between the pods of a cluster is encrypted, with certificates that the operator issues and
    /// renews. If it is not set, a new cluster is encrypted, and an existing one stays as it is. A change restarts each
    /// pod twice, one at a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encrypt_links: Option<bool>,
    /// The other namespaces whose resources may refer to this BrokerCluster, or `*` for all. Such resources can
    /// create administrators and use every queue, so list only namespaces that you trust with the whole broker.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), inner(length(max = 63), pattern(r"^(\*|[a-z0-9]([-a-z0-9]*[a-z0-9])?)$")))]
    pub allowed_namespaces: Vec<String>,
    /// The teams whose namespaces may use only their own virtual hosts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100))]
    #[x_kube(
        validation = (
            "self.all(t, t.namespaces.all(n, self.exists_one(u, n in u.namespaces)))",
            "a namespace can belong to only one tenant",
        ),
        validation = (
            "self.all(t, t.vhosts.all(v, self.exists_one(u, v in u.vhosts)))",
            "a virtual host can belong to only one tenant",
        ),
        validation = (
            "self.all(t, !('/' in t.vhosts))",
            "a tenant cannot have the virtual host '/', which has the broker's management exchanges",
        ),
    )]
    pub tenants: Vec<Tenant>,
    /// Restrictions for the broker's bridges.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bridges: Option<Bridges>,
    /// If true, a PodDisruptionBudget forbids all evictions, so `kubectl drain` waits until you delete the pod
    /// yourself. By default, a single broker can be evicted at any time, and a cluster one pod at a time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub block_evictions: bool,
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
    /// The resource requests and limits of the broker's container. A value replaces the whole default. The broker
    /// derives its own limits from `limits.memory`.
    #[serde(default = "default_resources")]
    #[schemars(schema_with = "resources")]
    pub resources: ResourceRequirements,
    /// The persistent volume of each broker. It is kept when the BrokerCluster is deleted, and a new
    /// BrokerCluster with the same name reuses it.
    #[serde(default)]
    pub storage: Storage,
    /// Starts a new BrokerCluster with the content of a backup. It has no effect once the broker has a volume with
    /// data, so it can stay in the spec.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<Restore>,
    /// The broker's configuration, with the keys of broker.yaml. Most changes take effect within seconds.
    /// `status.configuration.waitingForRestart` lists the changes that need a restart.
    #[serde(default)]
    #[schemars(schema_with = "free_form")]
    pub config: Map<String, Value>,
    /// Enables TLS on ports 5671 and 15671. The broker then rejects passwords on unencrypted connections.
    /// Changing this field restarts the broker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<Tls>,
    /// The protocols that get their own ports on the pods and the Services. `mqtt` opens port 1883, and `stomp` opens
    /// port 61613. With `tls`, they also open ports 8883 and 61614. Changing this field restarts the brokers.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[schemars(length(max = 2))]
    pub protocols: BTreeSet<Protocol>,
    /// If true, clients can log in with a service account token for the audience `fairlead`. The token logs
    /// in as the user `system:serviceaccount:NAMESPACE:NAME`, which a User resource must declare. Defaults to
    /// false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub service_account_logins: bool,
    /// The Service that clients connect to.
    #[serde(default)]
    pub service: Service,
    /// A second Service, `NAME-external`, with only the ports of AMQP and of `protocols`. Use it for clients outside
    /// Kubernetes, so that the HTTP ports stay inside.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external_service: Option<ExternalService>,
    /// Scheduling constraints for the brokers' pods. Without `affinity.podAntiAffinity`, the pods of a cluster
    /// prefer different nodes and zones.
    #[serde(default)]
    pub placement: Placement,
    /// A part of a pod template, with `metadata` and `spec`, that is merged into the brokers' pods. The broker's
    /// container is named `broker`. Entries of lists are merged by name. Changing this field restarts the brokers.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    #[schemars(schema_with = "free_form")]
    pub pod_overlay: Map<String, Value>,
    /// If true, the pods set no user or group, so that the platform can assign them, as OpenShift does. Changing
    /// this field restarts the brokers. Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub run_as_platform_user: bool,
    /// How Prometheus discovers the broker's metrics.
    #[serde(default)]
    pub monitoring: Monitoring,
}

impl BrokerClusterSpec {
    /// The name of the Secret with the certificate, if the cluster has TLS.
    pub fn tls_secret(&self) -> Option<&str> {
        self.tls.as_ref().map(|tls| &*tls.secret_name)
    }

    /// The entries of `bridges.allowedHosts`.
    pub fn allowed_bridge_hosts(&self) -> &[String] {
        self.bridges.as_ref().map_or(&[], |bridges| &bridges.allowed_hosts)
    }

    /// The tenant that a namespace belongs to.
    pub fn tenant_of(&self, namespace: &str) -> Option<&Tenant> {
        self.tenants.iter().find(|tenant| tenant.namespaces.iter().any(|own| own == namespace))
    }

    /// Whether the resources of another namespace may use the whole broker.
    pub fn allows_namespace(&self, namespace: &str) -> bool {
        self.allowed_namespaces.iter().any(|allowed| allowed == "*" || allowed == namespace)
    }
}

/// Restrictions for bridges.
#[derive(Clone, Debug, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Bridges {
    /// The remotes that bridges may connect to, as `HOST:PORT`. `HOST` is a DNS name, `*.SUFFIX`, an IP address or
    /// a CIDR network, with IPv6 in brackets. `PORT` is a number or `*`. If the list is empty, which is the default,
    /// the operator refuses every Bridge that has a remote.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 256),
        inner(
            length(max = 261),
            pattern(r"^([-_.*/A-Za-z0-9]+|\[[:./0-9A-Fa-f]+\](/[0-9]{1,3})?):(\*|[0-9]{1,5})$")
        )
    )]
    pub allowed_hosts: Vec<String>,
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
    /// The size of each volume, such as `10Gi`; at least `64Mi`. If you increase it, the operator expands the
    /// volumes, provided that their StorageClass allows that. Volumes never shrink.
    #[serde(default = "default_size")]
    #[x_kube(
        validation = (
            "type(self) == int ? self >= 67108864 : !isQuantity(self) || !quantity(self).isLessThan(quantity('64Mi'))",
            "storage.size is too small for a journal: expected at least 64Mi",
        ),
        validation = Rule::new("type(self) == int || isQuantity(self)").message(Message::Expression(
            "'\"' + string(self) + '\" is not a valid size: expected a quantity such as 10Gi or 10G'".into(),
        )),
    )]
    pub size: Quantity,
    /// The StorageClass of the volume. Defaults to the Kubernetes cluster's default StorageClass. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub class_name: Option<String>,
    /// If set, the operator doubles the volumes before one of them reaches the disk alarm.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auto_grow: Option<AutoGrow>,
}

/// The automatic expansion of volumes.
#[derive(Clone, Debug, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AutoGrow {
    /// The size up to which each volume grows, such as `100Gi`.
    #[schemars(schema_with = "size")]
    pub max_size: Quantity,
}

impl Default for Storage {
    fn default() -> Self {
        Self { size: default_size(), class_name: None, auto_grow: None }
    }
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
    /// Labels for the PodMonitor, in addition to the chart value `monitoring.podMonitorLabels`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Whether the pods have `prometheus.io` scrape annotations. Defaults to the chart value
    /// `monitoring.annotations`. Changing this field restarts the brokers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub annotations: Option<bool>,
}

impl Default for Monitoring {
    fn default() -> Self {
        Self { pod_monitor: true, labels: BTreeMap::new(), annotations: None }
    }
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

/// The schema of `resources`. Unlike that of Kubernetes' own type, it accepts decimal numbers, as a pod does.
fn resources(generator: &mut SchemaGenerator) -> Schema {
    let mut schema = ResourceRequirements::json_schema(generator);
    for list in ["requests", "limits"] {
        if let Some(amount) = schema.pointer_mut(&format!("/properties/{list}/additionalProperties")) {
            *amount = json_schema!({ "x-kubernetes-preserve-unknown-fields": true }).into();
        }
    }
    schema
}
