//! Writes the journal of a single broker from captured queues, which may come from several journals.
//!
//! The messages are written as copies, and one checkpoint at the end names them, as for a replica's snapshot.

use super::copied_bodies::CopiedBodies;
use super::entry::QueueHead;
use super::source_queue::{Item, SourceQueue, Spare};
use super::transfer::{Records, store_message};
use crate::model::AdministeredState;
use crate::store::reading::WholeMessage;
use crate::store::records::message::encode_whole;
use crate::store::{CatalogueItem, LiveState, Log, Maintenance, ReplicaVisitor, Store, recover};
use fairlead_journal::{Folder, Options, ReadError, Step, Writer};
use fairlead_kernel::branch::Xid;
use fairlead_kernel::command::{Command, NewEntry, SequenceRange};
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::queue::{Part, Queue, SavedEntry};
use fairlead_kernel::{QueueId, Sequence, Time};
use parking_lot::Mutex;
use serde::Serialize;
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The journal is synced whenever this many bytes wait.
const SYNC_BYTES: u64 = 8 << 20;
/// Smaller than the default, so that a small backup gives a small directory.
const SEGMENT_BYTES: u64 = 32 << 20;
/// The memory budget of a queue, which decides how many of its entries stay outside pages.
const QUEUE_MEMORY: usize = 16 << 20;
/// How many entries of a queue are read together.
const BATCH: usize = 1024;

/// Something that a new journal lacks, because it could not be read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Skipped {
    /// The virtual host of the queue.
    pub vhost: Option<String>,
    /// The queue that is concerned, if that is known.
    pub queue: Option<String>,
    /// The number of lost messages, if that is known.
    pub messages: Option<u64>,
    /// The place, and what is wrong there.
    pub cause: String,
}

impl Skipped {
    pub(crate) fn in_queue(head: &QueueHead, messages: Option<u64>, cause: String) -> Skipped {
        Skipped { vhost: Some(head.host.to_string()), queue: Some(head.name.to_string()), messages, cause }
    }
}

/// What became of a queue's messages.
#[derive(Default)]
pub(crate) struct Copied {
    pub(crate) messages: u64,
    /// Those of them that have come from another replica, or from a search of the journal.
    pub(crate) recovered: u64,
    /// The number of lost messages in each damaged place, and the cause.
    pub(crate) lost: Vec<(u64, String)>,
}

/// Why a queue was not copied.
pub(crate) enum CopyError {
    Read(String),
    Write(String),
}

/// A journal that is being written. Nothing in it is in effect before [`MergedJournal::finish`].
pub(crate) struct MergedJournal {
    output: Output,
    readers: HeadReaders,
    now: Time,
    contents: Contents,
    /// The new numbers of the prepared branches, by their old ones.
    branches: BTreeMap<u64, u64>,
}

struct Output {
    store: Arc<Store>,
    writer: Writer,
    /// Why the writer has failed.
    failure: Arc<Mutex<String>>,
    buffer: Vec<u8>,
    bodies: CopiedBodies,
}

/// What the checkpoint saves.
struct Contents {
    administered: Arc<AdministeredState>,
    catalogue: BTreeMap<Arc<str>, Vec<CatalogueItem>>,
    /// The queue with id 1 comes first.
    queues: Vec<Mutex<(Queue, Log)>>,
    last_transaction: u64,
}

impl MergedJournal {
    pub(crate) fn create(
        folder: Folder,
        administered: AdministeredState,
        (readers, now): (HeadReaders, Time),
    ) -> Result<MergedJournal, fairlead_journal::Error> {
        let failure = Arc::<Mutex<String>>::default();
        let reason = Arc::clone(&failure);
        let fatal = Box::new(move |error: &fairlead_journal::Error| *reason.lock() = error.to_string());
        let options = Options { segment_size: SEGMENT_BYTES, ..Options::default() };
        let opened = recover(Arc::new(folder), options, fatal, readers, now)?;
        Ok(MergedJournal {
            output: Output {
                store: opened.store,
                writer: opened.writer,
                failure,
                buffer: Vec::new(),
                bodies: CopiedBodies::default(),
            },
            readers,
            now,
            contents: Contents {
                administered: Arc::new(administered),
                catalogue: BTreeMap::new(),
                queues: Vec::new(),
                last_transaction: 0,
            },
            branches: BTreeMap::new(),
        })
    }

    /// Adds a prepared branch. Queues that are added later keep their parts of this transaction.
    pub(crate) fn add_branch(
        &mut self,
        old_number: u64,
        host: &Arc<str>,
        xid: &Xid,
        owner: Option<&Arc<str>>,
    ) {
        self.contents.last_transaction += 1;
        self.branches.insert(old_number, self.contents.last_transaction);
        self.output.store.record_prepared(host, self.contents.last_transaction, xid, owner);
    }

    /// Adds a virtual host with its exchanges and bindings. Call this after its queues.
    pub(crate) fn add_host(&mut self, host: &Arc<str>, items: impl IntoIterator<Item = CatalogueItem>) {
        self.contents.catalogue.entry(Arc::clone(host)).or_default().extend(items);
    }

    /// Adds a queue under a new id, without the messages that cannot be read. Its parts of the `committed`
    /// transactions take effect, and other parts are dropped unless they belong to a prepared branch.
    pub(crate) fn add_queue(
        &mut self,
        (head, is_emptying): (&QueueHead, bool),
        source: Option<SourceQueue>,
        committed: &BTreeSet<u64>,
    ) -> Result<Copied, CopyError> {
        let id = QueueId(self.contents.queues.len() as u64 + 1);
        let item = if is_emptying { CatalogueItem::EmptyingQueue } else { CatalogueItem::Queue };
        let backlog = source.as_ref().and_then(|source| source.backlog);
        let items = [item(id, Arc::clone(&head.name), Arc::clone(&head.settings))];
        self.add_host(
            &head.host,
            items.into_iter().chain(backlog.map(|it| CatalogueItem::Backlog(id, Some(it)))),
        );

        let mut queue = head.empty_queue(id, self.readers, self.now);
        queue.set_memory_budget(QUEUE_MEMORY);
        let mut log = Log::new(&self.output.store, &queue);
        log.journaled_mut().into_iter().for_each(|journaled| journaled.changed = true);
        let (output, copied) = (&mut self.output, Copied::default());
        let mut target =
            Target { output, queue, log, copied, next: Sequence(0), is_losing: false, unlisted: 0 };
        if let Some(source) = source {
            target.copy(source, committed, &self.branches)?;
        }
        self.contents.queues.push(Mutex::new((target.queue, target.log)));
        Ok(target.copied)
    }

    /// Writes the checkpoint, and waits until everything is on disk. The journal does not record a graceful
    /// shutdown, so the first startup flags all messages as redelivered.
    pub(crate) fn finish(self) -> Result<(), String> {
        let MergedJournal { mut output, contents, .. } = self;
        Maintenance::new(&output.store, contents).checkpoint().map_err(|error| error.to_string())?;
        output.sync()?;
        output.store.close(false);
        // The closing mark tells damage in the last batch from a torn write.
        output.writer.run();
        let failure = output.failure.lock().clone();
        if failure.is_empty() { Ok(()) } else { Err(failure) }
    }
}

impl Output {
    fn sync(&mut self) -> Result<(), String> {
        loop {
            match self.writer.step() {
                Step::Durable(_) => {}
                Step::Idle => return Ok(()),
                Step::Blocked => return Err("the disk is full".to_owned()),
                Step::Failed => return Err(self.failure.lock().clone()),
            }
        }
    }

    fn write(&mut self, queue: QueueId, entry: &NewEntry<'_>) -> Result<Records, String> {
        if self.store.journal.pending() > SYNC_BYTES {
            self.sync()?;
        }
        self.buffer.clear();
        encode_whole(&mut self.buffer, entry);
        Ok(store_message(&self.store, &mut self.bodies, queue, &self.buffer)
            .map_err(|error| error.to_string())?
            .1)
    }
}

/// A queue that is being filled.
struct Target<'a> {
    output: &'a mut Output,
    queue: Queue,
    log: Log,
    copied: Copied,
    /// The sequence after the last entry.
    next: Sequence,
    /// Whether the last message was lost. The next one is then listed with it.
    is_losing: bool,
    /// The number of messages that were found although their pages are lost.
    unlisted: u64,
}

impl Target<'_> {
    fn copy(
        &mut self,
        mut source: SourceQueue,
        committed: &BTreeSet<u64>,
        branches: &BTreeMap<u64, u64>,
    ) -> Result<(), CopyError> {
        let mut parts = std::mem::take(&mut source.capture.transactions);
        // The branches come first, so that the entries which they settle are not moved to pages.
        for (number, part) in parts.iter().filter_map(|(old, part)| Some((*branches.get(old)?, part))) {
            self.prepare(number, part)?;
        }
        parts.retain(|(number, _)| committed.contains(number));
        let sequences = |range: &SequenceRange| range.first.0..=range.last.0;
        let settled: BTreeSet<u64> =
            parts.iter().flat_map(|(_, part)| &part.accepted).flat_map(sequences).collect();
        loop {
            let items = std::iter::from_fn(|| source.next_item().transpose());
            let kept = items.filter(|item| !item.as_ref().is_ok_and(|it| settled.contains(&it.sequence.0)));
            let batch: Result<Vec<_>, _> = kept.take(BATCH).collect();
            let batch = batch.map_err(|error| CopyError::Read(error.to_string()))?;
            if batch.is_empty() {
                break;
            }
            self.copy_batch(&source, &batch)?;
        }
        let missing =
            source.lost_pages.iter().map(|page| page.messages).sum::<u64>().saturating_sub(self.unlisted);
        self.copied
            .lost
            .extend(source.lost_pages.first().filter(|_| missing > 0).map(|it| (missing, it.cause.clone())));
        let capture = source.capture;
        // The committed messages of a stream must not arrive before its clock.
        capture.stream.iter().for_each(|saved| self.queue.apply(&Command::Stream(saved), &[]));
        self.next = self.next.max(capture.next);
        for entry in parts.iter().flat_map(|(_, part)| &part.entries).map(|entry| entry.view()) {
            self.add(self.queue.contents().saved_form(self.next, &entry, 0), &entry)?;
        }
        self.queue.state_mut().restore_next(self.next);
        capture.ids.iter().for_each(|ids| self.queue.apply(&Command::Ids(ids), &[]));
        Ok(())
    }

    fn copy_batch(&mut self, source: &SourceQueue, batch: &[Item]) -> Result<(), CopyError> {
        let range = (batch[0].sequence, batch[batch.len() - 1].sequence);
        let (in_replicas, mut result) = (LazyCell::new(|| source.in_replicas(range)), Ok(()));
        // No record has position 0.
        let positions = batch.iter().map(|item| item.own.as_ref().map_or(0, |entry| entry.position));
        source.store.visit_messages(positions, |index, read| {
            let (item, Ok(())) = (&batch[index], &result) else { return };
            result = match read {
                Ok(message) => self.add_item(source, item, item.own.as_ref(), message),
                Err(error) => {
                    self.recover(source, item, in_replicas.get(&item.sequence).map_or(&[], |it| it), &error)
                }
            };
        });
        result
    }

    /// Copies a message from the first other place where it can be read, or lists it as lost.
    fn recover(
        &mut self,
        source: &SourceQueue,
        item: &Item,
        others: &[Spare],
        error: &ReadError,
    ) -> Result<(), CopyError> {
        for spare in item.spare.iter().chain(others) {
            let mut result = None;
            spare.store.visit_messages([spare.position], |_, read| {
                let entry = item.own.as_ref().or(spare.entry.as_ref());
                result = read.ok().map(|message| self.add_item(source, item, entry, message));
            });
            if let Some(result) = result {
                self.copied.recovered += 1;
                self.unlisted += u64::from(item.own.is_none() && source.is_in_lost_page(item.sequence));
                return result;
            }
        }
        // A message without an entry of its own is counted with its page.
        if item.own.is_some() {
            match self.copied.lost.last_mut() {
                Some((count, _)) if self.is_losing => *count += 1,
                _ => self.copied.lost.push((1, format!("from sequence {} on: {error}", item.sequence.0))),
            }
            self.is_losing = true;
        }
        Ok(())
    }

    fn add_item(
        &mut self,
        source: &SourceQueue,
        item: &Item,
        saved: Option<&SavedEntry>,
        (message, body): WholeMessage<'_>,
    ) -> Result<(), CopyError> {
        self.is_losing = false;
        // Its broker has reported that loss.
        if message.is_lost {
            return Ok(());
        }
        let entry = message.entry(body);
        let saved =
            saved.cloned().unwrap_or_else(|| self.queue.contents().saved_form(item.sequence, &entry, 0));
        let expires = if source.is_declared { saved.expires } else { Time(0) };
        self.add(SavedEntry { expires, ..saved }, &entry)
    }

    fn add(&mut self, saved: SavedEntry, entry: &NewEntry<'_>) -> Result<(), CopyError> {
        let position = self.write(entry)?;
        self.next = Sequence(saved.sequence.0 + 1);
        self.queue.restore_entry(&SavedEntry { position, ..saved });
        self.log.after_step(&mut self.queue);
        self.copied.messages += 1;
        Ok(())
    }

    fn prepare(&mut self, transaction: u64, part: &Part) -> Result<(), CopyError> {
        let entries: Vec<_> = part.entries.iter().map(|entry| entry.view()).collect();
        let positions: Vec<_> = entries.iter().map(|entry| self.write(entry)).collect::<Result<_, _>>()?;
        self.queue
            .apply(&Command::TxPart { transaction, entries: &entries, accepted: &part.accepted }, &positions);
        Ok(())
    }

    fn write(&mut self, entry: &NewEntry<'_>) -> Result<u64, CopyError> {
        let (position, parts) = self.output.write(self.queue.id(), entry).map_err(CopyError::Write)?;
        if let Some(journaled) = self.log.journaled_mut() {
            journaled.add(position, parts);
        }
        Ok(position)
    }
}

impl LiveState for Contents {
    type Queue = usize;

    fn queues(&self) -> Vec<(QueueId, usize)> {
        (0..self.queues.len()).map(|index| (QueueId(index as u64 + 1), index)).collect()
    }

    fn visit_replicas(&self, _: &mut ReplicaVisitor<'_, usize>) {}

    fn with_log<R>(&self, index: &usize, access: impl FnOnce(&mut Queue, &mut Log) -> R) -> R {
        let (queue, log) = &mut *self.queues[*index].lock();
        access(queue, log)
    }

    fn step(&self, index: &usize, _: Time, step: impl FnOnce(&mut Queue, &mut Log)) {
        self.with_log(index, step);
    }

    fn next_numbers(&self) -> (u64, u64) {
        (self.queues.len() as u64, self.last_transaction)
    }

    fn catalogue(&self) -> Vec<(Arc<str>, Vec<CatalogueItem>)> {
        self.catalogue.clone().into_iter().collect()
    }

    fn administered(&self) -> Arc<AdministeredState> {
        Arc::clone(&self.administered)
    }
}
