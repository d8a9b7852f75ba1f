//! Which groups exist and where their replicas are. The layout is part of the cluster metadata. The planner
//! is a pure function that proposes the next changes, and each group's leader carries them out.

use crate::model::MAX_GROUPS;
use fairlead_cluster_api::NodeId;
use fairlead_cluster_api::replication::{GroupId, ReplicaId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The replicas of a group, and so the fewest members of a cluster that has groups.
pub(crate) const REPLICAS: usize = 3;
pub(crate) const GROUPS_PER_NODE: usize = 4;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Layout {
    pub(super) groups: BTreeMap<GroupId, GroupPlan>,
    /// The highest replica id that was ever planned.
    last_replica: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct GroupPlan {
    pub(super) founders: BTreeSet<ReplicaId>,
    /// The replicas that nodes have to run: the wanted ones, and those that the leader has not removed yet.
    pub(super) nodes: BTreeMap<ReplicaId, NodeId>,
    pub(super) wanted: BTreeSet<ReplicaId>,
    /// The voters that the leader has last reported.
    pub(super) voters: BTreeSet<ReplicaId>,
    /// The node that should lead.
    pub(super) preferred: NodeId,
    /// Replicas that cannot read some of their messages.
    pub(super) damaged: BTreeSet<ReplicaId>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum LayoutChange {
    Plan(Vec<(GroupId, GroupPlan)>),
    /// The leader reports that exactly these replicas are members, and that all of them vote.
    Settled(GroupId, BTreeSet<ReplicaId>),
    Damaged(GroupId, ReplicaId),
}

impl GroupPlan {
    pub(super) fn replica_on(&self, node: NodeId) -> Option<ReplicaId> {
        self.nodes.iter().find(|(_, other)| **other == node).map(|(replica, _)| *replica)
    }

    pub(super) fn is_settled(&self) -> bool {
        self.voters == self.wanted && self.nodes.len() == self.wanted.len()
    }

    /// Whether a majority of the voters is on nodes that still belong to the cluster, not counting `without`.
    pub(super) fn keeps_majority(&self, without: Option<NodeId>) -> bool {
        let remaining = self
            .voters
            .iter()
            .filter_map(|voter| self.nodes.get(voter))
            .filter(|node| Some(**node) != without);
        2 * remaining.count() > self.voters.len()
    }
}

impl Layout {
    pub(crate) fn is_empty(&self) -> bool {
        self.groups.is_empty()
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
        }
    }

    /// Removes the replicas of nodes that are no longer members.
    pub(crate) fn keep_members(&mut self, is_member: impl Fn(NodeId) -> bool) {
        for plan in self.groups.values_mut() {
            plan.nodes.retain(|_, node| is_member(*node));
            plan.wanted.retain(|replica| plan.nodes.contains_key(replica));
            if plan.wanted.is_empty() {
                plan.wanted.extend(plan.nodes.keys());
            }
        }
    }

    /// The next changes for these members, of which `living` take part now. New groups are planned until there are
    /// `groups_per_node`.
    pub(crate) fn plan(
        &self,
        members: &BTreeSet<NodeId>,
        living: &BTreeSet<NodeId>,
        groups_per_node: usize,
    ) -> Option<LayoutChange> {
        let mut planner = Planner { layout: self.clone(), members, living };
        let count =
            if members.len() >= REPLICAS { (groups_per_node * members.len()).min(MAX_GROUPS) } else { 0 };
        for group in (0..count.max(self.groups.len())).map(|number| GroupId(number as u8)) {
            let plan = match planner.layout.groups.remove(&group).filter(|plan| !plan.nodes.is_empty()) {
                Some(plan) => planner.repair(plan),
                None => planner.found(),
            };
            planner.layout.groups.insert(group, plan);
        }
        planner.balance_leaders();
        let changed: Vec<_> = planner
            .layout
            .groups
            .into_iter()
            .filter(|(group, plan)| self.groups.get(group) != Some(plan))
            .collect();
        (!changed.is_empty()).then_some(LayoutChange::Plan(changed))
    }
}

struct Planner<'a> {
    layout: Layout,
    members: &'a BTreeSet<NodeId>,
    living: &'a BTreeSet<NodeId>,
}

impl Planner<'_> {
    fn leaderships(&self, node: NodeId) -> usize {
        self.layout.groups.values().filter(|plan| plan.preferred == node).count()
    }

    fn least_leading(&self, nodes: impl Iterator<Item = NodeId>) -> NodeId {
        nodes.min_by_key(|node| self.leaderships(*node)).unwrap_or_default()
    }

    /// Adds a replica on the candidate that has the fewest, living ones first. Returns false if all have one
    /// in this group.
    fn add_replica(&mut self, plan: &mut GroupPlan, candidates: &BTreeSet<NodeId>) -> bool {
        let replicas =
            |node| self.layout.groups.values().filter(|plan| plan.replica_on(node).is_some()).count();
        let free = candidates.iter().copied().filter(|node| plan.replica_on(*node).is_none());
        let Some(node) = free.min_by_key(|node| (!self.living.contains(node), replicas(*node))) else {
            return false;
        };
        self.layout.last_replica += 1;
        plan.nodes.insert(ReplicaId(self.layout.last_replica), node);
        plan.wanted.insert(ReplicaId(self.layout.last_replica))
    }

    fn found(&mut self) -> GroupPlan {
        let preferred = self.least_leading(self.members.iter().copied());
        let mut plan = GroupPlan { preferred, ..GroupPlan::default() };
        self.add_replica(&mut plan, &[preferred].into());
        while plan.wanted.len() < REPLICAS && self.add_replica(&mut plan, self.members) {}
        GroupPlan { founders: plan.wanted.clone(), voters: plan.wanted.clone(), ..plan }
    }

    /// Changes one replica at a time, and only after the leader has finished the change before.
    fn repair(&mut self, mut plan: GroupPlan) -> GroupPlan {
        if plan.is_settled() && !(plan.wanted.len() < REPLICAS && self.add_replica(&mut plan, self.living)) {
            // The remaining replicas have to commit the removal, so all of them must be running.
            let others_run = |damaged| {
                plan.nodes.iter().all(|(replica, node)| *replica == damaged || self.living.contains(node))
            };
            if let Some(damaged) =
                plan.damaged.iter().copied().find(|it| plan.wanted.len() > 1 && others_run(*it))
            {
                plan.wanted.remove(&damaged);
            }
        }
        if !plan.replica_on(plan.preferred).is_some_and(|replica| plan.wanted.contains(&replica)) {
            plan.preferred =
                self.least_leading(plan.wanted.iter().filter_map(|replica| plan.nodes.get(replica)).copied());
        }
        plan
    }

    fn balance_leaders(&mut self) {
        for group in Vec::from_iter(self.layout.groups.keys().copied()) {
            let Some(plan) = self.layout.groups.get(&group).filter(|plan| plan.is_settled()) else {
                continue;
            };
            let least = self.least_leading(plan.nodes.values().copied());
            if self.leaderships(least) + 1 < self.leaderships(plan.preferred) {
                self.layout.groups.entry(group).or_default().preferred = least;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(numbers: &[u64]) -> BTreeSet<NodeId> {
        numbers.iter().copied().map(NodeId).collect()
    }

    /// Lets the planner and the leaders work until nothing changes.
    fn settle(layout: &mut Layout, members: &[u64], living: &[u64]) {
        layout.keep_members(|node| members.contains(&node.0));
        for _ in 0..20 {
            for (group, plan) in layout.groups.clone() {
                layout.apply(&LayoutChange::Settled(group, plan.wanted));
            }
            let Some(change) = layout.plan(&nodes(members), &nodes(living), GROUPS_PER_NODE) else { return };
            layout.apply(&change);
        }
        panic!("the planner does not come to an end");
    }

    fn count(layout: &Layout, node: u64) -> (usize, usize) {
        let plans = || layout.groups.values();
        (
            plans().filter(|plan| plan.replica_on(NodeId(node)).is_some()).count(),
            plans().filter(|plan| plan.preferred == NodeId(node)).count(),
        )
    }

    #[test]
    fn groups_need_three_members_and_are_spread_evenly() {
        let mut layout = Layout::default();
        settle(&mut layout, &[1, 2], &[1, 2]);
        assert!(layout.is_empty());
        settle(&mut layout, &[1, 2, 3, 4, 5], &[1, 2, 3, 4, 5]);
        assert_eq!((1..=5).map(|node| count(&layout, node)).collect::<Vec<_>>(), [(12, 4); 5]);
    }

    #[test]
    fn the_successor_of_a_removed_node_gets_new_replicas_and_its_share_of_leaders() {
        let mut layout = Layout::default();
        settle(&mut layout, &[1, 2, 3], &[1, 2, 3]);
        settle(&mut layout, &[1, 2], &[1, 2]);
        assert!(
            layout
                .groups
                .values()
                .all(|plan| plan.keeps_majority(None) && !plan.keeps_majority(Some(NodeId(2))))
        );
        settle(&mut layout, &[1, 2, 4], &[1, 2, 4]);
        assert_eq!(count(&layout, 4), (12, 4));
        assert!(
            layout.groups.values().all(|plan| !plan.founders.contains(&plan.replica_on(NodeId(4)).unwrap()))
        );
    }

    #[test]
    fn a_damaged_replica_is_replaced_only_while_the_others_run() {
        let mut layout = Layout::default();
        settle(&mut layout, &[1, 2, 3], &[1, 2, 3]);
        let damaged = layout.groups[&GroupId(0)].replica_on(NodeId(1)).unwrap();
        layout.apply(&LayoutChange::Damaged(GroupId(0), damaged));
        settle(&mut layout, &[1, 2, 3], &[1, 2]);
        assert!(layout.groups[&GroupId(0)].wanted.contains(&damaged));
        settle(&mut layout, &[1, 2, 3], &[1, 2, 3]);
        let plan = &layout.groups[&GroupId(0)];
        assert!(plan.wanted.len() == 3 && !plan.nodes.contains_key(&damaged) && plan.damaged.is_empty());
    }
}
