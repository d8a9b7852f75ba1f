//! Writes the journal of a single broker from captured queues, which may come from several journals.
//!
//! The messages are written as copies, and one checkpoint at the end names them, as for a replica's snapshot.

use super::capture::QueueCapture;
use super::copied_bodies::CopiedBodies;
use super::entry::{QueueHead, put_message, take_message};
use super::transfer::{Records, store_message};
use crate::model::AdministeredState;
use crate::store::records::message::{BodyAt, StoredMessage};
use crate::store::{CatalogueItem, LiveState, Log, Maintenance, ReplicaVisitor, Store, recover};
use fairlead_journal::{Folder, Options, Position, ReadError, Step, Writer};
use fairlead_kernel::branch::Xid;
use fairlead_kernel::command::{Command, NewEntry, SequenceRange};
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::queue::{Backlog, Part, Queue, SavedEntry, SavedMessage};
use fairlead_kernel::{QueueId, Sequence, Time};
use parking_lot::Mutex;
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

/// A queue in a journal that is only read.
pub(crate) struct SourceQueue {
    store: Arc<Store>,
    capture: QueueCapture,
    backlog: Option<Backlog>,
}

impl SourceQueue {
    pub(crate) fn new(store: &Arc<Store>, (queue, mut log): (Queue, Log), backlog: Option<Backlog>) -> Self {
        SourceQueue { store: Arc::clone(store), capture: QueueCapture::of(&queue, &mut log), backlog }
    }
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

    /// Adds a queue under a new id, and returns the number of its messages. Its parts of the `committed`
    /// transactions take effect, and other parts are dropped unless they belong to a prepared branch.
    pub(crate) fn add_queue(
        &mut self,
        (head, is_emptying): (&QueueHead, bool),
        source: Option<SourceQueue>,
        committed: &BTreeSet<u64>,
    ) -> Result<u64, CopyError> {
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
        let mut target = Target { output: &mut self.output, queue, log, messages: 0 };
        if let Some(source) = source {
            target.copy(source, committed, &self.branches)?;
        }
        self.contents.queues.push(Mutex::new((target.queue, target.log)));
        Ok(target.messages)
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
        put_message(&mut self.buffer, entry, BodyAt::Here);
        let bytes = take_message(&mut &self.buffer[..]).unwrap_or_default();
        Ok(store_message(&self.store, &mut self.bodies, queue, bytes).map_err(|error| error.to_string())?.1)
    }
}

/// A queue that is being filled.
struct Target<'a> {
    output: &'a mut Output,
    queue: Queue,
    log: Log,
    messages: u64,
}

impl Target<'_> {
    fn copy(
        &mut self,
        SourceQueue { store, mut capture, .. }: SourceQueue,
        committed: &BTreeSet<u64>,
        branches: &BTreeMap<u64, u64>,
    ) -> Result<(), CopyError> {
        let mut parts = std::mem::take(&mut capture.transactions);
        // The branches come first, so that the entries which they settle are not moved to pages.
        for (number, part) in parts.iter().filter_map(|(old, part)| Some((*branches.get(old)?, part))) {
            self.prepare(number, part)?;
        }
        parts.retain(|(number, _)| committed.contains(number));
        let sequences = |range: &SequenceRange| range.first.0..=range.last.0;
        let settled: BTreeSet<u64> =
            parts.iter().flat_map(|(_, part)| &part.accepted).flat_map(sequences).collect();
        loop {
            let entries = std::iter::from_fn(|| capture.next_entry(&store).transpose());
            let kept =
                entries.filter(|entry| !entry.as_ref().is_ok_and(|it| settled.contains(&it.sequence.0)));
            let batch: Vec<_> = kept.take(BATCH).collect::<Result<_, _>>().map_err(CopyError::Read)?;
            if batch.is_empty() {
                break;
            }
            self.copy_entries(&store, batch)?;
        }
        // The committed messages of a stream must not arrive before its clock.
        capture.stream.iter().for_each(|saved| self.queue.apply(&Command::Stream(saved), &[]));
        let mut next = capture.next;
        for entry in parts.iter().flat_map(|(_, part)| &part.entries).map(|entry| entry.view()) {
            let length = u32::try_from(self.queue.size_of(&entry.message)).unwrap_or(u32::MAX);
            let saved = SavedEntry {
                sequence: next,
                expires: entry.expires,
                due: entry.due,
                priority: entry.priority,
                delivery_count: 0,
                redelivered: false,
                position: 0,
                is_spilled: false,
                key: self.queue.key_of(&entry.message),
                message: SavedMessage::Stored { length },
            };
            self.add(saved, &entry)?;
            next = Sequence(next.0 + 1);
        }
        self.queue.restore_next(next);
        capture.ids.iter().for_each(|ids| self.queue.apply(&Command::Ids(ids), &[]));
        Ok(())
    }

    fn copy_entries(&mut self, source: &Store, entries: Vec<SavedEntry>) -> Result<(), CopyError> {
        let positions: Vec<_> = entries.iter().map(|entry| Position(entry.position)).collect();
        let (mut entries, mut result) = (entries.into_iter(), Ok(()));
        let unreadable = |error: ReadError| CopyError::Read(error.to_string());
        source.journal.visit_each(positions, |position, payload| {
            let (Some(saved), Ok(())) = (entries.next(), &result) else { return };
            let message =
                payload.and_then(|it| StoredMessage::decode(it).ok_or(ReadError::NotFound(position)));
            result = message.map_err(unreadable).and_then(|message| {
                let body = message.read_body(|part| source.journal.read(part)).map_err(unreadable)?;
                self.add(saved, &message.entry(&body))
            });
        });
        result
    }

    fn add(&mut self, saved: SavedEntry, entry: &NewEntry<'_>) -> Result<(), CopyError> {
        let position = self.write(entry)?;
        self.queue.restore_entry(&SavedEntry { position, ..saved });
        self.log.after_step(&mut self.queue);
        self.messages += 1;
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
