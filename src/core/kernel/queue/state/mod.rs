//! The logged state of a queue, and the function that applies commands to it.
//!
//! `apply` always succeeds and needs no clock. Removing an entry that does not exist has no effect. `apply`
//! also keeps the flags, counts and cursors of dispatch up to date, which are not part of the state hash.

pub(crate) mod backlog;
pub(crate) mod census;
pub(crate) mod proposals;
pub(crate) mod transactions;

use crate::command::{Activation, Attempt, Command, NewEntry, RecordedEntry, SequenceRange};
use crate::ids::{QueueId, Sequence, Time};
use crate::queue::allowance::DelayAdmission;
use crate::queue::entries::contents::{Contents, EntryIndex};
use crate::queue::entries::entry::{ACQUIRED, FETCHING, LEAVING, REDELIVERED, add_failures};
use crate::queue::entries::pages::StoredPage;
use crate::queue::entries::priority_level::PriorityLevel;
use crate::queue::entries::saved::saved;
use crate::queue::entries::sizing::Sizing;
use crate::queue::state::backlog::Backlog;
use crate::queue::state::transactions::Part;
use crate::settings::{Limits, Overflow};
use proposals::Proposals;
use std::sync::{Arc, LazyLock};
use transactions::OpenTransactions;
use xxhash_rust::xxh3::Xxh3;

/// Bytes that the messages of a part count, apart from delayed ones.
fn bytes_of(contents: &Contents, part: &Part) -> u64 {
    part.entries
        .iter()
        .filter(|entry| entry.due.0 == 0)
        .map(|entry| contents.size_of(&entry.view().message))
        .sum()
}

/// Most queues have no limits, and these share one value.
fn share_limits(limits: &Limits) -> Arc<Limits> {
    static UNLIMITED: LazyLock<Arc<Limits>> = LazyLock::new(Arc::default);
    if *limits == **UNLIMITED { Arc::clone(&UNLIMITED) } else { Arc::new(limits.clone()) }
}

/// What the log has made, and what the proposed commands will add to it.
#[derive(Debug)]
pub struct State {
    pub(crate) id: QueueId,
    /// The sequence that the next entry gets once all proposed commands are applied.
    pub(crate) proposed: Sequence,
    /// Only while the log has commands that it applies later.
    pub(crate) proposals: Option<Box<Proposals>>,
    /// When messages became ready that a time to live of 0 or a length limit would drop, while they still wait for the
    /// log or the store to be offered to the consumers. Otherwise `Time(0)`.
    pub(crate) offer_at: Time,
    /// The messages that were here before the time to live.
    pub(crate) backlog: Option<Box<Backlog>>,
    pub(crate) contents: Contents,
    /// The sequence after the last entry that an applied command has added.
    pub(crate) next: Sequence,
    /// The limits in force, including those of a policy.
    pub(crate) limits: Arc<Limits>,
    pub(crate) parts: OpenTransactions,
    pub(crate) deleted: bool,
    /// The deletion is decided. The queue is marked as deleted when the command is applied.
    pub(crate) deleting: bool,
    /// The deletion is decided, but the messages go to the alternate exchange first.
    pub(crate) emptying: bool,
    /// The queue proposes nothing by itself, and does not know yet which entries its consumers hold.
    pub(crate) frozen: bool,
    pub(crate) usage: Usage,
    /// Whether the outbound list has used up its memory.
    pub(crate) has_too_many_letters: bool,
    pub(crate) delay_admission: DelayAdmission,
}

/// Whether a queue knows all its consumers. A new leader does not, until every node has answered or is down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Usage {
    Known,
    Unknown,
    /// It is unknown, and the last known consumer of an auto-delete queue has left.
    Abandoned,
}

impl State {
    /// `whole` measures messages, if whole messages count and not only bodies.
    pub(crate) fn new(id: QueueId, limits: &Limits, whole: Option<Box<Sizing>>) -> Self {
        State {
            id,
            proposed: Sequence(1),
            proposals: None,
            offer_at: Time(0),
            backlog: None,
            contents: Contents { whole, ..Contents::default() },
            next: Sequence(1),
            limits: share_limits(limits),
            parts: OpenTransactions::default(),
            deleted: false,
            deleting: false,
            emptying: false,
            frozen: false,
            usage: Usage::Known,
            has_too_many_letters: false,
            delay_admission: DelayAdmission::All,
        }
    }

    pub(crate) fn apply(&mut self, command: &Command<'_>, positions: &[u64]) {
        if self.deleted {
            return;
        }
        match *command {
            Command::Enqueue { first, entries } => self.enqueue(first, entries, positions),
            Command::Settle { ids, .. } | Command::Drop { ids, .. } => self.remove(ids),
            Command::Requeue { ids, attempt } => {
                self.for_each(ids, |contents, entry_index| {
                    if attempt != Attempt::None {
                        let entry = contents.at_mut(entry_index);
                        let failed = u16::from(attempt == Attempt::Failed);
                        entry.delivery_count = add_failures(entry.delivery_count, failed);
                        entry.flags |= REDELIVERED;
                    }
                    contents.return_to_ready(entry_index, ACQUIRED);
                });
            }
            Command::Redeliver { sequence, failures } => self.redeliver(sequence, failures),
            Command::Annotate { sequence, entry } => {
                self.contents.replace_message(
                    sequence,
                    &entry.message,
                    positions.first().copied().unwrap_or(0),
                );
            }
            Command::Suspect { below } => self.suspect(below),
            Command::Configure { limits } => self.limits = share_limits(limits),
            Command::Retry { ids, due } => self.contents.retry(ids, due),
            Command::Activate { ids, activation } => {
                let first = activation.first.max(self.next);
                self.next = self.contents.activate(ids, Activation { first, ..activation });
            }
            Command::Unschedule { ids } => self.contents.unschedule(ids),
            // Few queues have this state, so other parts of the queue keep it.
            Command::Origins(_) | Command::Ids(_) | Command::Stream(_) => {}
            Command::Delete => self.delete(),
            Command::TxPart { transaction, entries, accepted } => {
                let entries: Vec<_> = entries.iter().map(RecordedEntry::from).collect();
                let mut positions = positions.to_vec();
                positions.resize(entries.len(), 0);
                self.add_part(transaction, Part { entries, positions, accepted: accepted.to_vec() });
            }
            Command::TxCommit { transaction, first } => {
                if let Some(part) = self.remove_part(transaction) {
                    let entries: Vec<_> = part.entries.iter().map(RecordedEntry::view).collect();
                    self.enqueue(first, &entries, &part.positions);
                    self.remove(&part.accepted);
                }
            }
            Command::TxRollback { transaction } => {
                let positions = self.remove_part(transaction).map(|part| part.positions).unwrap_or_default();
                self.contents.released.extend(positions.into_iter().filter(|position| *position != 0));
            }
        }
    }

    fn delete(&mut self) {
        self.deleted = true;
        let (mut contents, parts) = (std::mem::take(&mut self.contents), std::mem::take(&mut self.parts));
        let [all] = EVERYTHING;
        contents.remove_stored_pages(&[all]);
        contents.remove_runs(all);
        let mut released = std::mem::take(&mut contents.released);
        let stored = contents.levels.iter().flat_map(PriorityLevel::iter).map(|entry| entry.position);
        let delayed = contents.delayed_in(..).map(|entry| entry.position);
        let held = parts.iter().flat_map(|(_, part)| &part.positions).copied();
        released.extend(stored.chain(delayed).chain(held).filter(|position| *position != 0));
        self.contents.released = released;
        self.contents.entered_bytes = contents.entered_bytes;
        self.contents.stored_pages = contents.stored_pages;
    }

    /// Add to the part of a transaction.
    pub(crate) fn add_part(&mut self, transaction: u64, share: Part) {
        let bytes = bytes_of(&self.contents, &share);
        self.parts.add(transaction, share, bytes);
    }

    fn remove_part(&mut self, transaction: u64) -> Option<Part> {
        let State { parts, contents, .. } = self;
        parts.remove(transaction, |part| bytes_of(contents, part))
    }

    #[inline]
    fn enqueue(&mut self, first: Sequence, entries: &[NewEntry<'_>], positions: &[u64]) {
        self.next = self.contents.enqueue(first.max(self.next), entries, positions);
    }

    pub(crate) fn redeliver(&mut self, sequence: Sequence, failures: u16) {
        if let Some(entry_index) = self.contents.find(sequence) {
            let entry = self.contents.at_mut(entry_index);
            entry.delivery_count = failures;
            entry.flags |= REDELIVERED;
        } else if let Some(entry) = self.contents.delayed_mut(sequence) {
            (entry.delivery_count, entry.redelivered) = (failures, true);
        }
    }

    fn suspect(&mut self, below: Sequence) {
        let ids = [SequenceRange { first: Sequence(0), last: Sequence(below.0.saturating_sub(1)) }];
        self.for_each(&ids, |contents, entry_index| contents.at_mut(entry_index).flags |= REDELIVERED);
        self.contents.stored_pages.edit(0..self.contents.stored_pages.len(), |stored_page| {
            stored_page.redelivered |= stored_page.last < below;
        });
    }

    fn remove(&mut self, ids: &[SequenceRange]) {
        self.contents.remove(ids, 0);
    }

    /// Call `f` for each living entry of the ranges. The cost depends on the number of entries, not on the
    /// width of the ranges.
    pub(crate) fn for_each(&mut self, ids: &[SequenceRange], mut f: impl FnMut(&mut Contents, EntryIndex)) {
        for range in ids {
            for level_index in 0..self.contents.levels.len() {
                let mut from = range.first;
                while let Some(place) = self.contents.levels[level_index].find_next(from) {
                    let entry_index = EntryIndex { level_index, place };
                    let sequence = self.contents.at(entry_index).sequence;
                    if sequence > range.last {
                        break;
                    }
                    f(&mut self.contents, entry_index);
                    if sequence == range.last {
                        break;
                    }
                    from = Sequence(sequence.0 + 1);
                }
            }
        }
    }

    /// A digest of everything that the log has made, except the limits.
    pub(crate) fn hash(&self) -> u64 {
        let mut hash = Xxh3::new();
        hash.update(&[u8::from(self.deleted)]);
        hash.update(&self.next.0.to_le_bytes());
        let entries = self.contents.levels.iter().flat_map(PriorityLevel::iter);
        let entries = entries.map(|entry| self.contents.hash_of(&saved(entry), entry.size));
        let stored_pages = self.contents.stored_pages.iter().map(StoredPage::current_hash);
        hash.update(
            &entries.chain(stored_pages).fold(self.contents.schedule_hash(), u64::wrapping_add).to_le_bytes(),
        );
        for (transaction, part) in self.parts.iter() {
            hash.update(&transaction.to_le_bytes());
            for entry in &part.entries {
                hash.update(&entry.expires.0.to_le_bytes());
                hash.update(&[entry.priority]);
                if entry.due.0 != 0 {
                    hash.update(&entry.due.0.to_le_bytes());
                }
                hash.update(&(entry.view().message.body.len() as u64).to_le_bytes());
            }
            for range in &part.accepted {
                hash.update(&range.first.0.to_le_bytes());
                hash.update(&range.last.0.to_le_bytes());
            }
        }
        hash.digest()
    }

    /// Whether the queue is deleted, or its deletion is proposed.
    #[inline]
    pub(crate) fn is_gone(&self) -> bool {
        self.deleting || self.deleted
    }

    /// Forgets the proposed commands and the requests to the store, and makes all entries ready.
    pub(crate) fn resign(&mut self) {
        (self.proposed, self.proposals) = (self.next, None);
        // The sequences from `next` on may be given again.
        self.backlog.iter_mut().for_each(|backlog| backlog.before = backlog.before.min(self.next));
        (self.contents.page_wanted, self.has_too_many_letters) = (false, false);
        self.contents.schedule.iter_mut().for_each(|schedule| schedule.cancel_reservations());
        self.for_each(&EVERYTHING, |contents, entry_index| {
            contents.return_to_ready(entry_index, ACQUIRED);
            contents.return_to_ready(entry_index, LEAVING);
            contents.at_mut(entry_index).flags &= !FETCHING;
        });
    }

    /// Whether the queue refuses new messages when it is full.
    pub(crate) fn refuses_when_full(&self) -> bool {
        let limits = &self.limits;
        (limits.max_messages.is_some() || limits.max_bytes.is_some())
            && matches!(limits.overflow, Some(Overflow::Reject | Overflow::RejectDeadLetter))
    }

    /// Set the sequence that the next entry gets, unless it is higher already. Only for a queue that is being
    /// restored.
    pub fn restore_next(&mut self, next: Sequence) {
        self.next = self.next.max(next);
        self.proposed = self.next;
    }

    /// The sequence after the last entry that an applied command has added.
    #[must_use]
    pub fn next_applied_sequence(&self) -> Sequence {
        self.next
    }

    /// After a start: mark the entries that a prepared transaction will settle as delivered, until it ends.
    pub fn hold_for_transaction(&mut self, transaction: u64) {
        let Some(part) = self.parts.get(transaction) else { return };
        let accepted = part.accepted.clone();
        self.for_each(&accepted, |contents, entry_index| {
            if contents.at(entry_index).is_ready() {
                contents.acquire(entry_index);
            }
        });
    }

    /// Transactions that are prepared and not ended, in order.
    pub fn open_transactions(&self) -> impl Iterator<Item = (u64, &Part)> {
        self.parts.iter().map(|(transaction, part)| (*transaction, part))
    }

    /// The bytes of the messages that open transactions have prepared.
    #[inline]
    #[must_use]
    pub fn prepared_bytes(&self) -> u64 {
        self.parts.size()
    }

    /// Note that the store has copied a message of an open transaction. False if the copy is not needed.
    pub fn part_relocated(&mut self, transaction: u64, from: u64, to: u64) -> bool {
        let Some(place) = self.parts.position_mut(transaction, from) else { return false };
        *place = to;
        self.contents.released.push(from);
        true
    }
}

pub(crate) const EVERYTHING: [SequenceRange; 1] =
    [SequenceRange { first: Sequence(0), last: Sequence(u64::MAX) }];
