//! Stores the Raft vote, entries and snapshot, in memory and in a dedicated journal.
//!
//! Each write is a list of updates, split into records. Recovery ignores a list whose last record is missing.
//! A snapshot is saved as a journal checkpoint, which holds the list of updates that rebuilds the whole
//! state.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fairlead_journal::{
    Backend, Checkpoint, Events, Journal, Keeper, Kind, LiveCounts, Options, Part, Position, Record, Refused,
    Rejected, Replay, Stored, StreamId, Writer,
};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;

use crate::codec::Codec;
use crate::raft::types::{Entry, LogId, SnapshotMeta, Vote, data_length};
use crate::{Error, Scope, codec};

const STREAM: StreamId = StreamId(1);
/// The bit in the kind of a record that begins a list.
const FIRST: u8 = 1;
/// The bit in the kind of a record that ends a list.
const LAST: u8 = 2;
/// The tag of [`Update::Snapshot`].
const SNAPSHOT_TAG: u8 = 6;

/// Options for a small journal.
#[must_use]
pub fn journal_options() -> Options {
    Options {
        segment_size: 2 << 20,
        first_segment_size: 256 << 10,
        record_most: 128 << 10,
        // A checkpoint is queued all at once, and each of its batches occupies a huge page of this size.
        batch_bytes: 2 << 20,
        spares_most: 1,
        keep_free: 0,
        low_below: 0,
        ..Options::default()
    }
}

pub(crate) enum Update {
    Identity(Bytes),
    Vote(Vote),
    Entry(Entry),
    Committed(Option<LogId>),
    /// Remove the entries from this index on.
    Truncate(u64),
    /// Remove the entries up to this one.
    Purge(LogId),
    Snapshot(SnapshotMeta, Bytes),
}

codec!(enum Update {
    0 => Identity(bytes),
    1 => Vote(vote),
    2 => Entry(entry),
    3 => Committed(last),
    4 => Truncate(from),
    5 => Purge(last),
    6 => Snapshot(meta, data),
});

/// Encodes a list of updates in parts of `size` bytes. The whole list would be a second copy of the log and the snapshot,
/// and the allocator would keep that memory. The parts within a snapshot share its memory.
pub(crate) fn encode_in_parts(updates: Vec<Update>, size: usize) -> impl Iterator<Item = Bytes> {
    let mut rest = (updates.len() as u32).encode();
    let mut pieces = updates.into_iter().flat_map(|update| match update {
        Update::Snapshot(meta, data) => [(SNAPSHOT_TAG, (meta, data.len() as u32)).encode(), data],
        other => [other.encode(), Bytes::new()],
    });
    std::iter::from_fn(move || {
        if rest.len() >= size {
            return Some(rest.split_to(size));
        }
        let mut part = Vec::with_capacity(size);
        while part.len() < size {
            if rest.is_empty() {
                let Some(next) = pieces.next() else { break };
                rest = next;
            }
            part.extend_from_slice(&rest.split_to(rest.len().min(size - part.len())));
        }
        (!part.is_empty()).then(|| part.into())
    })
}

#[derive(Default)]
pub(crate) struct Contents {
    identity: Option<Bytes>,
    pub vote: Option<Vote>,
    pub durable_vote: Option<Vote>,
    pub entries: BTreeMap<u64, Entry>,
    pub committed: Option<LogId>,
    pub purged: Option<LogId>,
    pub snapshot: Option<(SnapshotMeta, Bytes)>,
    pub bytes_since_snapshot: usize,
    /// The position of the last write that has changed the entries.
    entries_written: Option<Position>,
    /// The last index of the snapshot that is on disk.
    durable_snapshot: u64,
}

impl Contents {
    pub fn last(&self) -> Option<LogId> {
        self.entries.last_key_value().map(|(_, entry)| entry.log_id).or(self.purged)
    }

    fn update(&mut self, update: Update) {
        match update {
            Update::Identity(bytes) => self.identity = Some(Bytes::copy_from_slice(&bytes)),
            Update::Vote(vote) => self.vote = Some(vote),
            Update::Entry(entry) => {
                self.bytes_since_snapshot += data_length(&entry);
                self.entries.insert(entry.log_id.index, entry);
            }
            Update::Committed(last) => self.committed = last,
            Update::Truncate(from) => drop(self.entries.split_off(&from)),
            Update::Purge(last) => {
                self.entries = self.entries.split_off(&(last.index + 1));
                self.purged = Some(last);
            }
            Update::Snapshot(meta, data) => {
                self.bytes_since_snapshot = 0;
                self.snapshot = Some((meta, data));
            }
        }
    }

    pub fn as_updates(&self) -> Vec<Update> {
        let mut updates = Vec::from_iter(self.identity.clone().map(Update::Identity));
        updates.extend(self.vote.map(Update::Vote));
        updates.extend(self.purged.map(Update::Purge));
        updates.extend(self.entries.values().cloned().map(Update::Entry));
        updates.extend(self.snapshot.clone().map(|(meta, data)| Update::Snapshot(meta, data)));
        updates.push(Update::Committed(self.committed));
        updates
    }

    /// Take the updates out of a list, if there is one.
    fn replay(&mut self, list: &mut Vec<u8>) -> Result<(), Error> {
        if !list.is_empty() {
            Vec::decode(std::mem::take(list).into())?.into_iter().for_each(|update| self.update(update));
        }
        Ok(())
    }
}

#[derive(Default)]
struct Reader {
    contents: Contents,
    checkpoint: Vec<u8>,
    list: Vec<u8>,
}

impl Replay for Reader {
    fn checkpoint(&mut self, _: StreamId, part: Bytes) -> Result<(), Rejected> {
        self.checkpoint.extend_from_slice(&part);
        Ok(())
    }

    fn record(&mut self, record: Stored<'_>, _: &mut LiveCounts) -> Result<(), Rejected> {
        let rejected = |error: Error| Rejected(error.to_string());
        if record.stream != STREAM || record.kind.0 > FIRST | LAST {
            return Err(rejected(codec::unknown("a record", record.kind.0)));
        }
        self.contents.replay(&mut self.checkpoint).map_err(rejected)?;
        if record.kind.0 & FIRST != 0 {
            self.list.clear();
        }
        self.list.extend_from_slice(record.payload);
        if record.kind.0 & LAST != 0 {
            self.contents.replay(&mut self.list).map_err(rejected)?;
        }
        Ok(())
    }
}

fn last_index(meta: &SnapshotMeta) -> u64 {
    meta.last_log_id.map_or(0, |id| id.index)
}

type Callback = Box<dyn FnOnce() + Send>;

/// Callbacks run under the lock around this, which keeps their order. They only wake a task.
#[derive(Default)]
struct Waiting {
    durable: Position,
    callbacks: BTreeMap<Position, Vec<Callback>>,
}

struct Listener(Arc<Mutex<Waiting>>, Arc<Scope>);

impl Events for Listener {
    fn durable(&self, before: Position) {
        let mut waiting = self.0.lock();
        waiting.durable = before;
        waiting
            .callbacks
            .extract_if(..before, |_, _| true)
            .flat_map(|(_, callbacks)| callbacks)
            .for_each(|callback| callback());
    }

    fn fatal(&self, error: &fairlead_journal::Error) {
        self.1.fail(&format!("cannot write the Raft log: {error}"));
    }
}

/// What one node keeps of one group.
pub struct Store {
    journal: Journal,
    pub(crate) scope: Arc<Scope>,
    pub(crate) contents: Mutex<Contents>,
    waiting: Arc<Mutex<Waiting>>,
}

/// An open store.
pub struct Opened {
    /// The store.
    pub store: Arc<Store>,
    /// The writer of its journal. Run it on a thread, or step it.
    pub writer: Writer,
    /// The keeper of its journal. Run it on a thread, or step it.
    pub keeper: Keeper,
    /// How often the store was opened, this time included.
    pub epoch: u32,
}

impl Store {
    /// Read a folder. An empty one gets a new store.
    ///
    /// # Errors
    /// The folder is in use, damaged, or of a newer version.
    pub fn open(backend: Arc<dyn Backend>, options: Options, scope: Arc<Scope>) -> Result<Opened, Error> {
        let (mut reader, waiting) = (Reader::default(), Arc::default());
        let listener = Box::new(Listener(Arc::clone(&waiting), Arc::clone(&scope)));
        let opened = Journal::open(backend, options, listener, &mut reader)?;
        let mut contents = reader.contents;
        contents.replay(&mut reader.checkpoint)?;
        contents.durable_vote = contents.vote;
        contents.durable_snapshot = contents.snapshot.as_ref().map_or(0, |(meta, _)| last_index(meta));
        let store =
            Arc::new(Self { journal: opened.journal, scope, contents: Mutex::new(contents), waiting });
        Ok(Opened { store, writer: opened.writer, keeper: opened.keeper, epoch: opened.recovered.epoch })
    }

    /// Who this node is, in the host's words. It is kept with the vote, so that both are lost together.
    pub fn identity(&self) -> Option<Bytes> {
        self.contents.lock().identity.clone()
    }

    /// Replace the identity, and wait for the disk.
    ///
    /// # Errors
    /// The journal has failed or is closed.
    pub async fn save_identity(&self, identity: Bytes) -> Result<(), Error> {
        self.save(vec![Update::Identity(identity)]).await
    }

    /// The term and the node of the vote that is on the disk.
    pub fn vote(&self) -> Option<(u64, u64)> {
        self.contents.lock().durable_vote.map(|vote| (vote.leader_id.term, vote.leader_id.voted_for))
    }

    /// The last index that is known to be committed.
    pub fn committed(&self) -> u64 {
        self.contents.lock().committed.map_or(0, |id| id.index)
    }

    /// The number of entries.
    pub fn entries(&self) -> u64 {
        self.contents.lock().entries.len() as u64
    }

    /// The term and the index of the last entry.
    pub fn last(&self) -> (u64, u64) {
        self.contents.lock().last().map_or((0, 0), |id| (id.leader_id.term, id.index))
    }

    /// The last index that the entries or the snapshot reach.
    #[must_use]
    pub fn end(&self) -> u64 {
        let contents = self.contents.lock();
        contents.last().map_or(0, |id| id.index).max(contents.durable_snapshot)
    }

    /// Waits until everything that [`Store::end`] has counted so far is on disk.
    ///
    /// # Errors
    /// The journal has failed or is closed.
    pub async fn entries_durable(&self) -> Result<(), Error> {
        let written = self.contents.lock().entries_written;
        match written {
            Some(position) => self.durable(position).await,
            None => Ok(()),
        }
    }

    /// Whether the disk has no space for the log to grow. Writes then wait.
    pub fn is_disk_full(&self) -> bool {
        self.journal.space() == fairlead_journal::Space::Full
    }

    /// Checks the whole journal, and blocks while it reads. If a start would meet damage, this saves the contents again
    /// from memory. The future then yields the description of the damage, when the repair is on disk.
    pub fn scrub(self: Arc<Self>) -> Option<impl Future<Output = Result<String, Error>> + Send> {
        let mut left = Position(0)..self.journal.durable();
        while let Some((next, _)) = self.journal.scrub(left.clone(), u64::MAX) {
            left.start = next;
        }
        let mut damaged = self.journal.damaged_segments();
        damaged.retain(|segment| segment.is_read_by_recovery);
        damaged.iter().for_each(|segment| self.journal.end_segment(segment.id));
        let first = damaged.into_iter().next()?;
        // A snapshot that is being saved may have begun too early, so the next pass looks again.
        let checkpoint = self.journal.checkpoint()?;
        let position = self.save_contents(checkpoint, self.contents.lock());
        Some(async move { self.durable(position?).await.map(|()| first.cause) })
    }

    /// Take no more writes. The writer and the keeper end.
    pub fn close(&self) {
        self.journal.close();
    }

    pub(crate) fn write(&self, updates: Vec<Update>) -> Result<Position, Error> {
        let list = updates.encode();
        let pieces = list.chunks(self.journal.options().record_most);
        let (last, mut position) = (pieces.len() - 1, Position::default());
        let mut contents = self.contents.lock();
        for (number, piece) in pieces.enumerate() {
            let kind = Kind(if number == 0 { FIRST } else { 0 } | if number == last { LAST } else { 0 });
            let record = Record { stream: STREAM, kind, live: false };
            position = self.journal.append(record, &[Part::Slice(piece)])?;
        }
        if updates.iter().any(|update| matches!(update, Update::Entry(_) | Update::Purge(_))) {
            contents.entries_written = Some(position);
        }
        updates.into_iter().for_each(|update| contents.update(update));
        Ok(position)
    }

    pub(crate) async fn save(&self, updates: Vec<Update>) -> Result<(), Error> {
        self.durable(self.write(updates)?).await
    }

    pub(crate) fn when_durable(&self, position: Position, callback: Callback) {
        self.journal.hurry(position);
        let mut waiting = self.waiting.lock();
        if position < waiting.durable {
            callback();
        } else {
            waiting.callbacks.entry(position).or_default().push(callback);
        }
    }

    async fn durable(&self, position: Position) -> Result<(), Error> {
        let (sender, receiver) = oneshot::channel();
        self.when_durable(position, Box::new(move || sender.send(()).unwrap_or_default()));
        receiver.await.map_err(|_| Refused::Failed.into())
    }

    /// Writes the contents as a checkpoint, and returns the position that must become durable.
    fn save_contents(
        &self,
        mut checkpoint: Checkpoint,
        contents: MutexGuard<'_, Contents>,
    ) -> Result<Position, Error> {
        let (updates, from) = (contents.as_updates(), self.journal.next());
        drop(contents);
        let size = self.journal.options().record_most;
        checkpoint.stream(STREAM, from, &self.journal.live_counts(), encode_in_parts(updates, size))?;
        Ok(checkpoint.finish()?)
    }

    /// Keep a snapshot, unless there is a newer one. The journal then drops all that was written before.
    pub(crate) async fn save_snapshot(&self, meta: SnapshotMeta, data: Bytes) -> Result<(), Error> {
        let index = last_index(&meta);
        let checkpoint = loop {
            match self.journal.checkpoint() {
                Some(checkpoint) => break checkpoint,
                None => self.scope.runtime.sleep(Duration::from_millis(10)).await,
            }
        };
        let end = {
            let mut contents = self.contents.lock();
            if contents.snapshot.as_ref().is_some_and(|(kept, _)| kept.last_log_id >= meta.last_log_id) {
                return Ok(());
            }
            contents.update(Update::Snapshot(meta, data));
            self.save_contents(checkpoint, contents)?
        };
        self.durable(end).await?;
        let mut contents = self.contents.lock();
        contents.durable_snapshot = contents.durable_snapshot.max(index);
        Ok(())
    }
}
