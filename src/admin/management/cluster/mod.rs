//! `/api/cluster`: the cluster status as this node sees it, and the commands that change the members.
//!
//! - `clients`: lists and closes the clients of all nodes.
//! - `duties`: drains nodes and moves their replicas.
//! - `forget`: removes a node.
//! - `metrics`: the cluster status as Prometheus metrics.
//! - `moves`: moves local queues into groups.

use fairlead_engine::cluster::GroupReport;
pub(crate) mod backup;
pub(crate) mod clients;
pub(crate) mod duties;
mod forget;
mod metrics;
pub(crate) mod moves;

pub(crate) use forget::{forget, forget_and_redeclare};

use crate::AppState;
use crate::access::By;
use crate::answers::{Answer, Fault};
use crate::api::fields::{Body, Fields, FromFields};
use crate::model::{self, Empty};
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use fairlead_cluster::{ClockReport, Error, Node, NodeState, NodeStatus, Status};
use fairlead_engine::cluster::{NodeHandle, Replicate};
use fairlead_engine::report::NotReady;
use fairlead_engine::{Broker, NodeAlarm};
use fairlead_kernel::refusal::Unavailable;
use schemars::JsonSchema;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tracing::warn;

/// The broker's part in a cluster.
pub struct Cluster {
    node: Node,
    broker: Arc<Broker>,
    engine: NodeHandle,
    started: AtomicBool,
    lists_all_nodes: bool,
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cluster").finish_non_exhaustive()
    }
}

impl Cluster {
    /// A node that is not ready until [`Cluster::finish_start`]. With `lists_all_nodes`, its lists of clients include
    /// those of the other nodes.
    #[must_use]
    pub fn new(node: Node, broker: Arc<Broker>, engine: NodeHandle, lists_all_nodes: bool) -> Cluster {
        Cluster { node, broker, engine, lists_all_nodes, started: AtomicBool::new(false) }
    }

    /// Records that the node has joined, and has imported its definitions.
    pub fn finish_start(&self) {
        self.started.store(true, Ordering::Release);
    }

    /// What keeps this node from serving all clients.
    pub(crate) fn not_ready(&self) -> Vec<NotReady> {
        let status = self.node.status();
        let mut reasons = Vec::new();
        let mut add = |keep_away, reason, detail: &str| {
            reasons.push(NotReady { keep_away, reason, detail: detail.to_owned() })
        };
        // Anybody may read this, so names and addresses are left to `/api/cluster`.
        if !self.broker.has_joined() {
            add(true, "not_joined", "this node has not joined its cluster");
        } else if !self.started.load(Ordering::Acquire) {
            add(true, "not_joined", "this node has not imported its definitions");
        } else if self.engine.is_drained() {
            add(true, "drained", "an operator has drained this node");
        } else if status.cut_off {
            add(true, "cut_off", "this node is partitioned from its cluster and has blocked publishers");
        } else if !status.has_majority {
            add(
                false,
                "no_majority",
                "nothing can be declared or deleted until a majority of the nodes is available",
            );
        }
        if let Some(other) = self.node.other_cluster() {
            add(
                other.has_member_here,
                "other_cluster",
                "another cluster expects one of its nodes at this node's address",
            );
        }
        if !status.cut_links.is_empty() {
            match fairlead_cluster::unreachable_leaders(
                &status,
                self.engine.groups().iter().filter_map(GroupReport::needed_nodes),
            ) {
                Some(leaders) => {
                    add(true, "leader_unreachable", &format!("a cut link separates this node from {leaders}"))
                }
                None => add(false, "link_cut", "this node cannot reach a node that others reach"),
            }
        }
        if self.broker.node_alarms().iter().any(|it| *it.node != *status.name && (it.memory || it.disk)) {
            add(
                false,
                "peer_alarm",
                "another node has an alarm, which blocks publishers to its queues and replicas",
            );
        }
        for alarm in self.broker.node_alarms().iter().filter(|it| it.is_stalled) {
            add(false, "peer_disk_stalled", &format!("the disk of node {} does not respond", alarm.node));
        }
        if status
            .nodes
            .iter()
            .any(|node| node.name != status.name && is_member(node) && node.state != NodeState::Up)
        {
            add(
                false,
                "node_away",
                "another node is unavailable, so the queues that depend on it cannot be used",
            );
        }
        reasons
    }

    /// Why this node should not stop now, if there is a reason.
    pub(crate) fn stop_blocker(&self) -> Option<String> {
        let status = self.node.status();
        stop_blocker(&status, &self.engine.groups(), &self.cuts_between_others(), &status.name)
    }

    pub(crate) fn status(&self) -> Status {
        self.node.status()
    }

    pub(crate) fn cuts_between_others(&self) -> Vec<(String, String)> {
        self.node.cuts_between_others()
    }

    pub(crate) fn clocks(&self) -> ClockReport {
        self.node.clocks()
    }

    pub(crate) fn replicate(&self) -> Replicate {
        self.engine.replicate()
    }

    /// The cluster's identity, once it is founded.
    pub(crate) fn identity(&self) -> Option<String> {
        self.node.status().cluster
    }
}

/// Why the cluster or a group would lose its majority if a node stopped.
fn stop_blocker(
    status: &Status,
    groups: &[GroupReport],
    cuts: &[(String, String)],
    name: &str,
) -> Option<String> {
    if cuts.iter().any(|(left, right)| left != name && right != name) {
        return Some("two other nodes cannot reach each other, so they may need this node".to_owned());
    }
    let voters = || status.nodes.iter().filter(|node| node.voter);
    let others = voters().filter(|node| node.name != name && node.state == NodeState::Up);
    if voters().count() > 1 && 2 * others.count() <= voters().count() {
        return Some("the cluster would lose its majority if this node stopped".to_owned());
    }
    let groups: Vec<u8> = groups.iter().filter(|group| group.needs(name)).map(|group| group.id).collect();
    (!groups.is_empty()).then(|| format!("the groups {groups:?} of replicated queues would lose their majority if this node stopped: their other replicas are unavailable or behind"))
}

/// A node's name as the API has it.
pub(crate) fn full_name(name: &str) -> String {
    format!("fairlead@{name}")
}

/// The other members by their full names, and whether each is up. Their figures are known only to themselves.
pub(crate) fn other_nodes(state: &AppState) -> BTreeMap<String, bool> {
    let Some(cluster) = &state.options.cluster else { return BTreeMap::new() };
    let status = cluster.node.status();
    let others = status.nodes.iter().filter(|node| node.name != status.name && is_member(node));
    others.map(|node| (full_name(&node.name), node.state == NodeState::Up)).collect()
}

/// The name of a node of another cluster that keeps connecting to this node.
pub(crate) fn foreign_caller(state: &AppState) -> Option<String> {
    Some(state.options.cluster.as_ref()?.node.other_cluster()?.node)
}

/// The resource alarm of the other node with this full name, if it has one.
pub(crate) fn alarm_of(state: &AppState, name: &str) -> Option<NodeAlarm> {
    state
        .options
        .cluster
        .as_ref()?
        .broker
        .node_alarms()
        .into_iter()
        .find(|alarm| full_name(&alarm.node) == name)
}

/// The groups of replicated queues. A single broker has none.
pub(crate) fn groups(state: &AppState) -> Vec<GroupReport> {
    state.options.cluster.as_ref().map(|cluster| cluster.engine.groups()).unwrap_or_default()
}

/// Refuses if one of these queues is local to a node that is unavailable. A replicated queue waits for a leader instead.
pub(crate) fn check_homes(state: &AppState, vhost: &str, queues: &[String]) -> Result<(), Fault> {
    let others = other_nodes(state);
    let mut homes = queues
        .iter()
        .filter_map(|name| state.source.queue(vhost, name).filter(|it| it.group.is_none())?.node);
    let away = homes.find(|home| others.get(&full_name(home)) != Some(&true));
    away.map_or(Ok(()), |home| Err(Fault::Refused(Unavailable::Node(home.to_string()).into())))
}

/// Asks the other nodes, if there are any, for the present figures of their queues.
pub(crate) async fn refresh_figures(state: &AppState) {
    if let Some(cluster) = &state.options.cluster {
        cluster.broker.figures_caught_up().await;
    }
}

/// Until a node belongs to a cluster, it lists the peers of its configuration.
pub(crate) fn is_member(node: &NodeStatus) -> bool {
    node.id.is_some()
}

fn of(state: &AppState) -> Result<&Cluster, Fault> {
    state.options.cluster.as_deref().ok_or(Fault::NoCluster)
}

/// The HTTP status for an error, and its word.
pub(crate) fn code(error: &Error) -> (StatusCode, &'static str) {
    match error {
        Error::UnknownNode(_) => (StatusCode::NOT_FOUND, "Object Not Found"),
        Error::Options(_) | Error::Refused(_) => (StatusCode::CONFLICT, "conflict"),
        Error::Storage(_) | Error::TimedOut(_) => (StatusCode::SERVICE_UNAVAILABLE, "not_agreed"),
    }
}

/// Shows the cluster.
pub(crate) async fn status(State(state): State<AppState>) -> Answer<Json<fairlead_api::cluster::Cluster>> {
    let cluster = of(&state)?;
    let mut status = cluster.node.status();
    // The hash takes the longer the more is declared.
    let (engine, groups) = (cluster.engine.clone(), cluster.engine.groups());
    let is_stalled = crate::health::not_ready(&state).iter().any(|it| it.reason == "disk_stalled");
    for node in &mut status.nodes {
        let is_own = node.name == status.name;
        if (is_own && is_stalled) || alarm_of(&state, &full_name(&node.name)).is_some_and(|it| it.is_stalled)
        {
            node.problem.get_or_insert_with(|| "its disk does not respond".to_owned());
        }
    }
    let (own, cuts) = (status.name.clone(), cluster.cuts_between_others());
    let read = move || {
        // A move that ends in between is still counted, so the queues never seem to be done too early.
        let moves = engine.moves(moves::LISTED_MOVES);
        (Some(engine.map_hash()), engine.members(), moves, state.source.local_durable_queues(&own))
    };
    let (map, members, moves, local) = tokio::task::spawn_blocking(read).await.map_err(|_| Fault::Ending)?;
    let describe = |node: &NodeStatus| {
        let member = members.iter().find(|member| *member.name == *node.name);
        let local = local.get(&*node.name).copied().unwrap_or(0);
        model::cluster::node(
            node.clone(),
            member,
            &groups,
            local,
            stop_blocker(&status, &groups, &cuts, &node.name),
        )
    };
    let nodes = status.nodes.iter().map(describe).collect();
    Ok(Json(model::cluster::cluster(status, nodes, map, groups, local.values().sum(), moves)))
}

/// The peers to bootstrap the cluster without.
#[derive(JsonSchema)]
pub(crate) struct Found {
    without: Vec<String>,
}

impl FromFields for Found {
    fn read(fields: &Fields) -> Result<Self, Fault> {
        let missing = || {
            Fault::Body("the field 'without' is missing or empty, expected a list of node names".to_owned())
        };
        Ok(Found { without: fields.words("without")?.filter(|names| !names.is_empty()).ok_or_else(missing)? })
    }
}

/// Founds the cluster without peers that were never started.
pub(crate) async fn found(
    State(state): State<AppState>,
    By(by): By,
    body: Body<Found>,
) -> Answer<Json<Empty>> {
    let Found { without } = body.parse()?;
    of(&state)?.node.found_without(&without)?;
    warn!(target: "audit", audit = "change", peer = %by.peer, user = &*by.user, ?without, "cluster bootstrap requested without some peers");
    Ok(Json(Empty {}))
}
