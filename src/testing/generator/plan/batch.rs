//! The messages that a step publishes.

use serde::{Deserialize, Serialize};

/// Messages that go to some queues in turn, or to a topic.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Batch {
    pub queues: Vec<usize>,
    /// A routing key of `amq.topic`, which replaces `queues`.
    pub topic: Option<String>,
    pub count: u64,
    pub size: u64,
    /// The bytes of a further header.
    pub padding: u64,
    /// The name and the value of a header that the broker also uses itself, or that needs escaping.
    pub odd_header: Option<(String, String)>,
    pub has_priorities: bool,
    /// Whether the messages have the id of a user whose name only begins with that of their publisher.
    pub is_forged: bool,
    pub is_persistent: bool,
    pub delay: u64,
    /// Whether the messages of a topic wait in the delayed exchange instead of their queues.
    pub is_held: bool,
    pub is_retained: bool,
    /// Whether each message has a topic of its own below `topic`.
    pub is_spread: bool,
    /// Whether the client sends one message per millisecond.
    pub is_paced: bool,
    /// Whether the client closes its connection right after the last message.
    pub closes: bool,
    /// With 0, the messages have none of their own.
    pub time_to_live: u64,
    /// The number of different keys and deduplication ids. With 0, each message has its own.
    pub keys: u64,
}

impl Batch {
    /// What a worker publishes for a job.
    pub fn result(queue: Option<usize>) -> Batch {
        Batch { queues: Vec::from_iter(queue), count: 1, size: 100, is_persistent: true, ..Batch::default() }
    }
}
