//! The state of the groups, as this node sees it, for operators.

use super::member::Member;
use crate::cluster::link::nodes::Nodes;
use crate::cluster::map::layout::GroupPlan;
use crate::cluster::wire::group::Lag;
use crate::model::Place;
use fairlead_kernel::QueueId;
use std::sync::Arc;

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

pub(super) fn group_report(nodes: &Nodes, member: &Member, plan: &GroupPlan) -> GroupReport {
    let progress = member.progress();
    let mut replicas: Vec<_> = plan
        .nodes
        .iter()
        .map(|(replica, node)| ReplicaReport {
            node: nodes.name_of(*node),
            online: Some(*node) == nodes.own || nodes.peers.contains_key(&Place::Node(*node)),
            voter: plan.voters.contains(replica),
            damaged: plan.damaged.contains(replica),
            lag: progress.lags.get(replica).copied(),
        })
        .collect();
    replicas.sort_by(|left, right| left.node.cmp(&right.node));
    GroupReport {
        id: member.group.id().0,
        leader: member.group.leader().and_then(|route| route.node_name(nodes)),
        leads: progress.leads,
        preferred: nodes.name_of(plan.preferred),
        queues: member.group.queue_count(),
        replicas,
        position: progress.position,
    }
}

/// A replica's group, its last applied index, and a digest of each of its queues.
pub type ReplicaHashes = (u8, u64, Vec<(QueueId, u64)>);
