//! Builds the cluster status.
//!
//! The conversions destructure the types of `fairlead_cluster` completely, so the compiler reports a field that is added
//! there.

use fairlead_api::cluster::{
    Cluster, ClusterNode, CommitTimes, Duty, Group, MetadataHash, MovePhase, NodeState, Phase, ProblemCode,
    QueueMove, Replica,
};
use fairlead_cluster::{self as source, NodeStatus, Status};
use fairlead_engine::cluster::{self as engine, GroupReport, MemberReport, MoveReport, ReplicaReport};
use schemars::JsonSchema;
use serde::Serialize;

fn queue_move(MoveReport { vhost, name, node, phase, copied, problem }: MoveReport) -> QueueMove {
    let phase = match phase {
        engine::MovePhase::Waiting => MovePhase::Waiting,
        engine::MovePhase::Copying => MovePhase::Copying,
        engine::MovePhase::Closing => MovePhase::Closing,
    };
    QueueMove { vhost, name, node, phase, copied, problem }
}

/// The result of a request to replicate queues.
#[derive(Serialize, JsonSchema)]
pub(crate) struct RequestedMoves {
    /// How many of the selected queues were not replicated yet.
    pub(crate) queues: usize,
}

fn group(report: GroupReport) -> Group {
    let GroupReport { id, leader, leads: _, preferred, queues, replicas, position } = report;
    let (term, applied) = position.unzip();
    let replicas = replicas.into_iter().map(replica).collect();
    Group { id, leader, preferred, queues, term, applied, replicas }
}

fn replica(report: ReplicaReport) -> Replica {
    let current = report.is_current();
    let ReplicaReport { node, online, voter, damaged, lag } = report;
    let (behind_bytes, needs_snapshot) =
        (lag.map(|lag| lag.bytes), lag.is_some_and(|lag| lag.needs_snapshot));
    Replica { node, online, voter, damaged, current, behind_bytes, needs_snapshot }
}

fn code(code: source::ProblemCode) -> ProblemCode {
    match code {
        source::ProblemCode::Unreachable => ProblemCode::Unreachable,
        source::ProblemCode::NotRunning => ProblemCode::NotRunning,
        source::ProblemCode::OneWay => ProblemCode::OneWay,
        source::ProblemCode::NotJoined => ProblemCode::NotJoined,
        source::ProblemCode::DiskLost => ProblemCode::DiskLost,
        source::ProblemCode::OwnDiskLost => ProblemCode::OwnDiskLost,
        source::ProblemCode::OldCopy => ProblemCode::OldCopy,
        source::ProblemCode::NewerData => ProblemCode::NewerData,
        source::ProblemCode::DifferentSecret => ProblemCode::DifferentSecret,
        source::ProblemCode::DuplicateName => ProblemCode::DuplicateName,
        source::ProblemCode::Rejected => ProblemCode::Rejected,
        source::ProblemCode::DiskFull => ProblemCode::DiskFull,
    }
}

/// `nodes` replaces the nodes of `status`. `map` is a log index and the hash of the metadata at that index.
pub(crate) fn cluster(
    status: Status,
    nodes: Vec<ClusterNode>,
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
        missing_peers,
        cut_off,
        cut_links,
        has_majority,
        pending_changes,
        refused_connections,
        commit_times,
        nodes: _,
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
        missing_peers,
        cut_off,
        cut_links,
        has_majority,
        pending_changes,
        refused_connections,
        commit_times: CommitTimes { count, seconds, buckets: buckets.into() },
        nodes,
        groups: groups.into_iter().map(group).collect(),
        local_durable_queues,
        moving_queues,
        moves: moves.into_iter().map(queue_move).collect(),
        map: map.map(|(index, hash)| MetadataHash { index, hash: format!("{hash:016x}") }),
    }
}

pub(crate) fn node(
    status: NodeStatus,
    member: Option<&MemberReport>,
    groups: &[GroupReport],
    local_durable_queues: usize,
    stop_blocker: Option<String>,
) -> ClusterNode {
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
    let (traits, duty) = member.map(|member| (member.traits.clone(), member.duty)).unwrap_or_default();
    ClusterNode {
        replicas: groups.iter().flat_map(|group| &group.replicas).filter(|it| *it.node == *name).count(),
        leaderships: groups.iter().filter(|group| group.leader.as_deref() == Some(&name)).count(),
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
        problem_code: problem_code.map(code),
        zone: traits.zone,
        leads: !traits.avoids_leading,
        duty: match duty {
            engine::Duty::Serving => Duty::Serving,
            engine::Duty::Drained => Duty::Drained,
            engine::Duty::Leaving { .. } => Duty::Leaving,
        },
        local_durable_queues,
        can_stop: stop_blocker.is_none(),
        stop_blocker,
        configuration_differs: member.map(|member| member.differences.clone()).unwrap_or_default(),
    }
}
