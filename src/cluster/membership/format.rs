//! The cluster format: the newest encoding that every member understands.
//!
//! Each handshake reports the peer's newest format. When all members offer a newer format than the cluster
//! has, any node proposes to raise it. Nodes that offer only older formats are refused from then on.

use crate::state::{Shared, State};
use crate::{MAX_NODES, NodeId};

/// The successor of format 1. It adds queue groups, `Report` messages, and attested log and journal positions.
pub const WITH_GROUPS: u32 = 9;
/// Data directories of these formats still open, but a node that offers nothing newer is refused.
pub const RETIRED: std::ops::Range<u32> = 2..WITH_GROUPS;

/// The oldest and the newest format that this node accepts in a handshake.
pub fn offered(shared: &Shared, state: &State) -> (u32, u32) {
    let formats = &shared.options.formats;
    (state.roster.format().max(*formats.start()), *formats.end())
}

/// Records the newest format of a node that has proved the secret.
pub fn note_offer(state: &mut State, node: NodeId, newest: u32) {
    if state.offered_formats.len() >= 2 * MAX_NODES {
        let State { offered_formats, roster, .. } = state;
        offered_formats.retain(|node, _| roster.members.contains_key(node));
    }
    state.offered_formats.insert(node, newest);
}

fn newest_of(shared: &Shared, state: &State, node: NodeId) -> u32 {
    let own = *shared.options.formats.end();
    if node == state.id { own } else { state.offered_formats.get(&node).map_or(0, |newest| own.min(*newest)) }
}

/// The format to propose, if all members offer a newer one than the cluster has.
pub fn to_raise(shared: &Shared, state: &State) -> Option<u32> {
    // Until this process has applied its own beginning, its list of members may lack an older node.
    state.own(shared.process)?;
    let common = state.roster.members.keys().map(|node| newest_of(shared, state, *node)).min()?;
    (common > state.roster.format()).then_some(common)
}

/// The names of the members that keep the cluster below this node's newest format.
pub fn waits_for(shared: &Shared, state: &State) -> Vec<String> {
    let newest = *shared.options.formats.end();
    let members = state.roster.members.iter().filter(|_| state.roster.format() < newest);
    let older = members.filter(|(node, _)| newest_of(shared, state, **node) < newest);
    older.map(|(_, member)| member.contact.name.clone()).collect()
}
