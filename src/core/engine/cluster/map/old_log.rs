//! The rules by which the entries of cluster formats below 15 were applied.
//!
//! A stored Raft log can still contain such entries. Replaying them must skip exactly the proposals that were skipped
//! when they were committed, or the metadata would no longer match the stored queues. A new cluster logs no proposal
//! under these rules.

use super::parts::{NarrowPart, RecentWrites};
use super::{Head, Proposal};

/// The first format that finds conflicts by [`RecentWrites`].
const WITH_RECENT_WRITES: u32 = 15;

/// Switches to the present rules if `format` has them.
pub(super) fn end_with(head: &mut Head, format: u32) {
    if format >= WITH_RECENT_WRITES && head.recent.is_none() {
        head.changed.clear();
        head.recent = Some(RecentWrites::after(head.version));
    }
}

/// Whether implicit deletions count as writes. They did not in format 1, which a cluster had until it raised it.
pub(super) fn marks_deletions(head: &Head) -> bool {
    head.format.is_some()
}

pub(super) fn mark(head: &mut Head, part: NarrowPart) {
    head.changed.insert(part, head.version);
}

pub(super) fn is_stale(head: &Head, proposal: &Proposal) -> bool {
    proposal.reads.iter().any(|part| head.changed.get(part).is_some_and(|changed| *changed > proposal.basis))
}
