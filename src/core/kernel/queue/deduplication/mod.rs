//! Drops publishes whose ids a queue has already stored. docs/internals/deduplication.md has the safety argument.
//!
//! - `checking`: finds the duplicates of a batch.
//! - `logging`: the changes that a leader logs.
//! - `replacements`: the messages that are about to be replaced, or expire at once.
//! - `known_ids`: the ids that a queue remembers, with their `id_index`.
//!
//! This file has the logged state. A queue has it only after it has checked a publish.

pub(crate) mod checking;
mod id_index;
mod known_ids;
mod logging;
mod replacements;

use crate::command::deduplication::{Announcement, Change, IdChange, KnownId};
use crate::command::{Command, sequences_of};
use crate::ids::{Sequence, Time};
use crate::queue::state::State;
use crate::settings::deduplication::Retention;
use known_ids::KnownIds;
use logging::Leading;

/// The most ids in one change of a saved state, which keeps it below 1 MiB.
const IDS_PER_CHANGE: usize = 16_384;

/// A queue's state for deduplication. A queue that has never checked a publish pays one pointer.
#[derive(Debug, Default)]
pub struct Deduplication(Option<Box<Ids>>);

#[derive(Debug, Default)]
struct Ids {
    known: KnownIds,
    /// The retention that was logged last.
    retention: Retention,
    announced: Option<Announcement>,
    /// `None` until this process, or this leader, has withdrawn the announcement of its predecessor.
    leading: Option<Leading>,
}

impl Ids {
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

    /// Lets the ids follow their entries. `state` has not applied the command yet.
    fn follow_entries(&mut self, command: &Command<'_>, state: &State) {
        let (contents, next) = (&state.contents, state.next);
        match *command {
            Command::TxCommit { transaction, .. } => {
                let accepted = state.parts.get(transaction).map_or(&[][..], |part| &part.accepted);
                self.known.forget_entries(accepted, |sequence| contents.delayed(sequence).is_none());
            }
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

impl Deduplication {
    #[inline]
    pub(crate) fn is_used(&self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn resign(&mut self) {
        self.0.iter_mut().for_each(|ids| ids.leading = None);
    }

    pub(crate) fn memory(&self) -> usize {
        self.0.as_ref().map_or(0, |ids| size_of::<Ids>() + ids.known.memory())
    }

    /// The number of ids that the queue remembers.
    #[must_use]
    pub fn known_ids(&self) -> u64 {
        self.0.as_ref().map_or(0, |state| state.known.len() as u64)
    }

    /// A change that gives another queue the next durable ids from this sequence on, and the sequence at which to
    /// continue. `None` if there are no more.
    #[must_use]
    pub fn saved_ids_from(&self, sequence: Sequence) -> Option<(IdChange, Sequence)> {
        let state = self.0.as_ref()?;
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
        let announced = self.0.as_ref().and_then(|state| state.announced.clone());
        chunks.map(|(change, _)| change).chain(announced.map(|it| IdChange(Change::Announce(it))))
    }

    #[cold]
    pub(super) fn apply(&mut self, change: &IdChange) {
        self.0.get_or_insert_default().apply(change);
    }

    /// Updates the ids for a command that is about to be applied. Returns how many a leader has had to forget early.
    #[inline(never)]
    pub(super) fn prepare_for(&mut self, command: &Command<'_>, state: &State) -> u64 {
        let Some(ids) = self.0.as_deref_mut() else { return 0 };
        if ids.retention.while_queued {
            ids.follow_entries(command, state);
        }
        let (first, count) = match *command {
            Command::Enqueue { first, entries } => (first.max(state.next), entries.len()),
            Command::TxCommit { transaction, first } => {
                let Some(part) = state.parts.get(transaction) else { return 0 };
                (first.max(state.next), part.entries.len())
            }
            Command::Delete => {
                *ids = Ids::default();
                return 0;
            }
            _ => return 0,
        };
        let end = Sequence(first.0 + count as u64);
        let displaced = ids.remember(first, end);
        ids.leading.iter_mut().for_each(|leading| leading.forget_values_before(end));
        let is_early = state.deduplication_settings().is_some_and(|it| !it.is_window_by_number());
        if ids.leading.is_some() && is_early { displaced } else { 0 }
    }

    /// Makes the announced id of a restored entry known.
    pub(super) fn remember(&mut self, sequence: Sequence) {
        self.0.iter_mut().for_each(|ids| _ = ids.remember(sequence, Sequence(sequence.0 + 1)));
    }
}
