//! Detects a node that was started on an old copy of its data directory.
//!
//! A log entry that is both committed and on a node's disk never leaves that disk. Each node reports the last such index
//! to its peers at once, and attests it in the Raft log after its own changes, so that it survives a restart of all
//! nodes. A process whose log ended before that index at startup has lost entries, and probably votes and queues too.
//!
//! The engine's journal holds the logs and votes of queue groups, and can go back while the metadata log stays the same.
//! Its durable position is therefore reported, attested and compared in the same way.

use std::sync::Arc;
use std::time::Duration;

use fairlead_consensus::codec::Codec;

use crate::NodeId;
use crate::founding::Identity;
use crate::log::roster::Command;
use crate::state::{Peer, Shared, State};

/// How long after its last change a node attests its log in an entry of its own.
const ATTEST_AFTER: Duration = Duration::from_secs(1);
/// How long the replicas of a starting node wait for the verdict of a silent peer.
const VERDICT_WITHIN: Duration = Duration::from_millis(500);
/// How long they wait for the metadata log. A group may have a majority while the metadata group has none.
const LOG_WITHIN: Duration = Duration::from_secs(2);

/// What a node knows about the durability of its own log.
#[derive(Default)]
pub struct OwnLog {
    /// The last index in the log when this process started.
    pub end_at_startup: u64,
    /// The last index that is committed and on this node's disk.
    pub durable: u64,
    /// The index and the time at which this process's last change or beginning was applied.
    pub last_change: (u64, Duration),
    /// Whether this process has served. Later attestations are its own.
    pub has_served: bool,
    /// The durable position of the engine's journal when this process started.
    pub position_at_startup: u64,
    /// Whether a peer has found that this position is lower than one that this node has reported before.
    pub has_gone_back: bool,
    /// Whether the peers and the Raft log have had their chance to reveal an old copy.
    pub is_checked: bool,
}

pub fn old_copy(name: &str) -> String {
    format!(
        "{name} has an old copy of its data directory, and could vote twice; restore the newest copy, or \
         remove the node with `fairlead ctl cluster forget {name}`"
    )
}

/// The index that a node's log must reach at every later startup.
pub fn required_log_end(state: &State, node: NodeId) -> u64 {
    state.roster.attested(node).max(state.peers.get(&node).map_or(0, |peer| peer.durable))
}

fn attested_position(state: &State, node: NodeId) -> u64 {
    state.attested_positions.get(&node).copied().unwrap_or(0)
}

/// The position that a node's journal must reach at every later startup.
pub fn required_position(state: &State, node: NodeId) -> u64 {
    attested_position(state, node).max(state.peers.get(&node).map_or(0, |peer| peer.position))
}

/// Whether a peer or the Raft log shows that this node's directory is an old copy.
pub fn is_own_copy_old(state: &State) -> bool {
    let own = &state.own_log;
    let has_attested_more = state.roster.attested(state.id) > own.end_at_startup
        || attested_position(state, state.id) > own.position_at_startup;
    own.has_gone_back || (!own.has_served && has_attested_more)
}

/// Whether an attestation that was applied after the handshake shows that a peer's directory is an old copy.
pub fn is_peer_copy_old(state: &State, node: NodeId) -> bool {
    let Some(Peer { process, .. }) = state.peers.get(&node) else { return false };
    // Once the process has begun an incarnation, the attestation may be its own.
    state.roster.members.get(&node).is_some_and(|member| member.process != process.number)
        && process.position_at_startup.is_some_and(|position| position < attested_position(state, node))
}

/// Applies an attested position, and drops the position of a removed node.
pub fn apply(state: &mut State, command: &Command) {
    match *command {
        Command::AttestPosition { node, position } if state.roster.members.contains_key(&node) => {
            let position = position.max(attested_position(state, node));
            state.attested_positions.insert(node, position);
        }
        Command::Forget { node } => drop(state.attested_positions.remove(&node)),
        _ => {}
    }
}

/// The position to add to an entry that this node proposes anyway. The position grows with every message, so it never
/// gets an entry of its own.
pub fn position_attestation(shared: &Shared, state: &State) -> Option<Command> {
    let position = shared.durable_position();
    (state.run.is_some() && position > attested_position(state, state.id))
        .then_some(Command::AttestPosition { node: state.id, position })
}

/// The attestation to propose now. It is free if the entry has other commands of this node.
pub fn attestation(state: &State, is_free: bool) -> Option<Command> {
    let OwnLog { durable, last_change: (index, time), .. } = state.own_log;
    let attested = state.roster.attested(state.id);
    let is_due = attested < index && index <= durable && state.now >= time + ATTEST_AFTER;
    let may_attest = state.run.is_some() && durable > attested;
    (may_attest && (is_free || is_due)).then_some(Command::Attest { node: state.id, index: durable })
}

/// Keeps `OwnLog::durable` current.
pub async fn track_durable(shared: Arc<Shared>) {
    loop {
        let index = shared
            .wait_for(|state| {
                Some(state.applied.min(shared.store.end())).filter(|it| *it > state.own_log.durable)
            })
            .await;
        if shared.store.entries_durable().await.is_err() {
            return;
        }
        shared.change(|state| state.own_log.durable = index);
    }
}

/// Sets `OwnLog::is_checked`, which lets the replicas of queue groups vote.
pub async fn check_at_startup(shared: Arc<Shared>) {
    let has_verdicts = |state: &State| {
        state.peers.iter().all(|(node, peer)| state.connection(*node).is_some() || peer.problem.is_some())
    };
    shared.runtime.within(VERDICT_WITHIN, shared.until(has_verdicts)).await;
    // The attestations of earlier processes precede the beginning of this one.
    shared.runtime.within(LOG_WITHIN, shared.until(|state| state.own(shared.process).is_some())).await;
    shared.change(|state| state.own_log.is_checked = true);
}

/// Stops the node if its directory is an old copy. The finding is stored first, because the log and the journal grow,
/// and a later startup could look sound.
pub async fn stop_if_old_copy(shared: Arc<Shared>) {
    shared.until(is_own_copy_old).await;
    if shared.store.save_identity(Identity::OldCopy.encode()).await.is_ok() {
        shared.scope.fail(&old_copy(&shared.options.name));
    }
}
