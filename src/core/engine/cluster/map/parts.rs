//! The parts of the cluster metadata that a change reads and writes, by which nodes detect stale proposals.

use super::Change;
use crate::model::AdministeredChange;
use fairlead_kernel::settings::Destination;
use fairlead_kernel::topology::TopologyCommand;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A part of the map, by a hash of its name. Parts that share a hash only make nodes decide again.
pub(super) type Part = u32;

/// The hash in proposals. Thousands of simultaneous changes collide in it.
pub(super) type NarrowPart = u16;

/// The writes of at least this many versions are remembered.
const REMEMBERED: u64 = 16_384;

pub(super) fn part(names: &[&str]) -> Part {
    names.iter().fold(0, |hash, name| crc32c::crc32c_append(hash, name.as_bytes()))
}

pub(super) fn narrow(part: Part) -> NarrowPart {
    (part % 8192) as NarrowPart
}

/// The parts that the latest versions have written.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct RecentWrites {
    /// The writes up to this version are forgotten.
    floor: u64,
    versions: BTreeMap<Part, u64>,
}

impl RecentWrites {
    pub(super) fn after(floor: u64) -> RecentWrites {
        RecentWrites { floor, versions: BTreeMap::new() }
    }

    pub(super) fn may_have_changed(&self, part: Part, basis: u64) -> bool {
        basis < self.floor || self.versions.get(&part).is_some_and(|version| *version > basis)
    }

    pub(super) fn note(&mut self, part: Part, version: u64) {
        self.versions.insert(part, version);
        if version.saturating_sub(self.floor) >= 2 * REMEMBERED {
            self.floor = version - REMEMBERED;
            self.versions.retain(|_, written| *written > self.floor);
        }
    }
}

/// The parts that a change reads, and those that it writes.
pub(super) fn parts_of(change: &Change) -> (BTreeSet<Part>, BTreeSet<Part>) {
    let (mut reads, mut writes) = (BTreeSet::new(), BTreeSet::new());
    match change {
        Change::Topology(host, commands) => {
            reads.insert(part(&[host]));
            commands.iter().for_each(|command| add_parts(host, command, &mut reads, &mut writes));
        }
        Change::Administered(records) => {
            reads.insert(part(&[]));
            writes.insert(part(&[]));
            writes.extend(records.iter().filter_map(|record| match record {
                AdministeredChange::NoVirtualHost(host, _) => Some(part(&[host])),
                _ => None,
            }));
        }
        Change::Adoption(_) => {
            reads.insert(part(&[]));
            writes.insert(part(&[]));
        }
        Change::ReplyAddress(..) | Change::Move(_) => {}
        Change::Layout(_) => {
            reads.insert(part(&["\0layout"]));
            writes.insert(part(&["\0layout"]));
        }
    }
    (reads, writes)
}

/// The parts that a decision reads in addition if it removes the other bindings with a key.
pub(super) fn binding_lists(change: &Change) -> impl Iterator<Item = Part> {
    let (host, commands) = match change {
        Change::Topology(host, commands) => (&**host, commands.as_slice()),
        _ => ("", &[][..]),
    };
    commands.iter().filter_map(move |command| match command {
        TopologyCommand::Bind(binding) | TopologyCommand::Unbind(binding) => {
            Some(part(&[host, "bindings", &binding.source]))
        }
        _ => None,
    })
}

fn add_parts(host: &str, command: &TopologyCommand, reads: &mut BTreeSet<Part>, writes: &mut BTreeSet<Part>) {
    let own = match command {
        TopologyCommand::DeclareExchange { name, .. } => part(&[host, "exchange", name]),
        TopologyCommand::DeleteExchange { name } => {
            reads.insert(part(&[host, "bindings", name]));
            part(&[host, "exchange", name])
        }
        TopologyCommand::DeclareQueue { name, .. }
        | TopologyCommand::DeleteQueue { name, .. }
        | TopologyCommand::UpdateQueue { name, .. }
        | TopologyCommand::PauseQueue { name, .. } => part(&[host, "queue", name]),
        TopologyCommand::Bind(binding) | TopologyCommand::Unbind(binding) => {
            let (kind, name) = match &binding.destination {
                Destination::Queue(name) => ("queue", name),
                Destination::Exchange(name) => ("exchange", name),
            };
            reads.extend([part(&[host, "exchange", &binding.source]), part(&[host, kind, name])]);
            writes.insert(part(&[host, "bindings", &binding.source]));
            part(&[host, "binding", &binding.source, name, &binding.key])
        }
        // The map has policies as changes of administrators.
        TopologyCommand::SetPolicies(_)
        | TopologyCommand::PutPolicy(_)
        | TopologyCommand::DeletePolicy { .. } => return,
    };
    reads.insert(own);
    writes.insert(own);
}
