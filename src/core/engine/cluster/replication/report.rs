//! The state of the groups, as this node sees it, for operators.

use super::member::Member;
use super::progress::Lag;
use crate::cluster::map::layout::GroupPlan;
use crate::cluster::wire::group::Route;
use crate::cluster::{Cluster, Nodes};
use crate::model::Place;
use crate::store::Distribution;
use fairlead_cluster_api::NodeId;
use fairlead_cluster_api::replication::GroupId;
use fairlead_kernel::QueueId;
use std::sync::Arc;

/// The most queues that the refusal to remove a node names.
const NAMED_QUEUES: usize = 10;

/// One group of replicated queues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupReport {
    /// The group's number.
    pub id: u8,
    /// The node that serves this node's clients. `None` if there is no leader, or this node cannot reach it.
    pub leader: Option<Arc<str>>,
    /// Whether this node's replica leads.
    pub leads: bool,
    /// The node that should lead.
    pub preferred: Arc<str>,
    /// The number of queues.
    pub queues: usize,
    /// The replicas.
    pub replicas: Vec<ReplicaReport>,
    /// The Raft term and the last applied index of this node's replica, if it has one.
    pub position: Option<(u64, u64)>,
}

/// One replica of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaReport {
    /// The replica's node.
    pub node: Arc<str>,
    /// Whether the replica is on this node, or on one that this node is linked to.
    pub online: bool,
    /// Whether the replica votes. A new one votes when it has caught up.
    pub voter: bool,
    /// Whether the replica cannot read some of its messages.
    pub damaged: bool,
    /// How far the replica was behind at most a few seconds ago. `None` unless a leader has reported that.
    pub lag: Option<Lag>,
}

impl GroupReport {
    /// The group's id, its leader and the nodes of its voters. `None` if it has no queues, so that no client needs them.
    #[must_use]
    pub fn needed_nodes(&self) -> Option<(u8, Option<&str>, Vec<&str>)> {
        let voters = self.replicas.iter().filter(|it| it.voter).map(|it| &*it.node);
        (self.queues > 0).then(|| (self.id, self.leader.as_deref(), voters.collect()))
    }

    /// Whether the group has a voter on this node, and the other voters that are current are not a majority.
    #[must_use]
    pub fn needs(&self, node: &str) -> bool {
        let voters = || self.replicas.iter().filter(|replica| replica.voter);
        let others = voters().filter(|replica| *replica.node != *node && replica.is_current());
        voters().any(|replica| *replica.node == *node) && 2 * others.count() <= voters().count()
    }
}

impl ReplicaReport {
    /// Whether the replica is running, intact and caught up.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.online && !self.damaged && self.lag.is_some_and(|lag| lag.is_caught_up)
    }
}

fn name_of(nodes: &Nodes, node: NodeId) -> Arc<str> {
    nodes.names.get(&node).cloned().unwrap_or_default()
}

fn leader_of(nodes: &Nodes, member: &Member) -> Option<Arc<str>> {
    match member.leader()? {
        Route::Here => nodes.own,
        Route::Link(peer) => {
            if let Place::Node(node) = peer.place {
                Some(node)
            } else {
                None
            }
        }
    }
    .map(|node| name_of(nodes, node))
}

fn report(nodes: &Nodes, member: &Member, plan: &GroupPlan) -> GroupReport {
    let progress = member.progress();
    let mut replicas: Vec<_> = plan
        .nodes
        .iter()
        .map(|(replica, node)| ReplicaReport {
            node: name_of(nodes, *node),
            online: Some(*node) == nodes.own || nodes.peers.contains_key(&Place::Node(*node)),
            voter: plan.voters.contains(replica),
            damaged: plan.damaged.contains(replica),
            lag: progress.lags.get(replica).copied(),
        })
        .collect();
    replicas.sort_by(|left, right| left.node.cmp(&right.node));
    GroupReport {
        id: member.id().0,
        leader: leader_of(nodes, member),
        leads: progress.leads,
        preferred: name_of(nodes, plan.preferred),
        queues: member.queue_count(),
        replicas,
        position: progress.position,
    }
}

impl Cluster {
    pub(crate) fn group_reports(&self) -> Vec<GroupReport> {
        let (known, nodes) = (self.groups.known.load_full(), self.nodes.load_full());
        known
            .layout
            .groups
            .iter()
            .filter_map(|(id, plan)| Some(report(&nodes, known.groups.get(id)?, plan)))
            .collect()
    }

    pub(crate) fn group_commit_seconds(&self) -> Distribution {
        self.groups.commit_times.in_seconds()
    }

    /// The name of the node that leads a group.
    pub(crate) fn leader_name(&self, group: GroupId) -> Option<Arc<str>> {
        leader_of(&self.nodes.load(), &*self.groups.member(group)?)
    }

    /// The names of the nodes that have a replica of a group.
    pub(crate) fn member_names(&self, group: GroupId) -> Vec<Arc<str>> {
        let (known, nodes) = (self.groups.known.load(), self.nodes.load());
        let members = known.layout.groups.get(&group).into_iter().flat_map(|plan| plan.nodes.values());
        members.map(|node| name_of(&nodes, *node)).collect()
    }

    /// For each replica of this node: its group, its last applied index, and a digest of each queue.
    pub(crate) fn replica_hashes(&self) -> Vec<ReplicaHashes> {
        let known = self.groups.known.load_full();
        let of = |member: &Arc<Member>| {
            member
                .with_replica(None, |it| Some((member.id().0, it.state.applied.last?.index, it.hashes())))?
        };
        known.groups.values().filter_map(of).collect()
    }

    /// Checks that every group with queues keeps a running majority without a node. A replica that is down may never
    /// return, and the removed one may then have had the only other copy of a message.
    pub(crate) fn check_removal(&self, node: NodeId) -> Result<(), String> {
        let (known, mut names) = (self.groups.known.load(), Vec::new());
        let nodes = self.nodes.load();
        for (id, _) in known.layout.groups.iter().filter(|(_, plan)| {
            plan.replica_on(node).is_some() && !plan.has_majority_on(|it| it != node && nodes.reaches(it))
        }) {
            known.groups.get(id).inspect(|member| {
                names.extend(member.declared().queues.values().map(|it| format!("{:?}", it.name)))
            });
        }
        let (count, shown) = (names.len(), names.len().min(NAMED_QUEUES));
        if count == 0 {
            return Ok(());
        }
        Err(format!(
            "{count} replicated queues would lose the majority of their replicas, among them {}; start the other nodes or add a node first, or use --lost to continue with the remaining replicas",
            names[..shown].join(", ")
        ))
    }
}

/// A replica's group, its last applied index, and a digest of each of its queues.
pub type ReplicaHashes = (u8, u64, Vec<(QueueId, u64)>);
