//! Message groups: while a consumer holds messages of a group, no other consumer gets messages of that group.
//!
//! Entries that wait for the owner of their group are parked, and listed here by group. For each owner, the
//! first entry of each of its groups is known. So the next entry for a consumer is found without reading
//! those that wait for others. Entries may also be removed in other ways, so this list may name entries that
//! are gone.

use crate::command::SequenceRange;
use crate::ids::Sequence;
use crate::queue::delivery_batch::Slot;
use crate::queue::entries::sequence_set::SequenceSet;
use std::collections::{BTreeMap, BTreeSet};

type Group = Box<[u8]>;

/// A parked entry: its level in the highest byte, and its sequence. Higher levels come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ParkedEntry(u64);

impl ParkedEntry {
    pub(crate) fn new(level: u8, sequence: Sequence) -> ParkedEntry {
        ParkedEntry(u64::from(!level) << 56 | sequence.0)
    }

    pub(crate) fn level(self) -> u8 {
        !((self.0 >> 56) as u8)
    }

    pub(crate) fn sequence(self) -> Sequence {
        Sequence(self.0 & (u64::MAX >> 8))
    }
}

#[derive(Debug)]
struct Owner {
    slot: Slot,
    /// The number of messages of the group that the consumer holds.
    held: u32,
}

/// The groups of a queue.
#[derive(Debug, Default)]
pub(crate) struct Groups {
    /// The header that names a message's group.
    pub(crate) header: Box<str>,
    /// The group of messages without that header.
    pub(super) default: Option<Box<str>>,
    owners: BTreeMap<Group, Owner>,
    /// The messages that consumers hold, with their groups.
    held: BTreeMap<Sequence, Group>,
    /// Bytes of the group names in `held`.
    bytes: usize,
    /// The parked entries of each group, as the numbers of [`ParkedEntry`].
    parked: BTreeMap<Group, SequenceSet>,
    /// The number of entries in `parked`.
    parked_count: usize,
    /// For each owner: the first parked entry of each of its groups.
    firsts: BTreeMap<Slot, BTreeMap<ParkedEntry, Group>>,
    /// Groups with parked entries and without an owner.
    freed: BTreeSet<Group>,
}

impl Groups {
    pub(crate) fn new(header: &str, default: Option<&str>) -> Self {
        Groups { header: header.into(), default: default.map(Box::from), ..Groups::default() }
    }

    /// The consumer that holds messages of the group.
    pub(crate) fn owner(&self, group: &[u8]) -> Option<Slot> {
        self.owners.get(group).map(|owner| owner.slot)
    }

    /// Note that a consumer got a message of the group.
    pub(crate) fn claim(&mut self, group: Group, slot: Slot, sequence: Sequence) {
        self.bytes += group.len();
        self.owners.entry(group.clone()).or_insert(Owner { slot, held: 0 }).held += 1;
        self.freed.remove(&group);
        self.list_first(&group);
        self.held.insert(sequence, group);
    }

    /// Note that these messages are no longer held.
    pub(crate) fn release(&mut self, ids: &[SequenceRange]) {
        if self.held.is_empty() {
            return;
        }
        for range in ids.iter().filter(|range| range.first <= range.last) {
            while let Some((&sequence, _)) = self.held.range(range.first..=range.last).next() {
                let Some(group) = self.held.remove(&sequence) else { break };
                self.bytes -= group.len();
                if let Some(owner) = self.owners.get_mut(&group) {
                    owner.held -= 1;
                    if owner.held == 0 {
                        self.unlist_first(&group);
                        self.owners.remove(&group);
                        if self.parked.contains_key(&group) {
                            self.freed.insert(group);
                        }
                    }
                }
            }
        }
    }

    /// Note that an entry waits for the owner of its group.
    pub(crate) fn park(&mut self, group: &[u8], entry: ParkedEntry) {
        self.unlist_first(group);
        if !self.parked.contains_key(group) {
            self.parked.insert(group.into(), SequenceSet::default());
        }
        if self.parked.get_mut(group).is_some_and(|of_group| of_group.insert(Sequence(entry.0))) {
            self.parked_count += 1;
        }
        self.list_first(group);
    }

    /// The owners that entries wait for.
    pub(crate) fn waited_for(&self) -> Vec<Slot> {
        self.firsts.keys().copied().collect()
    }

    /// Remove the first entry that waits for that owner from the list.
    pub(crate) fn take_first(&mut self, slot: Slot) -> Option<ParkedEntry> {
        let (_, group) = self.firsts.get(&slot)?.first_key_value()?;
        let group = group.clone();
        self.take_first_of(&group)
    }

    /// Groups with parked entries and without an owner.
    pub(crate) fn freed(&self) -> Vec<Group> {
        self.freed.iter().cloned().collect()
    }

    /// Remove the first parked entry of a group from the list.
    pub(crate) fn take_first_of(&mut self, group: &[u8]) -> Option<ParkedEntry> {
        self.unlist_first(group);
        let of_group = self.parked.get_mut(group)?;
        let first =
            of_group.first().filter(|first| of_group.remove(*first)).map(|first| ParkedEntry(first.0));
        self.parked_count -= usize::from(first.is_some());
        if of_group.is_empty() {
            self.parked.remove(group);
            self.freed.remove(group);
        }
        self.list_first(group);
        first
    }

    /// The number of listed entries, including those that are gone.
    pub(crate) fn parked_count(&self) -> usize {
        self.parked_count
    }

    /// Clear the list of parked entries.
    pub(crate) fn forget_parked(&mut self) {
        self.parked = BTreeMap::new();
        self.parked_count = 0;
        self.firsts = BTreeMap::new();
        self.freed = BTreeSet::new();
    }

    fn first_of(&self, group: &[u8]) -> Option<(Slot, ParkedEntry)> {
        Some((self.owner(group)?, ParkedEntry(self.parked.get(group)?.first()?.0)))
    }

    /// Note the first parked entry of the group for its owner.
    fn list_first(&mut self, group: &[u8]) {
        if let Some((slot, first)) = self.first_of(group) {
            self.firsts.entry(slot).or_default().insert(first, group.into());
        }
    }

    /// Remove the note about the group's first parked entry, which is about to change.
    fn unlist_first(&mut self, group: &[u8]) {
        if let Some((slot, first)) = self.first_of(group)
            && let Some(firsts) = self.firsts.get_mut(&slot)
        {
            firsts.remove(&first);
            if firsts.is_empty() {
                self.firsts.remove(&slot);
            }
        }
    }

    /// Bytes that the groups take, roughly: the nodes of a tree are about two thirds full.
    pub(crate) fn memory(&self) -> usize {
        const NODE: usize = 3 * size_of::<(Group, Owner)>() / 2;
        const STANDING: usize = 3 * size_of::<ParkedEntry>() / 2;
        let groups = self.owners.len() + self.held.len() + 2 * self.parked.len() + self.freed.len();
        size_of::<Groups>() + self.bytes + groups * NODE + self.parked_count * STANDING
    }
}
