//! The sequencer node, which routes for all exchanges that number or retain messages. It is the node with the
//! oldest incarnation.
//!
//! Exchange histories are not persistent, so the cluster metadata does not include them. Other nodes relay
//! their publishes to the sequencer, which confirms them when all queues have confirmed. The sequencer
//! returns credit only while it receives credit from the queues' owner nodes. With a single sequencer, two
//! nodes never wait for each other's credit in this way.

use super::Nodes;
use crate::broker::Broker;
use crate::queue::scratch::Scratch;
use crate::session::Connection;
use crate::session::publish::FoundQueues;
use crate::session::publish::batch::Batch;
use fairlead_cluster_api::NodeId;
use fairlead_kernel::Refusal;
use fairlead_kernel::session::Publish;

impl Nodes {
    /// The home of exchanges, if that is another node.
    pub(super) fn exchange_home(&self) -> Option<NodeId> {
        self.other_node_of(self.oldest_run?)
    }
}

impl Connection {
    /// The queues of a publish, without those that have gone with another node's run and are still in the map.
    pub(crate) fn find_living_queues(
        &self,
        publish: &Publish<'_>,
        batch: &mut Batch<'_, '_>,
        scratch: &mut Scratch,
    ) -> Result<FoundQueues, Refusal> {
        let mut found = self.find_queues(publish, batch, scratch)?;
        if let Some(nodes) = self.broker.cluster().map(|cluster| cluster.nodes.load()) {
            found.cells.retain(|cell| !nodes.has_gone(cell));
        }
        Ok(found)
    }
}

impl Broker {
    /// The home of exchanges, if that is another node.
    pub(crate) fn exchange_home(&self) -> Option<NodeId> {
        self.cluster()?.nodes.load().exchange_home()
    }
}
