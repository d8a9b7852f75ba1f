//! Removes a node permanently, at an operator's request.

use std::collections::BTreeSet;
use std::time::Duration;

use fairlead_consensus::codec::Codec;

use super::roster::Command;
use crate::lease::LEASE;
use crate::state::{Shared, State};
use crate::{Error, NodeId, RunId};

const TIME_LIMIT: Duration = Duration::from_secs(10);

/// A removal that has passed its checks.
#[derive(Debug)]
pub struct Removal {
    name: String,
    /// The nodes to remove. Without a majority, these are all lost nodes.
    pub nodes: BTreeSet<NodeId>,
    /// Whether the cluster had no majority.
    pub without_majority: bool,
}

/// Returns whether the node was removed without a majority.
pub async fn forget(shared: &Shared, name: &str, lost: bool) -> Result<bool, Error> {
    let both_steps = async {
        let removal = check(shared, name, lost, |_, node| Command::Forget { node }).await?;
        remove(shared, &removal).await;
        Ok(removal.without_majority)
    };
    in_time(shared, name, both_steps).await?
}

/// Checks a removal, and returns when the other nodes can commit changes. The nodes are still members.
pub async fn begin(shared: &Shared, name: &str, lost: bool) -> Result<Removal, Error> {
    let end_run = |state: &State, node: NodeId| Command::End {
        run: state.roster.members.get(&node).map_or(RunId::NONE, |member| member.run),
    };
    let first_step = async {
        let removal = check(shared, name, lost, end_run).await?;
        if removal.without_majority {
            shared.until(|state| removal.nodes.iter().all(|it| !state.applied_members.is_voter(it.0))).await;
        }
        Ok(removal)
    };
    in_time(shared, name, first_step).await?
}

pub async fn finish(shared: &Shared, removal: &Removal) -> Result<(), Error> {
    in_time(shared, &removal.name, remove(shared, removal)).await
}

async fn in_time<T>(shared: &Shared, name: &str, step: impl Future<Output = T>) -> Result<T, Error> {
    shared.runtime.within(TIME_LIMIT, step).await.ok_or_else(|| {
        Error::TimedOut(format!(
            "the removal of {name} was not committed within {TIME_LIMIT:?}; it may still complete"
        ))
    })
}

/// Without a majority, this takes the votes of the lost nodes away, and forces one command for each into the log.
async fn check(
    shared: &Shared,
    name: &str,
    lost: bool,
    command: fn(&State, NodeId) -> Command,
) -> Result<Removal, Error> {
    let no_cluster =
        || Error::Refused("this node has not joined a cluster yet; send the request to a member".into());
    let group = shared.group.get().ok_or_else(no_cluster)?;
    let node = shared.lock().roster.find(name).ok_or_else(|| Error::UnknownNode(name.into()))?;
    // A node that has just started has not heard the others yet.
    let tried =
        |state: &State| state.peers.iter().all(|(id, peer)| state.hears(*id) || peer.problem.is_some());
    shared.runtime.within(LEASE, shared.until(tried)).await;
    let forced = decide(shared, &mut shared.lock(), node, name, lost)?;
    if !lost {
        shared.turn.lock().check_removal(node).map_err(Error::Refused)?;
    }
    let Some((term, nodes)) = forced else {
        return Ok(Removal { name: name.into(), nodes: [node].into(), without_majority: false });
    };
    let entry = nodes.iter().map(|node| command(&shared.lock(), *node)).collect::<Vec<_>>().encode();
    let voters = nodes.iter().map(|node| node.0).collect();
    group.remove_lost(term, voters, entry).await.map_err(|error| Error::Refused(error.to_string()))?;
    tracing::warn!("removing nodes without a majority; metadata changes that only they had are lost");
    Ok(Removal { name: name.into(), nodes, without_majority: true })
}

async fn remove(shared: &Shared, Removal { name, nodes, .. }: &Removal) {
    let is_done = |state: &State| nodes.iter().all(|node| !state.roster.members.contains_key(node));
    while !is_done(&shared.lock()) {
        let requests = nodes.iter().map(|node| (*node, Command::Forget { node: *node }));
        shared.change(|state| state.requests.extend(requests));
        shared.runtime.within(Duration::from_secs(1), shared.until(is_done)).await;
    }
    shared.until(|state| nodes.iter().all(|node| !state.applied_members.nodes.contains(&node.0))).await;
    tracing::warn!("removed node {name} from the cluster");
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
    if state.hears(node) {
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
    let running = || state.peers.iter().filter(|(id, _)| state.hears(**id)).map(|(_, peer)| peer);
    // This comes first, because the other node must get the commands for all lost nodes.
    let longest = running().max_by_key(|peer| peer.process.heartbeat.last_entry);
    if let Some(peer) = longest.filter(|peer| peer.process.heartbeat.last_entry > shared.store.last()) {
        let other = &peer.contact.name;
        return refuse(format!("{other} has a longer Raft log than this node; send the request to {other}"));
    }
    for (id, peer) in &state.peers {
        let (other, heartbeat) = (&peer.contact.name, peer.process.heartbeat);
        // A silent node may have agreed on entries that this one would replace.
        if !state.hears(*id) && !peer.lost {
            return refuse(format!(
                "{other} is also unreachable; restart it, or remove both nodes by sending this node the same \
                 command for {other}, with --lost and all other options, such as --redeclare"
            ));
        }
        term = term.max(heartbeat.term);
    }
    let all = state.peers.keys().copied().chain(state.view.members.nodes.iter().copied().map(NodeId));
    Ok(Some((term.saturating_add(1), all.filter(|id| !state.hears(*id)).collect())))
}
