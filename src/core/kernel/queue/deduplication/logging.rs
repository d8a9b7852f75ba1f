//! Logs the ids of the messages that a leader stores.

use super::checking::{PendingIds, id_of, removed_by};
use super::replacements::{NewValue, leaves_no_id};
use crate::command::deduplication::{Announcement, Change, Id, IdChange, KnownId};
use crate::command::{Command, CommandLog, NewEntry};
use crate::delivery::Outcome;
use crate::ids::{Sequence, Time};
use crate::message::Message;
use crate::queue::deduplication::Deduplication;
use crate::queue::state::State;
use crate::queue::step_settings::StepSettings;
use crate::queue::turn::{Delivered, Turn};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The ids that a queue may remember however many the other queues have.
const LEAST_IDS: u64 = 256;

/// What a transaction has prepared. Its part may not be applied before its commit.
#[derive(Debug, Default)]
pub(in crate::queue) struct Prepared {
    /// The ids of its last entries.
    pub(super) ids: Vec<Option<Id>>,
    /// The same entries, if the queue keeps last values.
    pub(super) values: Vec<NewValue>,
    /// The entries that it removes. They do not suppress its own publishes, which may be their successors.
    pub(super) removed: BTreeSet<Sequence>,
}

/// The state that is not logged.
#[derive(Debug, Default)]
pub(in crate::queue) struct Leading {
    /// The ids of the entries that are proposed and not applied.
    pub(super) proposed: PendingIds,
    /// The proposed batches of a last-value queue, each with the sequence after its last entry.
    pub(super) values: VecDeque<(Sequence, Vec<NewValue>)>,
    pub(super) prepared: BTreeMap<u64, Prepared>,
    /// Whether the last change that this leader has logged forgets all ids.
    has_cleared: bool,
}

impl Leading {
    pub(super) fn forget_values_before(&mut self, applied: Sequence) {
        while self.values.pop_front_if(|(end, _)| *end <= applied).is_some() {}
    }

    pub(super) fn note_applied(&mut self, id: Id) {
        if let Ok(entry) = self.proposed.0.find_entry(id.0, |proposed| *proposed == id) {
            entry.remove();
        }
    }
}

impl Deduplication {
    pub(super) fn log(&mut self, change: Change, state: &mut State, log: &mut impl CommandLog) {
        if change != Change::Withdraw {
            self.lead(state, log).has_cleared = change == Change::Clear;
        }
        let change = IdChange(change);
        if state.record_for_part(&Command::Ids(&change), log) {
            self.apply(&change);
        }
    }

    /// Withdraws the announcement of an earlier process or leader, whose last sequences may be given again. This must
    /// precede every command that adds entries.
    #[inline(never)]
    pub(in crate::queue) fn lead(&mut self, state: &mut State, log: &mut impl CommandLog) -> &mut Leading {
        if self.0.get_or_insert_default().leading.is_none() {
            self.log(Change::Withdraw, state, log);
        }
        self.0.get_or_insert_default().leading.get_or_insert_default()
    }

    pub(super) fn announce<L: CommandLog, W>(
        &mut self,
        ids: Vec<Option<Id>>,
        state: &mut State,
        turn: &mut Turn<'_, L, W>,
    ) {
        let Some(mut retention) = state.id_retention().filter(|_| ids.iter().any(Option::is_some)) else {
            return;
        };
        if !turn.effects.allowance.adds_ids {
            // The bound is logged, so that all replicas forget the same ids.
            retention.max_ids = retention.max_ids.min(self.known_ids().max(LEAST_IDS));
        }
        let proposed = &mut self.lead(state, turn.log).proposed;
        ids.iter().flatten().for_each(|id| proposed.insert(*id));
        let announcement = Announcement { first: state.proposed, time: turn.now, retention, ids };
        self.log(Change::Announce(announcement), state, turn.log);
    }

    /// Notes the last values among the `count` entries that the next command adds.
    pub(super) fn note_proposed(&mut self, values: Vec<NewValue>, count: usize, state: &State) {
        let leading = self.0.as_mut().and_then(|ids| ids.leading.as_mut());
        if let Some(leading) = leading.filter(|_| !values.is_empty()) {
            leading.values.push_back((Sequence(state.proposed.0 + count as u64), values));
        }
    }

    /// Notes the ids of the entries that a transaction has prepared, and the entries that it removes.
    pub(crate) fn note_prepared<L: CommandLog, W>(
        &mut self,
        transaction: u64,
        entries: &[NewEntry<'_>],
        settlements: &[(Outcome, Vec<Delivered>)],
        (state, queue): (&mut State, &StepSettings),
        key_header: Option<&str>,
        turn: &mut Turn<'_, L, W>,
    ) {
        if self.is_used() {
            let prepared = self.lead(state, turn.log).prepared.entry(transaction).or_default();
            for entry in entries {
                let id = id_of(&entry.message, state, queue, turn.log);
                let id = id.filter(|_| !leaves_no_id(entry, state, turn.now));
                prepared.ids.push(id);
                prepared.values.extend(NewValue::new(entry, id, state, queue, key_header));
            }
            prepared.removed.extend(removed_by(settlements, state));
        }
    }

    /// Removes what a transaction has prepared, because it ends.
    pub(in crate::queue) fn take_prepared(&mut self, transaction: u64) -> Option<Prepared> {
        self.0.as_mut()?.leading.as_mut()?.prepared.remove(&transaction)
    }

    /// Announces the ids of a transaction that is about to be committed.
    pub(crate) fn announce_transaction<L: CommandLog, W>(
        &mut self,
        transaction: u64,
        (state, queue): (&mut State, &StepSettings),
        turn: &mut Turn<'_, L, W>,
    ) {
        if !self.is_used() {
            return;
        }
        let entries = state.proposed_part(transaction).0 as usize;
        let Prepared { ids: last, values, .. } = self.take_prepared(transaction).unwrap_or_default();
        // The first entries were prepared by an earlier process or leader.
        let applied = state.parts.get(transaction).map_or(&[][..], |part| &part.entries);
        let first = (0..entries.saturating_sub(last.len()))
            .map(|at| id_of(&Message::view(&applied.get(at)?.message), state, queue, turn.log));
        self.announce(first.chain(last).take(entries).collect(), state, turn);
        self.note_proposed(values, entries, state);
    }

    /// Gives the id of an entry to the copy that is about to replace it.
    pub(crate) fn hand_on<L: CommandLog, W>(
        &mut self,
        sequence: Sequence,
        state: &mut State,
        turn: &mut Turn<'_, L, W>,
    ) {
        // The copy is marked as redelivered, so it must suppress nothing in the scope `waiting`.
        let only_waiting = state.deduplication_settings().is_some_and(|it| it.only_waiting());
        let ids = self.0.as_ref().filter(|ids| ids.retention.while_queued && !only_waiting);
        if let Some(id) = ids.and_then(|ids| ids.known.of_entry(sequence)).map(KnownId::id) {
            self.announce(vec![Some(id)], state, turn);
        }
    }

    /// When all ids have expired, so that an idle queue can free their memory.
    #[inline]
    pub(crate) fn deadline(&self, state: &State) -> Option<Time> {
        let ids = self.0.as_ref()?;
        if ids.leading.as_ref().is_some_and(|leading| leading.has_cleared || !leading.proposed.0.is_empty()) {
            return None;
        }
        let window = state.id_retention().unwrap_or(ids.retention).window?;
        Some(ids.known.newest()?.published().after_milliseconds(window))
    }

    /// Forgets all ids.
    pub(crate) fn clear(&mut self, state: &mut State, log: &mut impl CommandLog) {
        if self.is_used() {
            self.log(Change::Clear, state, log);
        }
    }
}
