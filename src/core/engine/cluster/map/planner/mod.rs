//! The planner: a pure function of the cluster metadata that proposes the next change of the layout.
//!
//! A replica moves in two steps. The group first gets a fourth replica, and then loses the one that is worst
//! placed. The second step chooses by the same costs as the first, so every move lowers the costs and the
//! planner comes to an end.

#[cfg(test)]
mod tests;

use super::layout::{Duty, GroupPlan, Layout, LayoutChange, REPLICAS};
use crate::model::MAX_GROUPS;
use fairlead_cluster_api::NodeId;
use fairlead_cluster_api::replication::{GroupId, ReplicaId};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// What the planner knows besides the layout.
pub(crate) struct Situation {
    pub(crate) members: BTreeSet<NodeId>,
    /// The members that take part now.
    pub(crate) living: BTreeSet<NodeId>,
    /// Groups are added until there are this many per staying member.
    pub(crate) groups_per_node: usize,
    /// The number of queues in each group.
    pub(crate) queues: BTreeMap<GroupId, usize>,
}

/// The next changes of the layout, if any are due.
pub(crate) fn plan(layout: &Layout, situation: &Situation) -> Option<LayoutChange> {
    let mut planner = Planner::new(layout, situation);
    let staying = planner.staying.len();
    let count = if staying >= REPLICAS { (situation.groups_per_node * staying).min(MAX_GROUPS) } else { 0 };
    for group in (0..count.max(layout.groups.len())).map(|number| GroupId(number as u8)) {
        let plan = match planner.layout.groups.remove(&group).filter(|plan| !plan.nodes.is_empty()) {
            Some(plan) => planner.repair(plan),
            None => planner.found(),
        };
        planner.layout.groups.insert(group, plan);
    }
    if situation.members.is_subset(&situation.living) {
        planner.balance_replicas();
    }
    planner.balance_leaders();
    let changed = planner.changes_since(layout);
    (!changed.is_empty()).then_some(LayoutChange::Plan(changed))
}

/// The change after which the nodes lead equal numbers of queues, as far as the groups allow. Only an operator asks for
/// it, because queues come and go all the time, and each handover pauses a group.
pub(crate) fn spread_queues(layout: &Layout, situation: &Situation) -> LayoutChange {
    let mut planner = Planner::new(layout, situation);
    while let Some((group, node)) = planner.best_handover() {
        planner.layout.groups.entry(group).or_default().preferred = node;
    }
    planner.balance_leaders();
    LayoutChange::Plan(planner.changes_since(layout))
}

struct Planner<'a> {
    layout: Layout,
    /// The members that are not leaving.
    staying: BTreeSet<NodeId>,
    living: &'a BTreeSet<NodeId>,
    queues: &'a BTreeMap<GroupId, usize>,
}

impl Planner<'_> {
    fn new<'a>(layout: &Layout, situation: &'a Situation) -> Planner<'a> {
        let staying = situation.members.iter().copied().filter(|node| !layout.is_leaving(*node)).collect();
        Planner { layout: layout.clone(), staying, living: &situation.living, queues: &situation.queues }
    }

    fn changes_since(self, layout: &Layout) -> Vec<(GroupId, GroupPlan)> {
        self.layout.groups.into_iter().filter(|(id, plan)| layout.groups.get(id) != Some(plan)).collect()
    }

    fn queues_of(&self, group: GroupId) -> isize {
        self.queues.get(&group).map_or(0, |count| count.cast_signed())
    }

    /// How much more evenly the queues are led if a group changes its leader: half of what the sum of the squares of the
    /// nodes' numbers falls by. No handover has a negative gain, so the planner comes to an end.
    fn gain(&self, group: GroupId, from: NodeId, to: NodeId) -> isize {
        let led = |node| {
            let groups = self.layout.groups.iter().filter(|(_, plan)| plan.preferred == node);
            groups.map(|(id, _)| self.queues_of(*id)).sum::<isize>()
        };
        self.queues_of(group) * (led(from) - led(to) - self.queues_of(group))
    }

    fn best_handover(&self) -> Option<(GroupId, NodeId)> {
        let settled = self.layout.groups.iter().filter(|(_, plan)| plan.is_settled());
        let handovers = settled.flat_map(|(group, plan)| {
            let able = plan.wanted_nodes().filter(|it| self.layout.may_lead(*it) && self.living.contains(it));
            able.map(|node| (self.gain(*group, plan.preferred, node), *group, node))
        });
        handovers.max().filter(|(gain, ..)| *gain > 0).map(|(_, group, node)| (group, node))
    }

    fn leaderships(&self, node: NodeId) -> usize {
        self.layout.groups.values().filter(|plan| plan.preferred == node).count()
    }

    fn replicas(&self, node: NodeId) -> usize {
        self.layout.groups.values().filter(|plan| plan.replica_on(node).is_some()).count()
    }

    /// How many of these nodes share the zone of an earlier one.
    fn zone_repeats(&self, nodes: impl Iterator<Item = NodeId>) -> usize {
        let mut seen = BTreeSet::new();
        let zones = nodes.filter_map(|node| self.layout.traits(node).zone.as_ref());
        zones.filter(|zone| !seen.insert(*zone)).count()
    }

    fn best_leader(&self, nodes: impl Iterator<Item = NodeId>) -> NodeId {
        nodes.min_by_key(|node| (!self.layout.may_lead(*node), self.leaderships(*node))).unwrap_or_default()
    }

    /// The staying node that suits a further replica best. A node that is not living is chosen last.
    fn best_host(&self, plan: &GroupPlan) -> Option<NodeId> {
        let kept = plan.wanted_nodes().filter(|node| self.staying.contains(node));
        let free = self.staying.iter().copied().filter(|node| plan.replica_on(*node).is_none());
        free.min_by_key(|node| {
            (
                !self.living.contains(node),
                self.zone_repeats(kept.clone().chain([*node])),
                self.replicas(*node),
            )
        })
    }

    fn add_replica(&mut self, plan: &mut GroupPlan, node: NodeId) {
        self.layout.last_replica += 1;
        plan.nodes.insert(ReplicaId(self.layout.last_replica), node);
        plan.wanted.insert(ReplicaId(self.layout.last_replica));
    }

    fn found(&mut self) -> GroupPlan {
        let preferred = self.best_leader(self.staying.iter().copied());
        let mut plan = GroupPlan { preferred, ..GroupPlan::default() };
        self.add_replica(&mut plan, preferred);
        while let Some(node) = self.best_host(&plan).filter(|_| plan.wanted.len() < REPLICAS) {
            self.add_replica(&mut plan, node);
        }
        GroupPlan { founders: plan.wanted.clone(), voters: plan.wanted.clone(), ..plan }
    }

    /// Changes one replica at a time, and only after the leader has finished the change before.
    fn repair(&mut self, mut plan: GroupPlan) -> GroupPlan {
        if plan.is_settled() {
            let kept = plan.wanted_nodes().filter(|node| self.staying.contains(node)).count();
            let has_room = kept < REPLICAS && plan.wanted.len() <= REPLICAS;
            if let Some(node) = self.best_host(&plan).filter(|node| has_room && self.living.contains(node)) {
                self.add_replica(&mut plan, node);
            } else if let Some(replica) = self.replica_to_drop(&plan) {
                plan.wanted.remove(&replica);
            }
        } else if let Some(replica) = self.stranded_replica(&plan) {
            plan.wanted.remove(&replica);
        }
        let best = self.best_leader(plan.wanted_nodes());
        let is_wanted = plan.wanted_nodes().any(|node| node == plan.preferred);
        if !is_wanted || (self.layout.may_lead(best) && !self.layout.may_lead(plan.preferred)) {
            plan.preferred = best;
        }
        plan
    }

    /// A new replica whose node has stopped and is being removed. Its group would wait for it for ever.
    fn stranded_replica(&self, plan: &GroupPlan) -> Option<ReplicaId> {
        let replica = plan.wanted.difference(&plan.voters).next()?;
        let node = plan.nodes.get(replica)?;
        let is_gone = self.layout.is_leaving(*node) && !self.living.contains(node);
        (is_gone && plan.voters.is_subset(&plan.wanted)).then_some(*replica)
    }

    /// The replica that a settled group should lose.
    fn replica_to_drop(&self, plan: &GroupPlan) -> Option<ReplicaId> {
        let (replica, node) = plan.nodes.iter().min_by_key(|(replica, node)| {
            let repeats = self.zone_repeats(plan.wanted_nodes().filter(|other| other != *node));
            (
                !plan.damaged.contains(replica),
                self.staying.contains(node),
                repeats,
                Reverse(self.replicas(**node)),
                plan.preferred == **node,
            )
        })?;
        let shrinks =
            self.layout.duty(*node) == Duty::Leaving { shrink: true } && self.best_host(plan).is_none();
        let is_unwanted = plan.wanted.len() > REPLICAS || plan.damaged.contains(replica) || shrinks;
        // The remaining replicas have to commit the removal, so all of them must be running.
        let others_run = plan.nodes.values().all(|other| other == node || self.living.contains(other));
        (is_unwanted && others_run && plan.wanted.len() > 1).then_some(*replica)
    }

    /// Begins the move that spreads the replicas best, first over zones and then over nodes. Only one replica
    /// of the cluster moves at a time, which limits the cost for clients.
    fn balance_replicas(&mut self) {
        if !self.layout.groups.values().all(|plan| plan.is_settled() && plan.wanted.len() == REPLICAS) {
            return;
        }
        let load: BTreeMap<_, _> =
            self.staying.iter().map(|node| (*node, self.replicas(*node).cast_signed())).collect();
        let mut best = None;
        for (group, plan) in &self.layout.groups {
            let before = self.zone_repeats(plan.wanted_nodes()).cast_signed();
            for (from, from_load) in load.iter().filter(|(node, _)| plan.replica_on(**node).is_some()) {
                for (to, to_load) in load.iter().filter(|(node, _)| plan.replica_on(**node).is_none()) {
                    let after =
                        self.zone_repeats(plan.wanted_nodes().filter(|node| node != from).chain([*to]));
                    let gain = (before - after.cast_signed(), from_load - to_load - 1);
                    if gain > best.map_or((0, 0), |(gain, _, _)| gain) {
                        best = Some((gain, *group, *to));
                    }
                }
            }
        }
        if let Some((_, group, node)) = best
            && let Some(mut plan) = self.layout.groups.remove(&group)
        {
            self.add_replica(&mut plan, node);
            self.layout.groups.insert(group, plan);
        }
    }

    fn balance_leaders(&mut self) {
        for group in Vec::from_iter(self.layout.groups.keys().copied()) {
            let Some(plan) = self.layout.groups.get(&group).filter(|plan| plan.is_settled()) else {
                continue;
            };
            let best = self.best_leader(plan.wanted_nodes());
            if self.leaderships(best) + 1 < self.leaderships(plan.preferred)
                && self.gain(group, plan.preferred, best) >= 0
            {
                self.layout.groups.entry(group).or_default().preferred = best;
            }
        }
    }
}
