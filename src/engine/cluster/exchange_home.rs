//! The home of exchanges that number or keep messages: the node with the oldest run routes for all of them.
//!
//! Their histories end with a process anyway, so the map needs no place for them. Other nodes relay their publishes
//! to the home, which confirms them when all queues have. It gives credit back only while the queues' nodes give it
//! credit. With one home, two nodes never wait for each other in this way.

use super::Nodes;
use super::departures::as_publish;
use super::link::wire::Record;
use crate::Broker;
use crate::connection::Connection;
use crate::publish::FoundQueues;
use crate::publish::batch::Batch;
use crate::queue::cell::QueueCell;
use crate::runtime::scratch::Scratch;
use fairlead_cluster_api::NodeId;
use fairlead_kernel::command::NewEntry;
use fairlead_kernel::session::Publish;
use fairlead_kernel::{Refusal, Time};
use std::sync::Arc;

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
        if let Some(nodes) = self.broker.cluster.as_ref().map(|cluster| cluster.nodes.load()) {
            found.cells.retain(|cell| !nodes.has_gone(cell));
        }
        Ok(found)
    }
}

impl Broker {
    /// The home of exchanges, if that is another node.
    pub(crate) fn exchange_home(&self) -> Option<NodeId> {
        self.cluster.as_ref()?.nodes.load().exchange_home()
    }

    /// Send an exchange's last message to those of these queues that live on other nodes. It neither waits for credit
    /// nor is sent again, because later messages would overtake it.
    pub(crate) fn forward_last_message(&self, cells: &[Arc<QueueCell>], entry: &NewEntry<'_>, now: Time) {
        let Some(cluster) = &self.cluster else { return };
        for peer in cluster.nodes.load().peers.values().filter(|peer| !peer.is_far_behind()) {
            let mut there = cells.to_vec();
            there.retain(|cell| cell.home.is_some_and(|home| home.node == peer.node));
            if !there.is_empty() {
                peer.publish([(as_publish(entry, now), None)].into_iter(), Record::publish_one(&there));
            }
        }
    }
}
