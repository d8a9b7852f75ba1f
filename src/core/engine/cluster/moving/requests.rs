//! Requests to move queues into groups: those of operators, and those that a node makes for its own queues.

use crate::cluster::context::{Cluster, Node};
use crate::cluster::map::adoption::ADOPTED_RUN;
use crate::cluster::map::layout::REPLICAS;
use crate::cluster::map::moves::{MoveChange, RequestedMove, is_movable};
use crate::cluster::map::{Change, Map, Proposal};
use crate::cluster::settings::Replicate;
use crate::model::group_of;
use fairlead_cluster_api::RunId;
use fairlead_kernel::QueueId;
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::topology::QueueRecord;
use std::sync::Arc;

/// The most queues in one proposal.
const QUEUES_PER_PROPOSAL: usize = 1000;

/// Why queues cannot be moved.
#[derive(Debug, thiserror::Error)]
pub enum MoveError {
    /// No queue can be replicated.
    #[error(
        "the cluster has no groups of replicated queues; they need three nodes, and a `cluster.replicate` other than `none`"
    )]
    NoGroups,
    /// The virtual host does not exist.
    #[error("no virtual host {0:?}")]
    UnknownHost(String),
    /// A named queue does not exist.
    #[error("no queue {1:?} in virtual host {0:?}")]
    UnknownQueue(String, String),
    /// A named queue ends with its node or its connection.
    #[error("queue {0:?} is transient or exclusive, expected a durable queue")]
    NotDurable(String),
    /// The request may still take effect.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

/// A queue that is waiting for its move, or is moving.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MoveReport {
    /// The queue's virtual host.
    pub vhost: Arc<str>,
    /// The queue's name.
    pub name: Arc<str>,
    /// The queue's owner node.
    pub node: Arc<str>,
    /// How far the move is.
    pub phase: MovePhase,
    /// The number of messages that were copied, as of a few seconds ago.
    pub copied: u64,
    /// Why the last attempt has failed.
    pub problem: Option<String>,
}

/// How far the move of a queue is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MovePhase {
    /// The owner node has not begun, or is down.
    Waiting,
    /// The queue serves its clients while it is copied.
    Copying,
    /// The queue's clients wait for the rest of the copy.
    Closing,
}

type Requests = Vec<(QueueId, RequestedMove)>;

fn request_for(host: &Arc<str>, queue: &QueueRecord) -> (QueueId, RequestedMove) {
    (queue.id(), RequestedMove { host: Arc::clone(host), name: Arc::clone(queue.name()), problem: None })
}

pub(crate) fn check_moves_possible(map: &Map) -> Result<(), MoveError> {
    if map.head.layout.has_groups() { Ok(()) } else { Err(MoveError::NoGroups) }
}

fn movable_queues(map: &Map, selects: impl Fn(&str, &QueueRecord) -> bool) -> Requests {
    let queues = map.hosts.iter().flat_map(|(host, topology)| topology.queues().map(move |it| (host, it)));
    queues
        .filter(|(host, queue)| is_movable(queue) && selects(host, queue))
        .map(|(host, queue)| request_for(host, queue))
        .collect()
}

fn named_queues(map: &Map, host: &str, names: &[String]) -> Result<Requests, MoveError> {
    let mut requests = Vec::new();
    for name in names {
        let queue =
            map.queue(host, name).ok_or_else(|| MoveError::UnknownQueue(host.into(), name.clone()))?;
        if is_movable(queue) {
            requests.push(request_for(&host.into(), queue));
        } else if group_of(queue.id()).is_none() {
            return Err(MoveError::NotDurable(name.clone()));
        }
    }
    requests.sort_unstable_by_key(|(id, _)| *id);
    requests.dedup_by_key(|(id, _)| *id);
    Ok(requests)
}

/// See `NodeHandle::replicate_queues`.
pub(crate) async fn request_moves(
    node: &Node,
    host: Option<&str>,
    names: &[String],
) -> Result<usize, MoveError> {
    if !node.cluster.has_joined() {
        return Err(Unavailable::NotJoined.into());
    }
    let requests = {
        let map = node.cluster.map.lock();
        check_moves_possible(&map)?;
        match host {
            Some(host) if !map.hosts.contains_key(host) => {
                return Err(MoveError::UnknownHost(host.into()));
            }
            Some(host) if !names.is_empty() => named_queues(&map, host, names)?,
            _ => movable_queues(&map, |other, queue| {
                host.is_none_or(|host| host == other) && Replicate::Durable.applies_to(queue.settings())
            }),
        }
    };
    for some in requests.chunks(QUEUES_PER_PROPOSAL) {
        let proposal = || Proposal::of_fact(Change::Move(MoveChange::Request(some.to_vec())));
        node.agree(|| Ok::<_, MoveError>(((), Some(proposal())))).await?;
    }
    Ok(requests.len())
}

/// Requests the moves of this node's queues if it is leaving. With `with_adopted`, it also requests those of the
/// queues that it had as a single broker. Returns false if no such queue is left.
pub(crate) fn request_own_moves(cluster: &Cluster, with_adopted: bool) -> bool {
    let map = cluster.map.lock();
    let is_leaving = cluster.nodes().own.is_some_and(|own| map.head.layout.is_leaving(own));
    let with_adopted_now = with_adopted && map.living_nodes().count() >= REPLICAS;
    if !(is_leaving || with_adopted_now) || check_moves_possible(&map).is_err() {
        return with_adopted;
    }
    let is_adopted = |queue: &QueueRecord| {
        RunId::of_number(queue.id().0) == ADOPTED_RUN
            && cluster.settings.replicate.applies_to(queue.settings())
    };
    let mut requests =
        movable_queues(&map, |_, queue| cluster.is_local(queue.id()) && (is_leaving || is_adopted(queue)));
    requests.retain(|(id, _)| !map.head.moves.requested.contains_key(id));
    for some in requests.chunks(QUEUES_PER_PROPOSAL) {
        cluster.try_propose(Change::Move(MoveChange::Request(some.to_vec())));
    }
    with_adopted && !requests.is_empty()
}

/// The number of queues that have yet to move, and at most `most` of them. Those that are moving come first.
pub(crate) fn move_reports(cluster: &Cluster, most: usize) -> (usize, Vec<MoveReport>) {
    let head = &cluster.map.lock().head;
    let waiting = head.moves.requested.keys().filter(|id| !head.moves.active.contains_key(id));
    let reports = head.moves.active.keys().chain(waiting).take(most).filter_map(|id| {
        let (RequestedMove { host, name, problem }, active) =
            (head.moves.requested.get(id)?.clone(), head.moves.active.get(id));
        let node = head.runs.get(&RunId::of_number(id.0)).and_then(|node| head.names.get(node));
        let phase = match active {
            None => MovePhase::Waiting,
            Some(active) if active.is_closing => MovePhase::Closing,
            Some(_) => MovePhase::Copying,
        };
        let (node, copied) = (node.cloned().unwrap_or_default(), active.map_or(0, |active| active.copied));
        Some(MoveReport { vhost: host, name, node, phase, copied, problem })
    });
    (head.moves.requested.len(), reports.collect())
}
