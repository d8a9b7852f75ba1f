//! The places that store queues, and the ids of replicated queues. Such an id names its queue's group:
//!
//! ```text
//! 1 bit, set | 23 bits: the incarnation that declared it | 6 bits: the group | 34 bits: a counter
//! ```

use fairlead_cluster_api::replication::GroupId;
use fairlead_cluster_api::{NodeId, RunId};
use fairlead_kernel::QueueId;
use serde::{Deserialize, Serialize};

/// What stores queues, other than this broker itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Place {
    Node(NodeId),
    /// Clients reach a group through a link even if their own node leads it.
    Group(GroupId),
}

/// The most groups in a cluster.
pub(crate) const MAX_GROUPS: usize = 64;
const REPLICATED: u64 = 1 << 63;
const COUNTER_BITS: u32 = 34;

/// The id of the `number`th replicated queue that an incarnation declares. `None` if the numbers are
/// exhausted.
pub(crate) fn replicated_id(run: RunId, group: GroupId, number: u64) -> Option<QueueId> {
    let id = REPLICATED | run.first_number() | u64::from(group.0) << COUNTER_BITS | number;
    (number >> COUNTER_BITS == 0).then_some(QueueId(id))
}

/// The group of a queue. `None` if the queue is not replicated.
#[inline]
pub(crate) fn group_of(queue: QueueId) -> Option<GroupId> {
    (queue.0 & REPLICATED != 0).then_some(GroupId((queue.0 >> COUNTER_BITS) as u8 % MAX_GROUPS as u8))
}
