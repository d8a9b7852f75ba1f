//! The cluster format: the newest encoding that every member understands.
//!
//! Each handshake reports the formats that the peer supports. When all members offer a newer format than the cluster
//! has, any node proposes to raise it. Nodes that offer only older formats are refused from then on.

use crate::options::PREVIOUS_RELEASE;
use crate::state::{Shared, State};
use crate::{MAX_NODES, NodeId};

/// The oldest and the newest format that this node accepts in a handshake.
pub fn offered(shared: &Shared, state: &State) -> (u32, u32) {
    let formats = &shared.options.formats;
    (state.roster.format().max(*formats.start()), *formats.end())
}

/// The format to use with the peer `name`, which offers the formats `from` to `to`, or the reason to refuse it.
pub fn negotiate(shared: &Shared, state: &State, name: &str, (from, to): (u32, u32)) -> Result<u32, String> {
    let ((oldest, newest), own) = (offered(shared, state), &shared.options.name);
    if newest.min(to) >= oldest.max(from) {
        return Ok(newest.min(to));
    }
    let advice = if to >= *shared.options.formats.start() {
        String::new()
    } else if is_unsupported(shared, state) {
        format!(
            "; restart all nodes together with the new version, or first upgrade them all to {PREVIOUS_RELEASE}"
        )
    } else {
        format!("; upgrade {name}")
    };
    Err(format!(
        "{name} runs an incompatible version: it supports formats {from} to {to}, and {own} supports {oldest} to \
         {newest}{advice}"
    ))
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

/// Whether the cluster has an older format than this node can run in.
pub fn is_unsupported(shared: &Shared, state: &State) -> bool {
    state.roster.format() < *shared.options.formats.start()
}

/// The format to propose, if the cluster has an older one than all members offer or than this node supports.
///
/// The second case is a new cluster, or one whose nodes were restarted together. It does not wait for absent members,
/// which are refused until they are upgraded. An incarnation therefore never runs in an unsupported format.
pub fn to_raise(shared: &Shared, state: &State) -> Option<u32> {
    if is_unsupported(shared, state) {
        return Some(*shared.options.formats.start());
    }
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
