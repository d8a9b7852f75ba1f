//! The cluster status.
//!
//! The conversions destructure the types of `fairlead_cluster` completely, so the compiler reports a field that is added
//! there. The CLI parses this JSON back into those types.

use fairlead_cluster::{self as source, NodeStatus, Status};
use fairlead_engine::cluster::{self as engine, GroupReport, MemberReport, MoveReport, ReplicaReport};
use schemars::JsonSchema;
use serde::Serialize;
use std::sync::Arc;

/// The cluster as one node sees it. Ids have 16 hexadecimal digits, and indexes refer to the Raft log.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Cluster {
    /// The name of this node.
    name: String,
    /// The id of this node.
    id: String,
    /// The id of the cluster, once this node is a member.
    cluster: Option<String>,
    phase: Phase,
    /// What prevents this node from joining.
    waiting_for: Option<String>,
    /// The incarnation number of this node.
    run: Option<u32>,
    /// The name of the leader.
    leader: Option<String>,
    term: u64,
    /// The id of the node that this node voted for in `term`.
    vote: Option<String>,
    /// The term in which this node is the leader, if it is.
    leads_in_term: Option<u64>,
    committed: u64,
    applied: u64,
    /// The index up to which every node that may route messages has applied the log.
    known_everywhere: u64,
    log_entries: u64,
    /// The newest cluster format that this node supports.
    format: u32,
    /// The format that the cluster uses.
    cluster_format: u32,
    /// The members that do not support `format` yet.
    format_waits_for: Vec<String>,
    /// Whether this node is partitioned from the cluster.
    cut_off: bool,
    /// The members that this node does not hear, although another node does.
    cut_links: Vec<String>,
    has_majority: bool,
    pending_changes: u64,
    refused_connections: u64,
    commit_times: CommitTimes,
    nodes: Vec<ClusterNode>,
    /// The Raft groups of replicated queues.
    groups: Vec<Group>,
    /// The number of durable queues that are not replicated. Exclusive queues are not counted.
    local_durable_queues: usize,
    /// The number of those queues that are moving into groups, or are waiting to.
    moving_queues: usize,
    /// At most 100 of them. Those that are being copied come first.
    moves: Vec<QueueMove>,
    map: Option<MetadataHash>,
}

/// A durable local queue on its way into a group.
#[derive(Serialize, JsonSchema)]
pub(crate) struct QueueMove {
    vhost: Arc<str>,
    name: Arc<str>,
    /// The queue's owner node.
    node: Arc<str>,
    phase: MovePhase,
    /// The number of messages that were copied.
    copied: u64,
    /// Why the last attempt has failed.
    problem: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub(crate) enum MovePhase {
    Waiting,
    Copying,
    Closing,
}

impl QueueMove {
    fn new(MoveReport { vhost, name, node, phase, copied, problem }: MoveReport) -> QueueMove {
        let phase = match phase {
            engine::MovePhase::Waiting => MovePhase::Waiting,
            engine::MovePhase::Copying => MovePhase::Copying,
            engine::MovePhase::Closing => MovePhase::Closing,
        };
        QueueMove { vhost, name, node, phase, copied, problem }
    }
}

/// The result of a request to replicate queues.
#[derive(Serialize, JsonSchema)]
pub(crate) struct RequestedMoves {
    /// How many of the selected queues were not replicated yet.
    pub(crate) queues: usize,
}

/// A Raft group of replicated queues, as seen by the node that serves the request.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Group {
    id: u8,
    /// Null if there is no leader, or if this node cannot reach it.
    leader: Option<Arc<str>>,
    /// The node that should lead.
    preferred: Arc<str>,
    /// The number of queues.
    queues: usize,
    /// The Raft term. Null if this node has no replica.
    term: Option<u64>,
    /// The index of the last entry that this node has applied. Null if this node has no replica.
    applied: Option<u64>,
    replicas: Vec<Replica>,
}

/// One copy of a group.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Replica {
    node: Arc<str>,
    /// Whether this node can reach the replica.
    online: bool,
    /// False until a new replica has caught up.
    voter: bool,
    /// Whether the replica cannot read some of its messages.
    damaged: bool,
    /// Whether the replica is online, undamaged and caught up.
    current: bool,
    /// The bytes of the leader's retained log that the replica lacks. Null without a leader.
    behind_bytes: Option<u64>,
    /// Whether the replica lacks more than the leader's log retains.
    needs_snapshot: bool,
}

impl Group {
    fn new(report: GroupReport) -> Group {
        let GroupReport { id, leader, leads: _, preferred, queues, replicas, position } = report;
        let (term, applied) = position.unzip();
        let replicas = replicas.into_iter().map(Replica::new).collect();
        Group { id, leader, preferred, queues, term, applied, replicas }
    }
}

impl Replica {
    fn new(report: ReplicaReport) -> Replica {
        let current = report.is_current();
        let ReplicaReport { node, online, voter, damaged, lag } = report;
        let (behind_bytes, needs_snapshot) =
            (lag.map(|lag| lag.bytes), lag.is_some_and(|lag| lag.needs_snapshot));
        Replica { node, online, voter, damaged, current, behind_bytes, needs_snapshot }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub(crate) enum Phase {
    Founding,
    Joining,
    Running,
    Stopped,
}

/// A histogram of the time that this node's metadata changes took to be applied.
#[derive(Serialize, JsonSchema)]
pub(crate) struct CommitTimes {
    count: u64,
    /// The sum of all times.
    seconds: f64,
    /// Cumulative counts, with the buckets of the metric `fairlead_cluster_commit_seconds`.
    buckets: Vec<u64>,
}

/// The hash of the cluster metadata after applying the log up to `index`.
#[derive(Serialize, JsonSchema)]
pub(crate) struct MetadataHash {
    index: u64,
    hash: String,
}

/// A node, as seen by the node that serves the request.
#[derive(Serialize, JsonSchema)]
pub(crate) struct ClusterNode {
    name: String,
    /// Null until the node is a member.
    id: Option<String>,
    address: String,
    state: NodeState,
    voter: bool,
    /// The incarnation number.
    run: Option<u32>,
    applied: u64,
    format: Option<u32>,
    linked: bool,
    sent_bytes: u64,
    received_bytes: u64,
    /// Why the node was last rejected or unreachable.
    problem: Option<String>,
    /// The kind of that problem.
    problem_code: Option<ProblemCode>,
    #[serde(flatten)]
    share: NodeShare,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub(crate) enum ProblemCode {
    Unreachable,
    NotRunning,
    OneWay,
    NotJoined,
    DiskLost,
    OwnDiskLost,
    OldCopy,
    DifferentSecret,
    DuplicateName,
    Rejected,
    /// It is the node that was asked, and its disk has no space for the Raft log.
    DiskFull,
}

impl From<source::ProblemCode> for ProblemCode {
    fn from(code: source::ProblemCode) -> ProblemCode {
        match code {
            source::ProblemCode::Unreachable => ProblemCode::Unreachable,
            source::ProblemCode::NotRunning => ProblemCode::NotRunning,
            source::ProblemCode::OneWay => ProblemCode::OneWay,
            source::ProblemCode::NotJoined => ProblemCode::NotJoined,
            source::ProblemCode::DiskLost => ProblemCode::DiskLost,
            source::ProblemCode::OwnDiskLost => ProblemCode::OwnDiskLost,
            source::ProblemCode::OldCopy => ProblemCode::OldCopy,
            source::ProblemCode::DifferentSecret => ProblemCode::DifferentSecret,
            source::ProblemCode::DuplicateName => ProblemCode::DuplicateName,
            source::ProblemCode::Rejected => ProblemCode::Rejected,
            source::ProblemCode::DiskFull => ProblemCode::DiskFull,
        }
    }
}

/// A node's part in the queues of the cluster.
#[derive(Serialize, JsonSchema)]
pub(crate) struct NodeShare {
    zone: Option<String>,
    /// The node's `cluster.leads`.
    leads: bool,
    duty: Duty,
    /// The number of groups that have a replica on the node.
    replicas: usize,
    /// The number of groups that the node leads.
    leaderships: usize,
    /// The number of durable queues that only this node has.
    local_durable_queues: usize,
    /// Whether the cluster and all groups keep their majorities without the node.
    can_stop: bool,
    /// Why `can_stop` is false.
    stop_blocker: Option<String>,
    /// `users` or `policies`, if the node's configuration has other ones than that of the answering node.
    configuration_differs: Vec<&'static str>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub(crate) enum Duty {
    Serving,
    Drained,
    Leaving,
}

impl NodeShare {
    pub(crate) fn new(
        name: &str,
        member: Option<&MemberReport>,
        groups: &[GroupReport],
        local_durable_queues: usize,
        stop_blocker: Option<String>,
    ) -> NodeShare {
        let (traits, duty) = member.map(|member| (member.traits.clone(), member.duty)).unwrap_or_default();
        NodeShare {
            zone: traits.zone,
            leads: !traits.avoids_leading,
            duty: match duty {
                engine::Duty::Serving => Duty::Serving,
                engine::Duty::Drained => Duty::Drained,
                engine::Duty::Leaving { .. } => Duty::Leaving,
            },
            replicas: groups.iter().flat_map(|group| &group.replicas).filter(|it| *it.node == *name).count(),
            leaderships: groups.iter().filter(|group| group.leader.as_deref() == Some(name)).count(),
            local_durable_queues,
            can_stop: stop_blocker.is_none(),
            stop_blocker,
            configuration_differs: member.map(|member| member.differences.clone()).unwrap_or_default(),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub(crate) enum NodeState {
    Up,
    Joining,
    Silent,
    Down,
}

impl Cluster {
    /// `shares` belong to the nodes of `status`. `map` is a log index and the hash of the metadata at that index.
    pub(crate) fn new(
        status: Status,
        shares: Vec<NodeShare>,
        map: Option<(u64, u64)>,
        groups: Vec<GroupReport>,
        local_durable_queues: usize,
        (moving_queues, moves): (usize, Vec<MoveReport>),
    ) -> Cluster {
        let Status {
            name,
            id,
            cluster,
            phase,
            waiting_for,
            run,
            leader,
            term,
            vote,
            leads_in_term,
            committed,
            applied,
            known_everywhere,
            log_entries,
            format,
            cluster_format,
            format_waits_for,
            cut_off,
            cut_links,
            has_majority,
            pending_changes,
            refused_connections,
            commit_times,
            nodes,
        } = status;
        let source::CommitTimes { count, seconds, buckets } = commit_times;
        let phase = match phase {
            source::Phase::Founding => Phase::Founding,
            source::Phase::Joining => Phase::Joining,
            source::Phase::Running => Phase::Running,
            source::Phase::Stopped => Phase::Stopped,
        };
        Cluster {
            name,
            id,
            cluster,
            phase,
            waiting_for,
            run,
            leader,
            term,
            vote,
            leads_in_term,
            committed,
            applied,
            known_everywhere,
            log_entries,
            format,
            cluster_format,
            format_waits_for,
            cut_off,
            cut_links,
            has_majority,
            pending_changes,
            refused_connections,
            commit_times: CommitTimes { count, seconds, buckets: buckets.into() },
            nodes: nodes.into_iter().zip(shares).map(ClusterNode::new).collect(),
            groups: groups.into_iter().map(Group::new).collect(),
            local_durable_queues,
            moving_queues,
            moves: moves.into_iter().map(QueueMove::new).collect(),
            map: map.map(|(index, hash)| MetadataHash { index, hash: format!("{hash:016x}") }),
        }
    }
}

impl ClusterNode {
    fn new((status, share): (NodeStatus, NodeShare)) -> ClusterNode {
        let NodeStatus {
            name,
            id,
            address,
            state,
            voter,
            run,
            applied,
            format,
            linked,
            sent_bytes,
            received_bytes,
            problem,
            problem_code,
        } = status;
        let state = match state {
            source::NodeState::Up => NodeState::Up,
            source::NodeState::Joining => NodeState::Joining,
            source::NodeState::Silent => NodeState::Silent,
            source::NodeState::Down => NodeState::Down,
        };
        ClusterNode {
            name,
            id,
            address,
            state,
            voter,
            run,
            applied,
            format,
            linked,
            sent_bytes,
            received_bytes,
            problem,
            problem_code: problem_code.map(ProblemCode::from),
            share,
        }
    }
}
