//! Finds the duplicates among publishes, and logs the ids of the other messages.

use super::known_ids::KnownId;
use super::{Announcement, Change, Id, IdChange};
use crate::command::{Command, CommandLog, NewEntry};
use crate::ids::{Sequence, Time};
use crate::message::{Death, Message, MessageView};
use crate::queue::entries::entry::{ACQUIRED, LEAVING};
use crate::queue::{Delivered, DiscardReason, Queue, Turn};
use crate::session::Outcome;
use crate::settings::deduplication::{DeduplicationSettings, Retention};
use crate::value::Value;
use hashbrown::HashTable;
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The ids that a queue may remember however many the other queues have.
const LEAST_IDS: u64 = 256;

/// A set of ids that are not known yet. It is small and short-lived, so a part of the digest serves as the hash.
#[derive(Debug, Default)]
struct PendingIds(HashTable<Id>);

impl PendingIds {
    fn covers(&self, id: Id) -> bool {
        self.0.find(id.0, |first| first.covers(id)).is_some()
    }

    fn insert(&mut self, id: Id) {
        self.0.insert_unique(id.0, id, |id| id.0);
    }
}

/// What a transaction has prepared. Its part may not be applied before its commit.
#[derive(Debug, Default)]
struct Prepared {
    /// The ids of its last entries.
    ids: Vec<Option<Id>>,
    /// The entries that it removes. They do not suppress its own publishes, which may be their successors.
    removed: BTreeSet<Sequence>,
}

/// The state that is not logged.
#[derive(Debug, Default)]
pub(super) struct Leading {
    /// The ids of the entries that are proposed and not applied.
    proposed: PendingIds,
    prepared: BTreeMap<u64, Prepared>,
    /// Whether the last change that this leader has logged forgets all ids.
    has_cleared: bool,
}

impl Leading {
    pub(super) fn note_applied(&mut self, id: Id) {
        if let Ok(entry) = self.proposed.0.find_entry(id.0, |proposed| *proposed == id) {
            entry.remove();
        }
    }
}

impl Id {
    /// Only strings, binary values and integers are ids. The protocols convert other types with a loss of precision,
    /// which could make two ids equal.
    fn of(value: &Value, is_durable: bool) -> Option<Id> {
        let hash = match (value.as_bytes(), value) {
            (Some([]), _) => return None,
            (Some(bytes), _) => Sha256::new_with_prefix([0]).chain_update(bytes),
            (None, Value::UInt64(number)) => {
                Sha256::new_with_prefix([1]).chain_update(i128::from(*number).to_le_bytes())
            }
            (None, _) => {
                Sha256::new_with_prefix([1]).chain_update(i128::from(value.as_integer()?).to_le_bytes())
            }
        };
        let digest = u128::from_le_bytes(*hash.finalize().first_chunk()?);
        Some(Id((digest >> 64) as u64, digest as u64, is_durable))
    }

    /// Whether the message with this id makes a later one unnecessary. A transient message cannot stand in for a durable one.
    fn covers(self, later: Id) -> bool {
        self.digest() == later.digest() && (self.is_durable() || !later.is_durable())
    }
}

fn removed_by(settlements: &[(Outcome, Vec<Delivered>)]) -> impl Iterator<Item = Sequence> {
    let removing = settlements.iter().filter(|it| matches!(it.0, Outcome::Accepted | Outcome::Rejected));
    removing.flat_map(|(_, deliveries)| deliveries).map(|(sequence, _)| *sequence)
}

impl Queue {
    /// These do not wait for the log, so that a change is in effect when its request is answered.
    #[inline]
    pub(super) fn deduplication_settings(&self) -> Option<&DeduplicationSettings> {
        self.state.proposed_limits().deduplication.as_deref()
    }

    pub(crate) fn retention(&self) -> Option<Retention> {
        self.deduplication_settings()?.retention()
    }

    /// Whether the queue drops repeated publishes.
    #[must_use]
    #[inline]
    pub fn deduplicates(&self) -> bool {
        self.deduplication_settings().is_some() && self.retention().is_some()
    }

    /// Runs a step that publishes messages or prepares a transaction, and drops the duplicates among them. They count as
    /// [ignored](crate::effect::Effects::ignored). Other steps neither check nor remember ids.
    pub fn without_duplicates<L: CommandLog, W, R>(
        &mut self,
        turn: &mut Turn<'_, L, W>,
        step: impl FnOnce(&mut Queue, &mut Turn<'_, L, W>) -> R,
    ) -> R {
        turn.effects.scratch.duplicates = self.deduplicates().then_some(0);
        let result = step(self, turn);
        let duplicates = turn.effects.scratch.duplicates.take().unwrap_or(0);
        turn.effects.ignored += duplicates;
        turn.effects.discard(DiscardReason::Duplicate, duplicates.into());
        result
    }

    fn id_of(&self, message: &MessageView<'_>, log: &impl CommandLog) -> Option<Id> {
        let (settings, reader) = (self.deduplication_settings()?, self.settings.readers.of(message.origin));
        let value = match reader.header(message.head, settings.header()) {
            None if settings.uses_message_id() => reader.message_id(message.head),
            header => header,
        };
        let stores_all = self.settings.kind.stores_all() || log.is_handed_over();
        Id::of(&value?, log.records() && (message.persistent || stores_all))
    }

    /// Whether a message has been in this queue before. A bridge or a client that returns a dead letter has its only copy.
    #[cold]
    fn is_returning(&self, message: &MessageView<'_>) -> bool {
        let has_died_here = |deaths: &[Death]| deaths.iter().any(|death| *death.queue == *self.settings.name);
        message.overlay.is_some_and(|overlay| {
            has_died_here(&overlay.deaths)
                || overlay.displaced_from.iter().any(|from| **from == *self.settings.name)
        }) || has_died_here(&self.settings.readers.of(message.origin).history(message.head).deaths)
    }

    /// Whether the first message with an id can still reach a consumer, or has reached one that has not settled it.
    fn is_queued(&mut self, first: KnownId, later: &NewEntry<'_>, now: Time) -> bool {
        let (sequence, expiry) = (first.sequence(), self.state.expiry_check(now));
        let contents = &mut self.state.contents;
        if let Some(entry_index) = contents.find(sequence) {
            let entry = contents.at(entry_index);
            return !entry.has(LEAVING) && (entry.has(ACQUIRED) || !entry.expired_at(expiry));
        }
        let page =
            contents.stored_pages.get(contents.stored_pages.partition_point(|page| page.last < sequence));
        let is_paged = page.is_some_and(|page| page.first <= sequence);
        if self.state.contents.is_delayed(sequence) {
            return true;
        }
        // The expiry of a paged entry is on disk, so the later message's time to live stands in for its own.
        let own = (later.expires.0 != 0).then(|| later.expires.since(now.max(later.due)));
        let of_queue = self.state.limits.message_ttl.map(Duration::from_millis);
        let has_expired = |time_to_live| first.published().after(time_to_live) <= now;
        is_paged
            && !self.state.page_is_purged(sequence)
            && sequence >= expiry.expired_below
            && !own.into_iter().chain(of_queue).any(has_expired)
    }

    fn knows(
        &mut self,
        (id, entry): (Id, &NewEntry<'_>),
        (retention, removed): (Retention, &BTreeSet<Sequence>),
        now: Time,
    ) -> bool {
        let Some(state) = self.deduplication() else { return false };
        if state.leading.as_ref().is_some_and(|leading| leading.proposed.covers(id)) {
            return true;
        }
        let is_valid = |known: &&KnownId| known.id().covers(id) && !retention.has_expired(known, now);
        match state.known.get(id).filter(is_valid).copied() {
            Some(first) if state.retention.while_queued == retention.while_queued => {
                !retention.while_queued
                    || (!removed.contains(&first.sequence()) && self.is_queued(first, entry, now))
            }
            _ => false,
        }
    }

    fn log_ids<L: CommandLog, W>(&mut self, change: Change, turn: &mut Turn<'_, L, W>) {
        if change != Change::Withdraw {
            self.lead_ids(turn).has_cleared = change == Change::Clear;
        }
        self.record(&Command::Ids(&IdChange(change)), turn);
    }

    /// Withdraws the announcement of an earlier process or leader, whose last sequences may be given again. This must
    /// precede every command that adds entries.
    fn lead_ids<L: CommandLog, W>(&mut self, turn: &mut Turn<'_, L, W>) -> &mut Leading {
        if self.deduplication_mut().leading.is_none() {
            self.log_ids(Change::Withdraw, turn);
        }
        self.deduplication_mut().leading.get_or_insert_default()
    }

    /// See [`Queue::lead_ids`].
    #[inline(never)]
    pub(crate) fn withdraw_stale_ids<L: CommandLog, W>(&mut self, turn: &mut Turn<'_, L, W>) {
        self.lead_ids(turn);
    }

    fn count_duplicates<L: CommandLog, W>(
        &mut self,
        count: usize,
        are_durable: bool,
        turn: &mut Turn<'_, L, W>,
    ) {
        turn.effects.scratch.duplicates.iter_mut().for_each(|all| *all += count as u32);
        if are_durable {
            // The first copy may not be durable yet. The confirm waits for this command, which follows it in the log.
            self.log_ids(Change::Withdraw, turn);
        }
    }

    fn announce<L: CommandLog, W>(&mut self, ids: Vec<Option<Id>>, turn: &mut Turn<'_, L, W>) {
        if let Some(mut retention) = self.retention().filter(|_| ids.iter().any(Option::is_some)) {
            if !turn.effects.allowance.adds_ids {
                // The bound is logged, so that all replicas forget the same ids.
                retention.max_ids = retention.max_ids.min(self.known_ids().max(LEAST_IDS));
            }
            let proposed = &mut self.lead_ids(turn).proposed;
            ids.iter().flatten().for_each(|id| proposed.insert(*id));
            self.log_ids(
                Change::Announce(Announcement { first: self.state.proposed, time: turn.now, retention, ids }),
                turn,
            );
        }
    }

    /// Returns the entries that are not duplicates, with their ids. `earlier` are ids that count as stored, and
    /// `removed` are entries that count as gone.
    fn new_entries<'e, L: CommandLog, W>(
        &mut self,
        entries: &[NewEntry<'e>],
        (mut earlier, removed): (PendingIds, BTreeSet<Sequence>),
        turn: &mut Turn<'_, L, W>,
    ) -> (Vec<NewEntry<'e>>, Vec<Option<Id>>) {
        let retention = self.retention().unwrap_or_default();
        let mut ids: Vec<_> = entries.iter().map(|entry| self.id_of(&entry.message, turn.log)).collect();
        self.deduplication().into_iter().for_each(|state| state.known.prepare(&ids));
        let (mut new, mut unchecked, mut are_durable) =
            (Vec::with_capacity(entries.len()), entries.iter(), false);
        earlier.0.reserve(entries.len(), |id| id.0);
        ids.retain_mut(|id| {
            let Some(entry) = unchecked.next() else { return false };
            let mut duplicate = id.filter(|id| {
                earlier.covers(*id) || self.knows((*id, entry), (retention, &removed), turn.now)
            });
            if duplicate.is_some() && self.is_returning(&entry.message) {
                // Like any dead letter, it does not extend the window of its id.
                (*id, duplicate) = (None, None);
            }
            are_durable |= duplicate.is_some_and(Id::is_durable);
            new.extend(duplicate.is_none().then_some(*entry));
            id.filter(|_| duplicate.is_none()).into_iter().for_each(|id| earlier.insert(id));
            duplicate.is_none()
        });
        self.count_duplicates(entries.len() - new.len(), are_durable, turn);
        (new, ids)
    }

    /// Proposes to enqueue the entries that are not duplicates.
    #[inline(never)]
    pub(crate) fn enqueue_new<L: CommandLog, W>(
        &mut self,
        entries: &[NewEntry<'_>],
        turn: &mut Turn<'_, L, W>,
    ) {
        let (new, ids) = self.new_entries(entries, Default::default(), turn);
        self.announce(ids, turn);
        self.enqueue_all(&new, turn);
    }

    /// Whether an entry for which the queue has no room is a duplicate, and therefore needs none. It is then counted.
    pub(crate) fn drop_if_duplicate<L: CommandLog, W>(
        &mut self,
        entry: &NewEntry<'_>,
        turn: &mut Turn<'_, L, W>,
    ) -> bool {
        turn.effects.scratch.duplicates.is_some()
            && self.new_entries(std::slice::from_ref(entry), Default::default(), turn).0.is_empty()
    }

    /// Returns the entries of a transaction's part that are not duplicates. Their ids become known at the commit, so that
    /// a rollback cannot make another publish vanish.
    pub(crate) fn new_transacted_entries<'e, L: CommandLog, W>(
        &mut self,
        transaction: u64,
        entries: &[NewEntry<'e>],
        settlements: &[(Outcome, Vec<Delivered>)],
        turn: &mut Turn<'_, L, W>,
    ) -> Vec<NewEntry<'e>> {
        let (mut earlier, mut removed) =
            (PendingIds::default(), BTreeSet::from_iter(removed_by(settlements)));
        if let Some(prepared) = self.lead_ids(turn).prepared.get(&transaction) {
            prepared.ids.iter().flatten().for_each(|id| earlier.insert(*id));
            removed.extend(&prepared.removed);
        }
        self.new_entries(entries, (earlier, removed), turn).0
    }

    /// Notes the ids of the entries that a transaction has prepared, and the entries that it removes.
    pub(crate) fn note_prepared_ids<L: CommandLog, W>(
        &mut self,
        transaction: u64,
        entries: &[NewEntry<'_>],
        settlements: &[(Outcome, Vec<Delivered>)],
        turn: &mut Turn<'_, L, W>,
    ) {
        if self.deduplication().is_some() {
            let ids: Vec<_> = entries.iter().map(|entry| self.id_of(&entry.message, turn.log)).collect();
            let prepared = self.lead_ids(turn).prepared.entry(transaction).or_default();
            prepared.ids.extend(ids);
            prepared.removed.extend(removed_by(settlements));
        }
    }

    /// Removes the ids of a transaction that ends.
    fn take_prepared_ids(&mut self, transaction: u64) -> Vec<Option<Id>> {
        let state = self.extended.0.as_mut().and_then(|extended| extended.deduplication.as_mut());
        state.and_then(|state| state.leading.as_mut()?.prepared.remove(&transaction)).unwrap_or_default().ids
    }

    pub(crate) fn forget_prepared_ids(&mut self, transaction: u64) {
        self.take_prepared_ids(transaction);
    }

    /// Announces the ids of a transaction that is about to be committed with this many entries.
    pub(crate) fn announce_transaction<L: CommandLog, W>(
        &mut self,
        transaction: u64,
        entries: u64,
        turn: &mut Turn<'_, L, W>,
    ) {
        if self.deduplication().is_none() {
            return;
        }
        let last = self.take_prepared_ids(transaction);
        // The first entries were prepared by an earlier process or leader.
        let applied = self.state.parts.get(transaction).map_or(&[][..], |part| &part.entries);
        let first = (0..(entries as usize).saturating_sub(last.len()))
            .map(|at| self.id_of(&Message::view(&applied.get(at)?.message), turn.log));
        let ids = first.chain(last).take(entries as usize).collect();
        self.announce(ids, turn);
    }

    /// Gives the id of an entry to the copy that is about to replace it.
    pub(crate) fn hand_on_id<L: CommandLog, W>(&mut self, sequence: Sequence, turn: &mut Turn<'_, L, W>) {
        let state = self.deduplication().filter(|state| state.retention.while_queued);
        if let Some(id) = state.and_then(|state| state.known.of_entry(sequence)).map(KnownId::id) {
            self.announce(vec![Some(id)], turn);
        }
    }

    /// When all ids have expired, so that an idle queue can free their memory.
    pub(crate) fn ids_expire_at(&self) -> Option<Time> {
        let state = self.deduplication()?;
        if state.leading.as_ref().is_some_and(|leading| leading.has_cleared || !leading.proposed.0.is_empty())
        {
            return None;
        }
        let window = self.retention().unwrap_or(state.retention).window?;
        Some(state.known.newest()?.published().after_milliseconds(window))
    }

    /// Forgets all ids.
    pub(crate) fn clear_ids<L: CommandLog, W>(&mut self, turn: &mut Turn<'_, L, W>) {
        if self.deduplication().is_some() {
            self.log_ids(Change::Clear, turn);
        }
    }
}
