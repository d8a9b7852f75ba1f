//! The queues of a plan.

use super::Settings;
use serde::{Deserialize, Serialize};

/// A durable queue that is declared before the first step, unless the broker refuses its arguments.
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
}

impl Queue {
    /// The argument that keeps a queue of a cluster on one node, if it is 1.
    pub const GROUP_SIZE: &str = "x-quorum-initial-group-size";

    pub fn is_local(&self) -> bool {
        self.arguments.contains_key(Queue::GROUP_SIZE)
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
}
