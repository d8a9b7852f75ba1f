//! This node's replicas of groups. docs/internals/replication.md explains the design.
//!
//! A group's leader runs the queues, and every replica applies the committed commands.
//!
//! - `member`: this node's part in one group, with the task that drives its source and its replica
//! - `replica`, `host`, `steering`: this node's copy of a group, its interface to Raft, and its maintenance
//! - `retention`: the memory of the groups' logs
//! - `repair`: gets damaged records from the other replicas
//! - `leader`: the work of a leader
//! - `progress`, `report`: the state of the groups for operators

mod host;
pub(super) mod leader;
mod member;
mod progress;
mod repair;
mod replica;
pub(super) mod report;
mod retention;
mod steering;

use crate::cluster::context::{Cluster, Node};
use crate::cluster::group::entry::Group;
use crate::cluster::link::peer::Peer;
use crate::cluster::serving::Server;
use crate::cluster::wire::group::GroupMessage;
use crate::cluster::wire::{Reader, unreadable};
use crate::queue::QueueCell;
use crate::store::group::RecoveredGroup;
use crate::store::{Distribution, ReplicaVisitor};
use arc_swap::ArcSwap;
use fairlead_cluster_api::replication::GroupId;
use fairlead_cluster_api::{RunId, Unreadable};
use fairlead_kernel::Time;
use member::Member;
use parking_lot::Mutex;
use progress::CommitTimes;
use repair::Repairer;
use report::{GroupReport, ReplicaHashes, group_report};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

/// This node's members of all groups.
pub(crate) struct Replicas {
    members: ArcSwap<BTreeMap<GroupId, Arc<Member>>>,
    context: Arc<ReplicaContext>,
    repairer: Repairer,
}

/// What all members of this node share.
pub(crate) struct ReplicaContext {
    server: Server,
    /// The open links to other nodes. Rank: leaf.
    links: Mutex<BTreeMap<RunId, Arc<Peer>>>,
    /// The version of the cluster metadata that this node is applying, or has applied last.
    metadata_version: AtomicU64,
    commit_times: CommitTimes,
    is_leaving: AtomicBool,
    /// The number of members that have not handed their group over.
    not_handed_over: AtomicUsize,
}

impl Replicas {
    pub(crate) fn new(server: Server) -> Replicas {
        let (links, metadata_version, commit_times, is_leaving, not_handed_over) = Default::default();
        let context =
            ReplicaContext { server, links, metadata_version, commit_times, is_leaving, not_handed_over };
        Replicas { members: ArcSwap::default(), context: Arc::new(context), repairer: Repairer::default() }
    }

    /// Starts a member for each new group. `recovered` are the replicas of the journal.
    pub(crate) fn add(
        &self,
        node: &Node,
        groups: Vec<Arc<Group>>,
        mut recovered: BTreeMap<GroupId, RecoveredGroup>,
    ) {
        let (mut members, mut tasks) = ((**self.members.load()).clone(), Vec::new());
        for group in groups {
            let id = group.id();
            let member = Member::new(node, &self.context, group, recovered.remove(&id));
            members.insert(id, Arc::clone(&member));
            tasks.push(member.run(node.clone()));
        }
        self.members.store(Arc::new(members));
        tasks.into_iter().for_each(|task| node.cluster.tasks.spawn(task));
    }

    /// Call this before the broker shows anything of that version.
    pub(crate) fn set_metadata_version(&self, version: u64) {
        self.context.metadata_version.store(version, Ordering::SeqCst);
    }

    /// Begins the repairs that are due.
    pub(crate) fn run_due(&self, node: &Node, now: Time) {
        self.repairer.run_due(node, now);
    }

    pub(crate) fn led_branches(&self) -> u64 {
        self.members
            .load_full()
            .values()
            .filter_map(|member| member.with_replica(None, |it| Some(it.leadership()?.waiting_branches()))?)
            .sum()
    }

    pub(crate) fn link_opened(&self, run: RunId, peer: &Arc<Peer>) {
        self.context.links.lock().insert(run, Arc::clone(peer));
        self.context.server.clients.cluster.groups.tick_all();
    }

    pub(crate) fn link_closed(&self, run: RunId) {
        self.context.links.lock().remove(&run);
        self.context.server.clients.cluster.groups.tick_all();
    }

    /// Takes a message that has arrived over the link to another node.
    pub(crate) fn receive(
        &self,
        node: &Node,
        from: (RunId, &Arc<Peer>),
        (group, message): (GroupId, GroupMessage),
        records: Reader<'_>,
    ) -> Result<(), Unreadable> {
        let member = self
            .members
            .load()
            .get(&group)
            .cloned()
            .ok_or_else(|| unreadable("it names an unknown group"))?;
        member.receive(node, from, message, records)
    }

    /// Wakes the leaders whose replies wait until every node knows a change of the metadata.
    pub(crate) fn metadata_is_known(&self) {
        self.members.load().values().for_each(|member| member.wake_if_awaiting_metadata());
    }

    pub(crate) fn visit_replicas(&self, visit: &mut ReplicaVisitor<'_, Arc<QueueCell>>) {
        self.members.load_full().values().for_each(|member| member.visit_replica(visit));
    }

    /// Begins to hand over the groups that this node leads, and to leave all groups.
    pub(crate) fn begin_leaving(&self) {
        self.context.is_leaving.store(true, Ordering::Release);
        self.context.server.clients.cluster.groups.tick_all();
    }

    /// Whether nothing is gained by waiting longer after [`Replicas::begin_leaving`].
    pub(crate) fn has_left(&self, now: Time) -> bool {
        self.members.load().values().all(|member| member.has_left(now))
    }

    pub(crate) fn reports(&self, cluster: &Cluster) -> Vec<GroupReport> {
        let (known, nodes, members) = (cluster.groups.known.load(), cluster.nodes(), self.members.load());
        let plans = known.layout.groups.iter();
        plans.filter_map(|(id, plan)| Some(group_report(&nodes, members.get(id)?, plan))).collect()
    }

    pub(crate) fn commit_seconds(&self) -> Distribution {
        self.context.commit_times.in_seconds()
    }

    pub(crate) fn hashes(&self) -> Vec<ReplicaHashes> {
        let of = |(id, member): (&GroupId, &Arc<Member>)| {
            member.with_replica(None, |it| Some((id.0, it.state.applied.last?.index, it.hashes())))?
        };
        self.members.load_full().iter().filter_map(of).collect()
    }
}
