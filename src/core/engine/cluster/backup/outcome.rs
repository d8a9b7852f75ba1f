//! What a merge or a salvage has written, and what it has left out.

use super::copies::{MergeError, copy_fault, fault};
use crate::store::group::{MergedJournal, QueueHead, Skipped, SourceQueue};
use serde::Serialize;
use std::collections::BTreeSet;
use std::path::Path;

/// What the new data directory contains.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Merged {
    /// The number of nodes whose copies were merged.
    pub nodes: usize,
    /// The number of queues.
    pub queues: usize,
    /// The number of messages in these queues.
    pub messages: u64,
    /// The number of prepared branches of distributed transactions.
    pub prepared_branches: usize,
    /// The messages that were taken from another replica, or were found without their entries.
    #[serde(skip_serializing_if = "is_zero")]
    pub recovered: u64,
    /// What could not be read.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub skipped: Vec<Skipped>,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// Collects the outcome of a merge or a salvage.
pub(super) struct Tally {
    pub(super) merged: Merged,
    /// Whether what cannot be read is listed. Otherwise it is an error.
    pub(super) skips_damage: bool,
}

impl Tally {
    /// Notes that something in the journal at `place` is lost.
    pub(super) fn skip(&mut self, place: &Path, skipped: Skipped) -> Result<(), MergeError> {
        if !self.skips_damage {
            let queue = skipped.queue.map(|name| format!("cannot read queue {name:?}: ")).unwrap_or_default();
            return Err(fault(place, format!("{queue}{}", skipped.cause)));
        }
        self.merged.skipped.push(skipped);
        Ok(())
    }

    /// Copies a queue from the journal at `place`.
    pub(super) fn add_queue(
        &mut self,
        journal: &mut MergedJournal,
        (head, is_emptying): (&QueueHead, bool),
        (place, source): (&Path, Option<SourceQueue>),
        committed: &BTreeSet<u64>,
    ) -> Result<(), MergeError> {
        let copied = journal.add_queue((head, is_emptying), source, committed);
        let copied = copied.map_err(|error| copy_fault(place, &head.name, error))?;
        self.merged.queues += usize::from(!is_emptying);
        self.merged.messages += copied.messages;
        self.merged.recovered += copied.recovered;
        let mut lost = copied.lost.into_iter();
        lost.try_for_each(|(count, cause)| self.skip(place, Skipped::in_queue(head, Some(count), cause)))
    }
}
