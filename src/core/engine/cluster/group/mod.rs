//! Replicated queues. docs/internals/replication.md explains the design.
//!
//! Durable queues live in a few Raft groups. A group's leader runs the queues, and every replica applies the
//! committed commands. Every node reaches a group as it reaches another node: through proxies, a link and
//! forwarded connections.
//!
//! - `plan`, `planner`, `placement`: which groups exist, how that changes, and which one gets a new queue
//! - `member`: this node's part in one group, with the task that drives it
//! - `source`, `ledger`, `message`: the link to a group, which outlives its leaders
//! - `replica`, `host`, `steering`: this node's copy of a group, its interface to Raft, and its upkeep
//! - `leader`: the work of a leader
//! - `progress`, `report`: the state of the groups for operators
//!
//! Locks are taken in this order: a node link, a replica, a source, and then those of the other components.

pub(super) mod ledger;
pub(super) mod placement;
pub(super) mod source;

use crate::cluster::link::peer::Peer;
use crate::cluster::map::layout::Layout;
use crate::cluster::node::Node;
use crate::cluster::replication::member::Member;
use crate::cluster::replication::progress::CommitTimes;
use crate::cluster::serving::calls::copy_led_figures;
use crate::cluster::wire::group::{GroupMessage, Route};
use crate::cluster::wire::{Reader, unreadable};
use crate::model::group_of;
use crate::queue::QueueCell;
use crate::runtime::LogLimit;
use crate::services::Services;
use crate::store::ReplicaVisitor;
use crate::store::group::{QueueHead, RecoveredGroup};
use arc_swap::ArcSwap;
use fairlead_cluster_api::replication::{Boxed, GroupId, Replication};
use fairlead_cluster_api::{RunId, Unreadable};
use fairlead_kernel::message::MessageView;
use fairlead_kernel::{QueueId, Time};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

/// The most body bytes of one message, or of one transaction's part, in a group. Replicas copy an entry
/// in one step, and a longer one would stall them until they lose their leader.
pub(crate) const MAX_ENTRY_BODIES: usize = 256 << 20;
/// Milliseconds between two rounds of the work that depends on time.
const GROUP_TICK: u64 = 100;
/// Milliseconds after which the proxies on the leader's node get new statistics.
const FIGURES_EVERY: u64 = 1000;

/// Milliseconds after an operator's request during which leaders hand over to the preferred nodes without delay.
const REBALANCE_FOR: u64 = 5000;

/// All groups, as this node takes part in them.
#[derive(Default)]
pub(crate) struct Groups {
    /// `None` before the node starts and after it stops. Rank: leaf.
    pub(crate) replication: Arc<Mutex<Option<Arc<dyn Replication>>>>,
    pub(crate) known: ArcSwap<Known>,
    /// The open links to other nodes. Rank: leaf.
    pub(crate) links: Mutex<BTreeMap<RunId, Arc<Peer>>>,
    /// The version of the cluster metadata that this node is applying, or has applied last.
    pub(crate) metadata_version: AtomicU64,
    /// How many replicated queues this process has declared.
    pub(crate) declared_queues: AtomicU64,
    /// The queues that were placed in each group since no proposal was pending. Without them, concurrent declarations
    /// would all choose the same group. Rank: above a group's `Declared`.
    pub(crate) proposed_queues: Mutex<BTreeMap<GroupId, usize>>,
    /// The memory of the applied entries that all replicas keep for others.
    pub(crate) retained_bytes: AtomicUsize,
    pub(crate) commit_times: CommitTimes,
    pub(crate) is_leaving: AtomicBool,
    pub(crate) oversized: LogLimit,
    /// When the next tick is due, and the next copy of statistics. Rank: leaf.
    pub(crate) due: Mutex<(Time, Time)>,
}

/// What the cluster metadata says about groups and incarnations.
#[derive(Default)]
pub(crate) struct Known {
    pub(crate) layout: Layout,
    pub(crate) groups: BTreeMap<GroupId, Arc<Member>>,
    pub(crate) living: BTreeSet<RunId>,
    pub(crate) last_run: RunId,
    /// Until when an operator's request to balance the leaders applies.
    pub(crate) rebalance_until: Time,
}

impl Known {
    pub(crate) fn has_ended(&self, run: RunId) -> bool {
        run <= self.last_run && !self.living.contains(&run)
    }
}

/// Runs a function when the task that owns it ends, which is when the node stops.
pub(crate) struct OnStop<F: FnMut()>(pub(crate) F);

impl<F: FnMut()> Drop for OnStop<F> {
    fn drop(&mut self) {
        (self.0)();
    }
}

impl Groups {
    pub(crate) fn set_replication(&self, replication: Arc<dyn Replication>) {
        *self.replication.lock() = Some(replication);
        // The cluster layer refers to the engine, so this reference must not outlive the node.
        let slot = Arc::clone(&self.replication);
        let guard = OnStop(move || drop(slot.lock().take()));
        self.spawn(Box::pin(async move {
            std::future::pending::<()>().await;
            drop(guard);
        }));
    }

    pub(crate) fn replication(&self) -> Option<Arc<dyn Replication>> {
        self.replication.lock().clone()
    }

    /// Runs a task until it ends or the node stops.
    pub(crate) fn spawn(&self, task: Boxed<()>) {
        if let Some(replication) = self.replication() {
            replication.spawn(task);
        }
    }

    /// Call this before the broker shows anything of that version.
    pub(crate) fn set_metadata_version(&self, version: u64) {
        self.metadata_version.store(version, Ordering::SeqCst);
    }

    /// Takes over the layout and the incarnations of the cluster metadata. `recovered` are the replicas of
    /// the journal.
    pub(crate) fn follow(
        &self,
        node: &Node,
        layout: &Layout,
        (living, last_run): (BTreeSet<RunId>, RunId),
        mut recovered: BTreeMap<GroupId, RecoveredGroup>,
    ) {
        let (mut groups, mut added) = (self.known.load().groups.clone(), Vec::new());
        for id in layout.groups.keys() {
            groups.entry(*id).or_insert_with(|| {
                let member = Member::new(node, *id, recovered.remove(id));
                added.push(Arc::clone(&member));
                member
            });
        }
        let before = self.known.load();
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
            node.cluster.change_nodes(|nodes| {
                nodes.peers.extend(added.iter().map(|it| (it.peer().place, Arc::clone(it.peer()))))
            });
        }
        added.into_iter().for_each(|member| self.spawn(member.run(node.clone())));
        self.tick_all();
    }

    pub(crate) fn member(&self, group: GroupId) -> Option<Arc<Member>> {
        self.known.load().groups.get(&group).cloned()
    }

    /// Logs that a message was too long for the replicated queues that it was routed to.
    pub(crate) fn note_oversized(&self, message: &MessageView<'_>, now: Time) {
        if let Some(withheld) = self.oversized.pass(now) {
            tracing::warn!(
                exchange = message.exchange,
                routing_key = message.routing_key,
                bytes = message.body.len(),
                limit = MAX_ENTRY_BODIES,
                withheld,
                "a message is too large for replicated queues, and is rejected by them"
            );
        }
    }

    pub(crate) fn exist(&self) -> bool {
        !self.known.load().groups.is_empty()
    }

    /// Whether a group has had no leader for longer than a request would wait.
    pub(crate) fn is_down(&self, group: GroupId, now: Time) -> bool {
        self.member(group).is_none_or(|member| member.is_down(now))
    }

    /// A group that has a leader, preferably on this node.
    pub(crate) fn nearest(&self) -> Option<GroupId> {
        let known = self.known.load();
        let led = known
            .groups
            .values()
            .filter_map(|member| Some((matches!(member.leader()?, Route::Link(_)), member.id())));
        led.min().map(|(_, group)| group)
    }

    pub(crate) fn led_branches(&self) -> u64 {
        let known = self.known.load_full();
        known
            .groups
            .values()
            .filter_map(|member| member.with_replica(None, |it| Some(it.leadership()?.waiting_branches()))?)
            .sum()
    }

    /// The links to the groups that are about to commit records of this node.
    pub(crate) fn committing(&self) -> Vec<Arc<Peer>> {
        self.known
            .load()
            .groups
            .values()
            .filter(|member| member.is_committing())
            .map(|member| Arc::clone(member.peer()))
            .collect()
    }

    pub(crate) fn has_ended(&self, run: RunId) -> bool {
        self.known.load().has_ended(run)
    }

    /// Notes that the cluster metadata has a queue, or no longer has it. Call this for a new queue before any
    /// client can see it.
    pub(crate) fn set_declared(&self, queue: QueueId, head: Option<QueueHead>) {
        group_of(queue)
            .and_then(|group| self.member(group))
            .inspect(|member| member.set_declared(queue, head));
    }

    /// Like [`Groups::set_declared`], for the copy of a queue. It stays paused while it is incoming.
    pub(crate) fn set_incoming(&self, queue: QueueId, head: Option<QueueHead>, is_incoming: bool) {
        if let Some(member) = group_of(queue).and_then(|group| self.member(group)) {
            member.set_incoming(queue, head, is_incoming);
        }
    }

    pub(crate) fn link_opened(&self, run: RunId, peer: &Arc<Peer>) {
        self.links.lock().insert(run, Arc::clone(peer));
        self.tick_all();
    }

    pub(crate) fn link_closed(&self, run: RunId) {
        self.links.lock().remove(&run);
        self.tick_all();
    }

    /// Takes a message that has arrived over the link to another node.
    pub(crate) fn receive(
        &self,
        node: &Node,
        from: (RunId, &Arc<Peer>),
        (group, message): (GroupId, GroupMessage),
        records: Reader<'_>,
    ) -> Result<(), Unreadable> {
        let member = self.member(group).ok_or_else(|| unreadable("it names an unknown group"))?;
        member.receive(node, from, message, records.rest)
    }

    pub(crate) fn tick_all(&self) {
        self.known.load().groups.values().for_each(|member| member.request_tick());
    }

    /// Wakes the leaders whose replies wait until every node knows a change of the metadata.
    pub(crate) fn metadata_is_known(&self) {
        self.known.load().groups.values().for_each(|member| member.wake_if_awaiting_metadata());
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
        let (ticks, copies) = (take(&mut due.0, GROUP_TICK), take(&mut due.1, FIGURES_EVERY));
        drop(due);
        if ticks {
            self.tick_all();
        }
        if copies && may_have_changed {
            copy_led_figures(services);
        }
    }

    pub(crate) fn visit_replicas(&self, visit: &mut ReplicaVisitor<'_, Arc<QueueCell>>) {
        self.known.load_full().groups.values().for_each(|member| member.visit_replica(visit));
    }

    /// Begins to hand over the groups that this node leads, and to leave all groups.
    pub(crate) fn begin_leaving(&self) {
        self.is_leaving.store(true, Ordering::Release);
        self.tick_all();
    }

    /// Whether nothing is gained by waiting longer after [`Groups::begin_leaving`].
    pub(crate) fn has_left(&self, now: Time) -> bool {
        self.known.load().groups.values().all(|member| member.has_left(now))
    }

    /// Whether this node is still handing over one of the groups that it led.
    pub(crate) fn is_handing_over(&self) -> bool {
        self.known.load().groups.values().any(|member| !member.has_handed_over())
    }
}
