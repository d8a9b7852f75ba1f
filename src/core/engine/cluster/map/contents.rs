//! Read access to the cluster metadata.

use super::Map;
use super::layout::Layout;
use crate::model::AdministeredState;
use fairlead_cluster_api::{NodeId, RunId};
use fairlead_kernel::QueueId;
use fairlead_kernel::topology::Topology;
use std::collections::BTreeMap;
use std::sync::Arc;

impl Map {
    /// Of two states of one cluster, the later has the higher value. Several changes may share an index.
    pub(crate) fn progress(&self) -> (u64, u64) {
        (self.head.index, self.head.version)
    }

    pub(crate) fn members(&self) -> &BTreeMap<NodeId, Arc<str>> {
        &self.head.names
    }

    /// Whether a member has an incarnation that has not ended.
    pub(crate) fn is_running(&self, node: NodeId) -> bool {
        self.head.living.keys().any(|run| self.head.runs.get(run) == Some(&node))
    }

    /// The owner node of a local queue.
    pub(crate) fn owner_of(&self, queue: QueueId) -> Option<NodeId> {
        self.head.runs.get(&RunId::of_number(queue.0)).copied()
    }

    pub(crate) fn layout(&self) -> &Layout {
        &self.head.layout
    }

    pub(crate) fn administered(&self) -> &AdministeredState {
        &self.administered
    }

    pub(crate) fn hosts(&self) -> &BTreeMap<Arc<str>, Topology> {
        &self.hosts
    }

    /// The nodes that have an incarnation.
    pub(crate) fn living_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.head.living.keys().filter_map(|run| self.head.runs.get(run).copied())
    }
}
