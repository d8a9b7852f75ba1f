//! The queues of a plan.

use super::{Protocol, Settings};
use serde::{Deserialize, Serialize};

/// A queue. Unless it belongs to a subscription, it is durable and is declared before the first step.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Queue {
    pub name: String,
    /// The node through which it is declared.
    pub node: usize,
    pub arguments: Settings,
    #[serde(default)]
    pub role: Role,
    /// The key with which it is bound to `amq.topic`.
    pub pattern: Option<String>,
    /// Whether its MQTT session subscribes with QoS 2.
    #[serde(default)]
    pub has_qos_2: bool,
    /// Whether its dead letters reach it by the name of their last queue instead of their routing keys.
    #[serde(default)]
    pub is_routed_by_headers: bool,
    /// Whether its arguments send its own dead letters back to the queue from which it takes them, as a retry loop does.
    #[serde(default)]
    pub is_retry_queue: bool,
    #[serde(default)]
    pub is_auto_delete: bool,
    /// The number of further queues with its bindings, which only take space until the end of the plan.
    #[serde(default)]
    pub copies: u64,
    /// Further fields of the bridge to the queue for its dead letters.
    #[serde(default)]
    pub bridge_options: Settings,
}

impl Queue {
    /// The argument that keeps a queue of a cluster on one node, if it is 1.
    pub const GROUP_SIZE: &str = "x-quorum-initial-group-size";

    pub fn is_local(&self) -> bool {
        self.arguments.contains_key(Queue::GROUP_SIZE)
    }

    /// Whether it is the queue of a subscription that only one connection has, and that ends with it.
    pub fn is_temporary(&self) -> bool {
        matches!(self.role, Role::Subscription(_)) && self.is_auto_delete && !self.is_shared_by_mqtt()
    }

    pub fn is_shared_by_mqtt(&self) -> bool {
        self.name.starts_with("mqtt-share/")
    }

    pub fn is_stream(&self) -> bool {
        self.arguments.get("x-queue-type").is_some_and(|kind| kind == "stream")
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub enum Role {
    #[default]
    Work,
    /// It gets the dead letters of another queue, while that has a dead-letter exchange, and what its bridge moves.
    DeadLetters { source: usize },
    /// It belongs to a stored MQTT session. Its arguments only tell the model the broker's defaults.
    Session,
    /// A bridge copies the messages with its pattern from `amq.topic` into it.
    Copies,
    /// The broker creates it when a client of this protocol subscribes to its pattern.
    Subscription(Protocol),
}
