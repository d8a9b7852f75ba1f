//! Leases: which nodes may route, and the log index that all of those nodes have applied.
//!
//! Nodes grant leases to each other, independently of the Raft leader. A grant names an index, and its holder
//! may use it after applying that index. While a grant is valid, the grantor does not *clear* a later index
//! that the holder has not applied. A node may route while it holds a grant from at least one member of every
//! majority; its own grant always counts. An index that a majority has cleared has therefore been applied by
//! every node that routes.
//!
//! docs/internals/leases.md describes the protocol and lease-safety.md gives its safety argument.

use std::collections::VecDeque;
use std::time::Duration;

use fairlead_consensus::codec;

use crate::NodeId;
use crate::state::State;

/// How long a grant runs, from when its holder sent the heartbeat that it answers.
pub const LEASE: Duration = Duration::from_secs(2);
/// How long the giver keeps to it. Clocks may run at different speeds.
const PROMISE: Duration = Duration::from_millis(2100);
/// The least time between two grants to one node.
const RENEW_AFTER: Duration = Duration::from_millis(100);
/// The most grants that wait for their index.
const MAX_WAITING: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Grant {
    /// When it begins, in microseconds of the holder's clock.
    pub from: u64,
    pub index: u64,
}

codec!(struct Grant { from, index });

/// The grants to one process.
#[derive(Default)]
pub struct Given {
    /// With the time when their heartbeat came.
    running: VecDeque<(Duration, Grant)>,
    /// The index of the last grant that has run out.
    overdue: u64,
}

impl Given {
    pub fn expire(&mut self, now: Duration) {
        while let Some((_, grant)) = self.running.pop_front_if(|(heard, _)| *heard + PROMISE <= now) {
            self.overdue = grant.index;
        }
    }

    /// A holder that is a whole lease behind gets no more, or it would delay every change.
    pub fn renew(&mut self, heard: Duration, grant: Grant, holder_applied: u64) {
        let due = self.running.back().is_none_or(|(last, _)| *last + RENEW_AFTER <= heard);
        if due && holder_applied >= self.overdue {
            self.running.push_back((heard, grant));
        }
    }

    pub fn newest(&self) -> Option<Grant> {
        self.running.back().map(|(_, grant)| *grant)
    }
}

/// The grants of one node to this process.
#[derive(Default)]
pub struct Held {
    waiting: VecDeque<Grant>,
    /// In microseconds.
    until: u64,
}

impl Held {
    pub fn add(&mut self, grant: Grant) {
        if self.waiting.back() != Some(&grant) {
            if self.waiting.len() == MAX_WAITING {
                self.waiting.pop_front();
            }
            self.waiting.push_back(grant);
        }
    }

    pub fn use_up_to(&mut self, applied: u64) {
        for grant in self.waiting.iter().filter(|grant| grant.index <= applied) {
            self.until = self.until.max(grant.from.saturating_add(micros(LEASE)));
        }
        self.waiting.retain(|grant| grant.index > applied);
    }
}

pub fn micros(time: Duration) -> u64 {
    time.as_micros() as u64
}

/// Until when this node may route. It is for ever if no majority can do without it.
pub fn end(state: &State) -> u64 {
    let until = |node| match state.peers.get(&NodeId(node)) {
        _ if NodeId(node) == state.id => u64::MAX,
        Some(peer) => peer.process.held.until,
        None => 0,
    };
    state.applied_members.in_every_majority(until).min(state.view.members.in_every_majority(until))
}

/// Whether all grants have run out that an earlier process gave, or that were given among other voters.
fn is_settled(state: &State) -> bool {
    state.now >= state.members_since + PROMISE
}

/// The index that all have applied who route by a grant of this node.
pub fn cleared(state: &State) -> u64 {
    let bounds = state.peers.values().flat_map(|peer| {
        let applied = peer.process.heartbeat.applied;
        peer.process.given.running.iter().map(move |(_, grant)| grant.index.max(applied))
    });
    if is_settled(state) { bounds.fold(state.applied, u64::min) } else { 0 }
}

/// The index that every member has applied whose process may live. This is the quick way, while all answer.
///
/// A run that this node does not know yet begins behind all that it has applied.
pub fn applied_by_all(state: &State) -> u64 {
    (state.roster.members.iter())
        .filter(|(node, member)| **node != state.id && !state.is_gone(**node, member))
        .map(|(node, _)| state.peers.get(node).map_or(0, |peer| peer.process.heartbeat.applied))
        .fold(state.applied, u64::min)
}

/// The index that this node and all that may route have applied.
pub fn known_everywhere(state: &State) -> u64 {
    let by_majority = state.applied_members.majority(|node| match state.peers.get(&NodeId(node)) {
        _ if NodeId(node) == state.id => cleared(state),
        Some(peer) if is_settled(state) => peer.process.heartbeat.cleared,
        Some(_) | None => 0,
    });
    let by_others = state.peers.values().map(|peer| peer.process.heartbeat.known);
    by_others.fold(by_majority.max(applied_by_all(state)), u64::max).min(state.applied)
}
