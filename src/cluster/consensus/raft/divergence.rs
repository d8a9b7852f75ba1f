//! Recognises a leader whose log lacks entries that this node knows to be committed.
//!
//! Raft rules this out, unless a majority has started on old copies of its disks. openraft would overwrite the entries,
//! of which this node may have the only copy, so such a request must not reach it.

use fairlead_cluster_api::DIVERGED;
use openraft::raft::AppendEntriesRequest;

use super::types::{LogId, Types, Vote};

/// Whether two entries can be in the same log.
pub fn share_a_log(first: &LogId, second: &LogId) -> bool {
    first.cmp(second) == first.index.cmp(&second.index)
}

/// The entries of the leader's log that an append names.
pub fn named_in(request: &AppendEntriesRequest<Types>) -> impl Iterator<Item = LogId> {
    let entries = request.entries.iter().map(|entry| entry.log_id);
    request.prev_log_id.into_iter().chain(request.leader_commit).chain(entries)
}

/// Compares entries of a leader's log with this node's last committed entry. Returns the reason to stop, if any.
pub fn find(
    (own_vote, committed): (Option<Vote>, Option<LogId>),
    leader: &Vote,
    mut entries: impl Iterator<Item = LogId>,
) -> Option<String> {
    // A deposed leader may have other entries, and openraft refuses its requests.
    own_vote.filter(|own| own.leader_id.term <= leader.leader_id.term)?;
    let committed = committed?;
    let other = entries.find(|id| !share_a_log(id, &committed))?;
    Some(format!(
        "{DIVERGED} (entry {} of term {} here, entry {} of term {} there)",
        committed.index, committed.leader_id.term, other.index, other.leader_id.term
    ))
}
