//! Decides whether a new queue is replicated, and on which node or in which group it is placed.

use super::Groups;
use crate::cluster::{Cluster, Nodes};
use crate::model::replicated_id;
use crate::store::outlives_restart;
use fairlead_cluster_api::replication::GroupId;
use fairlead_cluster_api::{NodeId, RunId};
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::settings::{Argument, Destination, QueueKind, QueueSettings};
use fairlead_kernel::topology::TopologyCommand;
use fairlead_kernel::value::Value;
use fairlead_kernel::{QueueId, Refusal};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

/// A group counts as crowded only above this many queues.
const FEW_QUEUES: usize = 16;

/// The argument by which a declaration names the node that owns a local queue, or usually leads a replicated one.
pub const NODE_ARGUMENT: &str = "x-queue-node";

/// A member's name, without the prefix that the HTTP API shows.
#[must_use]
pub fn member_name(name: &str) -> &str {
    name.strip_prefix("fairlead@").unwrap_or(name)
}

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
    pub(crate) fn applies_to(self, settings: &QueueSettings) -> bool {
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
    /// The node that a declaration or the configuration chooses for a new queue, if any.
    ///
    /// # Errors
    /// The cluster has no such node.
    pub(crate) fn chosen_node(
        &self,
        nodes: &Nodes,
        settings: &QueueSettings,
    ) -> Result<Option<NodeId>, Refusal> {
        let find =
            |name: &str| nodes.names.iter().find(|(_, known)| ***known == *name).map(|(node, _)| Some(*node));
        match (settings.arguments.iter().find(|it| it.name == NODE_ARGUMENT), &self.settings.place) {
            (Some(Argument { value, .. }), _) => {
                value.as_text().map(member_name).and_then(find).ok_or_else(|| {
                    let given = value.as_text().map_or("not a string".to_owned(), |name| format!("{name:?}"));
                    let names: BTreeSet<_> = nodes.names.values().collect();
                    Refusal::UnknownNode(format!("{NODE_ARGUMENT} is {given}, expected one of {names:?}"))
                })
            }
            (None, Some(place)) => find(place).ok_or_else(|| Unavailable::Node(place.clone()).into()),
            (None, None) => Ok(None),
        }
    }

    /// Removes the configured local queues that name another node, with their bindings. That node declares them.
    pub(crate) fn retain_own_declarations(&self, commands: &mut Vec<TopologyCommand>) {
        let (nodes, mut others) = (self.nodes.load(), BTreeSet::new());
        commands.retain(|command| match command {
            TopologyCommand::DeclareQueue { name, settings, .. }
                if settings.arguments.iter().any(|it| it.name == NODE_ARGUMENT) =>
            {
                let chosen = self.chosen_node(&nodes, settings);
                if let Err(refusal) = &chosen {
                    tracing::warn!(queue = &**name, "a configured queue is not declared: {refusal}");
                }
                let is_replicated = self.groups.exist() && self.settings.replicate.applies_to(settings);
                let is_own = chosen.is_ok_and(|node| is_replicated || node == nodes.own);
                others.extend((!is_own).then(|| name.to_string()));
                is_own
            }
            TopologyCommand::Bind(binding) => {
                !matches!(&binding.destination, Destination::Queue(name) if others.contains(name))
            }
            _ => true,
        });
    }

    /// This node's incarnation, and ids in groups for the copies of some of its queues.
    pub(crate) fn ids_for_copies(&self, count: usize) -> Option<(RunId, Vec<QueueId>)> {
        let nodes = self.nodes.load();
        let mut counts = self.groups.queue_counts(&nodes, &BTreeMap::new());
        let run = nodes.run.as_ref()?.0;
        let next_id = |_| {
            let group = choose(&mut counts, nodes.own, true)?;
            replicated_id(run, group, self.groups.declared_queues.fetch_add(1, Ordering::Relaxed))
        };
        Some((run, (0..count).map(next_id).collect::<Option<_>>()?))
    }

    /// Gives the new queues that are to be replicated their ids in a group.
    pub(crate) fn place_queues(&self, nodes: &Nodes, commands: &mut [TopologyCommand]) {
        let Some((run, _)) = nodes.run else { return };
        let (is_idle, mut counts) = (!self.proposals.is_pending(self.proposals.last()), None);
        let mut proposed = self.groups.proposed_queues.lock();
        if is_idle {
            proposed.clear();
        }
        for command in commands {
            if let TopologyCommand::DeclareQueue { id, settings, .. } = command
                && self.settings.replicate.applies_to(settings)
                && let Ok(chosen) = self.chosen_node(nodes, settings)
                && let Some(group) = choose(
                    counts.get_or_insert_with(|| self.groups.queue_counts(nodes, &proposed)),
                    chosen.or(nodes.own),
                    chosen.is_none(),
                )
            {
                *proposed.entry(group).or_default() += 1;
                *id = replicated_id(run, group, self.groups.declared_queues.fetch_add(1, Ordering::Relaxed))
                    .unwrap_or(*id);
            }
        }
    }
}

/// The number of queues in each group, and the node that should lead it.
type Counts = BTreeMap<GroupId, (usize, NodeId)>;

impl Groups {
    /// Whether too few replicas of a group are running for it to have a leader.
    pub(crate) fn lacks_majority(&self, nodes: &Nodes, group: GroupId) -> bool {
        let known = self.known.load();
        known.layout.groups.get(&group).is_some_and(|plan| !plan.has_majority_on(|node| nodes.reaches(node)))
    }

    /// Leaves out the groups without a running majority, unless all are like that. A missing leader is no reason,
    /// because every handover would then change the placement.
    fn queue_counts(&self, nodes: &Nodes, proposed: &BTreeMap<GroupId, usize>) -> Counts {
        let known = self.known.load();
        let count = |id| Some(known.groups.get(id)?.queue_count() + proposed.get(id).unwrap_or(&0));
        let reached: BTreeSet<_> = nodes.names.keys().filter(|node| nodes.reaches(**node)).collect();
        let planned = known.layout.groups.iter().filter(|(_, plan)| !plan.nodes.is_empty());
        let (up, down): (Vec<_>, Vec<_>) =
            planned.partition(|(_, plan)| plan.has_majority_on(|node| reached.contains(&node)));
        let usable = if up.is_empty() { down } else { up }.into_iter();
        usable.filter_map(|(id, plan)| Some((*id, (count(id)?, plan.preferred)))).collect()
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
