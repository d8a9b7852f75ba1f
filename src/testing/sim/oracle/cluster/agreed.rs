//! All processes apply the same entries in the same order, and have the same state after each. The changes of
//! an incarnation are applied once, in order, and not after it has ended.
//!
//! Replicas of a group that have applied the same entries have the same queues, also after a restart or a
//! snapshot.

use super::{Checked, demand};
use fairlead_cluster_api::{Agreed, RunId};
use fairlead_kernel::QueueId;
use std::collections::BTreeMap;

/// The log, as the first process to apply each entry has had it.
#[derive(Default)]
pub(crate) struct Log {
    /// Index, description, and the bytes of a change.
    entries: Vec<(u64, String, Option<Vec<u8>>)>,
    /// The hash of the state by the number of applied entries.
    states: BTreeMap<u64, u64>,
    nodes: BTreeMap<RunId, String>,
    /// The last change of each run that has not ended.
    living: BTreeMap<RunId, u64>,
    known: u64,
}

pub(crate) fn describe(agreed: Agreed<'_>) -> String {
    match agreed {
        Agreed::Change(run, number, _) => format!("change {number} of {run:?}"),
        Agreed::RunBegan(..) | Agreed::RunEnded(_) | Agreed::NodeForgotten(_) | Agreed::FormatRaised(_) => {
            format!("{agreed:?}")
        }
    }
}

impl Log {
    pub fn len(&self) -> u64 {
        self.entries.len() as u64
    }

    pub fn node_of(&self, run: RunId) -> Option<usize> {
        self.nodes.get(&run)?.parse().ok()
    }

    /// Note that changes up to this index may be answered.
    pub fn known_everywhere(&mut self, index: u64) {
        let last = self.entries.iter().rposition(|(at, _, change)| *at <= index && change.is_some());
        self.known = self.known.max(last.map_or(0, |place| place as u64 + 1));
    }

    /// The number of entries up to the last change that may have been answered.
    pub fn known(&self) -> u64 {
        self.known
    }

    /// A process applies an entry, after `place` others.
    pub fn applied(&mut self, node: usize, place: u64, index: u64, agreed: Agreed<'_>) -> Checked {
        let change = if let Agreed::Change(_, _, bytes) = agreed { Some(bytes.to_vec()) } else { None };
        let entry = (index, describe(agreed), change);
        if let Some(first) = self.entries.get(place as usize) {
            return demand(
                "agreed",
                *first == entry,
                format_args!("node {node} applies {entry:?} in place of {first:?}"),
            );
        }
        let follows = match agreed {
            Agreed::RunBegan(run, _, name) => {
                let is_alone = self.living.keys().all(|other| self.nodes[other] != name);
                self.living.insert(run, 0);
                self.nodes.insert(run, name.to_owned()).is_none() && is_alone
            }
            Agreed::RunEnded(run) => self.living.remove(&run).is_some(),
            Agreed::Change(run, number, _) => {
                self.living.insert(run, number).is_some_and(|last| last + 1 == number)
            }
            Agreed::NodeForgotten(_) | Agreed::FormatRaised(_) => true,
        };
        let rises = self.entries.last().is_none_or(|last| last.0 <= index);
        demand("agreed", follows && rises, format_args!("{} at index {index} is out of order", entry.1))?;
        self.entries.push(entry);
        Ok(())
    }

    /// A process has this state after so many entries.
    pub fn state(&mut self, node: usize, applied: u64, hash: u64) -> Checked {
        let same = *self.states.entry(applied).or_insert(hash) == hash;
        demand("agreed", same, format_args!("node {node} has another state after {applied} entries"))
    }
}

/// A process that has had `before` entries restores a snapshot of `after` entries.
pub(crate) fn restored(node: usize, before: u64, after: u64) -> Checked {
    demand("agreed", before <= after, format_args!("node {node} goes back from {before} entries to {after}"))
}

/// A process gets a frame. It has to know all that the sender knew.
pub(crate) fn frame(node: usize, applied: u64, by_sender: u64) -> Checked {
    demand(
        "agreed",
        by_sender <= applied,
        format_args!("node {node} has {applied} entries, and a frame needs {by_sender}"),
    )
}

/// The states that the replicas of a group have had.
#[derive(Default)]
pub(crate) struct QueueStates {
    /// The node whose replica could not read a page while it applied an entry. It differs until it is replaced.
    pub damaged: Option<usize>,
    /// By the last applied index: the first node that got there, and the digests of its queues.
    states: BTreeMap<u64, (usize, Vec<(QueueId, u64)>)>,
}

impl QueueStates {
    pub fn check(&mut self, (node, group): (usize, u8), index: u64, hashes: Vec<(QueueId, u64)>) -> Checked {
        if self.damaged == Some(node) {
            return Ok(());
        }
        let (first, expected) = self.states.entry(index).or_insert_with(|| (node, hashes.clone()));
        demand(
            "agreed",
            *expected == hashes,
            format_args!(
                "group {group} at index {index} has {hashes:?} on node {node}, and had {expected:?} on node {first}"
            ),
        )
    }
}
