//! The broker as one node of a cluster. docs/decisions/0015-clusters.md explains the design.
//!
//! Every node has the complete cluster metadata and uses it for routing. A queue is stored on one node, its
//! owner. On all other nodes its cell is a proxy, which has statistics but no messages.
//!
//! - `map`: the cluster metadata, and how changes are proposed and applied
//! - `link`: traffic between two nodes, and forwarded connections
//! - `client`: requests, publishes and transactions of this node's clients
//! - `group`: replicated queues
//! - `transaction`: transactions in a group or over several places
//! - `moving`: moves local queues into groups
//! - `departures`: messages that the broker itself sends to other nodes, such as dead letters
//! - `backup`: consistent copies of all nodes' data, and their merge
//! - `addresses`: where clients can reach the nodes
//! - `alarms`: the resource alarms of other nodes
//! - `digests`: differences between the nodes' configured users and policies
//! - `format`: features that are unavailable until all nodes are upgraded
//! - `clustering`, `remote_queues`: the cluster's implementations of the other components' interfaces
//!
//! This module has no tasks or sockets: the cluster layer drives it through [`fairlead_cluster_api`].

mod backup;
mod client;
mod format;
mod group;
mod link;
mod map;
mod moving;
mod node;
mod proposals;
mod replication;
mod serving;
mod transaction;
mod wire;

use crate::runtime::LogLimit;

pub use backup::{
    BACKUP_MANIFEST, BackupError, BackupProgress, Export, MergeError, Merged, merge_backup, salvage_queues,
};
pub use group::placement::{NODE_ARGUMENT, Replicate, member_name};
pub use link::addresses::NodeAddresses;
pub use link::digests::COMPARED_SECTIONS;
pub(crate) use map::adoption::Adoption;
pub use map::layout::{Duty, Traits};
pub use moving::requests::{MoveError, MovePhase, MoveReport};
pub(crate) use node::Clustering;
pub use node::duties::{DutyError, MemberReport};
pub use replication::progress::Lag;
pub use replication::report::{GroupReport, ReplicaHashes, ReplicaReport};
#[cfg(feature = "fuzzing")]
pub use wire::fuzzing::decode_frame;

use crate::cluster::link::peer::Peer;
use crate::model::{Place, group_of};
use crate::queue::{Owner, Placement, QueueCell};
use crate::services::Services;
use crate::store::RecoveredQueues;
use arc_swap::ArcSwap;
use client::Ending;
use client::remote_consumers::SuspendedClients;
use fairlead_cluster_api::{AgreedLog, NodeId, RunId};
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::{ConnectionId, QueueId, Refusal, Time};
use group::Groups;
use link::addresses::Addresses;
use link::departures::Departures;
use map::Map;
use parking_lot::Mutex;
use proposals::Proposals;
use rpds::RedBlackTreeMapSync;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use transaction::Transactions;

/// The reason given to publishers while their node may not route.
pub const CUT_OFF: &str = "cut off from the cluster";
/// The reason given to publishers while too much waits for another node.
const PEER_BEHIND: &str = "waiting for another node to accept messages";
/// How long a client waits for the cluster before it is refused.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Milliseconds between two looks at deadlines, leases and credit.
const TICK: u64 = 100;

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
    /// For simulations, which have few queues: the groups per node. All nodes need the same value.
    pub groups_per_node: Option<usize>,
}

/// The state of a broker that is a node.
pub(crate) struct Cluster {
    settings: NodeSettings,
    /// Held while an entry is applied. Rank: above `VirtualHosts::lock_changes`.
    map: Mutex<Map>,
    pub(crate) nodes: ArcSwap<Nodes>,
    pub(crate) proposals: Proposals,
    departures: Departures,
    groups: Groups,
    transactions: Transactions,
    moving: moving::Moving,
    /// Rank: above `proposals`.
    planning: Mutex<node::planning::Planning>,
    addresses: Addresses,
    backup: backup::participant::Participant,
    comparison: link::digests::Comparison,
    /// The queues of the journal, until the first run begins. Before that they would lack policies and exchanges.
    recovered: Mutex<Option<RecoveredQueues>>,
    /// The definitions of the single broker whose journal this is, until the map has them. Rank: leaf.
    adoption: Mutex<Option<Adoption>>,
    /// No earlier process has recorded a queue with this id or a higher one.
    unrecorded_from: QueueId,
    /// The highest id of a queue that was created here. Checkpoints save this instead of the next id, because a queue
    /// whose declaration is not applied yet must not count as deleted after a crash.
    last_recorded: AtomicU64,
    /// Whether the broker has its queues, and follows the map.
    following: AtomicBool,
    joined: watch::Sender<bool>,
    /// Whether the configuration may declare something that the map lacks, and the proposal that has to be applied
    /// before the next look. Rank: leaf.
    declaring: Mutex<Option<u64>>,
    /// Queues of this node that are deleted, while the map still has them. Rank: leaf.
    deleted: Mutex<BTreeSet<QueueId>>,
    /// The exclusive queues of open connections. Rank: leaf.
    exclusive: Mutex<BTreeMap<ConnectionId, BTreeSet<QueueId>>>,
    /// Connections whose clients have gone before their last requests were done. Rank: leaf.
    ending: Mutex<Vec<Ending>>,
    suspended: SuspendedClients,
    /// Whether somebody was told to stop publishing.
    has_blocked: AtomicBool,
    /// Whether an operator has taken this node out of service.
    is_drained: AtomicBool,
    dropped_publishes: LogLimit,
}

/// The nodes as this one knows them at one moment.
#[derive(Clone, Default)]
pub(crate) struct Nodes {
    own: Option<NodeId>,
    /// The cluster format.
    format: u32,
    /// This process's run, unless it has none at the moment.
    run: Option<(RunId, Arc<dyn AgreedLog>)>,
    /// The node of every run that there ever was.
    runs: RedBlackTreeMapSync<RunId, NodeId>,
    /// The oldest run that has not ended.
    oldest_run: Option<RunId>,
    names: BTreeMap<NodeId, Arc<str>>,
    /// The open links to other nodes, and the links to all groups.
    peers: BTreeMap<Place, Arc<Peer>>,
    /// The last run of each node that is known to have ended, even if the map does not say so yet.
    ended: BTreeMap<NodeId, RunId>,
}

impl Nodes {
    /// The group or the other node in which a queue lives or has lived. The queue's id names it.
    pub(crate) fn home_of(&self, queue: QueueId) -> Option<Place> {
        group_of(queue).map(Place::Group).or_else(|| self.other_node_of(RunId::of_number(queue.0)))
    }

    /// The open links to other nodes.
    fn node_peers(&self) -> impl Iterator<Item = &Arc<Peer>> {
        self.peers.values().filter(|peer| matches!(peer.place, Place::Node(_)))
    }

    /// The sequencer, if that is another node. It is the node with the oldest incarnation, and routes for all exchanges
    /// that number or retain messages.
    ///
    /// Exchange histories are not persistent, so the cluster metadata does not include them. Other nodes relay their
    /// publishes to the sequencer, which confirms them when all queues have confirmed. The sequencer returns credit only
    /// while it receives credit from the queues' owner nodes. With a single sequencer, two nodes never wait for each
    /// other's credit in this way.
    fn exchange_home(&self) -> Option<Place> {
        self.other_node_of(self.oldest_run?)
    }

    fn other_node_of(&self, run: RunId) -> Option<Place> {
        self.runs.get(&run).copied().filter(|node| Some(*node) != self.own).map(Place::Node)
    }

    fn peer(&self, place: Place) -> Result<Arc<Peer>, Refusal> {
        self.peers.get(&place).cloned().ok_or_else(|| self.away(place))
    }

    fn away(&self, place: Place) -> Refusal {
        let Place::Node(node) = place else { return Unavailable::Leader.into() };
        Unavailable::Node(self.names.get(&node).map(ToString::to_string).unwrap_or_default()).into()
    }

    /// Whether a proxy's queue has gone with its run.
    fn has_gone(&self, cell: &QueueCell) -> bool {
        let Placement::Remote(Owner { place: Place::Node(node), durable: false }) = cell.placement() else {
            return false;
        };
        let ended = self.ended.get(&node);
        ended.is_some_and(|ended| RunId::of_number(cell.id().0) <= *ended)
    }

    fn is_cut_off(&self) -> bool {
        self.run.as_ref().is_none_or(|(_, log)| log.is_cut_off())
    }

    fn has_majority(&self) -> bool {
        self.run.as_ref().is_some_and(|(_, log)| log.has_majority())
    }

    fn isolation(&self, node: NodeId) -> Option<fairlead_cluster_api::Isolation> {
        self.run.as_ref()?.1.isolation(node)
    }

    /// Whether a node is this one, or is linked to it and has not fallen silent.
    fn reaches(&self, node: NodeId) -> bool {
        Some(node) == self.own
            || (self.peers.contains_key(&Place::Node(node)) && self.isolation(node).is_some())
    }
}

impl Cluster {
    pub(crate) fn new(
        settings: NodeSettings,
        recovered: RecoveredQueues,
        adoption: Option<Adoption>,
    ) -> Cluster {
        Cluster {
            settings,
            map: Mutex::default(),
            nodes: ArcSwap::default(),
            proposals: Proposals::default(),
            departures: Departures::default(),
            groups: Groups::default(),
            transactions: Transactions::default(),
            moving: moving::Moving::default(),
            planning: Mutex::default(),
            addresses: Addresses::default(),
            backup: backup::participant::Participant::default(),
            comparison: link::digests::Comparison::default(),
            unrecorded_from: recovered.unrecorded_from,
            last_recorded: AtomicU64::new(recovered.unrecorded_from.0.saturating_sub(1)),
            recovered: Mutex::new(Some(recovered)),
            adoption: Mutex::new(adoption),
            following: AtomicBool::new(false),
            joined: watch::Sender::new(false),
            declaring: Mutex::default(),
            deleted: Mutex::default(),
            exclusive: Mutex::default(),
            ending: Mutex::default(),
            suspended: SuspendedClients::default(),
            has_blocked: AtomicBool::new(false),
            is_drained: AtomicBool::new(false),
            dropped_publishes: LogLimit::default(),
        }
    }

    fn groups_per_node(&self) -> usize {
        self.settings.groups_per_node.unwrap_or(map::layout::GROUPS_PER_NODE)
    }

    fn change_nodes(&self, change: impl Fn(&mut Nodes)) {
        self.nodes.rcu(|nodes| {
            let mut next = (**nodes).clone();
            change(&mut next);
            next
        });
    }

    pub(crate) fn has_joined(&self) -> bool {
        *self.joined.borrow()
    }

    pub(crate) fn is_following(&self) -> bool {
        self.following.load(Ordering::Acquire)
    }

    /// Why the cluster stops this node's publishers, if it does.
    pub(crate) fn blocking_reason(&self) -> Option<&'static str> {
        let nodes = self.nodes.load();
        let reason = if nodes.is_cut_off() {
            CUT_OFF
        } else {
            let is_behind = nodes.peers.values().any(|peer| peer.is_far_behind());
            (is_behind || self.moving.detours.is_full()).then_some(PEER_BEHIND)?
        };
        self.has_blocked.store(true, Ordering::SeqCst);
        Some(reason)
    }

    /// Check that a connection has come in the present run, and may be served.
    pub(crate) fn admit(&self, connection: ConnectionId) -> Result<(), Refusal> {
        let run = self.nodes.load().run.as_ref().map(|(run, _)| *run);
        let admitted = self.has_joined() && run == Some(RunId::of_number(connection.0));
        if !admitted {
            return Err(Unavailable::NotJoined.into());
        }
        if self.is_drained.load(Ordering::SeqCst) { Err(Unavailable::Drained.into()) } else { Ok(()) }
    }

    /// Do what is due. Returns when to call again.
    pub(crate) fn run_due(&self, services: &Services, now: Time) -> Time {
        if self.has_blocked.swap(false, Ordering::SeqCst) && self.blocking_reason().is_none() {
            services.connections().wake_all();
        }
        let nodes = self.nodes.load();
        self.proposals.release(nodes.is_cut_off(), now);
        self.propose_declarations(services);
        nodes.node_peers().for_each(|peer| peer.run_due(services, now));
        self.addresses.exchange(&nodes, self.is_drained.load(Ordering::SeqCst));
        self.comparison.exchange(&nodes, &services.settings());
        link::alarms::exchange(&nodes, services.runtime());
        self.suspended.wake_due(now);
        self.backup.run_due(now);
        let has_departures = self.tend_departures(services, now);
        now.after_milliseconds(if self.end_connections(now) && !has_departures { TICK } else { 2 })
    }
}

/// The group or the other node that stores a queue, if it is not local.
fn owner_of(cell: &QueueCell) -> Option<Owner> {
    match cell.placement() {
        Placement::Local => None,
        Placement::Remote(owner) => Some(owner),
    }
}
