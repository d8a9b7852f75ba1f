//! The groups of replicated queues, as this node's clients use them. A node reaches a group as it reaches another
//! node: through proxies, a link and forwarded connections. `replication` has the other end.
//!
//! - `entry`, `signal`: one group, and the schedule of its task
//! - `source`, `ledger`, `route`: the link to a group, which outlives its leaders
//! - `placement`: which group or node gets a new queue

pub(super) mod entry;
pub(super) mod ledger;
pub(super) mod placement;
pub(super) mod route;
mod signal;
mod source;

use crate::cluster::link::figures::copy_led_figures;
use crate::cluster::link::nodes::Nodes;
use crate::cluster::link::peer::Peer;
use crate::cluster::link::{Fate, LinkScope};
use crate::cluster::map::layout::{GroupPlan, Layout};
use crate::cluster::settings::TICK;
use crate::model::group_of;
use crate::services::Services;
use crate::store::group::QueueHead;
use arc_swap::ArcSwap;
use entry::Group;
use fairlead_cluster_api::replication::GroupId;
use fairlead_cluster_api::{LinkEnd, NodeId, RunId};
use fairlead_kernel::{QueueId, Time};
use parking_lot::Mutex;
use placement::Counts;
use route::Route;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

/// The most queues that the refusal to remove a node names.
const NAMED_QUEUES: usize = 10;
/// Milliseconds after which the proxies on the leader's node get new statistics.
const FIGURES_EVERY: u64 = 1000;

/// Milliseconds after an operator's request during which leaders hand over to the preferred nodes without delay.
const REBALANCE_FOR: u64 = 5000;

/// All groups, as this node takes part in them.
#[derive(Default)]
pub(crate) struct Groups {
    pub(crate) known: ArcSwap<Known>,
    /// How many replicated queues this process has declared.
    declared_queues: AtomicU64,
    /// The queues that were placed in each group since no proposal was pending. Without them, concurrent declarations
    /// would all choose the same group. Rank: above a group's `Declared`.
    proposed_queues: Mutex<BTreeMap<GroupId, usize>>,
    /// When the next tick is due, and the next copy of statistics. Rank: leaf.
    due: Mutex<(Time, Time)>,
}

/// What the cluster metadata says about groups and incarnations.
#[derive(Default)]
pub(crate) struct Known {
    pub(crate) layout: Layout,
    pub(crate) groups: BTreeMap<GroupId, Arc<Group>>,
    pub(crate) living: BTreeSet<RunId>,
    last_run: RunId,
    /// Until when an operator's request to balance the leaders applies.
    pub(crate) rebalance_until: Time,
}

impl Known {
    pub(crate) fn has_ended(&self, run: RunId) -> bool {
        run <= self.last_run && !self.living.contains(&run)
    }

    /// Nacks the publishes that wait for the groups whose replicas are all gone in a later layout. Such a group is
    /// bootstrapped again, and would confirm them although their queues were deleted.
    fn abandon_lost_groups(&self, node: LinkScope<'_>, later: &Layout) {
        for (id, group) in self.groups.iter().filter(|(id, _)| !self.layout.is_lost(**id)) {
            let [before, after] =
                [&self.layout, later].map(|it| it.groups.get(id).map(|plan| &plan.founders));
            if later.is_lost(*id) || before != after {
                let (waiting, now) =
                    (group.peer().take_unconfirmed(0..=u64::MAX), node.services.clock().now());
                node.links.conclude(node.services, waiting, Fate::Unknown(LinkEnd::Lost), now);
            }
        }
    }
}

impl Groups {
    /// Takes over the layout and the incarnations of the cluster metadata. Returns the new groups.
    pub(crate) fn follow(
        &self,
        node: LinkScope<'_>,
        layout: &Layout,
        (living, last_run): (BTreeSet<RunId>, RunId),
        timeout: Option<Duration>,
    ) -> Vec<Arc<Group>> {
        let (mut groups, mut added) = (self.known.load().groups.clone(), Vec::new());
        for id in layout.groups.keys() {
            groups.entry(*id).or_insert_with(|| {
                let group = Arc::new(Group::new(
                    *id,
                    timeout,
                    node.services.runtime().memory(),
                    node.services.clock().now(),
                ));
                added.push(Arc::clone(&group));
                group
            });
        }
        let before = self.known.load();
        before.abandon_lost_groups(node, layout);
        let rebalance_until = if before.layout.has_groups() && before.layout.rebalances != layout.rebalances {
            node.services.clock().now().after_milliseconds(REBALANCE_FOR)
        } else {
            before.rebalance_until
        };
        self.known.store(Arc::new(Known {
            layout: layout.clone(),
            groups,
            living,
            last_run,
            rebalance_until,
        }));
        if !added.is_empty() {
            node.links.change_nodes(|nodes| {
                nodes.peers.extend(added.iter().map(|it| (it.peer().place, Arc::clone(it.peer()))))
            });
        }
        added
    }

    pub(crate) fn get(&self, group: GroupId) -> Option<Arc<Group>> {
        self.known.load().groups.get(&group).cloned()
    }

    pub(crate) fn exist(&self) -> bool {
        !self.known.load().groups.is_empty()
    }

    /// Whether a group has had no leader for longer than a request would wait.
    pub(crate) fn is_down(&self, group: GroupId, now: Time) -> bool {
        self.get(group).is_none_or(|group| group.is_down(now))
    }

    /// A group that has a leader, preferably on this node.
    pub(crate) fn nearest(&self) -> Option<GroupId> {
        let known = self.known.load();
        let led = known
            .groups
            .values()
            .filter_map(|group| Some((matches!(group.leader()?, Route::Link(_)), group.id())));
        led.min().map(|(_, group)| group)
    }

    /// The links to the groups that are about to commit records of this node.
    pub(crate) fn committing(&self) -> Vec<Arc<Peer>> {
        self.known
            .load()
            .groups
            .values()
            .filter(|group| group.is_committing())
            .map(|group| Arc::clone(group.peer()))
            .collect()
    }

    pub(crate) fn has_ended(&self, run: RunId) -> bool {
        self.known.load().has_ended(run)
    }

    /// Notes that the cluster metadata has a queue, or no longer has it. Call this for a new queue before any
    /// client can see it.
    pub(crate) fn set_declared(&self, queue: QueueId, head: Option<QueueHead>) {
        group_of(queue).and_then(|group| self.get(group)).inspect(|group| group.set_declared(queue, head));
    }

    /// Like [`Groups::set_declared`], for the copy of a queue. It stays paused while it is incoming.
    pub(crate) fn set_incoming(&self, queue: QueueId, head: Option<QueueHead>, is_incoming: bool) {
        if let Some(group) = group_of(queue).and_then(|group| self.get(group)) {
            group.set_incoming(queue, head, is_incoming);
        }
    }

    pub(crate) fn tick_all(&self) {
        self.known.load().groups.values().for_each(|group| group.request_tick());
    }

    pub(crate) fn run_due(&self, services: &Services, now: Time) {
        let mut due = self.due.lock();
        let take = |due: &mut Time, period| {
            *due <= now && {
                *due = now.after_milliseconds(period);
                true
            }
        };
        let may_have_changed = services.queues().may_have_changed_since(due.1);
        let (ticks, copies) = (take(&mut due.0, TICK), take(&mut due.1, FIGURES_EVERY));
        drop(due);
        if ticks {
            self.tick_all();
        }
        if copies && may_have_changed {
            copy_led_figures(services);
        }
    }

    /// The name of the node that leads a group.
    pub(crate) fn leader_name(&self, nodes: &Nodes, group: GroupId) -> Option<Arc<str>> {
        self.get(group)?.leader()?.node_name(nodes)
    }

    /// The names of the nodes that have a replica of a group.
    pub(crate) fn member_names(&self, nodes: &Nodes, group: GroupId) -> Vec<Arc<str>> {
        let known = self.known.load();
        let members = known.layout.groups.get(&group).into_iter().flat_map(|plan| plan.nodes.values());
        members.map(|node| nodes.name_of(*node)).collect()
    }

    /// Checks that every group with queues keeps a running majority without a node. A replica that is down may never
    /// return, and the removed one may then have had the only other copy of a message.
    pub(crate) fn check_removal(&self, nodes: &Nodes, node: NodeId) -> Result<(), String> {
        let (known, mut names) = (self.known.load(), Vec::new());
        for (id, _) in known.layout.groups.iter().filter(|(_, plan)| {
            plan.replica_on(node).is_some() && !plan.has_majority_on(|it| it != node && nodes.reaches(it))
        }) {
            known.groups.get(id).inspect(|group| {
                names.extend(group.declared().queues.values().map(|it| format!("{:?}", it.name)))
            });
        }
        let (count, shown) = (names.len(), names.len().min(NAMED_QUEUES));
        if count == 0 {
            return Ok(());
        }
        Err(format!(
            "{count} replicated queues would lose the majority of their replicas, among them {}; start the other nodes first, or use --lost to continue with the remaining replicas",
            names[..shown].join(", ")
        ))
    }

    /// Whether too few replicas of a group are running for it to have a leader.
    pub(crate) fn lacks_majority(&self, nodes: &Nodes, group: GroupId) -> bool {
        let known = self.known.load();
        known.layout.groups.get(&group).is_some_and(|plan| !plan.has_majority_on(|node| nodes.reaches(node)))
    }

    /// Counts the groups with a running majority, or else those with a running replica, or else all. A missing leader
    /// does not exclude a group, because every handover would then change the placement.
    fn queue_counts(&self, nodes: &Nodes, proposed: &BTreeMap<GroupId, usize>) -> Counts {
        let known = self.known.load();
        let count = |id| Some(known.groups.get(id)?.queue_count() + proposed.get(id).unwrap_or(&0));
        let reached: BTreeSet<_> = nodes.names.keys().filter(|node| nodes.reaches(**node)).collect();
        let planned = known.layout.groups.iter().filter(|(_, plan)| !plan.nodes.is_empty());
        let rank = |plan: &GroupPlan| {
            (
                plan.has_majority_on(|node| reached.contains(&node)),
                plan.nodes.values().any(|node| reached.contains(&node)),
            )
        };
        let best = planned.clone().map(|(_, plan)| rank(plan)).max();
        let usable = planned.filter(|(_, plan)| Some(rank(plan)) == best);
        usable.filter_map(|(id, plan)| Some((*id, (count(id)?, plan.preferred)))).collect()
    }
}
