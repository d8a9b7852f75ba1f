//! Proposes this node's commands to the Raft log.
//!
//! One entry is in flight at a time, and contains all commands that have accumulated. Commands that were not
//! applied are proposed again, and the membership state skips duplicates.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use fairlead_consensus::codec::Codec;
use fairlead_consensus::{Group, unless};

use super::roster::{Command, MAX_RUN};
use crate::lease::micros;
use crate::net::messages::{Reply, Request};
use crate::state::{Shared, State, Stopping};
use crate::{AgreedLog, NodeId, RunId, format, net, newer_data, rollback};

/// An entry takes no further change when it has so many bytes.
const ENTRY_BYTES: usize = 32 << 10;
/// What a change adds to an entry besides its bytes.
const CHANGE_HEADER: usize = 17;
const MIN_PAUSE: Duration = Duration::from_millis(1);
const MAX_PAUSE: Duration = Duration::from_millis(100);

pub struct Proposal {
    pub number: u64,
    pub change: Bytes,
    pub made: Duration,
}

/// The log as one run sees it.
pub struct RunLog {
    pub shared: Weak<Shared>,
    pub run: RunId,
}

impl AgreedLog for RunLog {
    fn propose(&self, number: u64, change: Bytes) {
        let Some(shared) = self.shared.upgrade() else { return };
        shared.change(|state| {
            if state.run == Some(self.run) {
                state.proposals.push_back(Proposal { number, change, made: state.now });
            }
        });
    }

    fn is_cut_off(&self) -> bool {
        self.shared.upgrade().is_none_or(|shared| {
            let lease = shared.published.lease.load(Ordering::Acquire);
            shared.published.run.load(Ordering::Acquire) != self.run.0
                || (lease != u64::MAX && lease <= micros(shared.runtime.now()))
        })
    }

    fn has_majority(&self) -> bool {
        self.shared.upgrade().is_some_and(|shared| shared.lock().has_majority())
    }

    fn isolation(&self, node: crate::NodeId) -> Option<crate::Isolation> {
        crate::reach::isolation(&self.shared.upgrade()?.lock(), node)
    }
}

pub async fn run(shared: Arc<Shared>, group: Group) {
    let (mut pause, mut before) = (MIN_PAUSE, Bytes::new());
    loop {
        let (leader, term, commands) = shared
            .wait_for(|state| {
                let leader = state.leader().filter(|_| !state.leads() || state.has_majority())?;
                let commands = wanted(&shared, state);
                (!commands.is_empty()).then_some((leader, state.view.term, commands))
            })
            .await;
        let entry = commands.encode();
        let replaced = shared.until(|state| (state.view.leader, state.view.term) != (Some(leader.0), term));
        let applied = unless(submit(&shared, &group, leader, entry.clone()), replaced).await.flatten();
        // An entry that changes nothing must not fill the log.
        if applied.is_some() && std::mem::replace(&mut before, entry.clone()) != entry {
            pause = MIN_PAUSE;
        } else {
            shared.runtime.sleep(pause).await;
            pause = (pause * 2).min(MAX_PAUSE);
        }
    }
}

async fn submit(shared: &Arc<Shared>, group: &Group, leader: NodeId, entry: Bytes) -> Option<()> {
    if leader == shared.id {
        return group.propose(entry).await.ok().map(drop);
    }
    let Reply::Applied(index) = net::dial::call(shared, leader, Request::Propose(entry)).await? else {
        return None;
    };
    shared.until(|state| state.applied >= index).await;
    Some(())
}

fn wanted(shared: &Shared, state: &mut State) -> Vec<Command> {
    let mut commands: Vec<Command> = std::mem::take(&mut state.requests).into_values().collect();
    for (node, member) in state.other_runs() {
        let last_sign =
            state.peers.get(&node).map_or(state.now, |peer| peer.last_sign).max(state.watching_since);
        let timed_out = state.leads() && state.now.saturating_sub(last_sign) >= shared.options.node_timeout;
        // A node that sees no majority may be the one that is partitioned.
        if timed_out || (state.is_gone(node, member) && state.has_majority()) {
            commands.push(Command::End { run: member.run });
        }
    }
    commands.extend(newer_data::unlogged(state));
    // Another leader may run the previous release, and serve older members that would not survive the new format.
    if format::is_unsupported(shared, state) && !state.leads() {
        return commands;
    }
    commands.extend(format::to_raise(shared, state).map(|format| Command::RaiseFormat { format }));
    let own = state.own(shared.process);
    let Some(run) = own.filter(|own| own.running).map(|own| own.run) else {
        if state.stopping == Stopping::No && state.roster.last_run < MAX_RUN {
            let after = own.map_or(RunId::NONE, |own| own.run);
            commands.push(Command::Begin {
                node: shared.id,
                process: shared.process,
                after,
                contact: shared.contact(),
            });
        }
        return commands;
    };
    let ends = state.stopping == Stopping::EndingRun || state.has_unlinked_a_live_peer();
    let has_entry = ends || !state.proposals.is_empty();
    let attestation = rollback::attestation(state, has_entry);
    if has_entry || attestation.is_some() {
        commands.extend(rollback::position_attestation(shared, state));
    }
    commands.extend(attestation);
    let mut bytes = 0;
    for Proposal { number, change, .. } in state.proposals.iter().filter(|_| state.run == Some(run)) {
        commands.push(Command::Change { run, number: *number, change: change.clone() });
        bytes += CHANGE_HEADER + change.len();
        if bytes >= ENTRY_BYTES {
            return commands;
        }
    }
    if ends {
        commands.push(Command::End { run });
    }
    commands
}
