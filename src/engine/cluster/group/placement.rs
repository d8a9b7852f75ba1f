//! Decides whether a new queue is replicated, and in which group.

use super::Groups;
use crate::cluster::{Cluster, Nodes};
use crate::model::replicated_id;
use crate::store::outlives_restart;
use fairlead_cluster_api::replication::GroupId;
use fairlead_cluster_api::{NodeId, RunId};
use fairlead_kernel::QueueId;
use fairlead_kernel::settings::{QueueKind, QueueSettings};
use fairlead_kernel::topology::TopologyCommand;
use fairlead_kernel::value::Value;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

/// A group counts as crowded only above this many queues.
const FEW_QUEUES: usize = 16;

/// Which new queues are replicated in a cluster of three or more nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Replicate {
    /// For tests: all queues that are not exclusive, because third-party suites declare few durable queues.
    Shared,
    /// All durable queues that are not exclusive.
    #[default]
    Durable,
    /// Only quorum queues.
    Quorum,
    /// No queues.
    None,
}

impl Replicate {
    pub(in crate::cluster) fn applies_to(self, settings: &QueueSettings) -> bool {
        let asks_for_one = settings
            .arguments
            .iter()
            .any(|it| it.name == "x-quorum-initial-group-size" && it.value.means_same(&Value::Int32(1)));
        let is_chosen = match self {
            Replicate::Shared => settings.exclusive.is_none(),
            Replicate::Durable => outlives_restart(settings),
            Replicate::Quorum => outlives_restart(settings) && settings.kind == QueueKind::Quorum,
            Replicate::None => false,
        };
        is_chosen && !asks_for_one
    }
}

impl Cluster {
    /// This node's incarnation, and ids in groups for the copies of some of its queues.
    pub(in crate::cluster) fn ids_for_copies(&self, count: usize) -> Option<(RunId, Vec<QueueId>)> {
        let (nodes, mut counts) = (self.nodes.load(), self.groups.queue_counts());
        let run = nodes.run.as_ref()?.0;
        let next_id = |_| {
            let group = choose(&mut counts, nodes.own, true)?;
            replicated_id(run, group, self.groups.declared_queues.fetch_add(1, Ordering::Relaxed))
        };
        Some((run, (0..count).map(next_id).collect::<Option<_>>()?))
    }

    /// Gives the new queues that are to be replicated their ids in a group.
    pub(in crate::cluster) fn place_queues(&self, nodes: &Nodes, commands: &mut [TopologyCommand]) {
        let Some((run, _)) = nodes.run else { return };
        let chosen = self
            .settings
            .place
            .as_ref()
            .and_then(|place| nodes.names.iter().find(|(_, name)| ***name == **place));
        let mut counts = None;
        for command in commands {
            if let TopologyCommand::DeclareQueue { id, settings, .. } = command
                && self.settings.replicate.applies_to(settings)
                && let Some(group) = choose(
                    counts.get_or_insert_with(|| self.groups.queue_counts()),
                    chosen.map(|it| *it.0).or(nodes.own),
                    chosen.is_none(),
                )
            {
                *id = replicated_id(run, group, self.groups.declared_queues.fetch_add(1, Ordering::Relaxed))
                    .unwrap_or(*id);
            }
        }
    }
}

/// The number of queues in each group, and the node that should lead it.
type Counts = BTreeMap<GroupId, (usize, NodeId)>;

impl Groups {
    fn queue_counts(&self) -> Counts {
        let known = self.known.load();
        let usable = known.layout.groups.iter().filter(|(_, plan)| !plan.nodes.is_empty());
        usable
            .filter_map(|(id, plan)| Some((*id, (known.groups.get(id)?.queue_count(), plan.preferred))))
            .collect()
    }
}

/// The emptiest group that `node` should lead. With `may_spill`, the emptiest of all if that one has 1.5
/// times its share.
fn choose(counts: &mut Counts, node: Option<NodeId>, may_spill: bool) -> Option<GroupId> {
    let share = counts.values().map(|(queues, _)| queues).sum::<usize>() / counts.len().max(1);
    let is_near = |queues: usize, leader| {
        Some(leader) == node && (!may_spill || queues < FEW_QUEUES.max(share * 3 / 2))
    };
    let (group, (queues, _)) =
        counts.iter_mut().min_by_key(|(_, (queues, leader))| (!is_near(*queues, *leader), *queues))?;
    *queues += 1;
    Some(*group)
}
