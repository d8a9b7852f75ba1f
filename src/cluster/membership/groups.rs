//! Connects the replicas of queue groups to the other nodes.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use fairlead_consensus::{Boxed, Connection, Peers, Sender};

use crate::net::dial;
use crate::net::handshake::Purpose;
use crate::net::lanes::Caller;
use crate::net::messages::{Reply, Request};
use crate::state::{Shared, State};
use crate::{NodeId, rollback};

pub struct GroupPeers(pub Weak<Shared>);

/// Whether the requests of groups may be exchanged with a node. A replica on an old copy could vote twice.
pub fn may_talk_to(state: &State, node: NodeId) -> bool {
    state.peers.get(&node).is_some_and(|peer| peer.process.format.is_some())
        && state.own_log.is_checked
        && !rollback::is_own_copy_old(state)
        && !rollback::is_peer_copy_old(state, node)
}

fn is_reachable(state: &State, node: NodeId) -> bool {
    may_talk_to(state, node) && state.connection(node).is_some()
}

fn log_connection(shared: &Arc<Shared>, state: &mut State, node: NodeId) -> Option<Caller> {
    is_reachable(state, node).then_some(())?;
    let slot = &mut state.peers.get_mut(&node)?.process.log_connection;
    slot.take_if(|caller| caller.is_closed());
    Some(slot.get_or_insert_with(|| Caller::open(shared, node, Purpose::Log)).clone())
}

/// Dials the log connections that are missing. A replica then knows before an election whether it could send entries.
pub fn keep_log_connections(shared: &Arc<Shared>) {
    let mut state = shared.lock();
    for node in Vec::from_iter(state.peers.keys().copied().filter(|node| state.hears(*node))) {
        log_connection(shared, &mut state, node);
    }
}

impl Peers for GroupPeers {
    fn call(&self, node: NodeId, request: Bytes) -> Boxed<Option<Bytes>> {
        let shared = self.0.upgrade();
        Box::pin(async move {
            let shared = shared?;
            // The permission and the connection are read together, so that both belong to the same process.
            let connection = {
                let state = shared.lock();
                // A replica that cannot send entries to a node must not win or keep its vote.
                let sends_entries = state.peers.get(&node)?.process.dial_problem.is_none();
                state.connection(node).filter(|_| sends_entries && may_talk_to(&state, node)).cloned()?
            };
            match dial::call_on(connection, Request::Group(request)).await? {
                Reply::Raft(reply) => Some(reply),
                _ => None,
            }
        })
    }

    fn log_connection(&self, node: NodeId) -> Option<Box<dyn Connection>> {
        let shared = self.0.upgrade()?;
        let caller = log_connection(&shared, &mut shared.lock(), node)?;
        Some(Box::new(caller))
    }

    fn snapshot_connection(&self, node: NodeId) -> Option<Box<dyn Connection>> {
        let shared = self.0.upgrade().filter(|shared| is_reachable(&shared.lock(), node))?;
        Some(Box::new(Caller::open(&shared, node, Purpose::Snapshot)))
    }

    fn is_alive(&self, sender: Sender) -> bool {
        self.0.upgrade().is_some_and(|shared| live_processes(&shared.lock()).any(|live| live == sender))
    }
}

fn live_processes(state: &State) -> impl Iterator<Item = Sender> {
    let seen = state.peers.iter().filter(|(node, _)| state.sees(**node));
    seen.map(|(node, peer)| Sender { node: *node, process: peer.process.number })
}

fn reachable_nodes(state: &State) -> impl Iterator<Item = NodeId> {
    state.peers.keys().copied().filter(|node| state.sees(*node) && is_reachable(state, *node))
}

/// Notifies the replicas when a peer's process appears or disappears, and when a peer becomes reachable.
pub async fn watch_peers(shared: Arc<Shared>) {
    let (mut live, mut reachable) = (Vec::new(), Vec::new());
    loop {
        let (now_live, now_reachable): (Vec<_>, Vec<_>) = shared
            .wait_for(|state| {
                let is_same = live_processes(state).eq(live.iter().copied())
                    && reachable_nodes(state).eq(reachable.iter().copied());
                (!is_same).then(|| (live_processes(state).collect(), reachable_nodes(state).collect()))
            })
            .await;
        shared.replicas.liveness_changed();
        for node in now_reachable.iter().filter(|node| !reachable.contains(*node)) {
            shared.replicas.reached(*node);
        }
        (live, reachable) = (now_live, now_reachable);
    }
}
