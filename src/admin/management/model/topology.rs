//! Virtual hosts, queues, exchanges and bindings.

use super::Table;
use super::clients::{Consumer, Owner, RecentPublisher};
use super::policies::PolicyDefinition;
use super::statistics::{LazyDetails, MessageStats, QueueTotals};
use crate::api::bindings::properties_key;
use crate::diagnostics::settings::{EffectiveSetting, IgnoredSetting};
use crate::findings::QueueFinding;
use crate::to_json;
use fairlead_api::objects::{Binding, DestinationType};
use fairlead_engine::report::BindingReport;
use fairlead_kernel::settings::{Destination, QueueKind, QueueSettings, Reservation};
use schemars::JsonSchema;
use serde::{Serialize, Serializer};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The messages of a subscription, or the state of the protocol, such as a will or the retained messages.
#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
pub(crate) enum ReservedFor {
    Subscription,
    State,
}

impl From<Reservation> for ReservedFor {
    fn from(reservation: Reservation) -> ReservedFor {
        match reservation {
            Reservation::Subscription => ReservedFor::Subscription,
            Reservation::State => ReservedFor::State,
        }
    }
}

/// A virtual host, with totals over its queues and connections.
#[derive(Serialize, JsonSchema)]
pub(crate) struct VirtualHost {
    pub(crate) name: Arc<str>,
    pub(crate) description: String,
    pub(crate) tags: Vec<String>,
    /// Always false.
    pub(crate) tracing: bool,
    pub(crate) metadata: Metadata,
    pub(crate) default_queue_type: QueueType,
    pub(crate) protected_from_deletion: bool,
    /// The state of the virtual host by node name.
    pub(crate) cluster_state: BTreeMap<Arc<str>, &'static str>,
    #[serde(flatten)]
    pub(crate) lengths: QueueTotals,
    pub(crate) message_stats: MessageStats,
    pub(crate) recv_oct: u64,
    pub(crate) recv_oct_details: LazyDetails,
    pub(crate) send_oct: u64,
    pub(crate) send_oct_details: LazyDetails,
}

/// The description and tags of a virtual host. The other fields only occur in definitions.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Metadata {
    pub(crate) description: String,
    #[schemars(schema_with = "crate::api::fields::words_schema")]
    pub(crate) tags: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) default_queue_type: Option<QueueType>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) protected_from_deletion: Option<bool>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub(crate) enum QueueType {
    Classic,
    Quorum,
    Stream,
}

impl From<QueueKind> for QueueType {
    fn from(kind: QueueKind) -> QueueType {
        match kind {
            QueueKind::Classic => QueueType::Classic,
            QueueKind::Quorum => QueueType::Quorum,
            QueueKind::Stream => QueueType::Stream,
        }
    }
}

// This type avoids `#[serde(flatten)]`, which would make long lists slower to write and to filter.
/// A queue. `disable_stats` omits its statistics.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Queue {
    pub(crate) name: Arc<str>,
    pub(crate) vhost: Arc<str>,
    /// The owner node, or the leader of a replicated queue. Without a leader, it is the node that should lead.
    pub(crate) node: Arc<str>,
    #[serde(rename = "type")]
    pub(crate) kind: QueueType,
    /// `running`, `paused`, or `down` while the owner node is unavailable or the queue's group has no leader.
    pub(crate) state: &'static str,
    pub(crate) durable: bool,
    pub(crate) auto_delete: bool,
    pub(crate) exclusive: bool,
    /// The connection that owns an exclusive queue.
    pub(crate) owner_pid_details: Option<Owner>,
    #[schemars(with = "Table")]
    pub(crate) arguments: QueueArguments,
    /// Present if a quorum queue has the delivery limit and the priorities of RabbitMQ 4.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) rabbitmq_4_quorum_defaults: Option<bool>,
    pub(crate) policy: Option<Arc<str>>,
    pub(crate) operator_policy: Option<Arc<str>>,
    pub(crate) effective_policy_definition: PolicyDefinition,
    /// The number of the group. Only for replicated queues.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) group: Option<u8>,
    /// Only for replicated queues and quorum queues. Null while there is no leader.
    #[schemars(extend("nullable" = true))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) leader: Option<Option<Arc<str>>>,
    /// The nodes that have a replica. Only for replicated queues and quorum queues.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) members: Option<Vec<Arc<str>>>,
    /// The members that are reachable. Only for replicated queues and quorum queues.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) online: Option<Vec<Arc<str>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) messages: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) messages_details: Option<LazyDetails>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) messages_ready: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) messages_ready_details: Option<LazyDetails>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) messages_unacknowledged: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) messages_unacknowledged_details: Option<LazyDetails>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) message_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) message_bytes_ready: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) message_bytes_unacknowledged: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) message_bytes_persistent: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) messages_dlx: Option<u64>,
    /// Messages that wait for their due time or for a retry. `messages` does not include them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) messages_delayed: Option<u64>,
    /// When the next delayed message is due, in milliseconds since 1970.
    #[schemars(extend("nullable" = true))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) next_delivery_at: Option<Option<u64>>,
    /// Only for streams: the offset of the oldest message. It equals `next_offset` if the stream is empty.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) first_offset: Option<u64>,
    /// Only for streams: the offset that the next message gets.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) next_offset: Option<u64>,
    /// Only for the holding queue of a delayed exchange: the name of that exchange.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) delayed_exchange: Option<String>,
    /// Only for a queue that the broker has created for MQTT clients: what it holds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) reserved_for: Option<ReservedFor>,
    /// Bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) memory: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) consumers: Option<u64>,
    #[schemars(extend("nullable" = true))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) exclusive_consumer_tag: Option<Option<String>>,
    #[schemars(extend("nullable" = true))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) single_active_consumer_tag: Option<Option<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) message_stats: Option<MessageStats>,
    /// Not included in lists.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) consumer_details: Option<Vec<Consumer>>,
    /// The worst finding of the queue.
    pub(crate) finding: Option<QueueFinding>,
    /// At most 20 of the queues whose dead letters can reach this queue.
    pub(crate) dead_letter_sources: Vec<Arc<str>>,
    /// The time by which the oldest ready message had arrived, in milliseconds since 1970. It is updated every 5 s,
    /// except for a stream.
    #[schemars(extend("nullable" = true))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) oldest_ready_since: Option<Option<u64>>,
    /// Not included in lists.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) effective_settings: Option<Vec<EffectiveSetting>>,
    /// Omitted if there are none. Not included in lists.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) ignored_settings: Vec<IgnoredSetting>,
    /// At most 8, newest first. Not included in lists.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) recent_publishers: Option<Vec<RecentPublisher>>,
}

/// The arguments of a queue. They are only converted if their column is selected.
pub(crate) struct QueueArguments(pub(crate) Arc<QueueSettings>);

impl Serialize for QueueArguments {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.arguments.iter().map(|one| (&one.name, to_json::value(&one.value))))
    }
}

/// An exchange.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Exchange {
    pub(crate) name: Arc<str>,
    pub(crate) vhost: Arc<str>,
    #[serde(rename = "type")]
    pub(crate) kind: &'static str,
    pub(crate) durable: bool,
    pub(crate) auto_delete: bool,
    pub(crate) internal: bool,
    pub(crate) arguments: Table,
    pub(crate) policy: Option<Arc<str>>,
    pub(crate) message_stats: MessageStats,
}

/// Splits a destination into its name and its type.
pub(crate) fn split_destination(destination: &Destination) -> (String, DestinationType) {
    match destination {
        Destination::Queue(name) => (name.clone(), DestinationType::Queue),
        Destination::Exchange(name) => (name.clone(), DestinationType::Exchange),
    }
}

pub(crate) fn binding(BindingReport { vhost, binding }: &BindingReport) -> Binding {
    let (destination, destination_type) = split_destination(&binding.destination);
    Binding {
        vhost: Arc::clone(vhost),
        source: binding.source.clone(),
        destination,
        destination_type,
        routing_key: binding.key.clone(),
        arguments: to_json::map(&binding.arguments).into_iter().collect(),
        properties_key: properties_key::of(binding),
    }
}
