//! A queue during recovery. Its checkpoint is restored, and then each of its records is applied.
//!
//! Messages stay on disk. Obsolete records are subtracted from the live counts immediately.

mod parts;

pub(crate) use parts::PartReader;

use crate::model::{decode, group_of};
use crate::store::damage::stand_ins::load_stand_ins;
use crate::store::queue_log::{JournaledRecords, Log, QueueLog};
use crate::store::records::entries::SavedItem;
use crate::store::records::fields::Fields;
use crate::store::records::message::StoredMessage;
use crate::store::records::transaction_parts::SavedPart;
use crate::store::records::{entries, ids, transaction_parts};
use crate::store::{Store, kind, message_records};
use bytes::Bytes;
use fairlead_journal::{Error, LiveCounts, Position, Rejected, Stored};
use fairlead_kernel::command::{Activation, Attempt, Command, DropReason, SequenceRange, push_sequence};
use fairlead_kernel::queue::{Backlog, Queue, SavedEntry, SavedMessage, StoredPage};
use fairlead_kernel::{Sequence, Time};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// A queue that is being recovered, with its records and open transactions.
pub(crate) struct RecoveredQueue {
    pub(crate) queue: Queue,
    /// The queue's contents from before its time to live was set.
    pub(crate) backlog: Option<Backlog>,
    journaled: JournaledRecords,
    /// The queue's parts of transactions that have not ended.
    open: BTreeMap<u64, Part>,
    /// Parts of long bodies whose message has not come yet.
    parts: HashMap<u64, Bytes>,
    /// Why a salvage has gone on without a page.
    pub(super) skipped_page: Option<String>,
}

/// A queue's part of a transaction that has not ended. Its end says which sequences the entries get. Entries
/// that are not persistent also had some, but are not listed here.
#[derive(Default)]
struct Part {
    /// The entries as a checkpoint has them, with their places in the part as sequences. Their messages stay on disk,
    /// because every queue has a copy there.
    entries: Vec<SavedEntry>,
    accepted: Vec<SequenceRange>,
}

impl RecoveredQueue {
    /// The queue, and the log with which it goes on.
    pub(crate) fn into_parts(self, store: &Arc<Store>) -> (Queue, Log) {
        let log = QueueLog::new(Arc::clone(store), &self.queue, self.journaled);
        (self.queue, Log::Journal(Box::new(log)))
    }

    /// Create a recovered queue without entries.
    pub(crate) fn new(mut queue: Queue) -> RecoveredQueue {
        // Bodies are left on disk.
        queue.set_memory_budget(0);
        let journaled = JournaledRecords { changed: true, ..JournaledRecords::default() };
        let (open, parts) = Default::default();
        RecoveredQueue { queue, backlog: None, journaled, open, parts, skipped_page: None }
    }

    /// Hold the messages that a transaction is to settle.
    pub(crate) fn hold_for(&mut self, transaction: u64) {
        self.queue.state_mut().hold_for_transaction(transaction);
    }

    /// Transactions that have not ended.
    pub(crate) fn open_transactions(&self) -> impl Iterator<Item = u64> {
        self.open.keys().copied()
    }

    /// Release what belongs to nothing after the last record. Pages of a deleted queue go to `old_pages`,
    /// because a start reads them again until there is another checkpoint.
    pub(crate) fn finish(&mut self, live: &mut LiveCounts, old_pages: &mut Vec<u64>) {
        self.parts.drain().for_each(|(position, _)| release(live, position));
        if self.queue.is_gone() {
            old_pages.append(&mut self.journaled.old_pages);
        }
    }

    /// Delete the queue, as the catalogue says.
    pub(crate) fn delete(&mut self, live: &mut LiveCounts, old_pages: &mut Vec<u64>) {
        self.drop_parts(live);
        self.queue.apply(&Command::Delete, &[]);
        self.release(live);
        self.finish(live, old_pages);
    }

    /// Give the queue its parts of transactions that have not ended, once the journal is open. Their entries
    /// have no sequences yet, so nothing refers to them.
    ///
    /// # Errors
    /// A message cannot be read or understood.
    pub(crate) fn hand_over_parts(&mut self, reader: &mut PartReader<'_>) -> Result<(), Error> {
        for (transaction, part) in &self.open {
            let transaction = *transaction;
            let read = reader.read(part.entries.iter().map(|entry| entry.position).collect())?;
            for entry in &part.entries {
                let entries = &[read[&entry.position].view()];
                let command = Command::TxPart { transaction, entries, accepted: &[] };
                self.queue.apply(&command, &[entry.position]);
            }
            if !part.accepted.is_empty() {
                let command = Command::TxPart { transaction, entries: &[], accepted: &part.accepted };
                self.queue.apply(&command, &[]);
            }
        }
        Ok(())
    }

    /// Restore a part of a checkpoint. Returns `None` if the part is not understood.
    pub(crate) fn restore(&mut self, part: &[u8]) -> Option<()> {
        if ids::is_one(part) {
            return ids::command_of(part)
                .map(|command| command.with(|command| self.queue.apply(command, &[])));
        }
        if transaction_parts::is_one(part) {
            return self.restore_part(part);
        }
        let RecoveredQueue { queue, journaled, .. } = self;
        let next = entries::decode(part, |saved| match saved {
            SavedItem::StoredPage(stored_page) => {
                journaled.messages += stored_page.messages;
                queue.contents_mut().restore_stored_page(stored_page);
            }
            SavedItem::Entry(entry, parts) => {
                queue.restore_entry(&entry);
                journaled.add(entry.position, parts);
            }
        })?;
        queue.state_mut().restore_next(next);
        Some(())
    }

    fn restore_part(&mut self, part: &[u8]) -> Option<()> {
        let SavedPart { transaction, accepted, entries } = transaction_parts::decode(part)?;
        let accepted = self.without_transient(&accepted);
        let open = self.open.entry(transaction).or_default();
        open.accepted = accepted;
        for (saved, bodies) in entries {
            self.journaled.add(saved.position, bodies);
            open.entries.push(saved);
        }
        Some(())
    }

    /// Apply a record. Returns the number of its transaction, or 0 if it belongs to none.
    pub(crate) fn replay(&mut self, record: Stored<'_>, live: &mut LiveCounts) -> Result<u64, Rejected> {
        self.load_despite_damage(live, |it, live| it.load_pages_for(&record, live))?;
        if matches!(record.kind, kind::PAGE | kind::COPY) {
            // Their contents are known already, or are still where they were.
            release(live, record.position.0);
            return Ok(0);
        }
        let transaction = match record.kind {
            kind::COMMIT | kind::COMMIT_FOUND | kind::ROLLBACK | kind::PART_MOVED | kind::DELETE => {
                self.apply_transaction_record(record, live)?
            }
            _ => self.apply(record, live),
        };
        self.release(live);
        transaction.ok_or_else(|| unknown("a queue's record"))
    }

    /// Applies a command of a replicated queue, which takes over the records of its messages.
    ///
    /// # Errors
    /// A page cannot be read. The command is applied to the other entries.
    pub(crate) fn apply_command(
        &mut self,
        command: &Command<'_>,
        (positions, parts): (&[u64], &HashMap<u64, Box<[u64]>>),
        live: &mut LiveCounts,
    ) -> Result<(), Rejected> {
        let loaded = self.load_despite_damage(live, |it, live| {
            it.queue.paging().load_pages_for(command, |page| read_page(page, &mut it.journaled, live))
        });
        self.journaled.add_all(positions, parts);
        match *command {
            Command::TxPart { transaction, entries, accepted } => {
                let part = self.open.entry(transaction).or_default();
                part.accepted.extend_from_slice(accepted);
                for (entry, position) in entries.iter().zip(positions.iter().copied()) {
                    let place = Sequence(part.entries.len() as u64);
                    part.entries.push(self.queue.contents().saved_form(place, entry, position));
                }
            }
            Command::TxCommit { transaction, first } => {
                let part = self.open.remove(&transaction).unwrap_or_default();
                self.commit(&part, first, true);
            }
            Command::TxRollback { transaction } => {
                let part = self.open.remove(&transaction).unwrap_or_default();
                part.entries.iter().for_each(|entry| self.drop_message(entry.position, live));
            }
            _ => self.queue.apply(command, positions),
        }
        self.release(live);
        loaded
    }

    /// Like [`RecoveredQueue::apply_command`], if some of the messages are damaged. Their bytes must not stay in memory,
    /// from where they would be delivered.
    pub(crate) fn apply_with_damage(
        &mut self,
        command: &Command<'_>,
        (positions, parts): (&[u64], &HashMap<u64, Box<[u64]>>),
        is_damaged: impl Fn(u64) -> bool,
        now: Time,
        live: &mut LiveCounts,
    ) -> Result<(), Rejected> {
        match *command {
            Command::Enqueue { first, entries } => {
                for ((entry, position), first) in entries.iter().zip(positions).zip((first.0..).map(Sequence))
                {
                    let (entries, positions) = (std::slice::from_ref(entry), std::slice::from_ref(position));
                    if is_damaged(*position) {
                        self.journaled.add_all(positions, parts);
                        // A wrong time could remove the message from all replicas. A stream has its arrival there.
                        let expires = if self.queue.saved_stream().is_some() { now } else { Time(0) };
                        let saved = self.queue.contents().saved_form(first, entry, *position);
                        self.queue.restore_entry(&SavedEntry { expires, ..saved });
                        self.queue.state_mut().restore_next(Sequence(first.0 + 1));
                    } else {
                        self.apply_command(&Command::Enqueue { first, entries }, (positions, parts), live)?;
                    }
                }
                Ok(())
            }
            // The entry keeps its message without the new annotations.
            Command::Annotate { .. } => {
                let records = positions.iter().flat_map(|message| message_records(*message, parts));
                records.for_each(|record| release(live, record));
                Ok(())
            }
            _ => self.apply_command(command, (positions, parts), live),
        }
    }

    /// Apply a record that concerns open transactions. Returns `None` if it is not understood.
    fn apply_transaction_record(
        &mut self,
        record: Stored<'_>,
        live: &mut LiveCounts,
    ) -> Result<Option<u64>, Rejected> {
        let mut fields = Fields(record.payload);
        match record.kind {
            kind::PART_MOVED => return Ok(self.part_moved(record, live)),
            kind::DELETE => {
                self.drop_parts(live);
                self.queue.apply(&Command::Delete, &[]);
                return Ok(Some(0));
            }
            _ => {}
        }
        let Some(transaction) = fields.long() else { return Ok(None) };
        let part = self.open.remove(&transaction).unwrap_or_default();
        if record.kind == kind::ROLLBACK {
            part.entries.iter().for_each(|entry| self.drop_message(entry.position, live));
            return Ok(Some(transaction));
        }
        let Some(first) = fields.long() else { return Ok(None) };
        self.commit(&part, Sequence(first), record.kind == kind::COMMIT);
        Ok(Some(transaction))
    }

    /// Note that a transaction's message was copied.
    fn part_moved(&mut self, record: Stored<'_>, live: &mut LiveCounts) -> Option<u64> {
        let stored = StoredMessage::decode(record.payload)?;
        let (from, to) = (stored.sequence.0, record.position.0);
        self.take_body(&stored, to, live)?;
        let entries = self.open.get_mut(&stored.transaction).map(|part| &mut part.entries);
        let moved = entries.into_iter().flatten().find(|entry| entry.position == from);
        let unneeded = moved.map_or(to, |entry| std::mem::replace(&mut entry.position, to));
        self.drop_message(unneeded, live);
        Some(stored.transaction)
    }

    /// Release a message that nothing needs.
    fn drop_message(&mut self, position: u64, live: &mut LiveCounts) {
        self.journaled.remove(position).for_each(|record| release(live, record));
    }

    /// Drop the queue's parts of all open transactions.
    fn drop_parts(&mut self, live: &mut LiveCounts) {
        let open = std::mem::take(&mut self.open);
        let entries = open.values().flat_map(|part| &part.entries);
        entries.for_each(|entry| self.drop_message(entry.position, live));
    }

    /// Repeats `load` with stand-ins for each damaged page of a replicated queue.
    fn load_despite_damage(
        &mut self,
        live: &mut LiveCounts,
        load: impl Fn(&mut Self, &LiveCounts) -> Result<(), Rejected>,
    ) -> Result<(), Rejected> {
        while let Err(error) = load(self, live) {
            let can_be_repaired = group_of(self.queue.id()).is_some() && !live.is_salvaging();
            let is_damaged =
                |page| can_be_repaired && live.read(Position(page)).is_err_and(|it| it.is_damage());
            let page = load_stand_ins(&mut self.queue, is_damaged).ok_or(error)?;
            live.add(Position(page.page), page.messages);
            page.stored.into_iter().for_each(|(position, count)| release_some(live, position, count));
        }
        Ok(())
    }

    /// Loads the pages that have entries which a record names.
    fn load_pages_for(&mut self, record: &Stored<'_>, live: &LiveCounts) -> Result<(), Rejected> {
        let read = |page| match read_page(page, &mut self.journaled, live) {
            Err(Rejected(cause)) if live.is_salvaging() => {
                self.skipped_page = Some(cause);
                Ok(Vec::new())
            }
            read => read,
        };
        let queue = &mut self.queue;
        let ids_after =
            |bytes| record.payload.get(bytes..).and_then(|ids| ranges(Fields(ids))).unwrap_or_default();
        match record.kind {
            kind::REMOVE | kind::REQUEUE | kind::RETURNED => {
                queue.contents_mut().load_touched_pages(&ids_after(0), record.kind == kind::REMOVE, read)
            }
            kind::PART_ACCEPTED | kind::RETRY => {
                queue.contents_mut().load_touched_pages(&ids_after(8), false, read)
            }
            kind::REDELIVER => {
                ids_after(8).first().map_or(Ok(()), |id| queue.contents_mut().load_entry(id.first, read))
            }
            kind::MOVED | kind::ANNOTATED => StoredMessage::decode(record.payload)
                .map_or(Ok(()), |it| queue.contents_mut().load_entry(it.sequence, read)),
            kind::ACTIVATE => queue.contents_mut().load_delayed_pages(&ids_after(24), false, read),
            kind::UNSCHEDULE => queue.contents_mut().load_delayed_pages(&ids_after(0), true, read),
            _ => Ok(()),
        }
    }

    /// Apply a record. Returns `None` if it is not understood.
    fn apply(&mut self, record: Stored<'_>, live: &mut LiveCounts) -> Option<u64> {
        let mut fields = Fields(record.payload);
        match record.kind {
            kind::ENTRY => return self.entry(record, live),
            kind::MOVED => {
                let stored = StoredMessage::decode(record.payload)?;
                let position = record.position.0;
                self.take_body(&stored, position, live)?;
                // This cannot fail: the queue is not deleted, or needs no copies.
                let _ = self.queue.relocated(&[(stored.sequence, stored.transaction, position)]);
            }
            kind::ORIGINS => self.queue.apply(&Command::Origins(&decode(record.payload).ok()?), &[]),
            kind::IDS => self.queue.apply(&Command::Ids(&decode(record.payload).ok()?), &[]),
            kind::STREAM => self.queue.apply(&Command::Stream(&decode(record.payload).ok()?), &[]),
            kind::ANNOTATED => {
                let stored = StoredMessage::decode(record.payload)?;
                let body = self.take_body(&stored, record.position.0, live)?;
                let command = Command::Annotate { sequence: stored.sequence, entry: &stored.entry(&body) };
                self.queue.apply(&command, &[record.position.0]);
            }
            kind::BODY => {
                self.parts.insert(record.position.0, Bytes::copy_from_slice(record.payload));
            }
            kind::REMOVE => {
                let reason = DropReason::Purged;
                self.queue.apply(&Command::Drop { ids: &ranges(fields)?, reason }, &[]);
            }
            kind::REQUEUE | kind::RETURNED => {
                let attempt = if record.kind == kind::REQUEUE { Attempt::Failed } else { Attempt::Open };
                self.queue.apply(&Command::Requeue { ids: &ranges(fields)?, attempt }, &[]);
            }
            kind::REDELIVER => {
                let failures = u16::try_from(fields.long()?).ok()?;
                self.queue
                    .apply(&Command::Redeliver { sequence: ranges(fields)?.first()?.first, failures }, &[]);
            }
            kind::RETRY => {
                let due = Time(fields.long()?);
                self.queue.apply(&Command::Retry { ids: &ranges(fields)?, due }, &[]);
            }
            kind::ACTIVATE => {
                let activation = Activation {
                    first: Sequence(fields.long()?),
                    at: Time(fields.long()?),
                    expires: Time(fields.long()?),
                };
                self.queue.apply(&Command::Activate { ids: &ranges(fields)?, activation }, &[]);
            }
            kind::UNSCHEDULE => self.queue.apply(&Command::Unschedule { ids: &ranges(fields)? }, &[]),
            kind::PART_ACCEPTED => {
                let transaction = fields.long()?;
                let accepted = self.without_transient(&ranges(fields)?);
                self.open.entry(transaction).or_default().accepted.extend(accepted);
                return Some(transaction);
            }
            _ => return None,
        }
        Some(0)
    }

    /// What a transaction has accepted, without messages that were not persistent. Their sequences are given
    /// to other messages, which the transaction must not settle.
    fn without_transient(&mut self, accepted: &[SequenceRange]) -> Vec<SequenceRange> {
        let mut there = Vec::new();
        for sequence in accepted.iter().flat_map(|range| range.first.0..=range.last.0).map(Sequence) {
            if self.queue.contents_mut().position_of(sequence).is_some() {
                push_sequence(&mut there, sequence);
            }
        }
        there
    }

    /// Add a message at that position to the queue's records. Returns the parts of its body, or `None` if one
    /// is missing.
    fn take_body(
        &mut self,
        stored: &StoredMessage<'_>,
        position: u64,
        live: &mut LiveCounts,
    ) -> Option<Vec<Bytes>> {
        self.journaled.add(position, stored.parts.as_slice());
        if stored.shared.is_some() {
            let there = stored.parts.iter().all(|part| live.share(Position(*part)));
            return there.then(Vec::new);
        }
        stored.parts.iter().map(|part| self.parts.remove(part)).collect()
    }

    /// The entry of a message whose body was recorded with another queue's message. The body stays where it
    /// is.
    fn saved(&self, stored: &StoredMessage<'_>, length: u64, position: u64) -> SavedEntry {
        // Queues count sizes differently, but each byte of a body counts in all of them.
        let saved = self.queue.contents().saved_form(stored.sequence, &stored.entry(&[]), position);
        let length = u32::try_from(u64::from(saved.stored_length()) + length).unwrap_or(u32::MAX);
        SavedEntry { message: SavedMessage::Stored { length }, ..saved }
    }

    fn entry(&mut self, record: Stored<'_>, live: &mut LiveCounts) -> Option<u64> {
        let stored = StoredMessage::decode(record.payload)?;
        let position = record.position.0;
        let segments = self.take_body(&stored, position, live)?;
        let (transaction, entry) = (stored.transaction, stored.entry(&segments));
        let saved = match stored.shared {
            Some(length) => self.saved(&stored, length, position),
            None if transaction != 0 => self.queue.contents().saved_form(stored.sequence, &entry, position),
            None => {
                self.queue
                    .apply(&Command::Enqueue { first: stored.sequence, entries: &[entry] }, &[position]);
                return Some(0);
            }
        };
        if transaction == 0 {
            self.append_stored(&saved);
        } else {
            self.open.entry(transaction).or_default().entries.push(saved);
        }
        Some(transaction)
    }

    fn append_stored(&mut self, saved: &SavedEntry) {
        self.queue.restore_entry(saved);
        self.queue.state_mut().restore_next(Sequence(saved.sequence.0 + 1));
    }

    /// Commit a part. `first` is the sequence of its first entry. With `gaps`, entries that are not
    /// persistent have sequences too.
    fn commit(&mut self, part: &Part, first: Sequence, gaps: bool) {
        for (entry, number) in part.entries.iter().zip(0..) {
            let sequence = Sequence(first.0 + if gaps { entry.sequence.0 } else { number });
            // The message may be gone by now, with its segment; a later record then says so. If it is
            // there, it stays on disk until somebody needs it.
            self.append_stored(&SavedEntry { sequence, ..entry.clone() });
        }
        if !part.accepted.is_empty() {
            self.queue.apply(&Command::Drop { ids: &part.accepted, reason: DropReason::Purged }, &[]);
        }
    }

    fn release(&mut self, live: &mut LiveCounts) {
        if let Some(released) = self.queue.contents_mut().take_released_pages() {
            // The newest checkpoint still names these pages, and the next start reads it, too.
            self.journaled.old_pages.extend(released.pages);
            self.journaled.messages -= released.total;
            for (position, count) in released.messages {
                release_some(live, position, count);
            }
        }
        for position in self.queue.contents_mut().take_released() {
            self.journaled.remove(position).for_each(|record| release(live, record));
        }
    }
}

fn read_page(
    page: u64,
    journaled: &mut JournaledRecords,
    live: &LiveCounts,
) -> Result<Vec<SavedEntry>, Rejected> {
    let payload = live
        .read(Position(page))
        .map_err(|error| Rejected(format!("cannot read a page of queue entries: {error}")))?;
    let page = entries::decode_page(&payload, u64::MAX).ok_or_else(|| unknown("a page of entries"))?;
    journaled.parts.extend(page.parts);
    Ok(page.entries)
}

fn ranges(mut fields: Fields<'_>) -> Option<Vec<SequenceRange>> {
    let mut ranges = Vec::new();
    while !fields.0.is_empty() {
        ranges.push(SequenceRange { first: Sequence(fields.long()?), last: Sequence(fields.long()?) });
    }
    Some(ranges)
}

pub(crate) fn release(live: &mut LiveCounts, position: u64) {
    release_some(live, position, 1);
}

fn release_some(live: &mut LiveCounts, position: u64, records: u64) {
    let counted = live.release(Position(position), records);
    debug_assert!(counted, "position {position} was released before");
}

pub(crate) fn release_stored_page(live: &mut LiveCounts, stored_page: &StoredPage) {
    release(live, stored_page.page);
    stored_page.stored.iter().for_each(|(position, count)| release_some(live, *position, *count));
}

pub(crate) fn unknown(what: &str) -> Rejected {
    Rejected(format!("expected {what}; the record was written by a newer version, or this version has a bug"))
}
