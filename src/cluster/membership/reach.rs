//! Distinguishes a cut link from an absent node, by the reports in which every node lists the members that are silent.

use std::time::Duration;

use crate::state::State;
use crate::{Isolation, NodeId, NodeState, Status};

/// The silence after which a link counts as cut. The other nodes have noticed a crash by then, and the groups have had
/// the time to choose leaders that both ends of the link reach.
const CUT_AFTER: Duration = Duration::from_secs(6);

/// Whether `listener` receives the heartbeats of `node`. `None` before its first report.
fn receives(state: &State, listener: NodeId, node: NodeId) -> Option<bool> {
    if listener == state.id {
        return Some(state.reaches(node));
    }
    Some(!state.peers.get(&listener)?.process.unheard.as_ref()?.contains(&node))
}

pub fn isolation(state: &State, node: NodeId) -> Option<Isolation> {
    let lacks_leader = if node == state.id {
        state.leader().is_none()
    } else {
        state.peers.get(&node).filter(|_| state.sees(node))?.process.heartbeat.leaderless
    };
    let running = state.roster.members.iter().filter(|(_, member)| member.running);
    let unheard = running.filter(|(other, _)| receives(state, node, **other) == Some(false)).count();
    Some(Isolation { is_ahead: state.clocks.is_ahead(node), lacks_leader, unheard })
}

/// The names of the members that have been silent here for a while, or have not heard this node, although another node
/// receives their heartbeats.
pub fn cut_links(state: &State) -> Vec<String> {
    let is_cut = |node: NodeId| {
        state.peers.get(&node).is_some_and(|peer| state.now >= peer.last_sign + CUT_AFTER)
            && state
                .other_runs()
                .any(|(other, _)| state.sees(other) && receives(state, other, node) == Some(true))
    };
    let cut = state.roster.members.iter().filter(|(node, _)| is_cut(**node));
    cut.map(|(_, member)| member.contact.name.clone()).collect()
}

/// The pairs of other nodes that this one sees, of which the first does not reach the second.
pub fn cuts_between_others(state: &State) -> Vec<(String, String)> {
    let seen = || state.other_runs().filter(|(node, _)| state.sees(*node));
    let pairs = seen().flat_map(|listener| seen().map(move |other| (listener, other)));
    let cut = pairs.filter(|(listener, other)| receives(state, listener.0, other.0) == Some(false));
    cut.map(|(listener, other)| (listener.1.contact.name.clone(), other.1.contact.name.clone())).collect()
}

/// The leaders that a node with cut links lacks, so that it must not report ready. `groups` has the id, the leader and
/// the voters of each group with queues. A group without a running majority does not count, because clients would gain
/// nothing on another node.
pub fn unreachable_leaders<'a>(
    status: &Status,
    groups: impl Iterator<Item = (u8, Option<&'a str>, Vec<&'a str>)>,
) -> Option<String> {
    match &status.leader {
        _ if status.cut_links.is_empty() => return None,
        None => return Some("the leader of the cluster metadata".to_owned()),
        // It declares the nodes that it does not reach down, so no other node can keep serving more groups.
        Some(leader) if *leader == status.name => return None,
        Some(_) => {}
    }
    let state_of = |name: &str| status.nodes.iter().find(|node| node.name == name).map(|node| node.state);
    let runs = |name: &str| match state_of(name) {
        Some(NodeState::Silent) => status.cut_links.iter().any(|it| it == name),
        state => state == Some(NodeState::Up),
    };
    let lacking = groups.filter(|(_, leader, voters)| {
        leader.and_then(state_of) != Some(NodeState::Up)
            && 2 * voters.iter().filter(|voter| runs(voter)).count() > voters.len()
    });
    let lacking: Vec<u8> = lacking.map(|(id, ..)| id).collect();
    (!lacking.is_empty()).then(|| format!("the leaders of the groups {lacking:?}"))
}
