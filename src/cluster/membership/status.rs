//! The cluster as one node sees it, for operators and metrics.

use crate::problem::{Problem, ProblemCode};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use serde::{Deserialize, Serialize};

use crate::log::roster::{MAX_RUN, Member};
use crate::state::{Peer, Shared, State};
use crate::{NodeId, lease, newer_data};

/// The cluster as one node sees it. Identities are 16 hexadecimal digits.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    /// The name of this node.
    pub name: String,
    /// The identity of this node.
    pub id: String,
    /// The identity of the cluster, once this node belongs to one.
    pub cluster: Option<String>,
    /// How far this node has come.
    pub phase: Phase,
    /// What this node waits for, while it has no run.
    pub waiting_for: Option<String>,
    /// The run of this node.
    pub run: Option<u32>,
    /// The name of the leader.
    pub leader: Option<String>,
    /// The term of the vote on this node's disk.
    pub term: u64,
    /// The identity of the node that has this vote.
    pub vote: Option<String>,
    /// The term in which this node leads, if it does.
    pub leads_in_term: Option<u64>,
    /// The last index that is known to be committed. After a crash it may be lower at first.
    pub committed: u64,
    /// The last applied index.
    pub applied: u64,
    /// Every node that may route has applied up to this index.
    pub known_everywhere: u64,
    /// The number of entries that the log holds.
    pub log_entries: u64,
    /// The newest cluster format that this node supports.
    pub format: u32,
    /// The format that the cluster uses.
    pub cluster_format: u32,
    /// The members that have not offered this node's newest format, while the cluster uses an older one.
    pub format_waits_for: Vec<String>,
    /// The members that this node's configured peers lack. A difference that may be temporary is left out.
    pub missing_peers: Vec<String>,
    /// Whether others may have agreed on changes that this node does not know.
    pub cut_off: bool,
    /// The members that this node does not hear, although another node does.
    pub cut_links: Vec<String>,
    /// Whether this node sees a majority of the voters.
    pub has_majority: bool,
    /// Changes of this node that are not applied yet.
    pub pending_changes: u64,
    /// Connections that were refused, or closed for what they sent.
    pub refused_connections: u64,
    /// How long this node's changes took until they were applied here.
    pub commit_times: CommitTimes,
    /// The members by name, this node included. Until it is one, also its configured peers.
    pub nodes: Vec<NodeStatus>,
}

impl Status {
    /// The `cluster.peers` that lists all members: their addresses by name.
    #[must_use]
    pub fn member_addresses(&self) -> BTreeMap<String, String> {
        let members = self.nodes.iter().filter(|node| node.id.is_some());
        members.map(|node| (node.name.clone(), node.address.clone())).collect()
    }
}

/// How far a node has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// It belongs to no cluster yet.
    #[default]
    Founding,
    /// It belongs to a cluster, and waits for its run to begin.
    Joining,
    /// Its run has begun.
    Running,
    /// It was stopped.
    Stopped,
}

/// One node, as another one sees it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeStatus {
    /// Its name.
    pub name: String,
    /// Its identity, if it is a member.
    pub id: Option<String>,
    /// Where it is dialled.
    pub address: String,
    /// Whether it is there.
    pub state: NodeState,
    /// Whether it votes.
    pub voter: bool,
    /// Its run.
    pub run: Option<u32>,
    /// The index that it last said it had applied.
    pub applied: u64,
    /// The format that is spoken with it.
    pub format: Option<u32>,
    /// Whether the link to it has a connection.
    pub linked: bool,
    /// Bytes of frames that this process has sent to it over links.
    pub sent_bytes: u64,
    /// Bytes of frames that this process has received from it over links.
    pub received_bytes: u64,
    /// Why it was last refused or not reached.
    pub problem: Option<String>,
    /// The kind of that problem.
    pub problem_code: Option<ProblemCode>,
}

/// Whether a node is there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeState {
    /// It answers, and has a run.
    Up,
    /// It answers, and has no run yet.
    Joining,
    /// It does not answer, and its run has not ended.
    Silent,
    /// It does not answer, and has no run.
    #[default]
    Down,
}

/// A histogram of times.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct CommitTimes {
    /// The number of changes.
    pub count: u64,
    /// Their time in all.
    pub seconds: f64,
    /// For each of [`CommitTimes::BOUNDS`], how many took at most so long.
    pub buckets: [u64; 9],
}

impl CommitTimes {
    /// The upper bounds of the buckets, in seconds.
    pub const BOUNDS: [f64; 9] = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.1, 0.5, 2.5, 10.0];

    pub(crate) fn add(&mut self, seconds: f64) {
        self.count += 1;
        self.seconds += seconds;
        for (bucket, bound) in self.buckets.iter_mut().zip(Self::BOUNDS) {
            *bucket += u64::from(seconds <= bound);
        }
    }
}

fn hex(id: u64) -> String {
    format!("{id:016x}")
}

pub(crate) fn of(shared: &Shared) -> Status {
    let (vote, stopped) = (shared.store.vote(), shared.scope.is_stopped());
    let state = &*shared.lock();
    let leader = state.leader().and_then(|leader| state.roster.members.get(&leader));
    Status {
        name: shared.options.name.clone(),
        id: hex(shared.id.0),
        cluster: state.charter.as_ref().map(|charter| hex(charter.cluster)),
        phase: match (&state.charter, state.run) {
            _ if stopped => Phase::Stopped,
            (None, _) => Phase::Founding,
            (Some(_), None) => Phase::Joining,
            (Some(_), Some(_)) => Phase::Running,
        },
        waiting_for: waiting_for(shared, state),
        run: state.run.map(|run| run.0),
        leader: leader.map(|member| member.contact.name.clone()),
        term: vote.map_or(0, |(term, _)| term),
        vote: vote.map(|(_, node)| hex(node)),
        leads_in_term: state.leads().then_some(state.view.term),
        committed: shared.store.committed().max(state.applied),
        applied: state.applied,
        known_everywhere: state.known,
        log_entries: shared.store.entries(),
        format: *shared.options.formats.end(),
        cluster_format: state.roster.format(),
        format_waits_for: crate::format::waits_for(shared, state),
        missing_peers: state.missing_peers.reported.clone(),
        cut_off: state.run.is_some() && lease::end(state) <= lease::micros(state.now),
        cut_links: crate::reach::cut_links(state),
        has_majority: state.has_majority(),
        pending_changes: state.proposals.len() as u64,
        refused_connections: state.refused_connections,
        commit_times: state.commit_times.clone(),
        nodes: nodes(shared, state),
    }
}

fn nodes(shared: &Shared, state: &State) -> Vec<NodeStatus> {
    let mut nodes = BTreeMap::new();
    // Once there is a cluster, only its members count: a forgotten node may stay in the configuration.
    let is_member = state.roster.members.contains_key(&state.id);
    let configured = shared.configured_peers();
    for (name, address) in configured.iter().filter(|_| !is_member) {
        let candidate = state.founding.peers.get(name);
        let answers = *name == shared.options.name || candidate.is_some_and(|peer| peer.found.is_some());
        let problem = candidate.and_then(|peer| peer.problem.clone());
        let status = NodeStatus {
            name: name.clone(),
            address: address.clone(),
            state: if answers { NodeState::Joining } else { NodeState::Down },
            problem_code: problem.as_ref().map(|problem| problem.code),
            problem: problem.map(|problem| problem.text),
            ..NodeStatus::default()
        };
        nodes.insert(name, status);
    }
    for (node, member) in &state.roster.members {
        nodes.insert(&member.contact.name, of_member(shared, state, *node, member));
    }
    nodes.into_values().collect()
}

fn of_member(shared: &Shared, state: &State, node: NodeId, member: &Member) -> NodeStatus {
    let peer = state.peers.get(&node);
    let running =
        if node == state.id { state.run.is_some() } else { member.running && !state.is_gone(node, member) };
    // A node sends its heartbeats only on the connection that it has dialled.
    let is_one_way = state.connection(node).is_some() && peer.is_some_and(|peer| peer.process.calls == 0);
    let one_way = || (is_one_way && !state.hears(node)).then(|| Problem::one_way(&shared.contact().address));
    let disk_full = || (node == state.id && shared.store.is_disk_full()).then(Problem::disk_full);
    let of_peer = peer.and_then(|Peer { problem, process, .. }| {
        let lost_packets = process.stalls_after_handshake.then(Problem::lost_packets);
        let is_deaf = state.reaches(node) && !state.sees(node);
        let of_dial = process.dial_problem.as_ref().map(|(_, problem)| problem.clone());
        problem.clone().or(lost_packets).or(of_dial).or_else(|| is_deaf.then(Problem::deaf))
    });
    let has_lost_disk = of_peer.as_ref().is_some_and(|it| it.code == ProblemCode::DiskLost);
    let newer_data = (newer_data::has(state, node) && !has_lost_disk).then(Problem::newer_data);
    let problem = newer_data.or(of_peer).or_else(one_way).or_else(disk_full);
    NodeStatus {
        name: member.contact.name.clone(),
        id: Some(hex(node.0)),
        address: shared.route(&member.contact).address,
        state: match (state.sees(node), running) {
            (true, true) => NodeState::Up,
            (true, false) => NodeState::Joining,
            (false, true) => NodeState::Silent,
            (false, false) => NodeState::Down,
        },
        // During a change of the voters, the node does not make up for the loss of another one yet.
        voter: state.view.members.is_voter(node.0)
            && state.view.members.voters.iter().all(|set| set.contains(&node.0)),
        run: running.then_some(member.run.0),
        applied: peer.map_or(state.applied, |peer| peer.process.heartbeat.applied),
        format: peer.map_or(Some(*shared.options.formats.end()), |peer| peer.process.format),
        linked: state.links.get(&member.run).is_some_and(|link| link.connected.load(Ordering::Acquire)),
        sent_bytes: peer.map_or(0, |peer| peer.traffic.sent.load(Ordering::Relaxed)),
        received_bytes: peer.map_or(0, |peer| peer.traffic.received.load(Ordering::Relaxed)),
        problem_code: problem.as_ref().map(|problem| problem.code),
        problem: problem.map(|problem| problem.text),
    }
}

/// What keeps this node from having a run.
pub(crate) fn waiting_for(shared: &Shared, state: &State) -> Option<String> {
    if state.run.is_some() || state.stopping != crate::state::Stopping::No {
        return None;
    }
    let describe = |node: NodeStatus| {
        let silent = matches!(node.state, NodeState::Silent | NodeState::Down);
        let problem = node.problem.or_else(|| silent.then(|| "it does not respond".into()))?;
        Some(format!("{} at {} ({problem})", node.name, node.address))
    };
    let missing: Vec<String> = nodes(shared, state).into_iter().filter_map(describe).collect();
    Some(match &state.charter {
        _ if state.roster.last_run == MAX_RUN => {
            format!("an incarnation number, but the cluster has used all {}", MAX_RUN.0)
        }
        None => match crate::net::other_cluster::bootstrap_obstacle(state) {
            Some(obstacle) if !state.founding.knows_member() => format!("an existing cluster ({obstacle})"),
            _ if missing.is_empty() => {
                "the cluster to be bootstrapped by the node whose name sorts first".into()
            }
            _ => missing.join(", "),
        },
        Some(_) if missing.is_empty() => "the cluster to commit this node's new incarnation".into(),
        Some(_) => missing.join(", "),
    })
}
