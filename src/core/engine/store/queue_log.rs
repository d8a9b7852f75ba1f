//! The log of a durable queue: its commands as records of the queue's stream in the journal.
//!
//! A classic queue records persistent messages, and a quorum queue or a stream records all. A message's record is
//! live until the queue releases it. Commands that concern no recorded message are not recorded, nor are limits, which
//! come from the topology.
//!
//! When memory is short, any queue of the topology also spills the messages that it does not record. They go into a
//! stream that a start ignores.

use super::damage::stand_ins::load_stand_ins;
use super::group::OpenEntry;
use super::message_writer::MessageWriter;
use super::{KeptBody, SPILLED, Store, kind};
use crate::model::{encode_named, group_of};
use crate::runtime::Memory;
use crate::store::records::entries::Page;
use fairlead_journal::{Kind, Position, StreamId};
use fairlead_kernel::command::{Activation, Apply, Attempt, Command, CommandLog, NewEntry, SequenceRange};
use fairlead_kernel::queue::{Activity, PagePlace, Queue, ReleasedPages, RunRule, SavedEntry};
use fairlead_kernel::{QueueId, Sequence};
use std::collections::HashMap;
use std::sync::Arc;

/// Bytes that each buffer may keep between commands.
const KEEP: usize = 16 * 1024;
/// The most pages that a stream writes after the first one of a step.
const MORE_PAGES: usize = 8;

/// Where a queue's commands are recorded.
#[derive(Debug)]
pub(crate) enum Log {
    /// Nowhere, because the queue is in memory only.
    Memory,
    /// Nowhere, because the queue is not durable. It gets a log for its messages when it first spills them.
    Transient(Option<Box<QueueLog>>),
    /// In the journal.
    Journal(Box<QueueLog>),
}

/// The log of a durable queue, and what it has in the journal.
#[derive(Debug)]
pub(crate) struct QueueLog {
    pub(super) store: Arc<Store>,
    pub(super) stream: StreamId,
    /// Whether messages that are not persistent are recorded too.
    records_all: bool,
    /// The positions of the last command's entries.
    positions: Vec<u64>,
    buffer: Vec<u8>,
    /// The number of entries of each open transaction so far.
    open_entries: HashMap<u64, u64>,
    pub(super) journaled: JournaledRecords,
    /// Takes the commands of a replicated queue while this node leads its group.
    open_entry: Option<Arc<OpenEntry>>,
    run_rule: RunRule,
}

/// A queue's records in the journal, as far as its entries do not name them.
#[derive(Debug, Default)]
pub(super) struct JournaledRecords {
    /// The number of live messages.
    pub(super) messages: u64,
    /// Positions of bodies that are stored apart from their message, by the message's position.
    pub(super) parts: HashMap<u64, Box<[u64]>>,
    /// Pages that are not needed once a durable checkpoint does not name them.
    pub(super) old_pages: Vec<u64>,
    /// Records of old copies of pages' messages, by a position in their segment. They are released like
    /// `old_pages`.
    pub(super) old_messages: Vec<(u64, u64)>,
    /// Whether anything was recorded or released since the last checkpoint.
    pub(super) changed: bool,
}

impl JournaledRecords {
    /// Add a live message. `parts` are the positions of its body, if that is stored apart.
    pub(super) fn add(&mut self, message: u64, parts: impl Into<Box<[u64]>>) {
        self.messages += 1;
        let parts = parts.into();
        if !parts.is_empty() {
            self.parts.insert(message, parts);
        }
    }

    /// Adds the messages of a replicated queue's command.
    pub(super) fn add_all(&mut self, positions: &[u64], parts: &HashMap<u64, Box<[u64]>>) {
        self.changed = true;
        self.messages += positions.iter().filter(|position| **position != 0).count() as u64;
        if !parts.is_empty() {
            self.parts.extend(
                positions.iter().filter_map(|position| Some((*position, parts.get(position)?.clone()))),
            );
        }
    }

    /// Remove a message that is not needed any more. Returns the positions of its records.
    #[inline]
    pub(super) fn remove(&mut self, message: u64) -> impl Iterator<Item = u64> + use<> {
        self.messages -= 1;
        std::iter::once(message).chain(self.parts.remove(&message).into_iter().flatten())
    }
}

impl CommandLog for Log {
    #[inline]
    fn records(&self) -> bool {
        matches!(self, Log::Journal(_))
    }

    #[inline]
    fn is_handed_over(&self) -> bool {
        matches!(self, Log::Journal(log) if log.open_entry.is_some())
    }

    #[inline]
    fn record(&mut self, queue: QueueId, command: &Command<'_>) -> Apply {
        if let Log::Journal(log) = self {
            if let Some(open_entry) = &log.open_entry {
                return open_entry.record(queue, command);
            }
            log.record(command);
        }
        Apply::Now
    }

    fn unsynced(&self) -> std::ops::Range<u64> {
        let Log::Journal(log) = self else { return 0..0 };
        log.store.journal.durable().0..log.store.journal.next().0
    }

    #[inline]
    fn positions(&self) -> &[u64] {
        match self {
            Log::Memory | Log::Transient(_) => &[],
            Log::Journal(log) => &log.positions,
        }
    }
}

impl Log {
    /// Create the log of a new queue.
    pub(crate) fn new(store: &Arc<Store>, queue: &Queue) -> Log {
        Log::Journal(Box::new(QueueLog::new(Arc::clone(store), queue, JournaledRecords::default())))
    }

    /// Prepare the queue for a step: set how much memory its messages may take.
    #[inline]
    pub(crate) fn before_step(&mut self, queue: &mut Queue, memory: &Memory) {
        if let Some(log) = self.journal_mut() {
            log.run_rule = memory.run_rule();
            queue.set_memory_budget(memory.queue_budget());
        }
    }

    /// Release records that the queue does not need after a step, and write a page if one is due.
    #[inline]
    pub(crate) fn after_step(&mut self, queue: &mut Queue) {
        if let Some(log) = self.journal_mut() {
            log.release(queue);
            if let Some(entry) = log.open_entry.as_ref().filter(|_| queue.awaits_commit()) {
                entry.mark();
            }
            // A large transaction, or a recovery, can leave a stream with many pages to write.
            if log.make_page(queue) && queue.kind() == fairlead_kernel::settings::QueueKind::Stream {
                (0..MORE_PAGES).all(|_| log.make_page(queue));
            }
            while queue.contents().delayed_memory() > 0 && log.make_run(queue) {}
        }
    }

    /// The number of messages that the queue has in the journal.
    #[inline]
    pub(crate) fn stored_messages(&self) -> u64 {
        if let Log::Journal(log) = self { log.journaled.messages } else { 0 }
    }

    /// Whether the queue may leave its messages to the journal.
    #[inline]
    pub(crate) fn has_store(&self) -> bool {
        !matches!(self, Log::Memory)
    }

    /// Writes about `max_bytes` of the queue's transient messages to the journal, and frees their memory. Returns
    /// whether more are left.
    pub(crate) fn spill(&mut self, store: &Arc<Store>, queue: &mut Queue, max_bytes: usize) -> bool {
        let Some(log) = self.for_spilling(store, queue) else { return false };
        let mut has_failed = false;
        let has_more = queue.paging().spill(max_bytes, |sequence, entry| {
            let position = log.spill(sequence, entry);
            has_failed |= position == 0;
            position
        });
        log.buffer = Vec::new();
        has_more && !has_failed
    }

    /// The same for all its delayed messages.
    #[cold]
    pub(crate) fn spill_delayed(&mut self, store: &Arc<Store>, queue: &mut Queue) {
        if let Some(log) = self.for_spilling(store, queue) {
            queue.paging().spill_delayed(|sequence, entry| log.spill(sequence, entry));
        }
    }

    fn for_spilling(&mut self, store: &Arc<Store>, queue: &Queue) -> Option<&mut QueueLog> {
        if let Log::Transient(log @ None) = self {
            let spilling = QueueLog::new(Arc::clone(store), queue, JournaledRecords::default());
            *log = Some(Box::new(QueueLog { stream: SPILLED, ..spilling }));
        }
        self.journal_mut().filter(|_| group_of(queue.id()).is_none())
    }

    /// Whether such a message is written to the journal when it is enqueued.
    pub(crate) fn records_message(&self, is_persistent: bool) -> bool {
        matches!(self, Log::Journal(log) if is_persistent || log.records_all)
    }

    /// The records of an entry's body, if those of another queue may refer to them. A start releases a spilled record, and a
    /// damaged one may have been replaced.
    pub(crate) fn keep_body(&self, queue: &mut Queue, sequence: Sequence) -> Option<KeptBody> {
        let (Log::Journal(log), contents) = (self, queue.contents_mut()) else { return None };
        let whole = [contents.position_of(sequence).filter(|_| !contents.is_spilled(sequence))?];
        let at = log.journaled.parts.get(&whole[0]).map_or(&whole[..], |parts| parts);
        let is_damaged = |record: &u64| log.store.journal.is_in_damaged_segment(Position(*record));
        (!whole.iter().chain(at).any(is_damaged)).then(|| KeptBody::new(&log.store, at))
    }

    /// Writes as many of the queue's entries as possible to the journal, and frees their memory.
    pub(crate) fn page_out(&mut self, queue: &mut Queue, activity: Activity) {
        let Some(log) = self.journal_mut() else { return };
        queue.paging().page_out(activity, |entries| log.write_page(entries));
        log.journaled.parts.shrink_to_fit();
        (log.buffer, log.positions) = Default::default();
    }

    /// Sends the commands of a replicated queue to its group's log from now on.
    pub(crate) fn lead(&mut self, open_entry: Option<Arc<OpenEntry>>) {
        self.journal_mut().into_iter().for_each(|log| log.open_entry.clone_from(&open_entry));
    }

    /// The entry that takes the commands of a replicated queue.
    pub(crate) fn open_entry(&self) -> Option<&Arc<OpenEntry>> {
        if let Log::Journal(log) = self { log.open_entry.as_ref() } else { None }
    }

    /// Keeps a replicated queue's next commands back until everything in this node's journal is on disk. The
    /// other replicas could otherwise commit the removal of a message that a local queue has not stored yet.
    pub(crate) fn wait_for_local_records(&self) {
        let (Log::Journal(log), Some(open_entry)) = (self, self.open_entry().cloned()) else { return };
        let position = log.store.last_appended();
        open_entry.wait_for_disk(position);
        log.store.call_when_durable(position, Box::new(move || open_entry.on_disk(position)));
    }

    /// Applies a command that the queue's group has committed. The queue takes over the records of its
    /// messages. This blocks if the command concerns entries in a page.
    ///
    /// # Errors
    /// A page cannot be read. The command is applied to the other entries.
    pub(crate) fn apply_committed(
        &mut self,
        queue: &mut Queue,
        command: &Command<'_>,
        (positions, parts): (&[u64], &HashMap<u64, Box<[u64]>>),
    ) -> Result<(), String> {
        let loaded = queue.paging().load_pages_for(command, |page| self.read_page(page));
        let loaded = loaded.or_else(|_| self.load_despite_damage(queue, command));
        if let Some(journaled) = self.journaled_mut() {
            journaled.add_all(positions, parts);
        }
        queue.apply(command, positions);
        loaded
    }

    #[cold]
    fn load_despite_damage(&mut self, queue: &mut Queue, command: &Command<'_>) -> Result<(), String> {
        while let Err(error) = queue.paging().load_pages_for(command, |page| self.read_page(page)) {
            let Some(QueueLog { store, journaled, .. }) = self.journal_mut() else { return Err(error) };
            let is_damaged = |page| store.read_page(page).is_err_and(|error| error.is_damage());
            let page = load_stand_ins(queue, is_damaged).ok_or(error)?;
            let is_counted = (0..page.messages).all(|_| store.journal.share(Position(page.page)));
            debug_assert!(is_counted, "a page is live until the next checkpoint");
            journaled.old_messages.extend(page.stored);
        }
        Ok(())
    }

    /// Reads a page that its queue is about to load.
    pub(crate) fn read_page(&mut self, page: u64) -> Result<Vec<SavedEntry>, String> {
        let page = self.journal_mut().ok_or("the queue is not stored")?.store.read_page(page);
        let page = page.map_err(|error| error.to_string())?;
        self.page_loaded(&page);
        Ok(page.entries)
    }

    /// Gives up a queue that a snapshot has replaced. Its records stay until a checkpoint has the new queue.
    pub(crate) fn discard(self, mut queue: Queue) {
        let Log::Journal(mut log) = self else { return };
        queue.apply(&Command::Delete, &[]);
        let ReleasedPages { mut pages, mut messages, .. } =
            queue.contents_mut().take_released_pages().map(|it| *it).unwrap_or_default();
        messages.extend(log.store.count_by_segment(
            queue.contents_mut().take_released().flat_map(|position| log.journaled.remove(position)),
        ));
        pages.append(&mut log.journaled.old_pages);
        messages.append(&mut log.journaled.old_messages);
        log.store.release_after_checkpoint(pages, messages);
    }

    /// Gives a page a new place. The `old` records of its messages are released after the next checkpoint. Returns false
    /// if the queue no longer has the page.
    pub(super) fn replace_page(
        &mut self,
        queue: &mut Queue,
        page: u64,
        to: PagePlace,
        old: Vec<(u64, u64)>,
    ) -> bool {
        let Some(log) = self.journal_mut().filter(|_| queue.contents_mut().page_moved(page, to)) else {
            return false;
        };
        log.journaled.changed = true;
        log.journaled.old_pages.push(page);
        log.journaled.old_messages.extend(old);
        log.release(queue);
        true
    }

    /// The records of a queue that has some in the journal.
    pub(super) fn journaled_mut(&mut self) -> Option<&mut JournaledRecords> {
        self.journal_mut().map(|log| &mut log.journaled)
    }

    /// The log of a queue that is durable or has spilled.
    #[inline]
    pub(super) fn journal_mut(&mut self) -> Option<&mut QueueLog> {
        match self {
            Log::Memory | Log::Transient(None) => None,
            Log::Journal(log) | Log::Transient(Some(log)) => Some(log),
        }
    }

    /// Notes where the bodies are stored of the messages in a page that is loaded.
    pub(crate) fn page_loaded(&mut self, page: &Page) {
        if let Some(QueueLog { journaled, store, .. }) = self.journal_mut() {
            if page.entries.iter().any(|entry| entry.priority > 0) {
                // A start loads such a page for its first settlement, and keeps the entries of the lower priorities.
                store.note_held_by_replay(page.entries.len());
            }
            journaled.parts.extend(page.parts.iter().map(|(message, parts)| (*message, parts.clone())));
        }
    }
}

impl QueueLog {
    pub(super) fn new(store: Arc<Store>, queue: &Queue, journaled: JournaledRecords) -> QueueLog {
        QueueLog {
            store,
            stream: StreamId(queue.id().0),
            records_all: queue.kind().stores_all(),
            positions: Vec::new(),
            buffer: Vec::new(),
            open_entries: HashMap::new(),
            journaled,
            open_entry: None,
            run_rule: RunRule { budget: usize::MAX, is_short: false },
        }
    }

    fn record(&mut self, command: &Command<'_>) {
        self.positions.clear();
        match *command {
            Command::Enqueue { first, entries } => self.entries(first, 0, entries),
            Command::TxPart { transaction, entries, accepted } => {
                self.transaction_part(transaction, entries, accepted)
            }
            Command::TxCommit { transaction, first } => {
                // A transaction that a start has found has only its persistent entries.
                let kind = if self.open_entries.remove(&transaction).is_some() {
                    kind::COMMIT
                } else {
                    kind::COMMIT_FOUND
                };
                self.write(kind, &transaction.to_le_bytes(), &[SequenceRange::one(first)]);
            }
            Command::TxRollback { transaction } => {
                self.open_entries.remove(&transaction);
                self.write(kind::ROLLBACK, &transaction.to_le_bytes(), &[]);
            }
            Command::Settle { ids, .. } | Command::Drop { ids, .. } if self.journaled.messages > 0 => {
                self.write(kind::REMOVE, &[], ids);
            }
            Command::Requeue { ids, attempt: Attempt::Failed } if self.journaled.messages > 0 => {
                self.write(kind::REQUEUE, &[], ids);
            }
            Command::Requeue { ids, attempt: Attempt::Open } if self.journaled.messages > 0 => {
                self.write(kind::RETURNED, &[], ids);
            }
            Command::Origins(change) => self.write(kind::ORIGINS, &encode_named(change), &[]),
            Command::Ids(change) if change.is_durable() => self.write(kind::IDS, &encode_named(change), &[]),
            Command::Stream(change) => self.write(kind::STREAM, &encode_named(change), &[]),
            Command::Annotate { sequence, entry } if entry.message.persistent || self.records_all => {
                let position = self.writer(self.stream).whole_entry(kind::ANNOTATED, sequence, 0, entry);
                self.journaled.changed = true;
                self.journaled.messages += u64::from(position != 0);
                self.positions.push(position);
            }
            Command::Delete => self.write(kind::DELETE, &[], &[]),
            Command::Redeliver { sequence, failures } if self.journaled.messages > 0 => {
                let front = u64::from(failures).to_le_bytes();
                self.write(kind::REDELIVER, &front, &[SequenceRange::one(sequence)]);
            }
            Command::Retry { ids, due } if self.journaled.messages > 0 => {
                self.write(kind::RETRY, &due.0.to_le_bytes(), ids)
            }
            Command::Activate { ids, activation: Activation { first, at, expires } }
                if self.journaled.messages > 0 =>
            {
                let front = [first.0, at.0, expires.0].map(u64::to_le_bytes);
                self.write(kind::ACTIVATE, front.as_flattened(), ids);
            }
            Command::Unschedule { ids } if self.journaled.messages > 0 => {
                self.write(kind::UNSCHEDULE, &[], ids)
            }
            // After a start, what a consumer held is ready anyway. A start also decides what is suspect.
            Command::Settle { .. }
            | Command::Drop { .. }
            | Command::Requeue { .. }
            | Command::Suspect { .. }
            | Command::Redeliver { .. }
            | Command::Annotate { .. }
            | Command::Retry { .. }
            | Command::Activate { .. }
            | Command::Unschedule { .. }
            | Command::Ids(_)
            | Command::Configure { .. } => {}
        }
        self.positions.shrink_to(KEEP);
        self.buffer.shrink_to(KEEP);
    }

    fn transaction_part(&mut self, transaction: u64, entries: &[NewEntry<'_>], accepted: &[SequenceRange]) {
        // The commit gives the entries their sequences. Until then they are numbered from the first of the part.
        let open_entries = self.open_entries.entry(transaction).or_default();
        let first = Sequence(std::mem::replace(open_entries, *open_entries + entries.len() as u64));
        self.entries(first, transaction, entries);
        if !accepted.is_empty() {
            self.write(kind::PART_ACCEPTED, &transaction.to_le_bytes(), accepted);
        }
    }

    fn entries(&mut self, first: Sequence, transaction: u64, entries: &[NewEntry<'_>]) {
        for (entry, number) in entries.iter().zip(0..) {
            let is_recorded = entry.message.persistent || self.records_all;
            let sequence = Sequence(first.0 + number);
            let position =
                if is_recorded { self.writer(self.stream).entry(sequence, transaction, entry) } else { 0 };
            self.journaled.changed |= is_recorded;
            self.journaled.messages += u64::from(position != 0);
            self.positions.push(position);
        }
    }

    /// Writes a transient message. Returns its position, or 0 if the disk has no room.
    fn spill(&mut self, sequence: Sequence, entry: &NewEntry<'_>) -> u64 {
        let fits = entry.message.content_bytes() as u64 <= self.store.room();
        let position = if fits { self.writer(SPILLED).entry(sequence, 0, entry) } else { 0 };
        self.journaled.messages += u64::from(position != 0);
        position
    }

    #[inline]
    fn writer(&mut self, stream: StreamId) -> MessageWriter<'_> {
        MessageWriter {
            store: &self.store,
            stream,
            buffer: &mut self.buffer,
            parts: &mut self.journaled.parts,
        }
    }

    fn write(&mut self, kind: Kind, front: &[u8], ids: &[SequenceRange]) {
        self.buffer.clear();
        self.buffer.extend_from_slice(front);
        for range in ids {
            self.buffer.extend_from_slice(&range.first.0.to_le_bytes());
            self.buffer.extend_from_slice(&range.last.0.to_le_bytes());
        }
        self.journaled.changed = true;
        self.store.append(self.stream, kind, &self.buffer);
    }

    /// Write the oldest entries of a long queue's tail to disk as a page. Returns whether it has.
    fn make_page(&mut self, queue: &mut Queue) -> bool {
        let Some(entries) = queue.paging().page_to_make() else { return false };
        let Some(place) = self.write_page(&entries) else { return false };
        queue.paging().page_made(&entries, place);
        true
    }

    /// Writes entries that are about to leave memory. Returns `None` if the journal takes no more records.
    fn write_page(&mut self, entries: &[SavedEntry]) -> Option<PagePlace> {
        let place = self.store.append_page(self.stream, entries, &self.journaled.parts)?;
        self.journaled.changed = true;
        if !self.journaled.parts.is_empty() {
            entries.iter().for_each(|entry| drop(self.journaled.parts.remove(&entry.position)));
        }
        Some(place)
    }

    /// Writes some of the queue's delayed entries to disk as a run of pages. Returns whether it has.
    #[cold]
    fn make_run(&mut self, queue: &mut Queue) -> bool {
        let Some(pages) = queue.run_to_make(self.run_rule) else { return false };
        let places =
            pages.iter().map(|entries| self.store.append_page(self.stream, entries, &self.journaled.parts));
        let Some(places) = places.collect() else { return false };
        self.journaled.changed = true;
        queue.contents_mut().run_made(&pages, places);
        self.store.note_held_by_replay(pages.iter().map(Vec::len).sum());
        if !self.journaled.parts.is_empty() {
            pages.iter().flatten().for_each(|entry| drop(self.journaled.parts.remove(&entry.position)));
        }
        true
    }

    pub(super) fn release(&mut self, queue: &mut Queue) {
        if let Some(released) = queue.contents_mut().take_released_pages() {
            self.journaled.changed = true;
            self.journaled.messages -= released.total;
            for (position, count) in released.messages {
                self.store.release_some(position, count);
            }
            self.journaled.old_pages.extend(released.pages);
            if self.stream != SPILLED {
                self.store.checkpoints.note_old_pages();
            }
        }
        let JournaledRecords { old_pages, old_messages, .. } = &mut self.journaled;
        if self.stream == SPILLED {
            // No checkpoint names the records of a queue that is not durable.
            old_pages.drain(..).for_each(|page| self.store.release(page));
            old_messages.drain(..).for_each(|(position, count)| self.store.release_some(position, count));
        } else if queue.is_gone() {
            self.store.release_after_checkpoint(old_pages.drain(..), old_messages.drain(..));
        }
        let released = queue.contents_mut().take_released();
        self.journaled.changed |= released.len() > 0;
        // Most queues have no bodies that are stored apart, and this runs for each message.
        let counted = if self.journaled.parts.is_empty() {
            self.journaled.messages -= released.len() as u64;
            self.store.journal.release_each(released.map(Position))
        } else {
            let records = released.flat_map(|position| self.journaled.remove(position));
            self.store.journal.release_each(records.map(Position))
        };
        debug_assert!(counted, "a record was released before");
    }
}
