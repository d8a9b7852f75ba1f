//! The interface through which this node's queues reach the rest of the cluster.

use super::cell::QueueCell;
use super::leaving::Leaving;
use crate::runtime::Runtime;
use crate::topology::virtual_host::Change;
use fairlead_kernel::Time;
use fairlead_kernel::command::NewEntry;
use fairlead_kernel::topology::TopologyCommand;
use std::sync::Arc;

/// The other nodes, as queues see them. The default methods are those of a single broker.
pub(crate) trait RemoteQueues: Send + Sync {
    /// Whether a queue can live on another node.
    fn has_other_nodes(&self) -> bool {
        false
    }

    /// Whether this node may have missed changes of the topology, and therefore must not route.
    fn is_cut_off(&self) -> bool {
        false
    }

    /// Whether the recovered queues are registered. A node first has to learn which of them still exist.
    fn has_registered_queues(&self) -> bool {
        true
    }

    /// Sends a message to those of `targets` that live on other nodes, and returns whether there were any. If so, the
    /// entry in `source` stays until they have answered.
    fn send(
        &self,
        _runtime: &Runtime,
        _targets: &[Arc<QueueCell>],
        _entry: &NewEntry<'_>,
        _source: Option<(Arc<QueueCell>, Leaving)>,
        _now: Time,
    ) -> bool {
        false
    }

    /// Sends an exchange's last message to those of `targets` that live on other nodes, without a confirm.
    fn forward_last_message(&self, _targets: &[Arc<QueueCell>], _entry: &NewEntry<'_>, _now: Time) {}

    /// Adds the commands that remove a deleted queue to a topology change.
    fn commit_deletion(&self, change: &mut Change<'_>, _queue: &QueueCell, commands: Vec<TopologyCommand>) {
        change.prepare(commands);
    }
}

/// A broker without a cluster.
pub(crate) struct NoRemoteQueues;

impl RemoteQueues for NoRemoteQueues {}
