//! The upkeep of a replica's Raft group: who should lead, which replicas are members, and how much of the log
//! is kept.

use super::member::Scope;
use super::retention::{Demand, Retention};
use crate::cluster::map::Change;
use crate::cluster::map::layout::{GroupPlan, LayoutChange};
use crate::model::Place;
use crate::store::group::{GroupLog, GroupState};
use fairlead_cluster_api::Isolation;
use fairlead_cluster_api::replication::{GroupView, Replica, ReplicaId};
use fairlead_journal::Position;
use fairlead_kernel::Time;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// A leader hands over if one sync of its journal takes this long.
const SLOW_SYNC: Duration = Duration::from_secs(2);
/// A leader hands over if its node is partitioned for this long. The delay lets a group serve its consumers if all its
/// reachable replicas are partitioned.
const PARTITIONED_FOR: Duration = Duration::from_secs(1);
/// A leader hands over if another replica has been better connected for this long. Nodes notice a crash or a return
/// at slightly different times.
const OUTRANKED_FOR: Duration = Duration::from_secs(1);
/// Leadership returns to the preferred node when that has been reachable for this long.
const BALANCE_AFTER: Duration = Duration::from_secs(30);
/// A follower that has stored nothing for this long during a disk alarm gets a snapshot.
const STUCK_FOR: Duration = Duration::from_secs(5);
/// Milliseconds after which a request to Raft or to the cluster metadata is repeated.
const REPEAT_AFTER: u64 = 500;
/// Milliseconds for which a replica waits for its successor before it leads again.
const TRANSFER_WITHIN: u64 = 1000;
/// A follower that lacks entries, and has stored none for this long, cannot take over.
const STALLED_FOR: Duration = Duration::from_secs(2);
/// A replica counts as caught up if it lacks at most this many of the applied entries.
const NEARLY: u64 = 64;

/// What a replica should do about leadership.
#[derive(Clone, Copy, Debug)]
pub(super) enum Course {
    Lead,
    HandOver(ReplicaId),
    /// It must not serve.
    Abstain,
    Wait,
}

pub(super) struct Steering {
    id: ReplicaId,
    raft: Option<Arc<dyn Replica>>,
    view: GroupView,
    /// As the leader: the last index that each replica has, as of the last tick.
    matched: BTreeMap<ReplicaId, u64>,
    /// As the leader: the linked replicas that lack applied entries, each with the index that it needs next, and since when.
    behind: BTreeMap<ReplicaId, (u64, Time)>,
    /// The replica does not begin to lead before this time.
    paused_until: Time,
    next_request: Time,
    /// The replica's last write. A group that has nothing to sync stays where it is.
    last_write: Option<Position>,
    has_slow_disk: bool,
    /// Whether the replica has resigned in this term, because its disk had no room for its entries.
    lacks_room: bool,
    preferred_since: Option<Time>,
    partitioned_since: Option<Time>,
    outranked_since: Option<Time>,
    /// The target of the last transfer in this term. That transfer has failed if this replica still leads.
    last_target: Option<ReplicaId>,
    has_successor: bool,
    is_damaged: bool,
    lacks_a_node: bool,
    pub(super) retention: Retention,
}

impl Steering {
    pub(super) fn new(id: ReplicaId, is_damaged: bool) -> Steering {
        Steering {
            id,
            raft: None,
            view: GroupView::default(),
            matched: BTreeMap::new(),
            behind: BTreeMap::new(),
            paused_until: Time(0),
            next_request: Time(0),
            last_write: None,
            has_slow_disk: false,
            lacks_room: false,
            preferred_since: None,
            partitioned_since: None,
            outranked_since: None,
            last_target: None,
            has_successor: true,
            is_damaged,
            lacks_a_node: false,
            retention: Retention::default(),
        }
    }

    pub(super) fn raft(&self) -> Option<&Arc<dyn Replica>> {
        self.raft.as_ref()
    }

    pub(super) fn set_raft(&mut self, raft: Option<Arc<dyn Replica>>) {
        self.raft = raft;
    }

    pub(super) fn view(&self) -> &GroupView {
        &self.view
    }

    pub(super) fn matched(&self, replica: ReplicaId) -> Option<u64> {
        self.matched.get(&replica).copied()
    }

    pub(super) fn has_successor(&self) -> bool {
        self.has_successor
    }

    pub(super) fn is_damaged(&self) -> bool {
        self.is_damaged
    }

    /// Returns whether the term or the leader has changed.
    pub(super) fn set_view(&mut self, view: GroupView) -> bool {
        let before = std::mem::replace(&mut self.view, view);
        if before.term != self.view.term {
            self.paused_until = Time(0);
            (self.last_target, self.preferred_since, self.partitioned_since) = (None, None, None);
            (self.outranked_since, self.lacks_room) = (None, false);
        }
        if before.membership != self.view.membership {
            self.next_request = Time(0);
        }
        (before.term, before.leader) != (self.view.term, self.view.leader)
    }

    pub(super) fn pause_until(&mut self, time: Time) {
        self.paused_until = self.paused_until.max(time);
    }

    pub(super) fn note_write(&mut self, position: Position) {
        self.last_write = Some(position);
    }

    fn check_disk(&mut self, scope: Scope<'_>) {
        let is_slow = scope.node.services.store().zip(self.last_write).is_some_and(|(store, position)| {
            !store.is_durable(position) && store.check_unsynced(scope.now) >= SLOW_SYNC
        });
        if is_slow && !self.has_slow_disk {
            tracing::warn!(
                group = scope.group.id().0,
                "a sync of this node's journal takes longer than {SLOW_SYNC:?}; the other replicas take over the group"
            );
        }
        self.has_slow_disk = is_slow;
    }

    pub(super) fn note_lack_of_room(&mut self, scope: Scope<'_>) {
        if !std::mem::replace(&mut self.lacks_room, true) {
            tracing::warn!(
                group = scope.group.id().0,
                "this node's disk has no room for a group's messages; another replica takes over the group"
            );
        }
        scope.group.request_tick();
    }

    /// Has the replica replaced, as if it were damaged.
    pub(super) fn note_no_room_for_snapshot(&mut self, scope: Scope<'_>) {
        if !std::mem::replace(&mut self.is_damaged, true) {
            tracing::warn!(
                group = scope.group.id().0,
                "this node's disk has no room for a snapshot beside the replica's old messages; the replica is rebuilt"
            );
            scope.group.request_tick();
        }
    }

    pub(super) fn note_damage(&mut self, scope: Scope<'_>, reason: &str) {
        if !std::mem::replace(&mut self.is_damaged, true) {
            tracing::error!(
                group = scope.group.id().0,
                reason,
                "this node's replica is damaged; it stops leading, and is replaced once the other replicas are running"
            );
            scope.group.request_tick();
        }
    }

    /// The index before which every replica has all entries.
    pub(super) fn retain_from(&self) -> u64 {
        self.view.membership.replicas.iter().map(|replica| self.next_index(*replica)).min().unwrap_or(0)
    }

    fn next_index(&self, replica: ReplicaId) -> u64 {
        self.matched(replica).map_or(0, |index| index + 1)
    }

    /// For how long a replica has lacked entries without storing one.
    fn stalled_for(&self, replica: ReplicaId, now: Time) -> Duration {
        let stall = self.behind.get(&replica).filter(|(next, _)| *next == self.next_index(replica));
        stall.map_or(Duration::ZERO, |(_, since)| now.since(*since))
    }

    pub(super) fn transfer(&mut self, scope: Scope<'_>, successor: ReplicaId) {
        self.raft().inspect(|raft| raft.transfer_leadership(successor));
        (self.last_target, self.outranked_since) = (Some(successor), None);
        self.pause_until(scope.now.after_milliseconds(TRANSFER_WITHIN));
    }

    pub(super) fn trim_if_long(&mut self, scope: Scope<'_>, log: &GroupLog, state: &GroupState) {
        if self.retention.is_trim_due(scope.node.services.runtime().memory(), log.memory()) {
            self.read_matched();
            self.trim(scope, log, state);
        }
    }

    fn trim(&mut self, scope: Scope<'_>, log: &GroupLog, state: &GroupState) {
        let (memory, cluster) = (scope.node.services.runtime().memory(), &scope.node.cluster);
        self.retention.count(memory, log.memory());
        let is_in_reach = self.matched.values().any(|index| {
            Some(*index) >= log.purged_index() && Some(*index) < state.applied.last.map(|last| last.index)
        });
        let demand = if is_in_reach && !self.lacks_a_node { Demand::Follower } else { Demand::Unlikely };
        let allowed =
            self.retention.allowed_bytes(memory, demand, cluster.groups.known.load().groups.len(), scope.now);
        let most = cluster
            .settings
            .retention
            .filter(|_| !self.retention.serves_snapshot(scope.now))
            .unwrap_or(allowed as usize);
        let needed = state.retain_from.max(self.first_needed(scope));
        // The entries that all replicas have are known to followers only from the leader's next entry.
        if let (Some(raft), Some(through)) = (&self.raft, log.purge_point(needed, most)) {
            raft.purge(through);
        }
    }

    /// Like [`Steering::retain_from`], but without a follower whose disk has no room for its next entry. The entries that
    /// would free its space may come after that one, so only a snapshot helps.
    fn first_needed(&self, scope: Scope<'_>) -> u64 {
        let first = self.retain_from();
        let mut last = self.behind.keys().filter(|it| self.next_index(**it) == first);
        let is_stuck = last.any(|it| self.stalled_for(*it, scope.now) >= STUCK_FOR)
            && !self.lacks_a_node
            && !self.retention.serves_snapshot(scope.now)
            && scope.node.services.runtime().pressure().node_alarms().iter().any(|alarm| alarm.disk);
        let others = self.matched.values().map(|index| index + 1).filter(|next| *next > first);
        if is_stuck { others.min().unwrap_or(first) } else { first }
    }

    fn leads(&self) -> bool {
        self.view.leader == Some(self.id)
    }

    fn read_matched(&mut self) {
        self.matched = self.raft().filter(|_| self.leads()).map(|raft| raft.matched()).unwrap_or_default();
    }

    fn note_progress(&mut self, state: &GroupState, linked: &BTreeSet<ReplicaId>, now: Time) {
        let earlier = std::mem::take(&mut self.behind);
        let Some(applied) = state.applied.last.filter(|_| self.leads()) else { return };
        for replica in self.view.membership.replicas.intersection(linked) {
            let next = self.next_index(*replica);
            if next <= applied.index {
                let unchanged = earlier.get(replica).filter(|(before, _)| *before == next);
                self.behind.insert(*replica, unchanged.copied().unwrap_or((next, now)));
            }
        }
    }

    pub(super) fn tick(
        &mut self,
        scope: Scope<'_>,
        plan: &GroupPlan,
        log: &GroupLog,
        state: &GroupState,
    ) -> Course {
        let nodes = scope.node.cluster.nodes();
        let is_linked = |node| Some(node) == nodes.own || nodes.peers.contains_key(&Place::Node(node));
        let linked: BTreeSet<ReplicaId> =
            plan.nodes.iter().filter(|(_, node)| is_linked(**node)).map(|(replica, _)| *replica).collect();
        self.lacks_a_node = !self.view.membership.replicas.is_subset(&linked);
        self.is_damaged |= plan.damaged.contains(&self.id);
        self.check_disk(scope);
        self.read_matched();
        self.note_progress(state, &linked, scope.now);
        self.trim(scope, log, state);
        if self.lacks_a_node || self.view.membership.replicas.iter().all(|it| self.is_caught_up(*it, state)) {
            self.retention.end_catching_up();
        }
        if self.view.leader.is_none() && state.epoch == 0 && Some(plan.preferred) == nodes.own {
            self.raft().inspect(|raft| raft.campaign());
        }
        if self.next_request <= scope.now && self.repair(scope, plan, state) {
            self.next_request = scope.now.after_milliseconds(REPEAT_AFTER);
        }
        if self.leads() { self.course(scope, plan, state, &linked) } else { Course::Wait }
    }

    fn course(
        &mut self,
        scope: Scope<'_>,
        plan: &GroupPlan,
        state: &GroupState,
        linked: &BTreeSet<ReplicaId>,
    ) -> Course {
        let cluster = &scope.node.cluster;
        // Sources reach a leader only over the links of its node's incarnation.
        let is_reachable = cluster.nodes().run.is_some();
        // The other nodes may have ended a partitioned node's incarnation and closed their links to it, while one of
        // them still follows its Raft leadership.
        let is_cut_off = cluster.nodes().is_cut_off();
        self.partitioned_since = is_cut_off.then(|| self.partitioned_since.unwrap_or(scope.now));
        let is_partitioned =
            self.partitioned_since.is_some_and(|since| scope.now.since(since) >= PARTITIONED_FOR);
        let is_fit = |replica: &ReplicaId| {
            *replica != self.id
                && self.keeps_up(*replica, state, scope.now)
                && self.view.membership.voters.iter().all(|set| set.contains(replica))
                && plan.wanted.contains(replica)
                && !plan.damaged.contains(replica)
                && (linked.contains(replica) || is_cut_off)
        };
        let (preferred, known) = (plan.replica_on(plan.preferred), cluster.groups.known.load());
        let may_lead =
            |replica: ReplicaId| plan.nodes.get(&replica).is_some_and(|node| known.layout.may_lead(*node));
        // Sources need a direct link to the leader. A voluntary handover never lowers this rank, so leadership comes to rest.
        let ranks = reach_of_replicas(scope, plan);
        let reach = |replica: ReplicaId| ranks.get(&replica);
        let own_reach = reach(self.id);
        let successor = plan.wanted.iter().copied().filter(is_fit).max_by_key(|replica| {
            (
                Some(*replica) != self.last_target,
                reach(*replica),
                may_lead(*replica),
                self.matched(*replica),
                Some(*replica) == preferred,
            )
        });
        let best_connected = plan.wanted.iter().copied().filter(|it| is_fit(it) && reach(*it) > own_reach);
        let best_connected =
            best_connected.max_by_key(|it| (reach(*it), may_lead(*it), Some(*it) != self.last_target));
        let preferred_is_fit = preferred.is_some_and(|it| is_fit(&it) && reach(it) >= own_reach);
        self.outranked_since = best_connected.map(|_| self.outranked_since.unwrap_or(scope.now));
        let is_outranked = self.outranked_since.is_some_and(|since| scope.now.since(since) >= OUTRANKED_FOR);
        self.has_successor = successor.is_some();
        self.preferred_since = preferred
            .filter(|it| *it != self.id && linked.contains(it) && reach(*it) >= own_reach)
            .map(|_| self.preferred_since.unwrap_or(scope.now));

        let cannot_serve = !is_reachable || self.has_better_voter(plan, &ranks);
        let is_leaving = scope.context.is_leaving.load(Ordering::Acquire);
        let is_balance_due = preferred_is_fit
            && (scope.now < known.rebalance_until
                || (!may_lead(self.id) && preferred.is_some_and(may_lead))
                || self.preferred_since.is_some_and(|since| scope.now.since(since) >= BALANCE_AFTER));
        match (successor, preferred) {
            _ if scope.now < self.paused_until => Course::Wait,
            (Some(successor), _)
                if cannot_serve
                    || is_partitioned
                    || self.has_slow_disk
                    || self.lacks_room
                    || is_leaving
                    || !plan.wanted.contains(&self.id) =>
            {
                Course::HandOver(successor)
            }
            _ if cannot_serve => Course::Abstain,
            _ if is_outranked => best_connected.map_or(Course::Lead, Course::HandOver),
            (_, Some(preferred)) if is_balance_due => Course::HandOver(preferred),
            (Some(successor), _)
                if !may_lead(self.id) && may_lead(successor) && reach(successor) >= own_reach =>
            {
                Course::HandOver(successor)
            }
            _ => Course::Lead,
        }
    }

    /// Whether this replica is damaged or its clock is ahead, and another voter has no such fault. Otherwise it leads
    /// despite its fault, because no replica could be replaced without a leader.
    fn has_better_voter(&self, plan: &GroupPlan, ranks: &BTreeMap<ReplicaId, Reverse<Isolation>>) -> bool {
        let is_ahead = |replica: &ReplicaId| ranks.get(replica).map(|rank| rank.0.is_ahead);
        let voters = self.view.membership.voters.iter().flatten();
        let mut intact =
            voters.filter(|it| **it != self.id && !plan.damaged.contains(it) && plan.wanted.contains(it));
        intact.any(|it| self.is_damaged || (is_ahead(&self.id), is_ahead(it)) == (Some(true), Some(false)))
    }

    fn keeps_up(&self, replica: ReplicaId, state: &GroupState, now: Time) -> bool {
        self.is_caught_up(replica, state) && self.stalled_for(replica, now) < STALLED_FOR
    }

    pub(super) fn is_caught_up(&self, replica: ReplicaId, state: &GroupState) -> bool {
        self.matched(replica)
            .is_some_and(|index| index + NEARLY >= state.applied.last.map_or(0, |last| last.index))
    }

    /// Takes one step towards the planned replicas. Returns whether it has asked for anything.
    fn repair(&self, scope: Scope<'_>, plan: &GroupPlan, state: &GroupState) -> bool {
        let (Some(raft), membership) = (self.raft(), &self.view.membership) else { return false };
        let report = |change| {
            scope.node.cluster.try_propose(Change::Layout(change));
            true
        };
        if self.is_damaged && !plan.damaged.contains(&self.id) {
            return report(LayoutChange::Damaged(scope.group.id(), self.id));
        }
        if let Some(lost) = self.lost_majority(plan) {
            tracing::warn!(
                group = scope.group.id().0,
                "taking over a group that has lost its majority; messages that only the lost replicas had are gone"
            );
            raft.remove_lost(lost);
            return true;
        }
        let Some(voters) =
            membership.voters.last().filter(|_| self.leads() && *membership == state.applied.membership)
        else {
            return false;
        };
        let next: BTreeSet<_> = plan
            .wanted
            .iter()
            .copied()
            .filter(|it| voters.contains(it) || self.is_caught_up(*it, state))
            .collect();
        if !next.is_empty()
            && (membership.voters != std::slice::from_ref(&next) || membership.replicas != plan.wanted)
        {
            raft.change_membership(next, plan.wanted.clone());
            return true;
        }
        next == plan.wanted && !plan.is_settled() && report(LayoutChange::Settled(scope.group.id(), next))
    }

    /// The replicas to remove, if an operator has removed a majority and this replica is the one to take
    /// over. The plan has to confirm the loss, because this replica may have missed changes of the voters.
    fn lost_majority(&self, plan: &GroupPlan) -> Option<BTreeSet<ReplicaId>> {
        let (membership, survives) =
            (&self.view.membership, |replica: &&ReplicaId| plan.nodes.contains_key(replica));
        let is_lost = !plan.keeps_majority(None)
            && membership.voters.iter().any(|set| 2 * set.iter().filter(survives).count() <= set.len());
        let heir = plan.voters.iter().find(survives).or(plan.nodes.keys().next());
        (is_lost && heir == Some(&self.id))
            .then(|| membership.replicas.iter().filter(|it| !survives(it)).copied().collect())
    }
}

/// Ranks the replicas by how well their nodes are connected.
fn reach_of_replicas(scope: Scope<'_>, plan: &GroupPlan) -> BTreeMap<ReplicaId, Reverse<Isolation>> {
    let nodes = scope.node.cluster.nodes();
    plan.nodes
        .iter()
        .filter_map(|(replica, node)| Some((*replica, Reverse(nodes.isolation(*node)?))))
        .collect()
}
