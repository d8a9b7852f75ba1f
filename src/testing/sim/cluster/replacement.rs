//! Nodes that lose their disks, and the operator who removes them from the cluster. The machine comes back
//! empty under the same name, and joins as a new node.

use super::watch::Loss;
use super::world::{World, pick};
use fairlead_engine::cluster::GroupReport;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Milliseconds between two attempts of the operator.
const RETRY_AFTER: u64 = 1_000;

/// A node that has lost its disks, and is still a member.
pub(crate) struct Replacement {
    node: usize,
    next_attempt: u64,
    /// The number of nodes that were removed before.
    removed_before: u64,
}

/// Whether a group has three sound replicas, which all vote.
pub(crate) fn is_settled(group: &GroupReport) -> bool {
    group.replicas.len() == 3 && group.replicas.iter().all(|replica| replica.voter && !replica.damaged)
}

impl World {
    /// Whether the cluster metadata and every group would keep a majority without any one node.
    fn can_spare_a_disk(&self) -> bool {
        let nodes = self.plan.nodes;
        let sound = self.processes().filter(|(_, process)| {
            process.broker.has_joined()
                && process.node.status().nodes.iter().filter(|node| node.voter).count() == nodes
                && process.handle.groups().iter().all(is_settled)
        });
        self.replacement.is_none() && sound.count() == nodes
    }

    /// Returns false if the cluster could not survive the loss now.
    pub fn lose_disks(&mut self, node: usize) -> bool {
        if !self.can_spare_a_disk() {
            return false;
        }
        self.witness.note("lost disk", format_args!("node {node}"));
        self.end_process(node, self.witness.time.now().is_multiple_of(2));
        self.machines[node].replace_disks(&mut self.random);
        self.model.lose(node, Loss::Disk);
        let removed_before = self.witness.removed_nodes.load(Ordering::Relaxed);
        let next_attempt = self.witness.time.now() + self.random.below(RETRY_AFTER);
        self.replacement = Some(Replacement { node, next_attempt, removed_before });
        true
    }

    /// Asks a node to remove the lost one, until the removal is committed.
    pub fn continue_replacement(&mut self) {
        let Some(Replacement { node, next_attempt, removed_before }) = self.replacement else { return };
        let (witness, now) = (Arc::clone(&self.witness), self.witness.time.now());
        if witness.removed_nodes.load(Ordering::Relaxed) > removed_before {
            self.replacement = None;
        } else if next_attempt <= now {
            self.replacement = Some(Replacement { node, next_attempt: now + RETRY_AFTER, removed_before });
            let others = self.machines.iter().enumerate().filter(|(other, _)| *other != node);
            let Some(process) = pick(&mut self.random, others.filter_map(|(_, it)| it.process.as_ref()))
            else {
                return;
            };
            let asked = process.node.clone();
            process.spawn(async move {
                // A paused process may get here when the name already belongs to the successor.
                if witness.removed_nodes.load(Ordering::Relaxed) == removed_before {
                    let result = asked.forget(&node.to_string(), false).await;
                    witness.note("forget", format_args!("node {node}, {result:?}"));
                }
            });
        }
    }
}
