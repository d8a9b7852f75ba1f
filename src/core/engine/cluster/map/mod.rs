//! The cluster metadata: which objects exist, and on which nodes. Every node derives the same metadata from
//! the Raft log.
//!
//! The node that receives a request decides on the change. Its proposal names the metadata version that it
//! saw and the parts that the decision read. If any of those parts has changed since, every node skips the
//! proposal, and the proposing node decides again.
//!
//! - `layout`, `planner`: the groups of replicated queues, and how they change
//! - `moves`: the queues that move into groups
//! - `parts`: what a change reads and writes
//! - `old_log`: the rules for replaying the entries of old cluster formats
//! - `contents`: read access
//! - `snapshot`: the encoding and the hash of the whole metadata
//! - `adoption`: the import of a single broker's definitions

pub(super) mod adoption;
mod contents;
pub(super) mod layout;
pub(super) mod moves;
mod old_log;
mod parts;
pub(super) mod planner;
mod snapshot;
#[cfg(test)]
mod tests;

use crate::model::{AdministeredChange, AdministeredState, decode, encode_named, group_of};
use crate::store::outlives_restart;
use adoption::Adoption;
use fairlead_cluster_api::{Agreed, NodeId, RunId, Unreadable};
use fairlead_kernel::QueueId;
use fairlead_kernel::session::Request;

use fairlead_kernel::topology::{Topology, TopologyBounds, TopologyCommand, TopologySnapshot};
use layout::{Layout, LayoutChange};
use moves::{MoveChange, Moves};
use parts::{NarrowPart, Part, RecentWrites, binding_lists, narrow, part, parts_of};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A change of the map. Variants and fields may only be added, because the log stores them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Change {
    /// Commands for a virtual host, which is created if the map lacks it.
    Topology(Arc<str>, Vec<TopologyCommand>),
    /// What an administrator has changed.
    Administered(Vec<AdministeredChange>),
    /// The address for direct replies with that token leads to this queue, or to none any more.
    ReplyAddress(Box<str>, Option<QueueId>),
    Layout(LayoutChange),
    /// The first definitions of a cluster that a single broker has become.
    Adoption(Adoption),
    Move(MoveChange),
}

/// A change with what it depends on.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Proposal {
    /// The version of the map before the decision began.
    basis: u64,
    reads: BTreeSet<NarrowPart>,
    writes: BTreeSet<NarrowPart>,
    change: Change,
    /// The decision has not read the bindings of its exchanges, even if `reads` has their hash. Without this, a binding
    /// with a colliding name loses against all others of its exchange, however often it is repeated.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    ignores_lists: bool,
}

impl Proposal {
    pub(crate) fn new(basis: u64, change: Change) -> Proposal {
        let (reads, writes) = parts_of(&change);
        let [reads, writes] = [reads, writes].map(|parts| parts.into_iter().map(narrow).collect());
        Proposal { basis, reads, writes, change, ignores_lists: false }
    }

    /// The bytes of the proposal in the Raft log.
    pub(crate) fn encode(&self) -> Vec<u8> {
        encode_named(self)
    }

    /// A change that has happened on its node already, so that nothing can be against it.
    pub(crate) fn of_fact(change: Change) -> Proposal {
        Proposal { reads: BTreeSet::new(), ..Proposal::new(0, change) }
    }

    /// The proposal for the commands that a client's request was decided to need.
    pub(crate) fn for_request(
        basis: u64,
        host: Arc<str>,
        request: &Request,
        commands: Vec<TopologyCommand>,
    ) -> Proposal {
        let mut proposal = Proposal::new(basis, Change::Topology(Arc::clone(&host), commands));
        if let Request::BindAlone(binding) = request {
            // The decision has looked at all bindings of the exchange.
            proposal.reads.insert(narrow(part(&[&host, "bindings", &binding.source])));
        } else {
            proposal.ignores_lists = true;
        }
        proposal
    }
}

/// The commands that build a topology, without its policies.
fn declarations(all: TopologySnapshot) -> Vec<TopologyCommand> {
    let exchanges =
        all.exchanges.into_iter().map(|(name, settings)| TopologyCommand::DeclareExchange { name, settings });
    let queues = all.queues.into_iter().map(|(id, name, settings)| TopologyCommand::DeclareQueue {
        id,
        name,
        settings,
    });
    exchanges.chain(queues).chain(all.bindings.into_iter().map(TopologyCommand::Bind)).collect()
}

/// Whether commands delete nothing. Then the earlier topology is not needed, and changing it in place saves copying.
fn only_adds(commands: &[TopologyCommand]) -> bool {
    commands.iter().all(|it| matches!(it, TopologyCommand::DeclareQueue { .. } | TopologyCommand::Bind(_)))
}

/// The agreed state.
#[derive(Clone, Default)]
pub(crate) struct Map {
    pub(crate) head: Head,
    pub(crate) administered: AdministeredState,
    /// Topologies without policies.
    pub(crate) hosts: BTreeMap<Arc<str>, Topology>,
    pub(crate) replies: BTreeMap<Box<str>, QueueId>,
}

/// What a snapshot holds besides the changes that make its map.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Head {
    /// The index of the last entry. Several changes may share one.
    pub(crate) index: u64,
    /// How many proposals have been applied.
    pub(crate) version: u64,
    /// The version that has last changed each part, while [`old_log`] applies.
    pub(crate) changed: BTreeMap<NarrowPart, u64>,
    pub(crate) runs: BTreeMap<RunId, NodeId>,
    /// The runs that have not ended, with the number of their last proposal.
    pub(crate) living: BTreeMap<RunId, u64>,
    pub(crate) names: BTreeMap<NodeId, Arc<str>>,
    /// The cluster format, once it was raised.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) format: Option<u32>,
    #[serde(default, skip_serializing_if = "Layout::is_empty")]
    pub(crate) layout: Layout,
    #[serde(default, skip_serializing_if = "Moves::is_empty")]
    pub(crate) moves: Moves,
    /// `None` only while [`old_log`] applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    recent: Option<RecentWrites>,
}

impl Head {
    /// Notes that the current version has written a part.
    fn mark(&mut self, part: Part) {
        match &mut self.recent {
            Some(recent) => recent.note(part, self.version),
            None => old_log::mark(self, narrow(part)),
        }
    }

    fn is_stale(&self, proposal: &Proposal) -> bool {
        let Some(recent) = &self.recent else { return old_log::is_stale(self, proposal) };
        let Proposal { basis, reads, change, ignores_lists, .. } = proposal;
        // The narrow parts tell which of the possible reads the decision has made.
        let mut read = parts_of(change)
            .0
            .into_iter()
            .chain(binding_lists(change).filter(|_| !ignores_lists))
            .filter(|part| reads.contains(&narrow(*part)));
        read.any(|part| recent.may_have_changed(part, *basis))
    }

    fn keep_members(&mut self) {
        self.layout.keep_members(|node| self.names.contains_key(&node));
    }
}

impl Map {
    /// Apply an entry. Returns what has changed.
    pub(crate) fn apply(&mut self, index: u64, agreed: Agreed<'_>) -> Result<Vec<Change>, Unreadable> {
        self.head.index = index;
        let changes = match agreed {
            Agreed::RunBegan(run, node, name) => {
                self.head.runs.insert(run, node);
                self.head.living.insert(run, 0);
                self.head.names.insert(node, name.into());
                Vec::new()
            }
            Agreed::RunEnded(run) => {
                self.head.living.remove(&run);
                self.head.moves.end_run(run);
                self.deletions(|id, durable| RunId::of_number(id.0) == run && !durable)
            }
            Agreed::NodeForgotten(node) => {
                self.head.names.remove(&node);
                // A group may have lost a part of a copy with this node.
                self.head.moves.active.clear();
                self.head.keep_members();
                self.deletions(|id, _| match group_of(id) {
                    Some(group) => self.head.layout.is_lost(group),
                    None => self.head.runs.get(&RunId::of_number(id.0)) == Some(&node),
                })
            }
            Agreed::FormatRaised(format) => {
                self.head.format = Some(format);
                old_log::end_with(&mut self.head, format);
                Vec::new()
            }
            Agreed::Change(run, number, bytes) => {
                let proposal = decode(bytes).map_err(|error| {
                    Unreadable(format!("cannot decode a cluster metadata change: {error}"))
                })?;
                let Some(last) = self.head.living.get_mut(&run) else { return Ok(Vec::new()) };
                *last = number;
                self.accept(proposal).into_iter().collect()
            }
        };
        // A proposal has got its version already.
        let is_proposal = matches!(agreed, Agreed::Change(..));
        for change in &changes {
            let before = match change {
                Change::Topology(host, commands)
                    if old_log::marks_deletions(&self.head) && !only_adds(commands) =>
                {
                    self.hosts.get(host).cloned()
                }
                _ => None,
            };
            self.change(change);
            if let (Some(before), Change::Topology(host, commands)) = (before, change) {
                self.head.version += u64::from(!is_proposal);
                self.mark_deletions(host, &before, commands);
            }
        }
        Ok(changes)
    }

    /// Counts deletions as writes even if no proposal has named them: auto-delete exchanges that lose their last binding,
    /// and queues that end with their node.
    fn mark_deletions(&mut self, host: &str, before: &Topology, commands: &[TopologyCommand]) {
        let Some(after) = self.hosts.get(host) else { return };
        if after.exchange_count() < before.exchange_count() {
            let gone = before.exchanges().filter(|exchange| after.exchange(exchange.name()).is_none());
            gone.for_each(|exchange| self.head.mark(part(&[host, "exchange", exchange.name()])));
        }
        for command in commands {
            if let TopologyCommand::DeleteQueue { name, .. } = command {
                self.head.mark(part(&[host, "queue", name]));
            }
        }
    }

    /// The change of a proposal, unless that is out of date.
    fn accept(&mut self, proposal: Proposal) -> Option<Change> {
        let stale = self.head.is_stale(&proposal);
        let Proposal { reads, writes, change, .. } = proposal;
        // The late deletion of a queue must not bring its virtual host back.
        let late = reads.is_empty()
            && matches!(&change, Change::Topology(host, _) if !self.hosts.contains_key(host));
        if stale || late {
            return None;
        }
        self.head.version += 1;
        if self.head.recent.is_some() {
            parts_of(&change).1.into_iter().for_each(|part| self.head.mark(part));
        } else {
            writes.into_iter().for_each(|part| old_log::mark(&mut self.head, part));
        }
        Some(change)
    }

    /// The changes that delete queues, which `goes` chooses by their id and durability.
    fn deletions(&self, goes: impl Fn(QueueId, bool) -> bool) -> Vec<Change> {
        let queues = self.hosts.iter().filter_map(|(host, topology)| {
            let gone = topology.queues().filter(|it| goes(it.id(), outlives_restart(it.settings())));
            let commands: Vec<_> = gone
                .map(|it| TopologyCommand::DeleteQueue { id: it.id(), name: Arc::clone(it.name()) })
                .collect();
            (!commands.is_empty()).then(|| Change::Topology(Arc::clone(host), commands))
        });
        let replies = self.replies.iter().filter(|(_, id)| goes(**id, false));
        queues.chain(replies.map(|(token, _)| Change::ReplyAddress(token.clone(), None))).collect()
    }

    fn change(&mut self, change: &Change) {
        match change {
            Change::Topology(host, commands) if only_adds(commands) => {
                let topology = self.host(host);
                commands.iter().for_each(|command| topology.apply_one(command));
            }
            Change::Topology(host, commands) => {
                let topology = self.host(host);
                let before = std::mem::replace(topology, topology.apply_all(commands));
                let lost: Vec<_> = before.lost_holding_queues(topology).map(|queue| queue.id()).collect();
                lost.into_iter().for_each(|id| self.head.moves.cancel(id));
                for command in commands {
                    if let TopologyCommand::DeleteQueue { id, .. } = command {
                        self.head.moves.cancel(*id);
                    }
                }
            }
            Change::Administered(records) => {
                for record in records {
                    self.administered.apply(record);
                    if let AdministeredChange::VirtualHost(host, _) = record {
                        self.host(host);
                    } else if let AdministeredChange::NoVirtualHost(host, _) = record {
                        self.hosts.remove(host);
                        self.head.moves.cancel_in_host(host);
                    }
                }
            }
            Change::ReplyAddress(token, Some(queue)) => drop(self.replies.insert(token.clone(), *queue)),
            Change::ReplyAddress(token, None) => drop(self.replies.remove(token)),
            Change::Layout(change) => {
                self.head.layout.apply(change);
                // A node may have been removed since the change was planned.
                self.head.keep_members();
            }
            Change::Adoption(adoption) => adoption.apply_to(self),
            Change::Move(change) => self.change_moves(change),
        }
    }

    fn host(&mut self, name: &Arc<str>) -> &mut Topology {
        // Bounds count only in decisions, and none is made on this topology.
        self.hosts
            .entry(Arc::clone(name))
            .or_insert_with(|| Topology::new(TopologyBounds { exchanges: 0, queues: 0, bindings: 0 }))
    }
}
