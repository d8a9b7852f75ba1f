//! Finds the duplicates among publishes.

use crate::command::deduplication::{Change, Id, KnownId};
use crate::command::{CommandLog, NewEntry};
use crate::delivery::Outcome;
use crate::ids::{Origin, Sequence, Time};
use crate::message::{DEATH_QUEUES, MessageView};
use crate::queue::consumers::Consumers;
use crate::queue::deduplication::Deduplication;
use crate::queue::deduplication::replacements::{NewValue, Replacements, leaves_no_id};
use crate::queue::entries::entry::{ACQUIRED, LEAVING, REDELIVERED};
use crate::queue::state::State;
use crate::queue::step_settings::StepSettings;
use crate::queue::turn::{Delivered, Turn};
use crate::settings::deduplication::{MOVED_FROM, Retention};
use crate::value::Value;
use hashbrown::HashTable;
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::time::Duration;

/// A set of ids that are not known yet. It is small and short-lived, so a part of the digest serves as the hash.
#[derive(Debug, Default)]
pub(super) struct PendingIds(pub(super) HashTable<Id>);

impl PendingIds {
    fn covers(&self, id: Id) -> bool {
        self.0.find(id.0, |first| first.covers(id)).is_some()
    }

    pub(super) fn insert(&mut self, id: Id) {
        self.0.insert_unique(id.0, id, |id| id.0);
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
        Id::of_hash(hash, is_durable)
    }

    /// The id with the value of one more header, which may be missing.
    fn with(self, value: Option<&Value>) -> Option<Id> {
        let part = match value.filter(|it| it.as_bytes() != Some(&[]) && **it != Value::Void) {
            Some(value) => Id::of(value, false)?.digest(),
            None => 0,
        };
        let hash = Sha256::new_with_prefix([2]).chain_update(self.digest().to_le_bytes());
        Id::of_hash(hash.chain_update(part.to_le_bytes()), self.is_durable())
    }

    fn of_hash(hash: Sha256, is_durable: bool) -> Option<Id> {
        let digest = u128::from_le_bytes(*hash.finalize().first_chunk()?);
        Some(Id((digest >> 64) as u64, digest as u64, is_durable))
    }

    /// Whether the message with this id makes a later one unnecessary. A transient message cannot stand in for a durable one.
    fn covers(self, later: Id) -> bool {
        self.digest() == later.digest() && (self.is_durable() || !later.is_durable())
    }
}

/// The entries that leave the queue with these settlements.
pub(super) fn removed_by(settlements: &[(Outcome, Vec<Delivered>)], state: &mut State) -> Vec<Sequence> {
    let mut removed = Vec::new();
    for (outcome, deliveries) in settlements {
        let outcome = state.effective_outcome(*outcome);
        removed.extend(deliveries.iter().map(|(sequence, _)| *sequence).filter(|sequence| {
            matches!(outcome, Outcome::Accepted | Outcome::Rejected)
                || state.contents.find(*sequence).is_some_and(|it| {
                    state.exceeds_delivery_limit(outcome, state.contents.at(it).delivery_count)
                })
        }));
    }
    removed
}

pub(super) fn id_of(
    message: &MessageView<'_>,
    state: &State,
    queue: &StepSettings,
    log: &impl CommandLog,
) -> Option<Id> {
    let (settings, reader) = (state.deduplication_settings()?, queue.readers.of(message.origin));
    let mut values = settings.headers().map(|name| reader.header(message.head, name));
    let value = match values.next()? {
        None if settings.uses_message_id() => reader.message_id(message.head),
        header => header,
    };
    let stores_all = queue.kind.stores_all() || log.is_handed_over();
    let first = Id::of(&value?, log.records() && (message.persistent || stores_all))?;
    values.try_fold(first, |id, value| id.with(value.as_ref()))
}

/// Whether a message may be the only copy that is left: a dead letter that has waited in a delayed exchange, one that
/// returns to a queue in which it has died, or a message that an operator has set aside.
#[cold]
fn may_be_last_copy(message: &MessageView<'_>, queue: &StepSettings) -> bool {
    let reader = queue.readers.of(message.origin);
    let names_queue = |name| {
        reader.header(message.head, name).is_some_and(|it| it.as_bytes() == Some(queue.name.as_bytes()))
    };
    message.overlay.is_some_and(|overlay| !overlay.deaths.is_empty() || !overlay.displaced_from.is_empty())
        || reader.header(message.head, MOVED_FROM).is_some()
        || reader.history(message.head).deaths.iter().any(|death| *death.queue == *queue.name)
        // Not every protocol carries the whole history.
        || DEATH_QUEUES.into_iter().any(names_queue)
}

/// Whether a worker may have settled an entry before it published `later`, although the queue still has the entry.
fn may_be_settled(
    sequence: Sequence,
    later: &MessageView<'_>,
    consumers: &Consumers,
    state: &mut State,
) -> bool {
    // AMQP 1.0 libraries such as Proton send a disposition after the transfers that the application has made since.
    later.origin == Origin::Amqp100
        && state.contents.find(sequence).is_some_and(|it| state.contents.at(it).has(ACQUIRED))
        && consumers.iter().any(|(_, consumer)| consumer.connection == later.publisher)
}

/// The search for duplicates in one batch.
pub(crate) struct IdCheck {
    retention: Retention,
    now: Time,

    /// The id of each entry of the batch.
    ids: Vec<Option<Id>>,
    /// The ids of the entries that are admitted and not announced yet, in their order.
    admitted: Vec<Option<Id>>,
    /// The same ids, and those that a transaction has prepared before.
    earlier: PendingIds,
    /// The entries that count as gone, because the batch's transaction removes them.
    removed: BTreeSet<Sequence>,
    /// The indexes of the entries that leave no id, because they expire at once.
    expiring: Vec<usize>,
    /// The value of each entry of the batch, if the queue keeps last values.
    values: Vec<NewValue>,
    /// The values of the entries in `admitted`.
    admitted_values: Vec<NewValue>,
    /// What the admitted, the proposed and the prepared entries replace.
    replaced: Replacements,
    has_durable_duplicate: bool,
    /// See [`SeldomCounters::duplicates_of_held`](crate::queue::SeldomCounters::duplicates_of_held).
    pub(crate) of_held: u64,
}

impl IdCheck {
    /// `None` if the queue does not deduplicate.
    pub(crate) fn new<L: CommandLog, W>(
        entries: &[NewEntry<'_>],
        known: &Deduplication,
        (state, queue): (&State, &StepSettings),
        key_header: Option<&str>,
        turn: &Turn<'_, L, W>,
    ) -> Option<IdCheck> {
        let retention = state.id_retention()?;
        let ids: Vec<_> = entries.iter().map(|entry| id_of(&entry.message, state, queue, turn.log)).collect();
        known.0.iter().for_each(|it| it.known.prepare(&ids));
        let mut replaced = Replacements::new(key_header);
        let leading = known.0.as_ref().and_then(|it| it.leading.as_ref());
        leading
            .iter()
            .flat_map(|it| &it.values)
            .flat_map(|(_, values)| values)
            .for_each(|it| replaced.add(it));
        Some(IdCheck {
            retention,
            now: turn.now,

            ids,
            admitted: Vec::with_capacity(entries.len()),
            earlier: PendingIds(HashTable::with_capacity(entries.len())),
            removed: BTreeSet::new(),
            expiring: (0..entries.len()).filter(|at| leaves_no_id(&entries[*at], state, turn.now)).collect(),
            values: entries
                .iter()
                .map_while(|entry| NewValue::new(entry, None, state, queue, key_header))
                .collect(),
            admitted_values: Vec::new(),
            replaced,
            has_durable_duplicate: false,
            of_held: 0,
        })
    }

    /// Makes the batch a part of a transaction. Its ids become known only at the commit, so that a rollback cannot make
    /// another publish vanish.
    pub(crate) fn join_transaction(
        &mut self,
        known: &mut Deduplication,
        state: &mut State,
        transaction: u64,
        settlements: &[(Outcome, Vec<Delivered>)],
    ) {
        self.removed.extend(removed_by(settlements, state));
        let leading = known.0.get_or_insert_default().leading.as_ref();
        if let Some(prepared) = leading.and_then(|it| it.prepared.get(&transaction)) {
            prepared.ids.iter().flatten().for_each(|id| self.earlier.insert(*id));
            prepared.values.iter().for_each(|value| self.replaced.add(value));
            self.removed.extend(&prepared.removed);
        }
    }

    /// Whether the entry at this index of the batch is a duplicate.
    pub(crate) fn is_duplicate(
        &mut self,
        (at, entry): (usize, &NewEntry<'_>),
        known: &Deduplication,
        (consumers, is_acknowledged_late): (&Consumers, impl Fn(Sequence) -> bool),
        state: &mut State,
        queue: &StepSettings,
    ) -> bool {
        let Some(id) = self.ids[at] else { return false };
        let ids = known.0.as_deref();
        let first = ids
            .filter(|ids| ids.retention.while_queued == self.retention.while_queued)
            .and_then(|ids| ids.known.get(id))
            .filter(|first| first.id().covers(id) && !self.retention.has_expired(first, self.now))
            .filter(|first| {
                !self.retention.while_queued
                    || (self.is_queued(first, entry, state)
                        && !self.replaced.has_known(first, state, queue)
                        && !is_acknowledged_late(first.sequence())
                        && !may_be_settled(first.sequence(), &entry.message, consumers, state))
            });
        let is_proposed = ids.and_then(|ids| ids.leading.as_ref()).is_some_and(|it| it.proposed.covers(id));
        let is_replaced = self.retention.while_queued && self.replaced.has_new(id);
        let is_pending = (is_proposed || self.earlier.covers(id)) && !is_replaced;
        if first.is_none() && !is_pending {
            return false;
        }
        if may_be_last_copy(&entry.message, queue) {
            // Like any dead letter, it does not extend the window of its id.
            self.ids[at] = None;
            return false;
        }
        let contents = &mut state.contents;
        let held =
            first.and_then(|it| contents.find(it.sequence())).filter(|it| contents.at(*it).has(ACQUIRED));
        let differs = |held: MessageView<'_>| {
            held.head != entry.message.head || held.body.contiguous() != entry.message.body.contiguous()
        };
        self.of_held += u64::from(held.and_then(|it| contents.message(it)).is_some_and(differs));
        self.has_durable_duplicate |= id.is_durable();
        true
    }

    /// Whether the first message with an id can still reach a consumer, or has reached one that has not settled it.
    fn is_queued(&self, first: &KnownId, later: &NewEntry<'_>, state: &mut State) -> bool {
        let (sequence, expiry) = (first.sequence(), state.expiry_check(self.now));
        // A consumer may still work on a message that was returned by a timeout or a failover, and then acknowledge it.
        let only_waiting = state.deduplication_settings().is_some_and(|it| it.only_waiting());
        let may_be_running = |was_delivered: bool| only_waiting && (was_delivered || state.frozen);
        if self.removed.contains(&sequence) {
            return false;
        }
        if let Some(entry_index) = state.contents.find(sequence) {
            let entry = state.contents.at(entry_index);
            return !entry.has(LEAVING)
                && !may_be_running(entry.has(ACQUIRED) || entry.has(REDELIVERED))
                && !entry.expired_at(expiry);
        }
        if let Some(entry) = state.contents.delayed(sequence) {
            let expires_unseen = entry.expires.0 != 0 && entry.expires <= self.now.max(entry.due);
            return !may_be_running(entry.redelivered) && !expires_unseen && !state.may_unschedule(entry);
        }
        let pages = &state.contents.stored_pages;
        let page = pages.get(pages.partition_point(|page| page.last < sequence));
        let page = page.filter(|it| it.first_expiry.0 == 0 || it.first_expiry > self.now);
        // An older page has no expiry, so the later message's time to live stands in for its own.
        let own = (later.expires.0 != 0).then(|| later.expires.since(self.now.max(later.due)));
        let of_queue = state.limits.message_ttl.map(Duration::from_millis);
        let has_expired = |time_to_live| first.published().after(time_to_live) <= self.now;
        page.is_some_and(|page| page.first <= sequence && !may_be_running(page.has_redelivered()))
            && !state.page_is_purged(sequence)
            && sequence >= expiry.expired_below
            && !own.into_iter().chain(of_queue).any(has_expired)
    }

    /// Notes that the queue stores the entry at this index.
    pub(crate) fn admit(&mut self, at: usize) {
        let id = self.ids[at].filter(|_| self.expiring.binary_search(&at).is_err());
        id.into_iter().for_each(|id| self.earlier.insert(id));
        self.admitted.push(id);
        if let Some(mut value) = self.values.get(at).cloned() {
            value.id = id.map(Id::digest);
            self.replaced.add(&value);
            self.admitted_values.push(value);
        }
    }

    /// Logs the ids of the admitted entries, which the next command must add.
    pub(crate) fn announce<L: CommandLog, W>(
        &mut self,
        known: &mut Deduplication,
        state: &mut State,
        turn: &mut Turn<'_, L, W>,
    ) {
        self.earlier.0.clear();
        let count = self.admitted.len();
        known.announce(std::mem::take(&mut self.admitted), state, turn);
        known.note_proposed(std::mem::take(&mut self.admitted_values), count, state);
    }

    /// The first copy of a duplicate may not be durable yet, so its confirm waits for a command that follows in the log.
    pub(crate) fn finish(self, known: &mut Deduplication, state: &mut State, log: &mut impl CommandLog) {
        if self.has_durable_duplicate {
            known.log(Change::Withdraw, state, log);
        }
    }
}
