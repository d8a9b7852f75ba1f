//! Removes a node permanently, at an operator's request.

use std::collections::BTreeSet;
use std::time::Duration;

use fairlead_consensus::codec::Codec;

use super::roster::Command;
use crate::lease::LEASE;
use crate::state::{Shared, State};
use crate::{Error, NodeId};

const TIME_LIMIT: Duration = Duration::from_secs(10);

/// Returns whether the node was removed without a majority.
pub async fn forget(shared: &Shared, name: &str, lost: bool) -> Result<bool, Error> {
    shared.runtime.within(TIME_LIMIT, remove(shared, name, lost)).await.unwrap_or_else(|| {
        Err(Error::TimedOut(format!(
            "the removal of {name} was not committed within {TIME_LIMIT:?}; it may still complete"
        )))
    })
}

async fn remove(shared: &Shared, name: &str, lost: bool) -> Result<bool, Error> {
    let no_cluster =
        || Error::Refused("this node has not joined a cluster yet; send the request to a member".into());
    let group = shared.group.get().ok_or_else(no_cluster)?;
    let node = shared.lock().roster.find(name).ok_or_else(|| Error::UnknownNode(name.into()))?;
    // A node that has just started has not heard the others yet.
    let tried =
        |state: &State| state.peers.iter().all(|(id, peer)| state.sees(*id) || peer.problem.is_some());
    shared.runtime.within(LEASE, shared.until(tried)).await;
    let forced = decide(shared, &mut shared.lock(), node, name, lost)?;
    if !lost {
        shared.turn.lock().check_removal(node).map_err(Error::Refused)?;
    }
    let is_forced = forced.is_some();
    if let Some((term, nodes)) = forced {
        let entry = nodes.iter().map(|node| Command::Forget { node: *node }).collect::<Vec<_>>().encode();
        let nodes = nodes.iter().map(|node| node.0).collect();
        group.remove_lost(term, nodes, entry).await.map_err(|error| Error::Refused(error.to_string()))?;
        tracing::warn!("removing nodes without a majority; metadata changes that only they had are lost");
    }
    while shared.lock().roster.members.contains_key(&node) {
        shared.change(|state| state.requests.insert(node, Command::Forget { node }));
        let done = shared.until(|state| state.roster.forgotten.contains(&node));
        shared.runtime.within(Duration::from_secs(1), done).await;
    }
    shared.until(|state| !state.applied_members.nodes.contains(&node.0)).await;
    tracing::warn!("removed node {name} from the cluster");
    Ok(is_forced)
}

/// Check that the node may be forgotten. Without a majority, this gives a new term and all nodes that have to go.
fn decide(
    shared: &Shared,
    state: &mut State,
    node: NodeId,
    name: &str,
    lost: bool,
) -> Result<Option<(u64, BTreeSet<NodeId>)>, Error> {
    let refuse = |reason| Err(Error::Refused(reason));
    if state.sees(node) {
        return refuse(format!("{name} is running; stop it first, and send the request to another node"));
    }
    if state.has_majority() {
        let may_live = state.other_runs().any(|(id, member)| id == node && !state.is_gone(id, member));
        if may_live && !lost {
            return refuse(format!(
                "{name} is unreachable, but has not been declared down yet; wait and retry, or add --lost"
            ));
        }
        return Ok(None);
    }
    if !lost {
        return refuse(format!(
            "there is no majority without {name}; if it will never come back, add --lost"
        ));
    }
    state.peers.entry(node).and_modify(|peer| peer.lost = true);
    let mut term = state.view.term;
    for (id, peer) in &state.peers {
        let (other, heartbeat) = (&peer.contact.name, peer.process.heartbeat);
        // A silent node may have agreed on entries that this one would replace.
        if !state.sees(*id) && !peer.lost {
            return refuse(format!(
                "{other} is also unreachable; restart it, or remove both nodes by sending this node the same \
                 command for {other}, with --lost and all other options, such as --redeclare"
            ));
        }
        if state.sees(*id) && (heartbeat.last_entry > shared.store.last()) {
            return refuse(format!(
                "{other} has a longer Raft log than this node; send the request to {other}"
            ));
        }
        term = term.max(heartbeat.term);
    }
    let all = state.peers.keys().copied().chain(state.view.members.nodes.iter().copied().map(NodeId));
    Ok(Some((term.saturating_add(1), all.filter(|id| !state.sees(*id)).collect())))
}
