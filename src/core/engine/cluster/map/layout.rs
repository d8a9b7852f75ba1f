//! Which groups exist, where their replicas are, and what each node may do. The layout is part of the cluster
//! metadata. The planner proposes its changes, and each group's leader carries them out.

use fairlead_cluster_api::NodeId;
use fairlead_cluster_api::replication::{GroupId, ReplicaId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The replicas of a group, and so the fewest members of a cluster that has groups.
pub const REPLICAS: usize = 3;
pub(crate) const GROUPS_PER_NODE: usize = 4;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Layout {
    pub(crate) groups: BTreeMap<GroupId, GroupPlan>,
    /// The highest replica id that was ever planned.
    pub(crate) last_replica: u64,
    /// The nodes whose traits are not the default.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    traits: BTreeMap<NodeId, Traits>,
    /// The nodes that are out of service.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    duties: BTreeMap<NodeId, Duty>,
    /// How often an operator has asked for the leaders to be balanced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) rebalances: Option<u64>,
}

/// What a node says about the placement of replicas and leaders.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Traits {
    /// The node's failure domain.
    pub zone: Option<String>,
    /// Whether the node leads a group only while no other node can, by its configuration or because its clock is ahead.
    pub avoids_leading: bool,
}

/// What an operator has decided about a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Duty {
    /// It serves clients and leads groups.
    #[default]
    Serving,
    /// It has no clients and hands its groups over, but keeps its replicas.
    Drained,
    /// It is drained, and its replicas move to other nodes.
    Leaving {
        /// Whether a replica is dropped if no other node can take it.
        shrink: bool,
    },
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct GroupPlan {
    pub(crate) founders: BTreeSet<ReplicaId>,
    /// The replicas that nodes have to run: the wanted ones, and those that the leader has not removed yet.
    pub(crate) nodes: BTreeMap<ReplicaId, NodeId>,
    pub(crate) wanted: BTreeSet<ReplicaId>,
    /// The voters that the leader has last reported.
    pub(crate) voters: BTreeSet<ReplicaId>,
    /// The node that should lead.
    pub(crate) preferred: NodeId,
    /// Replicas that cannot read some of their messages.
    pub(crate) damaged: BTreeSet<ReplicaId>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum LayoutChange {
    Plan(Vec<(GroupId, GroupPlan)>),
    /// The leader reports that exactly these replicas are members, and that all of them vote.
    Settled(GroupId, BTreeSet<ReplicaId>),
    Damaged(GroupId, ReplicaId),
    Traits(NodeId, Traits),
    Duty(NodeId, Duty),
    /// The preferred nodes should take over their groups now.
    Rebalance,
}

impl GroupPlan {
    pub(crate) fn replica_on(&self, node: NodeId) -> Option<ReplicaId> {
        self.nodes.iter().find(|(_, other)| **other == node).map(|(replica, _)| *replica)
    }

    /// The nodes of the wanted replicas.
    pub(crate) fn wanted_nodes(&self) -> impl Iterator<Item = NodeId> + Clone {
        self.wanted.iter().filter_map(|replica| self.nodes.get(replica)).copied()
    }

    pub(crate) fn is_settled(&self) -> bool {
        self.voters == self.wanted && self.nodes.len() == self.wanted.len()
    }

    /// Whether a majority of the voters is on nodes that still belong to the cluster, not counting `without`.
    pub(crate) fn keeps_majority(&self, without: Option<NodeId>) -> bool {
        self.has_majority_on(|node| Some(node) != without)
    }

    /// Whether a majority of the voters is on the selected nodes.
    pub(crate) fn has_majority_on(&self, selects: impl Fn(NodeId) -> bool) -> bool {
        let nodes = self.voters.iter().filter_map(|voter| self.nodes.get(voter));
        2 * nodes.filter(|node| selects(**node)).count() > self.voters.len()
    }
}

impl Layout {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Layout::default()
    }

    pub(crate) fn has_groups(&self) -> bool {
        !self.groups.is_empty()
    }

    /// The replica of a group that a node has, or is to have.
    pub(crate) fn replica_of(&self, group: GroupId, node: NodeId) -> Option<ReplicaId> {
        self.groups.get(&group)?.replica_on(node)
    }

    /// A group with a replica on `node` whose other replicas may lack committed entries, because too many of them
    /// are `absent`, damaged or being replaced.
    pub(crate) fn group_that_needs(&self, node: NodeId, absent: &[NodeId]) -> Option<GroupId> {
        let is_covered = |plan: &GroupPlan| {
            plan.is_settled() && plan.damaged.is_empty() && plan.has_majority_on(|it| !absent.contains(&it))
        };
        let mut groups = self.groups.iter();
        groups.find(|(_, plan)| plan.replica_on(node).is_some() && !is_covered(plan)).map(|(id, _)| *id)
    }

    pub(crate) fn traits(&self, node: NodeId) -> &Traits {
        static DEFAULT: Traits = Traits { zone: None, avoids_leading: false };
        self.traits.get(&node).unwrap_or(&DEFAULT)
    }

    pub(crate) fn duty(&self, node: NodeId) -> Duty {
        self.duties.get(&node).copied().unwrap_or_default()
    }

    pub(crate) fn is_leaving(&self, node: NodeId) -> bool {
        matches!(self.duty(node), Duty::Leaving { .. })
    }

    /// Whether a node may lead groups while other nodes could.
    pub(crate) fn may_lead(&self, node: NodeId) -> bool {
        self.duty(node) == Duty::Serving && !self.traits(node).avoids_leading
    }

    /// Whether a group has lost all its replicas, and so its queues.
    pub(crate) fn is_lost(&self, group: GroupId) -> bool {
        self.groups.get(&group).is_none_or(|plan| plan.nodes.is_empty())
    }

    pub(crate) fn apply(&mut self, change: &LayoutChange) {
        match change {
            LayoutChange::Plan(plans) => {
                let replicas = plans.iter().flat_map(|(_, plan)| plan.nodes.keys());
                self.last_replica = replicas.map(|replica| replica.0).fold(self.last_replica, u64::max);
                self.groups.extend(plans.iter().cloned());
            }
            LayoutChange::Settled(group, voters) => {
                if let Some(plan) = self.groups.get_mut(group).filter(|plan| plan.wanted == *voters) {
                    plan.voters.clone_from(voters);
                    plan.nodes.retain(|replica, _| voters.contains(replica));
                    plan.damaged.retain(|replica| voters.contains(replica));
                }
            }
            LayoutChange::Damaged(group, replica) => {
                if let Some(plan) = self.groups.get_mut(group).filter(|plan| plan.nodes.contains_key(replica))
                {
                    plan.damaged.insert(*replica);
                }
            }
            LayoutChange::Traits(node, traits) if *traits == Traits::default() => {
                _ = self.traits.remove(node)
            }
            LayoutChange::Traits(node, traits) => _ = self.traits.insert(*node, traits.clone()),
            LayoutChange::Duty(node, Duty::Serving) => _ = self.duties.remove(node),
            LayoutChange::Duty(node, duty) => _ = self.duties.insert(*node, *duty),
            LayoutChange::Rebalance => self.rebalances = Some(self.rebalances.unwrap_or(0).wrapping_add(1)),
        }
    }

    /// Removes the replicas of nodes that are no longer members.
    pub(crate) fn keep_members(&mut self, is_member: impl Fn(NodeId) -> bool) {
        self.traits.retain(|node, _| is_member(*node));
        self.duties.retain(|node, _| is_member(*node));
        for plan in self.groups.values_mut() {
            plan.nodes.retain(|_, node| is_member(*node));
            plan.wanted.retain(|replica| plan.nodes.contains_key(replica));
            if plan.wanted.is_empty() {
                plan.wanted.extend(plan.nodes.keys());
            }
        }
    }
}
