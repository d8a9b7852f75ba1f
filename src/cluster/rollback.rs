//! Detects a node that was started on an old copy of its data directory.
//!
//! A log entry that is both committed and on a node's disk never leaves that disk. Each node reports the last such index
//! to its peers at once, and attests it in the Raft log after its own changes, so that it survives a restart of all
//! nodes. A process whose log ended before that index at startup has lost entries, and probably votes and queues too.

use std::sync::Arc;
use std::time::Duration;

use fairlead_consensus::codec::Codec;

use crate::NodeId;
use crate::format::WITH_REPORTS;
use crate::founding::Identity;
use crate::log::roster::Command;
use crate::state::{Shared, State};

/// How long after its last change a node attests its log in an entry of its own.
const ATTEST_AFTER: Duration = Duration::from_secs(1);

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

/// Whether the Raft log shows that this node's directory is an old copy.
pub fn is_own_copy_old(state: &State) -> bool {
    !state.own_log.has_served && state.roster.attested(state.id) > state.own_log.end_at_startup
}

/// The attestation to propose now. It is free if the entry has other commands of this node.
pub fn attestation(state: &State, is_free: bool) -> Option<Command> {
    let OwnLog { durable, last_change: (index, time), .. } = state.own_log;
    let attested = state.roster.attested(state.id);
    let is_due = attested < index && index <= durable && state.now >= time + ATTEST_AFTER;
    let may_attest = state.run.is_some() && state.roster.format() >= WITH_REPORTS && durable > attested;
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

/// Stops the node if the log shows that its directory is an old copy. The finding is stored first, because the log has
/// caught up by now and the next startup would look sound.
pub async fn stop_if_old_copy(shared: Arc<Shared>) {
    shared.until(is_own_copy_old).await;
    if shared.store.save_identity(Identity::OldCopy.encode()).await.is_ok() {
        shared.scope.fail(&old_copy(&shared.options.name));
    }
}
