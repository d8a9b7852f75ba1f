//! The other nodes and the links to them, as an immutable snapshot.

use super::peer::Peer;
use crate::model::{Place, group_of};
use crate::queue::{Owner, Placement, QueueCell};
use fairlead_cluster_api::{AgreedLog, NodeId, RunId};
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::{QueueId, Refusal};
use rpds::RedBlackTreeMapSync;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The nodes as this one knows them at one moment.
#[derive(Clone, Default)]
pub(crate) struct Nodes {
    pub(crate) own: Option<NodeId>,
    /// This process's run, unless it has none at the moment.
    pub(crate) run: Option<(RunId, Arc<dyn AgreedLog>)>,
    /// The node of every run that there ever was.
    pub(crate) runs: RedBlackTreeMapSync<RunId, NodeId>,
    /// The oldest run that has not ended.
    pub(crate) oldest_run: Option<RunId>,
    pub(crate) names: BTreeMap<NodeId, Arc<str>>,
    /// The open links to other nodes, and the links to all groups.
    pub(crate) peers: BTreeMap<Place, Arc<Peer>>,
    /// The last run of each node that is known to have ended, even if the map does not say so yet.
    pub(crate) ended: BTreeMap<NodeId, RunId>,
}

impl Nodes {
    pub(crate) fn name_of(&self, node: NodeId) -> Arc<str> {
        self.names.get(&node).cloned().unwrap_or_default()
    }

    /// The group or the other node in which a queue lives or has lived. The queue's id names it.
    pub(crate) fn home_of(&self, queue: QueueId) -> Option<Place> {
        group_of(queue).map(Place::Group).or_else(|| self.other_node_of(RunId::of_number(queue.0)))
    }

    /// This process's incarnation.
    pub(crate) fn own_run(&self) -> Option<RunId> {
        self.run.as_ref().map(|(run, _)| *run)
    }

    /// The open links to other nodes.
    pub(crate) fn node_peers(&self) -> impl Iterator<Item = &Arc<Peer>> {
        self.peers.values().filter(|peer| matches!(peer.place, Place::Node(_)))
    }

    /// The sequencer, if that is another node. It is the node with the oldest incarnation, and routes for all exchanges
    /// that number or retain messages.
    ///
    /// Exchange histories are not persistent, so the cluster metadata does not include them. Other nodes relay their
    /// publishes to the sequencer, which confirms them when all queues have confirmed. The sequencer returns credit only
    /// while it receives credit from the queues' owner nodes. With a single sequencer, two nodes never wait for each
    /// other's credit in this way.
    pub(crate) fn exchange_home(&self) -> Option<Place> {
        self.other_node_of(self.oldest_run?)
    }

    pub(crate) fn other_node_of(&self, run: RunId) -> Option<Place> {
        self.runs.get(&run).copied().filter(|node| Some(*node) != self.own).map(Place::Node)
    }

    pub(crate) fn peer(&self, place: Place) -> Result<Arc<Peer>, Refusal> {
        self.peers.get(&place).cloned().ok_or_else(|| self.away(place))
    }

    pub(crate) fn away(&self, place: Place) -> Refusal {
        let Place::Node(node) = place else { return Unavailable::Leader.into() };
        Unavailable::Node(self.names.get(&node).map(ToString::to_string).unwrap_or_default()).into()
    }

    /// Whether a proxy's queue has gone with its run.
    pub(crate) fn has_gone(&self, cell: &QueueCell) -> bool {
        let Placement::Remote(Owner { place: Place::Node(node), durable: false }) = cell.placement() else {
            return false;
        };
        let ended = self.ended.get(&node);
        ended.is_some_and(|ended| RunId::of_number(cell.id().0) <= *ended)
    }

    pub(crate) fn is_cut_off(&self) -> bool {
        self.run.as_ref().is_none_or(|(_, log)| log.is_cut_off())
    }

    pub(crate) fn has_majority(&self) -> bool {
        self.run.as_ref().is_some_and(|(_, log)| log.has_majority())
    }

    pub(crate) fn isolation(&self, node: NodeId) -> Option<fairlead_cluster_api::Isolation> {
        self.run.as_ref()?.1.isolation(node)
    }

    /// Whether a node is this one, or is linked to it and has not fallen silent.
    pub(crate) fn reaches(&self, node: NodeId) -> bool {
        Some(node) == self.own
            || (self.peers.contains_key(&Place::Node(node)) && self.isolation(node).is_some())
    }
}

/// The group or the other node that stores a queue, if it is not local.
pub(crate) fn owner_of(cell: &QueueCell) -> Option<Owner> {
    match cell.placement() {
        Placement::Local => None,
        Placement::Remote(owner) => Some(owner),
    }
}
