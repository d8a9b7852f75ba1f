//! The response of `GET /api/cluster`, and the conclusions that clients draw from it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The cluster as one node sees it. Ids have 16 hexadecimal digits, and indexes refer to the Raft log.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[schemars(transform = crate::hide_defaults)]
pub struct Cluster {
    /// The name of this node.
    pub name: String,
    /// The id of this node.
    #[serde(skip_deserializing)]
    pub id: String,
    /// The id of the cluster, once this node is a member.
    #[serde(deserialize_with = "Option::deserialize")]
    pub cluster: Option<String>,
    #[serde(skip_deserializing)]
    pub phase: Phase,
    /// What prevents this node from joining.
    pub waiting_for: Option<String>,
    /// The incarnation number of this node.
    pub run: Option<u32>,
    /// The name of the leader.
    pub leader: Option<String>,
    #[serde(skip_deserializing)]
    pub term: u64,
    /// The id of the node that this node voted for in `term`.
    pub vote: Option<String>,
    /// The term in which this node is the leader, if it is.
    pub leads_in_term: Option<u64>,
    #[serde(skip_deserializing)]
    pub committed: u64,
    pub applied: u64,
    /// The index up to which every node that may route messages has applied the log.
    #[serde(skip_deserializing)]
    pub known_everywhere: u64,
    #[serde(skip_deserializing)]
    pub log_entries: u64,
    /// The newest cluster format that this node supports.
    #[serde(skip_deserializing)]
    pub format: u32,
    /// The format that the cluster uses.
    #[serde(skip_deserializing)]
    pub cluster_format: u32,
    /// The members that do not support `format` yet.
    #[serde(skip_deserializing)]
    pub format_waits_for: Vec<String>,
    /// The members that this node's `cluster.peers` lacks. A difference that may be temporary is left out.
    #[serde(skip_deserializing)]
    pub missing_peers: Vec<String>,
    /// Whether this node is partitioned from the cluster.
    pub cut_off: bool,
    /// The members that this node does not hear, although another node does.
    #[serde(skip_deserializing)]
    pub cut_links: Vec<String>,
    pub has_majority: bool,
    #[serde(skip_deserializing)]
    pub pending_changes: u64,
    #[serde(skip_deserializing)]
    pub refused_connections: u64,
    #[serde(skip_deserializing)]
    pub commit_times: CommitTimes,
    pub nodes: Vec<ClusterNode>,
    /// The Raft groups of replicated queues.
    pub groups: Vec<Group>,
    /// The number of durable queues that are not replicated. Exclusive queues are not counted.
    #[serde(default)]
    pub local_durable_queues: usize,
    /// The number of those queues that are moving into groups, or are waiting to.
    #[serde(default)]
    pub moving_queues: usize,
    /// At most 100 of them. Those that are being copied come first.
    #[serde(default)]
    pub moves: Vec<QueueMove>,
    #[serde(skip_deserializing)]
    pub map: Option<MetadataHash>,
}

impl Cluster {
    /// Whether the view includes every committed change of the membership.
    pub fn is_authoritative(&self) -> bool {
        self.has_majority && !self.cut_off && self.member(&self.name).is_some_and(ClusterNode::is_up)
    }

    /// Whether the other nodes refuse this one because they know it with another volume.
    pub fn has_lost_own_volume(&self) -> bool {
        self.nodes.iter().any(|node| node.problem_code == Some(ProblemCode::OwnDiskLost))
    }

    /// The members, without the peers that have not joined.
    pub fn members(&self) -> impl Iterator<Item = &ClusterNode> {
        self.nodes.iter().filter(|node| node.id.is_some())
    }

    pub fn member(&self, name: &str) -> Option<&ClusterNode> {
        self.members().find(|member| member.name == name)
    }

    /// Whether the cluster metadata and every group have a majority without these members.
    pub fn survives_without(&self, is_absent: impl Fn(&str) -> bool) -> bool {
        let voters = self.members().filter(|member| member.voter);
        is_majority(voters.map(|member| !is_absent(&member.name)))
            && self.groups.iter().all(|group| group.has_majority(|replica| !is_absent(&replica.node)))
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum Phase {
    #[default]
    Founding,
    Joining,
    Running,
    Stopped,
}

/// A histogram of the time that this node's metadata changes took to be applied.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
pub struct CommitTimes {
    pub count: u64,
    /// The sum of all times.
    pub seconds: f64,
    /// Cumulative counts, with the buckets of the metric `fairlead_cluster_commit_seconds`.
    pub buckets: Vec<u64>,
}

/// The hash of the cluster metadata after applying the log up to `index`.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct MetadataHash {
    pub index: u64,
    pub hash: String,
}

/// A node, as seen by the node that serves the request.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[schemars(transform = crate::hide_defaults)]
pub struct ClusterNode {
    pub name: String,
    /// Null until the node is a member.
    #[serde(deserialize_with = "Option::deserialize")]
    pub id: Option<String>,
    #[serde(skip_deserializing)]
    pub address: String,
    pub state: NodeState,
    pub voter: bool,
    /// The incarnation number.
    pub run: Option<u32>,
    #[serde(skip_deserializing)]
    pub applied: u64,
    pub format: Option<u32>,
    #[serde(skip_deserializing)]
    pub linked: bool,
    #[serde(skip_deserializing)]
    pub sent_bytes: u64,
    #[serde(skip_deserializing)]
    pub received_bytes: u64,
    /// Why the node was last rejected or unreachable.
    pub problem: Option<String>,
    /// The kind of that problem.
    pub problem_code: Option<ProblemCode>,
    pub zone: Option<String>,
    /// The node's `cluster.leads`.
    #[serde(skip_deserializing)]
    pub leads: bool,
    pub duty: Duty,
    /// The number of groups that have a replica on the node.
    pub replicas: usize,
    /// The number of groups that the node leads.
    pub leaderships: usize,
    /// The number of durable queues that only this node has.
    pub local_durable_queues: usize,
    /// Whether the cluster and all groups keep their majorities without the node.
    #[serde(skip_deserializing)]
    pub can_stop: bool,
    /// Why `can_stop` is false.
    #[serde(deserialize_with = "Option::deserialize")]
    pub stop_blocker: Option<String>,
    /// `users` or `policies`, if the node's configuration has other ones than that of the answering node.
    #[serde(skip_deserializing)]
    pub configuration_differs: Vec<&'static str>,
}

impl ClusterNode {
    pub fn is_up(&self) -> bool {
        self.state == NodeState::Up
    }

    /// Whether the node's process responds, even if it cannot join.
    pub fn responds(&self) -> bool {
        self.is_up() || self.state == NodeState::Joining
    }

    pub fn is_leaving(&self) -> bool {
        self.duty == Duty::Leaving
    }

    /// Whether the node runs on another volume than the one with which it joined.
    pub fn has_lost_volume(&self) -> bool {
        matches!(self.state, NodeState::Silent | NodeState::Down)
            && self.problem_code == Some(ProblemCode::DiskLost)
    }

    /// Whether the node has no data that the cluster needs, and gets none.
    pub fn is_evacuated(&self) -> bool {
        self.is_leaving() && self.replicas == 0 && self.local_durable_queues == 0
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum NodeState {
    Up,
    Joining,
    Silent,
    Down,
    #[default]
    #[serde(other)]
    #[schemars(skip)]
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum ProblemCode {
    Unreachable,
    NotRunning,
    OneWay,
    NotJoined,
    DiskLost,
    OwnDiskLost,
    OldCopy,
    /// It has committed data that the rest of the cluster lacks.
    NewerData,
    DifferentSecret,
    DuplicateName,
    Rejected,
    /// It is the node that was asked, and its disk has no space for the Raft log.
    DiskFull,
    #[serde(other)]
    #[schemars(skip)]
    Unknown,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum Duty {
    Serving,
    Drained,
    Leaving,
    #[default]
    #[serde(other)]
    #[schemars(skip)]
    Unknown,
}

/// A Raft group of replicated queues, as seen by the node that serves the request.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[schemars(transform = crate::hide_defaults)]
pub struct Group {
    #[serde(default)]
    pub id: u8,
    /// Null if there is no leader, or if this node cannot reach it.
    pub leader: Option<Arc<str>>,
    /// The node that should lead.
    #[serde(default)]
    pub preferred: Arc<str>,
    /// The number of queues.
    #[serde(skip_deserializing)]
    pub queues: usize,
    /// The Raft term. Null if this node has no replica.
    pub term: Option<u64>,
    /// The index of the last entry that this node has applied. Null if this node has no replica.
    pub applied: Option<u64>,
    pub replicas: Vec<Replica>,
}

impl Group {
    /// Whether more than half of the voting replicas count.
    pub fn has_majority(&self, counts: impl Fn(&Replica) -> bool) -> bool {
        is_majority(self.replicas.iter().filter(|replica| replica.voter).map(counts))
    }
}

fn is_majority(votes: impl Iterator<Item = bool>) -> bool {
    votes.map(|counts| if counts { 1 } else { -1 }).sum::<i32>() > 0
}

/// One copy of a group.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[schemars(transform = crate::hide_defaults)]
pub struct Replica {
    pub node: Arc<str>,
    /// Whether this node can reach the replica.
    pub online: bool,
    /// False until a new replica has caught up.
    pub voter: bool,
    /// Whether the replica cannot read some of its messages.
    #[serde(skip_deserializing)]
    pub damaged: bool,
    /// Whether the replica is online, undamaged and caught up.
    #[serde(default)]
    pub current: bool,
    /// The bytes of the leader's retained log that the replica lacks. Null without a leader.
    pub behind_bytes: Option<u64>,
    /// Whether the replica lacks more than the leader's log retains.
    #[serde(skip_deserializing)]
    pub needs_snapshot: bool,
}

/// A durable local queue on its way into a group.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(transform = crate::hide_defaults)]
pub struct QueueMove {
    pub vhost: Arc<str>,
    pub name: Arc<str>,
    /// The queue's owner node.
    #[serde(skip_deserializing)]
    pub node: Arc<str>,
    #[serde(skip_deserializing)]
    pub phase: MovePhase,
    /// The number of messages that were copied.
    #[serde(default)]
    pub copied: u64,
    /// Why the last attempt has failed.
    pub problem: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum MovePhase {
    #[default]
    Waiting,
    Copying,
    Closing,
}
