//! Checkpoints of all streams, which keep recovery short. Disk space is reclaimed by `compaction`.
//!
//! A checkpoint saves the catalogue first and then the queues, one by one. Each queue is saved under its own
//! lock, with the position at which its replay starts. A catalogue change becomes visible to checkpoints
//! before it is recorded. Recovery may therefore apply a change twice, which is harmless, but never misses
//! one. An unchanged queue keeps its previous snapshot.

use super::compaction::{self, Compactor, measurement};
use super::damage::examination::Examiner;
use super::damage::schedule::{Rounds, Scrub};
use super::queue_log::Log;
use super::{ADMINISTERED, CATALOGUE, Store, message_records};
use crate::model::group_of;
use crate::model::{DEFAULT_HOST, encode_named};
use crate::store::live_state::LiveState;
use crate::store::records::catalogue::CatalogueItem;
use crate::store::records::{entries, ids};
use fairlead_journal::{
    Checkpoint, CheckpointError, DamagedSegment, LiveCounts, Position, ReadError, Space, StreamId,
};
use fairlead_kernel::QueueId;
use fairlead_kernel::Time;
use fairlead_kernel::queue::{Queue, ReleasedPages, StoredPage};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::oneshot;

/// About how many bytes of records a start replays at most. Then a checkpoint is made.
pub(super) const EVERY: u64 = 64 << 20;
/// The next checkpoint comes after at least this many times the bytes of the last one.
const TIMES: u64 = 4;
/// Checkpoints come earlier when less is free than this many times the mark below which publishers are
/// stopped.
const NEAR: u64 = 4;
/// Each entry that a start would have to hold in memory counts as this many more bytes to replay.
const HELD_ENTRY_BYTES: u64 = 256;

/// How long consumed pages may keep segments on disk, with enough space and with too little.
const OLD_PAGES_WAIT: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(1));

/// Durable items of a virtual host in one part of a checkpoint.
const ITEMS_A_PART: usize = 1024;

/// The state that any thread may change to bring the next checkpoint forward, and the records that it will free.
pub(super) struct Checkpoints {
    /// A checkpoint is due when the journal has reached this position.
    due_at: AtomicU64,
    /// The size of the last checkpoint.
    last_bytes: AtomicU64,
    /// Pages and records of deleted queues, which the newest checkpoint still names. Rank: leaf.
    left: Mutex<ReleasedPages>,
    /// Whether some pages may be live only because the newest checkpoint names them.
    has_old_pages: AtomicBool,
    /// Callers that wait for a checkpoint which begins after their request. Rank: leaf.
    requests: Mutex<Vec<oneshot::Sender<Position>>>,
}

impl Checkpoints {
    pub(super) fn new(due_at: u64) -> Checkpoints {
        Checkpoints {
            due_at: AtomicU64::new(due_at),
            last_bytes: AtomicU64::new(0),
            left: Mutex::default(),
            // Recovery may have replayed the consumption of pages.
            has_old_pages: AtomicBool::new(true),
            requests: Mutex::default(),
        }
    }

    /// Makes the next checkpoint due at this position, unless it is due earlier.
    pub(super) fn bring_forward(&self, position: Position) {
        self.due_at.fetch_min(position.0, Ordering::Relaxed);
    }

    /// Notes that the next checkpoint will free pages.
    pub(super) fn note_old_pages(&self) {
        self.has_old_pages.store(true, Ordering::Relaxed);
    }
}

/// When each kind of maintenance is due next.
#[derive(Debug, Default)]
pub(super) struct Schedules {
    pub(super) compaction: compaction::Schedule,
    pub(super) measurements: measurement::Schedule,
    repairs: Rounds,
    scrub: Scrub,
    /// Since when a checkpoint could free the segments that consumed pages keep.
    old_pages_since: Option<Time>,
}

/// What a checkpoint saves of a queue.
enum QueueSnapshot {
    /// Nothing, because the queue is in memory only.
    NotStored,
    /// Nothing yet, because a transaction is being prepared or ended.
    Transacting,
    /// The snapshot of the last checkpoint. The queue's records go on from this position.
    Unchanged(Position),
    /// A new snapshot: the position from which the queue's records go on, its live records, its parts, and
    /// what the queue does not need any more once this checkpoint is durable.
    Taken(Position, LiveCounts, Vec<Vec<u8>>, ReleasedPages),
}

fn snapshot(store: &Store, queue: &Queue, log: &mut Log) -> QueueSnapshot {
    let Log::Journal(log) = log else { return QueueSnapshot::NotStored };
    let journaled = &mut log.journaled;
    // A replica's transactions change only when entries are applied, which the caller prevents.
    if group_of(queue.id()).is_none()
        && queue.state().open_transactions().any(|(number, _)| !store.prepared.has(number))
    {
        return QueueSnapshot::Transacting;
    }
    let from = store.journal.next();
    if !std::mem::take(&mut journaled.changed) {
        return QueueSnapshot::Unchanged(from);
    }
    let mut live = store.journal.live_counts();
    let pages: Vec<_> = queue
        .contents()
        .stored_pages()
        .chain(queue.contents().delayed_pages())
        .filter_map(StoredPage::without_spilled)
        .collect();
    let pages = || pages.iter().map(|page| &**page);
    for stored_page in pages() {
        live.add(Position(stored_page.page), 1);
        stored_page.stored.iter().for_each(|(position, count)| live.add(Position(*position), *count));
    }
    let entries = queue.contents().stored_entries().inspect(|entry| {
        message_records(entry.position, &journaled.parts).for_each(|record| live.add(Position(record), 1));
    });
    let mut parts =
        entries::encode(queue.state().next_applied_sequence(), pages(), entries, &journaled.parts);
    for (number, part) in queue.state().open_transactions() {
        for position in part.positions.iter().filter(|position| **position != 0) {
            message_records(*position, &journaled.parts).for_each(|record| live.add(Position(record), 1));
        }
        parts.push(crate::store::records::transaction_parts::encode(
            number,
            part,
            &journaled.parts,
            |message| (queue.contents().entry_size(message), queue.contents().key_of(message)),
        ));
    }
    parts.extend(ids::encode(queue));
    let (pages, messages) =
        (std::mem::take(&mut journaled.old_pages), std::mem::take(&mut journaled.old_messages));
    QueueSnapshot::Taken(from, live, parts, ReleasedPages { pages, messages, ..ReleasedPages::default() })
}

fn save_queue(
    checkpoint: &mut Checkpoint,
    id: QueueId,
    snapshot: QueueSnapshot,
    old: &mut ReleasedPages,
) -> Result<(), CheckpointError> {
    match snapshot {
        QueueSnapshot::Transacting | QueueSnapshot::NotStored => {}
        QueueSnapshot::Taken(from, live, parts, of_queue) => {
            old.pages.extend(of_queue.pages);
            old.messages.extend(of_queue.messages);
            checkpoint.stream(StreamId(id.0), from, &live, parts)?;
        }
        // A queue without a snapshot has no records either.
        QueueSnapshot::Unchanged(from) => drop(checkpoint.unchanged(StreamId(id.0), from)?),
    }
    Ok(())
}

impl Store {
    fn is_checkpoint_due(&self) -> bool {
        let (next, due) = (self.journal.next().0, self.checkpoints.due_at.load(Ordering::Relaxed));
        // The fuller the disk, the more it gains from a checkpoint. One is made before publishers would be
        // stopped, because they must not be stopped by records that nothing needs.
        let mark = self.journal.low_mark();
        let early = match self.journal.space() {
            Space::Enough if self.journal.free_bytes() >= mark.saturating_mul(NEAR) => 0,
            Space::Enough => EVERY / 4 * 3,
            Space::Low | Space::Full => EVERY - EVERY / 64,
        };
        // Settlements and compaction may empty many segments while they write almost nothing.
        let frees_much = self.journal.bytes_kept_by_checkpoint()
            > self.checkpoints.last_bytes.load(Ordering::Relaxed) * TIMES;
        // Blocked publishers write nothing that would make a large checkpoint due.
        let ends_alarm = self.journal.space() != Space::Enough && self.journal.bytes_kept_for_replay() > 0;
        next + early >= due || frees_much || ends_alarm || !self.checkpoints.requests.lock().is_empty()
    }

    /// A drained backlog leaves a page in each of its segments, and its settlements write too little to cause a
    /// checkpoint. The wait keeps a long drain from causing one for each segment.
    fn are_old_pages_due(&self, now: Time) -> bool {
        let (least, wait) = match self.journal.space() {
            Space::Enough => (self.checkpoints.last_bytes.load(Ordering::Relaxed) * TIMES, OLD_PAGES_WAIT.0),
            Space::Low | Space::Full => (0, OLD_PAGES_WAIT.1),
        };
        let frees_much =
            self.checkpoints.has_old_pages.load(Ordering::Relaxed) && self.journal.sparse_bytes() > least;
        let since = &mut self.schedules.lock().old_pages_since;
        *since = frees_much.then(|| since.unwrap_or(now));
        since.is_some_and(|since| now.since(since) >= wait)
    }

    /// Blocks publishers early enough for a checkpoint with deduplication ids that take this much memory.
    pub(crate) fn keep_room_for_ids(&self, bytes: u64) {
        self.journal.keep_room_for_checkpoint(bytes);
    }

    /// Brings the next checkpoint forward, because a start would have to hold this many more entries in memory.
    pub(super) fn note_held_by_replay(&self, entries: usize) {
        let earlier = |due: u64| due.saturating_sub(entries as u64 * HELD_ENTRY_BYTES);
        self.checkpoints.due_at.update(Ordering::Relaxed, Ordering::Relaxed, earlier);
    }

    /// Release pages and messages' records after the next checkpoint. The present one names them, so a start
    /// may still read them.
    pub(super) fn release_after_checkpoint(
        &self,
        pages: impl IntoIterator<Item = u64>,
        messages: impl IntoIterator<Item = (u64, u64)>,
    ) {
        let mut left = self.checkpoints.left.lock();
        left.pages.extend(pages);
        left.messages.extend(messages);
        if !left.pages.is_empty() || !left.messages.is_empty() {
            self.checkpoints.note_old_pages();
        }
    }

    /// Asks for a checkpoint of the present state. It is in effect when the returned position is durable.
    pub(crate) fn request_checkpoint(&self) -> oneshot::Receiver<Position> {
        let (sender, receiver) = oneshot::channel();
        self.checkpoints.requests.lock().push(sender);
        receiver
    }
}

/// Writes checkpoints, and starts compactions and repairs. Its methods block.
pub(crate) struct Maintenance<'a, L> {
    store: &'a Store,
    state: L,
}

impl<'a, L: LiveState> Maintenance<'a, L> {
    pub(crate) fn new(store: &'a Store, state: L) -> Self {
        Maintenance { store, state }
    }

    /// Do one thing that is due: make a checkpoint, or repair, compact, measure or scrub one segment. Returns false
    /// if nothing was due. This is for a thread that may block.
    ///
    /// # Errors
    /// A segment cannot be read. It stays.
    pub(crate) fn maintain_storage(&self, now: Time) -> Result<bool, ReadError> {
        let store = self.store;
        self.state.resume_reads(store);
        if store.is_checkpoint_due() || store.are_old_pages_due(now) {
            return self.try_checkpoint();
        }
        let damaged = store.schedules.lock().repairs.next(store, now);
        if let Some(segment) = damaged {
            return self.repair(&segment, now).map(|()| true);
        }
        if let Some(segment) = store.segment_to_copy(now) {
            return Compactor::new(&self.state).compact_if_sparse(store, segment, now).map(|()| true);
        }
        Ok(measurement::measure_next(store, &self.state, now)?
            || store.schedules.lock().scrub.advance(&store.journal, now))
    }

    /// Replaces the unreadable messages of a damaged segment, and frees the segment if it then has none left.
    fn repair(&self, segment: &DamagedSegment, now: Time) -> Result<(), ReadError> {
        let (store, journal) = (self.store, &self.store.journal);
        let has_room = journal.space() == Space::Enough;
        if has_room {
            journal.end_segment(segment.id);
        }
        let is_readable = Examiner { store, state: &self.state, now }.examine(segment.id);
        let copies = is_readable && has_room && journal.live_records(segment.id) > 0;
        if copies {
            Compactor::new(&self.state).compact(store, segment.id, now)?;
        }
        if segment.is_read_by_recovery {
            self.forget_snapshots();
        }
        if copies || segment.is_read_by_recovery {
            self.try_checkpoint()?;
        }
        Ok(())
    }

    fn try_checkpoint(&self) -> Result<bool, ReadError> {
        match self.checkpoint() {
            Ok(made) => Ok(made),
            Err(CheckpointError::Read(error)) => Err(error),
            // The journal has failed or is closed.
            Err(CheckpointError::Refused(_)) => Ok(false),
        }
    }

    /// Make a checkpoint now. Returns false if one is being made.
    ///
    /// # Errors
    /// The journal takes no records, or a part of the last checkpoint cannot be read.
    pub(crate) fn checkpoint(&self) -> Result<bool, CheckpointError> {
        let store = self.store;
        let from = store.journal.next();
        let Some(checkpoint) = store.journal.checkpoint() else { return Ok(false) };
        store.checkpoints.has_old_pages.store(false, Ordering::Relaxed);
        store.schedules.lock().old_pages_since = None;
        // This checkpoint does not name records of queues that were deleted, so they may go after it.
        let mut old = std::mem::take(&mut *store.checkpoints.left.lock());
        let requests = std::mem::take(&mut *store.checkpoints.requests.lock());
        let end = match self.save_streams(store, checkpoint, from, &mut old) {
            Ok(end) => end,
            Err(error) => {
                self.forget_snapshots();
                store.checkpoints.requests.lock().extend(requests);
                store.release_after_checkpoint(old.pages, old.messages);
                return Err(error);
            }
        };
        // Their segments may go only when the checkpoint is durable.
        old.pages.into_iter().for_each(|page| store.release(page));
        old.messages.into_iter().for_each(|(position, count)| store.release_some(position, count));
        // A caller that has gone needs no answer.
        requests.into_iter().for_each(|request| _ = request.send(end));
        store.schedules.lock().compaction.copied.clear();
        // This includes what others have written meanwhile, which limits the share of time that checkpoints take.
        let size = end.0 - from.0;
        store.checkpoints.due_at.store(end.0 + EVERY.max(size * TIMES), Ordering::Relaxed);
        tracing::debug!(bytes = size, "checkpoint created");
        Ok(true)
    }

    /// Have the next checkpoint take a new snapshot of every queue.
    fn forget_snapshots(&self) {
        for (_, cell) in self.state.queues() {
            self.state
                .with_log(&cell, |_, log| log.journaled_mut().map(|journaled| journaled.changed = true));
        }
    }

    fn save_streams(
        &self,
        store: &Store,
        mut checkpoint: Checkpoint,
        from: Position,
        old: &mut ReleasedPages,
    ) -> Result<Position, CheckpointError> {
        // What changes from here on is read after the snapshot, even if the snapshot has it already.
        let none = store.journal.live_counts();
        let catalogue = self.catalogue_parts(store);
        checkpoint.stream(CATALOGUE, from, &none, catalogue)?;
        checkpoint.stream(
            ADMINISTERED,
            from,
            &none,
            crate::store::records::administration::parts(&self.state.administered()),
        )?;
        let (mut replicas, mut unchanged, mut saved) = (Vec::new(), Vec::new(), Ok(()));
        self.state.visit_replicas(&mut |log, state, queues| {
            replicas.push(log.checkpoint(state));
            for (id, cell) in queues {
                if saved.is_err() {
                    return;
                }
                // Thousands of snapshots would take tens of megabytes, so only those wait that may need a read.
                match self.state.with_log(cell, |queue, log| snapshot(store, queue, log)) {
                    QueueSnapshot::Unchanged(from) => unchanged.push((*id, from)),
                    snapshot => saved = save_queue(&mut checkpoint, *id, snapshot, old),
                }
            }
        });
        saved?;
        for (stream, from, parts) in replicas {
            checkpoint.stream(stream, from, &none, parts)?;
        }
        for (id, from) in unchanged {
            save_queue(&mut checkpoint, id, QueueSnapshot::Unchanged(from), old)?;
        }
        for (id, cell) in self.state.queues().into_iter().filter(|(id, _)| group_of(*id).is_none()) {
            let snapshot = loop {
                match self.state.with_log(&cell, |queue, log| snapshot(store, queue, log)) {
                    // The transaction ends soon: the parts of other queues are being prepared.
                    QueueSnapshot::Transacting => std::thread::yield_now(),
                    snapshot => break snapshot,
                }
            };
            save_queue(&mut checkpoint, id, snapshot, old)?;
        }
        store.checkpoints.last_bytes.store(checkpoint.bytes(), Ordering::Relaxed);
        Ok(checkpoint.finish()?)
    }

    fn catalogue_parts(&self, store: &Store) -> Vec<Vec<u8>> {
        let mut parts = Vec::new();
        let head = self.state.next_numbers();
        for (name, mut items) in self.state.catalogue() {
            items.extend(store.prepared.items_in(&name));
            items.extend(store.node().filter(|_| *name == *DEFAULT_HOST).map(CatalogueItem::Node));
            parts.extend(items.chunks(ITEMS_A_PART).map(|some| encode_named(&(head, &name, some))));
            if items.is_empty() {
                parts.push(encode_named(&(head, &name, &items)));
            }
        }
        parts
    }
}
