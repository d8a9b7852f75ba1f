//! Decides whether a new queue is replicated, and on which node or in which group it is placed.

use super::Groups;
use crate::cluster::link::nodes::Nodes;
use crate::cluster::proposals::Proposals;
use crate::cluster::settings::NodeSettings;
use crate::model::replicated_id;
use fairlead_cluster_api::replication::GroupId;
use fairlead_cluster_api::{NodeId, RunId};
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::settings::NODE_ARGUMENT;
use fairlead_kernel::settings::{Argument, Destination, QueueSettings};
use fairlead_kernel::topology::TopologyCommand;
use fairlead_kernel::{QueueId, Refusal};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// A group counts as crowded only above this many queues.
const FEW_QUEUES: usize = 16;

/// A member's name, without the prefix that the HTTP API shows.
#[must_use]
pub fn member_name(name: &str) -> &str {
    name.strip_prefix("fairlead@").unwrap_or(name)
}

/// Who declares a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Declarer {
    /// A client of this node, which probably uses the queue too.
    Client,
    /// The HTTP API, an import or the configuration. The queue's clients may connect to any node.
    Administrator,
}

pub(crate) struct Placer<'a> {
    pub(crate) settings: &'a NodeSettings,
    pub(crate) groups: &'a Groups,
    pub(crate) proposals: &'a Proposals,
    pub(crate) nodes: Arc<Nodes>,
}

impl Placer<'_> {
    /// The node that a declaration or the configuration chooses for a new queue, if any.
    ///
    /// # Errors
    /// The cluster has no such node.
    pub(crate) fn chosen_node(&self, settings: &QueueSettings) -> Result<Option<NodeId>, Refusal> {
        let find = |name: &str| self.node_named(name).map(Some);
        match (settings.arguments.iter().find(|it| it.name == NODE_ARGUMENT), &self.settings.place) {
            (Some(Argument { value, .. }), _) => {
                value.as_text().map(member_name).and_then(find).ok_or_else(|| {
                    let given = value.as_text().map_or("not a string".to_owned(), |name| format!("{name:?}"));
                    let names: BTreeSet<_> = self.nodes.names.values().collect();
                    Refusal::UnknownNode(format!("{NODE_ARGUMENT} is {given}, expected one of {names:?}"))
                })
            }
            (None, Some(place)) => find(place).ok_or_else(|| Unavailable::Node(place.clone()).into()),
            (None, None) => Ok(None),
        }
    }

    pub(crate) fn node_named(&self, name: &str) -> Option<NodeId> {
        self.nodes.names.iter().find(|(_, known)| ***known == *name).map(|(node, _)| *node)
    }

    /// Removes the configured local queues that name another node, with their bindings. That node declares them.
    pub(crate) fn retain_own_declarations(&self, commands: &mut Vec<TopologyCommand>) {
        let mut others = BTreeSet::new();
        commands.retain(|command| match command {
            TopologyCommand::DeclareQueue { name, settings, .. }
                if settings.arguments.iter().any(|it| it.name == NODE_ARGUMENT) =>
            {
                let chosen = self.chosen_node(settings);
                if let Err(refusal) = &chosen {
                    tracing::warn!(queue = &**name, "a configured queue is not declared: {refusal}");
                }
                let is_replicated = self.groups.exist() && self.settings.replicate.applies_to(settings);
                let is_own = chosen.is_ok_and(|node| is_replicated || node == self.nodes.own);
                others.extend((!is_own).then(|| name.to_string()));
                is_own
            }
            TopologyCommand::Bind(binding) => {
                !matches!(&binding.destination, Destination::Queue(name) if others.contains(name))
            }
            _ => true,
        });
    }

    /// This node's incarnation, and ids in groups for the copies of some of its queues. They are spread over the
    /// nodes, because a conversion or a restore leaves all queues on one.
    pub(crate) fn ids_for_copies(&self, count: usize) -> Option<(RunId, Vec<QueueId>)> {
        let mut counts = self.groups.queue_counts(&self.nodes, &BTreeMap::new());
        let run = self.nodes.run.as_ref()?.0;
        let next_id = |_| {
            let group = choose(&mut counts, None, true)?;
            replicated_id(run, group, self.groups.declared_queues.fetch_add(1, Ordering::Relaxed))
        };
        Some((run, (0..count).map(next_id).collect::<Option<_>>()?))
    }

    /// Gives the new queues that are to be replicated their ids in a group.
    pub(crate) fn place_queues(&self, commands: &mut [TopologyCommand], declarer: Declarer) {
        let Some((run, _)) = self.nodes.run else { return };
        let near = self.nodes.own.filter(|_| declarer == Declarer::Client);
        let (is_idle, mut counts) = (!self.proposals.is_pending(self.proposals.last()), None);
        let mut proposed = self.groups.proposed_queues.lock();
        if is_idle {
            proposed.clear();
        }
        for command in commands {
            if let TopologyCommand::DeclareQueue { id, settings, .. } = command
                && self.settings.replicate.applies_to(settings)
                && let Ok(chosen) = self.chosen_node(settings)
                && let Some(group) = choose(
                    counts.get_or_insert_with(|| self.groups.queue_counts(&self.nodes, &proposed)),
                    chosen.or(near),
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
pub(super) type Counts = BTreeMap<GroupId, (usize, NodeId)>;

/// The emptiest group that `node` should lead. With `may_spill`, the emptiest of all if that one has 1.5
/// times its share. Without `node`, the emptiest of all. Of equal groups, the one whose leader has the fewest queues.
fn choose(counts: &mut Counts, node: Option<NodeId>, may_spill: bool) -> Option<GroupId> {
    let share = counts.values().map(|(queues, _)| queues).sum::<usize>() / counts.len().max(1);
    let is_near = |queues: usize, leader| {
        Some(leader) == node && (!may_spill || queues < FEW_QUEUES.max(share * 3 / 2))
    };
    let mut led = BTreeMap::<NodeId, usize>::new();
    for (queues, leader) in counts.values() {
        *led.entry(*leader).or_default() += queues;
    }
    let (group, (queues, _)) = counts.iter_mut().min_by_key(|(_, (queues, leader))| {
        (!is_near(*queues, *leader), *queues, led.get(leader).copied())
    })?;
    *queues += 1;
    Some(*group)
}
