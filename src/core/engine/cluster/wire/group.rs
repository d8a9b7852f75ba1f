//! What a group's leader and its sources tell each other. A source is one incarnation of a node.
//!
//! The records of a group link travel inside these messages, over the link between the two nodes or within
//! the process.

use super::held::HeldDeliveries;
use crate::runtime::events::Actor;
use crate::store::group::Conversation;
use fairlead_cluster_api::replication::ReplicaId;
use fairlead_kernel::settings::ConsumerSettings;
use fairlead_kernel::stream::has_consumer_name;
use fairlead_kernel::{ConnectionId, ConsumerId, QueueId, Sequence, SessionId, Time};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum GroupMessage {
    ToSource(Conversation, ToSource),
    ToLeader(Conversation, ToLeader),
    /// The sender leads, and has measured how far its replicas are behind.
    Lags(Lags),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum ToSource {
    /// The sender leads, and the log has the source's records up to this number. The message carries the
    /// responses that the group has kept.
    Leads(u64),
    /// The claims are restored, so the source may send records. If the attachment differs from the claimed
    /// one, the deliveries were void.
    Restored(Conversation),
    /// The message carries responses. After them, the records up to this number are committed.
    Output(u64),
    /// The sender no longer leads. `complete` says that the source has received every delivery.
    Closed { complete: bool },
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum ToLeader {
    Claims(Box<Claims>),
    /// The message carries records, which are numbered from `first`. The source has received
    /// `Output(acknowledged)`.
    Input {
        first: u64,
        acknowledged: u64,
    },
    /// The source is shutting down.
    Leaves,
}

/// What the clients of a source had with the previous leader.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Claims {
    /// The attachment to which the deliveries belong.
    pub(crate) attachment: Option<Conversation>,
    /// The epoch that has ended with `Closed { complete: true }`, if the source's last one has.
    pub(crate) completed_epoch: Option<u64>,
    pub(crate) guests: BTreeMap<ConnectionId, GuestClaim>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct GuestClaim {
    pub(crate) host: Arc<str>,
    pub(crate) actor: Option<Actor>,
    pub(crate) restricted: bool,
    pub(crate) is_leaving: bool,
    pub(crate) sessions: BTreeMap<SessionId, SessionClaim>,
    pub(crate) consumers: BTreeMap<ConsumerId, ConsumerClaim>,
    /// The deliveries whose settlement is not committed.
    pub(crate) held: HeldDeliveries,
}

impl GuestClaim {
    /// Forgets the deliveries that the group has requeued while the source was detached. A named reader also loses its
    /// position, because a standby or an operator may have changed the stored offset. Other readers continue.
    pub(crate) fn void(&mut self) {
        let mut restarted = BTreeSet::new();
        for (id, claim) in self.consumers.iter_mut().filter(|(_, claim)| claim.follows_stored_offset()) {
            claim.seen = Sequence(0);
            restarted.insert(Some(*id));
        }
        let of_streams = self.held.iter().filter(|(_, it)| it.sequence.stream_offset().is_some());
        self.held = of_streams.filter(|(_, it)| !restarted.contains(&it.consumer)).collect();
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct SessionClaim {
    pub(crate) window: Option<u32>,
    /// The names of the queues that only this session may use.
    pub(crate) owned: BTreeSet<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ConsumerClaim {
    pub(crate) session: SessionId,
    pub(crate) queue: QueueId,
    pub(crate) settings: ConsumerSettings,
    /// When it subscribed, by its node's clock. Consumers are restored in this order.
    pub(crate) since: Time,
    /// What is left of the credit in messages and bytes, for a consumer that is granted credit. `None` is no
    /// limit.
    pub(crate) credit: (Option<u32>, Option<u64>),
    /// For a browser: the last message that it has seen.
    pub(crate) seen: Sequence,
    /// Replaces `credit` if the client sets its credit as a delivery count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) counted: Option<CountedCredit>,
}

impl ConsumerClaim {
    /// Without acknowledgements, a stored offset can include deliveries that never arrived.
    fn follows_stored_offset(&self) -> bool {
        self.settings.acknowledge && has_consumer_name(&self.settings)
    }

    /// Whether this is a named reader of a stream that has been served, and not a standby.
    pub(crate) fn has_position(&self) -> bool {
        self.seen.0 != 0 && has_consumer_name(&self.settings)
    }
}

/// The last `SetCredit` request of a consumer, and its progress.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct CountedCredit {
    pub(crate) limit: u32,
    pub(crate) drain: bool,
    /// The deliveries that have reached the source. Those that were lost with a leader do not count.
    pub(crate) delivered: u32,
}

/// How far a replica is behind its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lag {
    /// The bytes of the leader's retained log that the replica lacks.
    pub bytes: u64,
    /// Whether the replica lacks more than the leader's log retains.
    pub needs_snapshot: bool,
    /// Whether the replica lacks only the latest few entries.
    pub is_caught_up: bool,
}

pub(crate) type Lags = BTreeMap<ReplicaId, Lag>;
