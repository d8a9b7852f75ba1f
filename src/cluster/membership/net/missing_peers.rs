//! Reports the members that this node's configured peers lack.
//!
//! A node with an empty data directory knows only its configuration, and cannot tell a replacement from a first start.
//! If all its peers are empty too, and no member reaches them in time, they bootstrap a second cluster. If all were
//! removed, it never joins. The list therefore has to be corrected while the node is still a member.

use std::time::Duration;

use crate::Status;
use crate::state::{Shared, State};

/// The Kubernetes operator's lists differ from the members while it scales a cluster, until the kubelet has updated
/// the file or a removed pod has stopped.
const GRACE_PERIOD: Duration = Duration::from_secs(600);
/// A shorter list gets no grace period. The operator writes none.
const MIN_PEERS: usize = 3;

#[derive(Default)]
pub struct MissingPeers {
    /// Since when a member that is not listed has been running.
    since: Option<Duration>,
    /// The names that the status shows.
    pub reported: Vec<String>,
}

/// Compares the peers with the members. Returns whether the result is new and needs a warning.
pub fn check(shared: &Shared, state: &mut State) -> bool {
    let configured = shared.configured_peers();
    // Until its incarnation begins, a node may know only the members of the past.
    let others = state.roster.members.iter().filter(|(node, _)| **node != state.id && state.run.is_some());
    let (listed, missing): (Vec<_>, Vec<_>) =
        others.partition(|(_, member)| configured.contains_key(&member.contact.name));
    let is_any_running = missing.iter().any(|(node, _)| state.hears(**node));
    let since = is_any_running.then(|| state.missing_peers.since.unwrap_or(state.now));
    let is_due = configured.len() < MIN_PEERS
        || listed.is_empty()
        || since.is_some_and(|since| state.now >= since + GRACE_PERIOD);
    let mut names: Vec<_> =
        missing.iter().filter(|_| is_due).map(|(_, it)| it.contact.name.clone()).collect();
    names.sort();
    let is_new = !names.is_empty() && names != state.missing_peers.reported;
    state.missing_peers = MissingPeers { since, reported: names };
    is_new
}

pub fn warning(status: &Status) -> String {
    format!(
        "cluster.peers lacks the members {}, so with an empty data directory this node could bootstrap a second \
         cluster or fail to join; set cluster.peers to {:?}",
        status.missing_peers.join(", "),
        status.member_addresses()
    )
}
