//! Finds a leader sooner than the timers of Raft would, and lets the leader choose the voters.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use fairlead_consensus::{Group, Members, unless};

use crate::NodeId;
use crate::state::{Shared, State, Stopping};

pub const MAX_VOTERS: usize = 5;
const FIRST_PAUSE: Duration = Duration::from_millis(20);
/// After this the timers of Raft are as quick.
const LAST_PAUSE: Duration = Duration::from_millis(1280);
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// When a majority has no leader, the one of them with the longest log asks for votes.
pub async fn elect(shared: Arc<Shared>, group: Group) {
    loop {
        let view = shared.wait_for(|state| state.leader().is_none().then(|| state.view.clone())).await;
        if let Some(leader) = view.leader {
            group.give_up_leader(view.term, leader).await;
        }
        let over =
            |state: &State| state.leader().is_some() || (state.view.leader.is_some() && state.view != view);
        unless(campaign(&shared, &group), shared.until(over)).await;
    }
}

async fn campaign(shared: &Shared, group: &Group) {
    let mut pause = FIRST_PAUSE;
    while pause <= LAST_PAUSE {
        shared.until(|state| is_best_candidate(shared, state)).await;
        let term = shared.lock().view.term;
        group.campaign().await;
        shared.runtime.sleep(pause).await;
        // An election has begun. Another one would only end it.
        if shared.lock().view.term > term {
            shared.runtime.sleep(RETRY_AFTER * 3).await;
        }
        pause *= 2;
    }
    shared.until(|state| !is_best_candidate(shared, state)).await;
}

fn is_best_candidate(shared: &Shared, state: &State) -> bool {
    let members = &state.view.members;
    let heartbeat =
        |node| state.peers.get(&node).filter(|_| state.sees(node)).map(|peer| peer.process.heartbeat);
    let would_vote = |node| state.connection(node).and(heartbeat(node)).is_some_and(|beat| beat.leaderless);
    let own = (shared.store.last(), state.id);
    let is_better = |node| heartbeat(node).is_some_and(|beat| (beat.last_entry, node) > own);
    state.stopping == Stopping::No
        && members.is_voter(state.id.0)
        && members.majority(|node| NodeId(node) == state.id || would_vote(NodeId(node)))
        && !members.voters.iter().flatten().copied().map(NodeId).any(is_better)
}

/// As the leader, make the members of the group those of the roster.
pub async fn follow_roster(shared: Arc<Shared>, group: Group) {
    loop {
        let (from, voters, nodes) = shared.wait_for(|state| wanted_members(state)).await;
        let deposed = shared.until(|state| !state.leads());
        unless(group.change_members(&from, voters, &nodes), deposed).await;
        shared.runtime.within(RETRY_AFTER, shared.until(|state| state.view.members != from)).await;
    }
}

/// The arguments of `Group::change_members`, if the group differs from the roster.
fn wanted_members(state: &State) -> Option<(Members, BTreeSet<u64>, BTreeSet<u64>)> {
    let members = &state.view.members;
    if !state.leads() || *members != state.applied_members {
        return None;
    }
    let nodes: BTreeSet<u64> = state.roster.members.keys().map(|node| node.0).collect();
    let mut voters = members.voters.last()? & &nodes;
    // A learner becomes a voter when it has caught up.
    for (node, _) in state.other_runs().filter(|(node, _)| state.sees(*node)) {
        let applied = state.peers.get(&node).map_or(0, |peer| peer.process.heartbeat.applied);
        if voters.len() < MAX_VOTERS && members.voters.len() == 1 && applied >= members.index {
            voters.insert(node.0);
        }
    }
    let differ = nodes != members.nodes || members.voters != std::slice::from_ref(&voters);
    differ.then(|| (members.clone(), voters, nodes))
}
