//! The effects of a destructive action, as its dry run and its response report them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The result of a dry run, or of an executed action.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Previewed {
    pub preview: Box<Preview>,
}

/// What an action would do. The totals include the queues that are not listed.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(transform = crate::hide_defaults)]
pub struct Preview {
    /// False in a dry run. Otherwise the action was executed, and the counts are from just before it.
    #[serde(default)]
    pub executed: bool,
    /// The value of `confirm` that executes the action. It is null if a queue could not be counted, or after the action.
    pub confirm: Option<String>,
    /// Whether the action removes messages, queues or bridges, or takes away a route that keeps messages.
    #[serde(default)]
    pub destructive: bool,
    /// Sentences about a policy that has no effect, or that displaces another of the same priority, and about
    /// effects that were not examined.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// At most 100 queues. Those that would lose the most messages come first.
    pub queues: Vec<PreviewedQueue>,
    #[serde(default)]
    pub queue_count: usize,
    #[serde(skip_deserializing)]
    pub would_drop: u64,
    pub would_lose: u64,
    pub would_dead_letter: u64,
    pub would_expire: u64,
    /// The number of queues that would be deleted.
    #[serde(skip_deserializing)]
    pub would_delete: u64,
    /// The number of queues that would lose their route for dead letters.
    #[serde(skip_deserializing)]
    pub lose_dead_lettering: u64,
    /// The number of those queues that would lose the route because two policies have the same priority.
    #[serde(default)]
    pub lose_dead_lettering_by_tie: u64,
    /// The number of queues that the policy matches, but on which some or all of its keys would have no effect.
    #[serde(skip_deserializing)]
    pub without_effect: u64,
    /// The number of queues at risk, including the buffers of bridges, whose messages could not be counted.
    #[serde(default)]
    pub uncounted: u64,
    /// At most 100 exchanges that would lose their alternate exchange.
    #[serde(default)]
    pub lose_alternate: Vec<Arc<str>>,
    /// At most 100 bridges that would end.
    #[serde(default)]
    pub bridges: Vec<PreviewedBridge>,
}

impl Preview {
    /// Whether there is nothing to report.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        !self.destructive && self.queues.is_empty() && self.warnings.is_empty()
    }
}

/// A bridge that an action would end.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PreviewedBridge {
    pub vhost: Arc<str>,
    pub name: Arc<str>,
    /// The messages that would be lost with its buffer queue. It is null while the bridge cannot count them.
    pub would_lose: Option<u64>,
}

/// The effect of an action on one queue.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(transform = crate::hide_defaults)]
pub struct PreviewedQueue {
    pub vhost: Arc<str>,
    pub name: Arc<str>,
    /// The policy that applies now, or the operator policy if the action is about one.
    pub policy_before: Option<String>,
    pub policy_after: Option<String>,
    /// The ready and unacknowledged messages.
    pub messages: u64,
    pub unacknowledged: u64,
    pub consumers: u64,
    /// The effective settings that would be added, changed or lost.
    pub changes: Vec<SettingChange>,
    /// The messages that would leave the queue, whether lost or dead-lettered. For a limit in bytes, this is an estimate.
    pub would_drop: u64,
    /// The most messages that would be lost, including dead letters that may not find room in another queue.
    pub would_lose: u64,
    /// The most messages that would go to another queue instead.
    pub would_dead_letter: u64,
    /// The remaining messages that would get a new or shorter time to live.
    pub would_expire: u64,
    /// The unacknowledged messages among `would_expire`. Only the broker uses this, to make the token.
    #[serde(skip)]
    pub held_would_expire: u64,
    /// Whether the queue would be deleted, at once or because it is unused.
    pub would_delete: bool,
    /// Whether dead letters that reach a queue now may no longer do so.
    pub loses_dead_lettering: bool,
    /// Whether the counts are only the last known ones.
    pub uncounted: bool,
    /// Sentences that explain the counts.
    pub notes: BTreeSet<Cow<'static, str>>,
}

/// A setting of a queue before and after an action. Null means that it is not set.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SettingChange {
    /// The policy key, such as `max-length`.
    pub name: Cow<'static, str>,
    pub before: Value,
    pub after: Value,
}
