//! Tells a cut link from an absent node, by the reports in which every node lists the members that it does not hear.

use std::time::Duration;

use crate::state::State;
use crate::{Isolation, NodeId};

/// The silence after which a link counts as cut. The other nodes have noticed a crash by then, and the groups have had
/// the time to choose leaders that both ends of the link reach.
const CUT_AFTER: Duration = Duration::from_secs(6);

/// Whether `listener` hears `node`. `None` if it sends no reports.
fn hears(state: &State, listener: NodeId, node: NodeId) -> Option<bool> {
    if listener == state.id {
        return Some(state.sees(node));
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
    let unheard = running.filter(|(other, _)| hears(state, node, **other) == Some(false)).count();
    Some(Isolation { lacks_leader, unheard })
}

/// The names of the members that this node has not heard for a while, although another node hears them.
pub fn cut_links(state: &State) -> Vec<String> {
    let is_cut = |node: NodeId| {
        state.peers.get(&node).is_some_and(|peer| state.now >= peer.last_sign + CUT_AFTER)
            && state
                .other_runs()
                .any(|(other, _)| state.sees(other) && hears(state, other, node) == Some(true))
    };
    let cut = state.roster.members.iter().filter(|(node, _)| is_cut(**node));
    cut.map(|(_, member)| member.contact.name.clone()).collect()
}
