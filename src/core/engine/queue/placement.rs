//! Where a queue is stored, and the interface through which this node's queues reach other nodes.

use super::cell::QueueCell;
use super::outbound::{Effect, Flight, Hold, Load};
use crate::model::Place;
use crate::runtime::Runtime;
use crate::store::{ReplicaVisitor, Store};
use crate::topology::{Change, VirtualHost};
use fairlead_kernel::command::NewEntry;
use fairlead_kernel::session::Outcome;
use fairlead_kernel::topology::TopologyCommand;
use fairlead_kernel::{QueueId, Time};
use std::sync::Arc;

/// Where a queue's messages are stored.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Placement {
    /// In this broker.
    Local,
    /// On another node, or in a group. The cell here is a proxy, which has statistics but no messages.
    Remote(Owner),
}

/// The place that stores the queue of a proxy.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Owner {
    pub(crate) place: Place,
    /// Whether the queue survives a restart of its node.
    pub(crate) durable: bool,
}

/// The other nodes, as queues see them. The default methods are those of a single broker.
pub(crate) trait RemoteQueues: Send + Sync {
    /// Whether a queue is stored in this broker, or was until its deletion.
    fn is_local(&self, _queue: QueueId) -> bool {
        true
    }

    /// The name of the node that stores a queue, if that is another node.
    fn owner_name(&self, _placement: Placement) -> Option<Arc<str>> {
        None
    }

    /// The names of all nodes that store the queue of a proxy.
    fn replica_names(&self, _placement: Placement) -> Vec<Arc<str>> {
        Vec::new()
    }

    /// Whether a message that leaves a queue may have to wait for its target's confirm.
    fn confirms_later(&self) -> bool {
        false
    }

    /// Whether the journal contains all durable objects. Otherwise it contains only the local queues.
    fn journal_is_complete(&self) -> bool {
        true
    }

    /// The highest id of a queue that this node's journal has had. `None` on a single broker, which records a queue as
    /// soon as it has given it an id.
    fn last_recorded_queue(&self) -> Option<QueueId> {
        None
    }

    /// Why the state of other nodes blocks this node's publishers, if it does.
    fn blocked(&self) -> Option<&'static str> {
        None
    }

    /// Tells the other nodes that a direct reply-to address now leads to `queue`, or no longer exists.
    fn announce_reply_address(&self, _token: &str, _queue: Option<QueueId>) {}

    /// Whether this node may have missed changes of the topology, and therefore must not route.
    fn is_cut_off(&self) -> bool {
        false
    }

    /// Whether the recovered queues are registered. A node first has to learn which of them still exist.
    fn has_registered_queues(&self) -> bool {
        true
    }

    /// Why a place cannot take a letter after a load of earlier ones. The letter needs that many bytes of disk space.
    fn hold(
        &self,
        _: (&Runtime, Option<&Store>),
        _: (Place, &Load),
        _letter: (u64, Effect),
        _now: Time,
    ) -> Option<Hold> {
        None
    }

    /// Why a place is [`Hold::Away`], for the log.
    fn why_away(&self, _place: Place) -> String {
        String::new()
    }

    /// Sends a message to those of `targets` that live on other nodes, and returns whether there were any. If so,
    /// [`Queues::end_flights`](super::Queues::end_flights) gets their answers for the flight.
    fn send(
        &self,
        _: (&Runtime, Option<&Store>),
        _targets: &[Arc<QueueCell>],
        _entry: &NewEntry<'_>,
        _flight: Option<&Flight>,
        _now: Time,
    ) -> bool {
        false
    }

    /// Sends an exchange's last message to those of `targets` that live on other nodes, without a confirm.
    fn forward_last_message(&self, _targets: &[Arc<QueueCell>], _entry: &NewEntry<'_>, _now: Time) {}

    /// Rolls back the parts that other places hold of an open branch. Its deliveries get the outcome `back`.
    fn roll_back_parts(&self, _transaction: u64, _back: Outcome) {}

    /// The number of prepared branches that the groups led by this node keep.
    fn prepared_branches(&self) -> u64 {
        0
    }

    /// Passes each replica of this node to `visit`, while it applies no entry.
    fn visit_replicas(&self, _visit: &mut ReplicaVisitor<'_, Arc<QueueCell>>) {}

    /// Adds the commands that remove deleted queues to a topology change.
    fn commit_deletions(&self, change: &mut Change<'_>, _host: &VirtualHost, commands: Vec<TopologyCommand>) {
        change.prepare(commands);
    }
}

/// A broker without a cluster.
pub(crate) struct NoRemoteQueues;

impl RemoteQueues for NoRemoteQueues {}
