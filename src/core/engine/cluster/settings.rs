//! A node's settings, and the limits that several parts share.

use crate::cluster::map::layout::{GROUPS_PER_NODE, Traits};
use crate::store::outlives_restart;
use fairlead_kernel::settings::{QueueKind, QueueSettings};
use fairlead_kernel::value::Value;
use std::time::Duration;

/// How long a client waits for the cluster before it is refused.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The default of [`NodeSettings::node_timeout`].
pub(crate) const NODE_TIMEOUT: Duration = Duration::from_secs(15);
/// Milliseconds between two looks at deadlines, leases and credit.
pub(crate) const TICK: u64 = 100;
/// The most body bytes of one message, or of one transaction's part, in a group. Replicas copy an entry
/// in one step, and a longer one would stall them until they lose their leader.
pub(crate) const MAX_ENTRY_BODIES: usize = 256 << 20;

/// What the engine has to know about its node.
#[derive(Clone, Debug, Default)]
pub struct NodeSettings {
    /// The node on which this node's clients declare their shared queues; `None` is this one.
    pub place: Option<String>,
    /// Which new queues are replicated.
    pub replicate: Replicate,
    /// What matters for the placement of replicas and leaders.
    pub traits: Traits,
    /// Whether the journal of a single broker becomes that of a new cluster's first node.
    pub adopt: bool,
    /// How long publishes wait for a group without a leader. `None` is the default of 15 s.
    pub node_timeout: Option<Duration>,
    /// The number of nodes in the configuration, including this one.
    pub peers: usize,
    /// For simulations: the bytes of applied entries that a replica keeps for others. A small value makes snapshots common.
    pub retention: Option<usize>,
    /// For simulations, whose messages are small: a second entry is proposed before the first is applied, whatever its size.
    pub overlaps_small_entries: bool,
    /// For simulations, which have few queues: the groups per node. All nodes need the same value.
    pub groups_per_node: Option<usize>,
}

impl NodeSettings {
    pub(crate) fn groups_per_node(&self) -> usize {
        self.groups_per_node.unwrap_or(GROUPS_PER_NODE)
    }
}

/// Which new queues are replicated in a cluster of three or more nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Replicate {
    /// For tests: all queues that are not exclusive, because third-party suites declare few durable queues.
    Shared,
    /// All durable queues that are not exclusive.
    #[default]
    Durable,
    /// Only quorum queues, streams, the holding queues of delayed exchanges, and the shared state of protocols.
    Quorum,
    /// No queues.
    None,
}

impl Replicate {
    /// Whether a queue with these settings should be replicated.
    #[must_use]
    pub fn applies_to(self, settings: &QueueSettings) -> bool {
        let size = if settings.kind == QueueKind::Stream {
            "x-initial-cluster-size"
        } else {
            "x-quorum-initial-group-size"
        };
        let asks_for_one =
            settings.arguments.iter().any(|it| it.name == size && it.value.means_same(&Value::Int32(1)));
        let is_chosen = match self {
            Replicate::Shared => settings.exclusive.is_none(),
            Replicate::Durable => outlives_restart(settings),
            Replicate::Quorum => {
                outlives_restart(settings)
                    && (settings.kind != QueueKind::Classic || settings.has_shared_state())
            }
            Replicate::None => false,
        };
        is_chosen && !asks_for_one
    }
}
