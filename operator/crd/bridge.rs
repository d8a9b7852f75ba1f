//! The Bridge custom resource: moves or copies messages between a broker and another broker or virtual host.

#![allow(dead_code, reason = "KubeSchema copies the spec with its skipped field, which nothing reads there")]

use super::common::{
    AdoptionPolicy, Arguments, ClusterRef, DataDeletionPolicy, DeclaredStatus, SAME_CLUSTER, SAME_NAME,
    SAME_VHOST, default_vhost, free_form,
};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const QUEUE_OR_EXCHANGE: (&str, &str) = (
    "has(self.address) ? !has(self.queue) && !has(self.exchange) : has(self.queue) != has(self.exchange)",
    "set exactly one of queue and exchange, or an address",
);
const REMOTE_ADDRESS: (&str, &str) = (
    "!has(self.address) || (has(self.remote) && has(self.remote.protocol) && self.remote.protocol == '1.0')",
    "address requires a remote with the protocol 1.0",
);
const LOCAL_VHOST: (&str, &str) = (
    "!has(self.remote) || !has(self.vhost)",
    "vhost is only for a local end: put the virtual host of a remote into its URLs",
);
const DECLARED_QUEUE: (&str, &str) = ("!has(self.declare) || has(self.queue)", "declare requires queue");

/// The desired state of a bridge, which reads messages from a source and publishes them to a target. Each end is
/// in this broker or in a remote broker.
#[derive(CustomResource, Clone, Debug, Deserialize, Serialize, KubeSchema)]
#[kube(
    group = "fairlead.dev",
    version = "v1alpha1",
    kind = "Bridge",
    namespaced,
    category = "fairlead",
    shortname = "flbr",
    doc = "A bridge that moves or copies messages between a Fairlead broker and another broker or virtual host",
    status = "DeclaredStatus"
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = SAME_CLUSTER, validation = SAME_NAME, validation = SAME_VHOST)]
#[x_kube(validation = (
    "!has(self.when) || self.when == 'always' || has(self.from.queue) || (self.when == 'consumers' && has(self.from.address))",
    "when must be always, unless from.queue is set",
))]
#[x_kube(validation = (
    "!has(self.when) || self.when != 'consumers' || (has(self.to.queue) && !has(self.to.remote))",
    "when: consumers requires a local target queue: set to.queue without to.remote",
))]
#[x_kube(validation = (
    "!has(self.from.follow) || !self.from.follow || (has(self.to.exchange) && !has(self.to.remote))",
    "from.follow requires a local target exchange: set to.exchange without to.remote",
))]
pub struct BridgeSpec {
    /// The BrokerCluster that runs the bridge. Immutable.
    pub cluster_ref: ClusterRef,
    /// The virtual host of the bridge. Immutable.
    #[serde(default = "default_vhost")]
    #[schemars(length(min = 1, max = 255))]
    pub vhost: String,
    /// The name of the bridge in the broker. Defaults to `metadata.name`. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub name: Option<String>,
    /// The source: a queue whose messages are moved, or an exchange whose messages are copied.
    pub from: Source,
    /// The target: a queue or an exchange.
    pub to: Target,
    /// When messages are moved from a queue. `always` is the default. `consumers` moves only as many messages as
    /// the consumers of the local target queue can take. `once` moves the messages that are present at the start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub when: Option<When>,
    /// The maximum number of bridges that may copy a message, from 1 to 255.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 255))]
    pub max_hops: Option<i32>,
    /// The maximum number of messages in flight, from 1 to 1000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1000))]
    pub prefetch: Option<i32>,
    /// The priority of the bridge's consumer at the source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consumer_priority: Option<i32>,
    /// If true, messages keep their user id. By default, the bridge removes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trust_user_id: Option<bool>,
    /// If true, a bridge from an exchange skips the queues that have their own bridge from the same remote, so
    /// that they do not receive each message twice.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub skip_bridged_queues: Option<bool>,
    /// If true, messages enter the local target queue with their own exchange and routing key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep_routing_key: Option<bool>,
    /// If true, messages wait until they fit under the length limits of the local target queue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait_for_room: Option<bool>,
    /// If true, the source queue is a stream that is copied, with its offsets, into the local target stream.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copy_stream: Option<bool>,
    /// If true, the bridge keeps its definition but transfers no messages. Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
    /// What happens to the bridge when this resource is deleted. `DeleteIfEmpty`, the default, waits until the
    /// deletion loses no message, which means that its buffer queue, if it has one, is known to be empty.
    /// `Delete` does not wait, and `Retain` keeps the bridge. The operator deletes the bridge only if it
    /// created it.
    #[serde(default, skip_serializing_if = "super::common::is_default")]
    pub deletion_policy: DataDeletionPolicy,
    /// What to do if the bridge already exists in the broker. `Adopt` updates the existing bridge from the
    /// spec, but never deletes it. `Fail` leaves it unchanged and marks this resource as Degraded.
    #[serde(default)]
    pub adoption_policy: AdoptionPolicy,
    /// Set by the operator in its own copy of a tenant's resource.
    #[serde(skip)]
    pub is_of_tenant: bool,
}

impl BridgeSpec {
    /// The remotes, each with the name of the field that holds its end.
    pub fn remotes(&self) -> impl Iterator<Item = (&'static str, &Remote)> {
        let ends = [("from", &self.from.remote), ("to", &self.to.remote)];
        ends.into_iter().filter_map(|(end, remote)| Some((end, remote.as_ref()?)))
    }
}

/// The source of a bridge.
#[derive(Clone, Debug, Deserialize, Serialize, KubeSchema)]
#[x_kube(validation = QUEUE_OR_EXCHANGE, validation = LOCAL_VHOST, validation = DECLARED_QUEUE)]
#[x_kube(validation = REMOTE_ADDRESS)]
#[x_kube(validation = (
    "!has(self.exchange) || has(self.keys) != (has(self.follow) && self.follow)",
    "exchange requires exactly one of keys and follow: true",
))]
#[x_kube(validation = (
    "has(self.exchange) || !(has(self.keys) || has(self.buffer) || (has(self.follow) && self.follow))",
    "keys, follow and buffer require exchange",
))]
pub struct Source {
    /// The broker that has the source. Without it, the source is local. A remote requires
    /// `spec.bridges.allowedHosts` in the BrokerCluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remote: Option<Remote>,
    /// The virtual host of a local source. Defaults to the virtual host of the bridge.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub vhost: Option<String>,
    /// The queue whose messages are moved. Set either `queue` or `exchange`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub queue: Option<String>,
    /// The exchange whose messages are copied. It requires either `keys` or `follow`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub exchange: Option<String>,
    /// In place of `queue` or `exchange`, an address of a remote whose `protocol` is `1.0`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub address: Option<String>,
    /// The binding keys that select the messages of `exchange`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1000), inner(length(max = 255)))]
    pub keys: Option<Vec<String>>,
    /// If true, the bindings of the local target exchange select the messages of `exchange`. Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follow: bool,
    /// If true, the bridge declares `queue` if it is missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub declare: Option<bool>,
    /// The arguments with which `queue` is declared.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "free_form")]
    pub arguments: Arguments,
    /// The queue at the source that holds the messages of `exchange` until the bridge has transferred them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub buffer: Option<Buffer>,
}

/// The target of a bridge.
#[derive(Clone, Debug, Deserialize, Serialize, KubeSchema)]
#[x_kube(validation = QUEUE_OR_EXCHANGE, validation = LOCAL_VHOST, validation = DECLARED_QUEUE)]
#[x_kube(validation = REMOTE_ADDRESS)]
#[x_kube(validation = ("!has(self.key) || has(self.exchange)", "key requires exchange"))]
pub struct Target {
    /// The broker that has the target. Without it, the target is local. A remote requires
    /// `spec.bridges.allowedHosts` in the BrokerCluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remote: Option<Remote>,
    /// The virtual host of a local target. Defaults to the virtual host of the bridge.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub vhost: Option<String>,
    /// The queue that receives the messages. Set either `queue` or `exchange`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub queue: Option<String>,
    /// The exchange that receives the messages. The empty string is the default exchange.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 255))]
    pub exchange: Option<String>,
    /// In place of `queue` or `exchange`, an address of a remote whose `protocol` is `1.0`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub address: Option<String>,
    /// The routing key for `exchange`. By default, each message keeps its routing key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 255))]
    pub key: Option<String>,
    /// If true, the bridge declares `queue` if it is missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub declare: Option<bool>,
    /// The arguments with which `queue` is declared.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "free_form")]
    pub arguments: Arguments,
}

/// Another broker, to which the bridge connects as a client.
#[derive(Clone, Debug, Deserialize, Serialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Remote {
    /// The addresses of the remote's nodes, as `amqp://HOST:PORT/VHOST` or `amqps://HOST:PORT/VHOST`. A URL must
    /// not contain a user, a password or query parameters.
    #[schemars(length(min = 1, max = 16), inner(length(max = 1024)))]
    // The API server repeats a string that fails its own pattern or rule, so this rule applies to the list.
    #[x_kube(validation = (
        "self.all(address, address.matches('^amqps?://[^/@?#]+(/[^@?#]*)?$'))",
        "each URL must be amqp[s]://HOST:PORT/VHOST without a user, a password or query parameters: put the login into a Secret, and name it in credentials",
    ))]
    pub urls: Vec<String>,
    /// The version of AMQP that the remote speaks. Defaults to `0-9-1`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protocol: Option<Protocol>,
    /// The Secret with the user name and the password for the remote.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials: Option<Credentials>,
    /// The name of a Secret whose key `ca.crt` has the CA certificates that verify the remote. It needs the same
    /// namespace and label as the Secret in `credentials`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), pattern(r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    pub ca_secret_name: Option<String>,
    /// The name of a Secret with a client certificate in `tls.crt` and its key in `tls.key`. It needs the same
    /// namespace and label as the Secret in `credentials`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), pattern(r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    pub certificate_secret_name: Option<String>,
    /// The name that the remote's certificate must have. Defaults to the host in the URL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub server_name: Option<String>,
    /// The heartbeat interval in seconds, from 1 to 600.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 600))]
    pub heartbeat_seconds: Option<i32>,
}

/// A login in a Secret.
#[derive(Clone, Debug, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Credentials {
    /// The name of a Secret in the namespace of this resource. It must have the label `fairlead.dev/cluster` with
    /// the name of the BrokerCluster in `clusterRef`.
    #[schemars(length(min = 1, max = 253), pattern(r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    pub secret_name: String,
    /// The key of the user name in the Secret.
    #[serde(default = "default_user_key")]
    #[schemars(length(min = 1, max = 253))]
    pub user_key: String,
    /// The key of the password in the Secret.
    #[serde(default = "default_password_key")]
    #[schemars(length(min = 1, max = 253))]
    pub password_key: String,
}

/// The buffer queue of an exchange source.
#[derive(Clone, Debug, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Buffer {
    /// The size in bytes above which the oldest messages are dropped. Defaults to 1 GiB, and 0 means no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub max_bytes: Option<i64>,
    /// The time in milliseconds after which an unused buffer is deleted. Defaults to 7 days, and 0 means never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub expires_ms: Option<i64>,
    /// The time in milliseconds after which a message in the buffer expires. 0 means never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub message_ttl_ms: Option<i64>,
    /// The type of the buffer queue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue_type: Option<QueueType>,
}

/// When a bridge moves the messages of a queue.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum When {
    /// As soon as they arrive.
    Always,
    /// When the consumers of the target queue can take them.
    Consumers,
    /// Only the messages that are present at the start.
    Once,
}

/// A version of AMQP.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, JsonSchema)]
pub enum Protocol {
    /// AMQP 0-9-1.
    #[serde(rename = "0-9-1")]
    Amqp091,
    /// AMQP 0-10.
    #[serde(rename = "0-10")]
    Amqp010,
    /// AMQP 1.0.
    #[serde(rename = "1.0")]
    Amqp100,
}

/// The type of a queue.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum QueueType {
    /// A classic queue.
    Classic,
    /// A quorum queue.
    Quorum,
}

/// A bridge that the operator has applied.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AppliedBridge {
    /// The state at the last check: `starting`, `running`, `idle`, `blocked`, `retrying`, `paused` or `finished`.
    pub state: String,
    /// The resource versions of the Secrets whose content the broker has, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub secret_versions: BTreeMap<String, String>,
}

fn default_user_key() -> String {
    "username".into()
}

fn default_password_key() -> String {
    "password".into()
}
