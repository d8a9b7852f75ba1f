//! Replicated queues.

use super::link::peer::Peer;
use super::link::wire::Reader;
use super::{Cluster, Nodes};
use fairlead_cluster_api::replication::{Boxed, GroupId};
use fairlead_cluster_api::{RunId, Unreadable};
use fairlead_kernel::topology::TopologyCommand;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Which new queues are replicated in a cluster of three or more nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Replicate {
    /// All durable queues that are not exclusive.
    Durable,
    /// Only quorum queues.
    Quorum,
    /// No queues.
    #[default]
    None,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum GroupMessage {}

#[derive(Default)]
pub(super) struct Groups {}

impl Groups {
    pub(super) fn link_opened(&self, _run: RunId, _peer: &Arc<Peer>) {}
    pub(super) fn link_closed(&self, _run: RunId) {}
    pub(super) fn receive(
        &self,
        _from: (RunId, &Arc<Peer>),
        _group: GroupId,
        _message: GroupMessage,
        _frame: Reader<'_>,
    ) -> Result<(), Unreadable> {
        Ok(())
    }
    pub(super) fn spawn(&self, _task: Boxed<()>) {}
}

impl Cluster {
    pub(super) fn place_queues(&self, _nodes: &Nodes, _commands: &mut [TopologyCommand]) {}
}
