//! The logged state of a stream besides its entries.

use crate::command::stream::{Change, Logged, SizeRule, StoredOffset, StreamChange};
use crate::ids::{Generation, OriginId, Sequence, Time};
use crate::stream::MAX_OFFSET;
use std::collections::BTreeMap;
use std::sync::Arc;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// The most names under which one stream stores offsets.
pub const MAX_STORED_OFFSETS: usize = 10_000;
/// The most streams from which one stream takes copies.
const MAX_SOURCES: usize = 100;
/// The first half of the generation in the origin id of a copy.
const COPY: u64 = u64::from_be_bytes(*b"streamcp");

/// The origin id of a message that a bridge copies from another stream. `previous` is the offset of the message that
/// the bridge has copied before it.
#[must_use]
pub fn copy_id(source: &str, offset: u64, previous: Option<u64>) -> OriginId {
    OriginId {
        generation: Generation(COPY, xxh3_64(source.as_bytes())),
        sequence: Sequence(offset.saturating_add(1)),
        floor: Sequence(previous.map_or(0, |previous| previous.saturating_add(1))),
    }
}

pub(crate) fn is_copy(id: &OriginId) -> bool {
    id.generation.0 == COPY
}

/// What a stream does with a copied message.
pub(crate) enum CopyVerdict {
    /// It appends the message, at this sequence if it has not passed it.
    Append(Sequence),
    /// It has the message already.
    Repeat,
    /// It lacks the message before, or has too many sources.
    Refuse,
}

#[derive(Debug, Default)]
pub(super) struct History {
    logged: Logged,
    /// The offsets that this leader has proposed, until they are applied.
    proposed_offsets: BTreeMap<Arc<str>, Option<StoredOffset>>,
    proposed_copies: BTreeMap<u64, Sequence>,
    proposed_size_rule: Option<SizeRule>,
}

impl History {
    pub(super) fn apply(&mut self, StreamChange(change): &StreamChange) {
        match change {
            Change::Clock(time) => _ = self.arrive(*time),
            Change::Offset(name, offset) => {
                if self.proposed_offsets.get(name) == Some(offset) {
                    self.proposed_offsets.remove(name);
                }
                match offset {
                    Some(offset) => self.logged.offsets.insert(Arc::clone(name), *offset),
                    None => self.logged.offsets.remove(name),
                };
            }
            Change::Restore(logged) => self.logged = logged.clone(),
            Change::SizeRule(rule) => self.logged.size_rule = Some(*rule),
        }
    }

    pub(super) fn counts_stored(&self) -> bool {
        self.logged.size_rule == Some(SizeRule::Stored)
    }

    /// Returns the change of the size rule that is due, which the caller must commit. An upgrade must not remove
    /// messages, so a stream that was stored without a rule counts bodies until its `limit` changes.
    pub(super) fn propose_size_rule(&mut self, limit: Option<u64>, is_new: bool) -> Option<StreamChange> {
        let rule = match (self.proposed_size_rule.or(self.logged.size_rule), limit) {
            (Some(SizeRule::Stored), _) => return None,
            (Some(SizeRule::Bodies(known)), Some(limit)) if known == limit => return None,
            (None, Some(limit)) if !is_new => SizeRule::Bodies(limit),
            _ => SizeRule::Stored,
        };
        self.proposed_size_rule = Some(rule);
        Some(StreamChange(Change::SizeRule(rule)))
    }

    pub(super) fn saved(&self) -> StreamChange {
        StreamChange(Change::Restore(self.logged.clone()))
    }

    /// Returns the time of arrival for a new message. It never decreases, even if a new leader's clock is behind.
    pub(super) fn arrive(&mut self, time: Time) -> Time {
        self.logged.clock = self.logged.clock.max(time);
        self.logged.clock
    }

    /// An offset once all proposed commands are applied.
    pub(super) fn offset(&self, name: &str) -> Option<StoredOffset> {
        self.proposed_offsets.get(name).copied().unwrap_or_else(|| self.logged.offsets.get(name).copied())
    }

    /// The applied offsets, by name.
    pub(super) fn offsets(&self) -> &BTreeMap<Arc<str>, StoredOffset> {
        &self.logged.offsets
    }

    /// The names and their positions once all proposed commands are applied.
    pub(super) fn positions(&self) -> impl Iterator<Item = (&str, Sequence)> {
        let unchanged =
            self.logged.offsets.iter().filter(|(name, _)| !self.proposed_offsets.contains_key(*name));
        let proposed =
            self.proposed_offsets.iter().filter_map(|(name, offset)| Some((name, offset.as_ref()?)));
        unchanged.chain(proposed).map(|(name, offset)| (&**name, offset.next))
    }

    pub(super) fn has_room_for(&self, name: &str) -> bool {
        let new = self.proposed_offsets.keys().filter(|name| !self.logged.offsets.contains_key(*name));
        self.offset(name).is_some() || self.logged.offsets.len() + new.count() < MAX_STORED_OFFSETS
    }

    /// Returns the change, which the caller must commit.
    pub(super) fn propose_offset(&mut self, name: &Arc<str>, offset: Option<StoredOffset>) -> StreamChange {
        self.proposed_offsets.insert(Arc::clone(name), offset);
        StreamChange(Change::Offset(Arc::clone(name), offset))
    }

    /// Decides on a copied message. Each one names its predecessor, so a lost publish cannot leave a hole.
    pub(super) fn propose_copy(&mut self, id: OriginId) -> CopyVerdict {
        let source = id.generation.1;
        let last = self.proposed_copies.get(&source).or(self.logged.copied.get(&source)).copied();
        let is_full = || self.logged.copied.len().max(self.proposed_copies.len()) >= MAX_SOURCES;
        if last.is_some_and(|last| id.sequence <= last) {
            CopyVerdict::Repeat
        } else if id.floor > last.unwrap_or_default()
            || id.sequence.0 > MAX_OFFSET
            || (last.is_none() && is_full())
        {
            CopyVerdict::Refuse
        } else {
            self.proposed_copies.insert(source, id.sequence);
            CopyVerdict::Append(id.sequence)
        }
    }

    /// Notes an applied copy. Its id is stored with the message, so a crash cannot separate the two.
    pub(super) fn note_copy(&mut self, id: OriginId) {
        self.logged.copied.insert(id.generation.1, id.sequence);
    }

    /// The offset that the last applied copy had in its source.
    pub(super) fn last_copied(&self, source: &str) -> Option<u64> {
        self.logged.copied.get(&copy_id(source, 0, None).generation.1).map(|sequence| sequence.0 - 1)
    }

    pub(super) fn resign(&mut self) {
        self.proposed_offsets.clear();
        self.proposed_copies.clear();
        self.proposed_size_rule = None;
    }

    pub(super) fn hash(&self) -> u64 {
        let offsets =
            self.logged.offsets.iter().map(|(name, it)| xxh3_64_with_seed(name.as_bytes(), it.next.0));
        let copies =
            self.logged.copied.iter().map(|(source, it)| xxh3_64_with_seed(&source.to_le_bytes(), it.0));
        offsets.chain(copies).fold(self.logged.clock.0, u64::wrapping_add)
    }

    /// An estimate, because this is read after every step.
    pub(super) fn memory(&self) -> usize {
        self.logged.offsets.len() * 128
    }
}
