//! Drops publishes whose ids a queue has already stored. docs/internals/deduplication.md has the safety argument.
//!
//! - `checking`: the leader's decisions.
//! - `known_ids`: the ids that a queue remembers, with their `id_index`.
//!
//! This file has the logged state. A queue has it only after it has checked a publish. The names of the serialised
//! variants and fields are part of the formats.

mod checking;
mod id_index;
mod known_ids;

use crate::command::{Command, sequences_of};
use crate::ids::{Sequence, Time};
use crate::queue::{Contents, Queue};
use crate::settings::deduplication::Retention;
use checking::Leading;
use known_ids::{KnownId, KnownIds};
use serde::{Deserialize, Serialize};

/// The most ids in one change of a saved state, which keeps it below 1 MiB.
const IDS_PER_CHANGE: usize = 16_384;

/// The two halves of an id's digest, and whether the message survives a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Id(u64, u64, bool);

impl Id {
    fn digest(self) -> u128 {
        u128::from(self.0) << 64 | u128::from(self.1)
    }

    fn is_durable(self) -> bool {
        self.2
    }
}

/// The ids of consecutive entries that are about to be added.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Announcement {
    first: Sequence,
    time: Time,
    retention: Retention,
    ids: Vec<Option<Id>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Change {
    /// Gives the ids of the entries that the next command adds. An id becomes known only when its entry is added.
    Announce(Announcement),
    /// Withdraws the announcement.
    Withdraw,
    /// Adds ids of a saved state.
    Restore(Retention, Vec<KnownId>),
    /// Forgets all ids.
    Clear,
}

/// The contents of a [`Command::Ids`]. A log stores it without interpreting it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct IdChange(Change);

impl IdChange {
    /// Whether a journal needs this change. It does not need the ids of messages that it does not store.
    #[must_use]
    pub fn is_durable(&self) -> bool {
        let Change::Announce(announcement) = &self.0 else { return true };
        announcement.ids.iter().flatten().any(|id| id.is_durable())
    }
}

/// A queue's state for deduplication.
#[derive(Debug, Default)]
pub(crate) struct Deduplication {
    known: KnownIds,
    /// The retention that was logged last.
    retention: Retention,
    announced: Option<Announcement>,
    /// `None` until this process, or this leader, has withdrawn the announcement of its predecessor.
    leading: Option<Leading>,
}

impl Deduplication {
    pub(crate) fn resign(&mut self) {
        self.leading = None;
    }

    pub(crate) fn memory(&self) -> usize {
        size_of::<Deduplication>() + self.known.memory()
    }

    fn apply(&mut self, IdChange(change): &IdChange) {
        self.announced = None;
        match change {
            Change::Announce(announcement) => {
                self.set_retention(announcement.retention);
                let has_expired =
                    |known: &KnownId| announcement.retention.has_expired(known, announcement.time);
                while self.known.oldest().is_some_and(has_expired) {
                    self.known.forget_oldest();
                }
                self.announced = Some(announcement.clone());
            }
            Change::Withdraw => {}
            Change::Restore(retention, ids) => {
                self.set_retention(*retention);
                ids.iter().for_each(|known| _ = self.add(*known));
            }
            Change::Clear => self.known = KnownIds::default(),
        }
    }

    fn set_retention(&mut self, retention: Retention) {
        // With a window, nothing has recorded which of the messages have left.
        if std::mem::replace(&mut self.retention, retention).while_queued != retention.while_queued {
            self.known = KnownIds::default();
        }
    }

    /// Adds an id, and returns how many others had to make room for it.
    fn add(&mut self, known: KnownId) -> u64 {
        self.known.push(known);
        let excess = (self.known.len() as u64).saturating_sub(self.retention.max_ids);
        (0..excess).for_each(|_| self.known.forget_oldest());
        excess
    }

    /// Makes the announced ids of the new entries known. Returns how many others had to make room for them.
    fn remember(&mut self, first: Sequence, end: Sequence) -> u64 {
        let Some(announced) = self.announced.take() else { return 0 };
        let (start, stop) = (announced.first.0, announced.first.0.saturating_add(announced.ids.len() as u64));
        let mut displaced = 0;
        for sequence in first.0.max(start)..end.0.min(stop) {
            let Some(id) = announced.ids[(sequence - start) as usize] else { continue };
            displaced += self.add(KnownId::new(id, announced.time, Sequence(sequence)));
            self.leading.iter_mut().for_each(|leading| leading.note_applied(id));
        }
        self.announced = (end.0 < stop).then_some(announced);
        displaced
    }

    /// Lets the ids follow their entries. `contents` has not applied the command yet, and its next sequence is `next`.
    fn follow_entries(&mut self, command: &Command<'_>, contents: &Contents, next: Sequence) {
        match *command {
            Command::Settle { ids, .. } | Command::Drop { ids, .. } => {
                self.known.forget_entries(ids, |sequence| contents.delayed(sequence).is_none());
            }
            Command::Unschedule { ids } => {
                self.known.forget_entries(ids, |sequence| contents.delayed(sequence).is_some());
            }
            Command::Activate { ids, activation } => {
                for (old, new) in sequences_of(ids).zip(activation.first.max(next).0..) {
                    if let Some(known) = self.known.of_entry(old).filter(|_| contents.delayed(old).is_some())
                    {
                        self.known.push(KnownId::new(known.id(), known.published(), Sequence(new)));
                    }
                }
            }
            _ => {}
        }
    }
}

impl Retention {
    fn has_expired(self, known: &KnownId, now: Time) -> bool {
        self.window.is_some_and(|window| known.published().after_milliseconds(window) <= now)
    }
}

impl Queue {
    #[inline]
    pub(crate) fn deduplication(&self) -> Option<&Deduplication> {
        self.extended.0.as_ref()?.deduplication.as_deref()
    }

    fn deduplication_mut(&mut self) -> &mut Deduplication {
        self.extended.extension_state().deduplication.get_or_insert_default()
    }

    /// The number of ids that the queue remembers.
    #[must_use]
    pub fn known_ids(&self) -> u64 {
        self.deduplication().map_or(0, |state| state.known.len() as u64)
    }

    /// A change that gives another queue the next durable ids from this sequence on, and the sequence at which to
    /// continue. `None` if there are no more.
    #[must_use]
    pub fn saved_ids_from(&self, sequence: Sequence) -> Option<(IdChange, Sequence)> {
        let state = self.deduplication()?;
        let durable = state.known.starting_at(sequence).filter(|known| known.id().is_durable());
        let ids: Vec<KnownId> = durable.take(IDS_PER_CHANGE).copied().collect();
        let next = Sequence(ids.last()?.sequence().0 + 1);
        Some((IdChange(Change::Restore(state.retention, ids)), next))
    }

    /// The changes that give another queue all durable ids. They must follow that queue's entries.
    pub fn saved_ids(&self) -> impl Iterator<Item = IdChange> {
        let chunks =
            std::iter::successors(self.saved_ids_from(Sequence(0)), |(_, next)| self.saved_ids_from(*next));
        // A replica can be between an announcement and its entries.
        let announced = self.deduplication().and_then(|state| state.announced.clone());
        chunks.map(|(change, _)| change).chain(announced.map(|it| IdChange(Change::Announce(it))))
    }

    #[cold]
    pub(super) fn apply_ids(&mut self, change: &IdChange) {
        self.deduplication_mut().apply(change);
    }

    /// Updates the ids for a command that is about to be applied.
    #[inline(never)]
    pub(super) fn update_ids(&mut self, command: &Command<'_>) {
        let Some(state) = self.extended.0.as_mut().and_then(|it| it.deduplication.as_deref_mut()) else {
            return;
        };
        let (contents, next) = (&self.state.contents, self.state.next);
        let (first, count) = match *command {
            Command::Enqueue { first, entries } => (first.max(next), entries.len()),
            Command::TxCommit { transaction, first } => {
                let Some(part) = self.state.parts.get(transaction) else { return };
                if state.retention.while_queued {
                    state
                        .known
                        .forget_entries(&part.accepted, |sequence| contents.delayed(sequence).is_none());
                }
                (first.max(next), part.entries.len())
            }
            Command::Delete => return *state = Deduplication::default(),
            _ if state.retention.while_queued => return state.follow_entries(command, contents, next),
            _ => return,
        };
        let displaced = state.remember(first, Sequence(first.0 + count as u64));
        let is_leading = state.leading.is_some();
        if displaced > 0
            && is_leading
            && self.deduplication_settings().is_some_and(|it| !it.is_window_by_number())
        {
            self.seldom_counters.get_or_insert_default().forgotten_ids += displaced;
        }
    }

    /// Makes the announced id of a restored entry known.
    pub(super) fn remember_id(&mut self, sequence: Sequence) {
        if self.deduplication().is_some() {
            self.deduplication_mut().remember(sequence, Sequence(sequence.0 + 1));
        }
    }
}
