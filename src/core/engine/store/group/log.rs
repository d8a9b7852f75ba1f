//! A replica's Raft log. The entries are in memory, and in the journal for a restart.
//!
//! The log owns the records of an entry's messages until the entry is applied. Applied entries stay in memory
//! only, for replicas that lack them.

use super::entry::{HEADER_BYTES, Sections};
use super::state::GroupState;
use super::{kind, stream_of};
use crate::model::{DecodeError, decode, encode_named};
use crate::store::group_commit::MAX_REPLICA_BYTES;
use crate::store::records::message::{BodyAt, PlainMessages, StoredMessage, WHOLE_BODY};
use crate::store::{Store, message_records};
use bytes::Bytes;
use fairlead_cluster_api::replication::{
    Applied, Entry, EntryId, GroupId, Membership, OnDisk, Payload, ReplicaId, StoredLog, Vote,
};
use fairlead_journal::{Kind, Part, Position, Record, StreamId};
use serde::{Deserialize, Serialize};
use std::collections::{HashMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

/// The longest record of an entry or of a checkpoint.
const PIECE_BYTES: usize = 1 << 20;
/// The journal shares a message of this size with its entry, instead of copying it.
const SHARED_FROM: usize = 64 << 10;
/// The memory that an entry takes besides its data.
const ENTRY_OVERHEAD: usize = 256;

/// Where the journal has the messages of an entry.
#[derive(Debug, Default)]
pub(crate) struct StoredMessages {
    pub(super) positions: Vec<u64>,
    /// The records of bodies that are stored apart from their message, by the message's position.
    pub(super) parts: HashMap<u64, Box<[u64]>>,
}

impl StoredMessages {
    pub(crate) fn parts(&self) -> &HashMap<u64, Box<[u64]>> {
        &self.parts
    }

    /// All records of these messages.
    pub(super) fn records<'a>(&'a self, positions: &'a [u64]) -> impl Iterator<Item = u64> + 'a {
        positions
            .iter()
            .filter(|position| **position != 0)
            .flat_map(|position| message_records(*position, &self.parts))
    }
}

#[derive(Debug)]
pub(crate) struct LogEntry {
    pub(crate) entry: Entry,
    pub(super) stored: StoredMessages,
    /// No record of the entry comes before this position.
    pub(super) from: Position,
}

/// The beginning of an `ENTRY` record. The entry's header and items follow.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::store) enum EntryRecord {
    Blank(EntryId),
    Membership(EntryId, Membership),
    /// The entry's messages and pieces are the last ones before this record.
    Data {
        id: EntryId,
        messages: usize,
        pieces: usize,
    },
}

/// A `CHANGE` record.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::store) enum LogChange {
    /// This node begins to store an empty replica.
    Created(ReplicaId),
    /// The replica is removed with all its queues.
    Removed,
    Vote(Vote),
    /// The entries from this index on are removed.
    Truncated(u64),
    /// The entries up to this index are applied at this point of the journal.
    Applied(u64),
}

/// A replica in a checkpoint. Its entries that are not applied yet are replayed.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SavedReplica<S> {
    pub(super) replica: ReplicaId,
    pub(super) vote: Option<Vote>,
    pub(super) state: S,
    /// Whether the queues may differ from those of the other replicas.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_damaged: bool,
}

impl SavedReplica<GroupState> {
    /// Decodes the joined parts of a checkpoint. Returns `None` while parts are missing.
    pub(super) fn decode_whole(parts: &[u8]) -> Option<Result<Self, DecodeError>> {
        let (length, saved) = parts.split_first_chunk()?;
        (u64::from_le_bytes(*length) == saved.len() as u64).then(|| decode(saved))
    }
}

#[derive(Debug)]
pub(crate) struct GroupLog {
    store: Arc<Store>,
    stream: StreamId,
    replica: ReplicaId,
    vote: Option<Vote>,
    purged: Option<EntryId>,
    applied: VecDeque<Entry>,
    applied_bytes: usize,
    unapplied: VecDeque<LogEntry>,
    /// The end of the journal at the last checkpoint.
    last_checkpoint: Position,
    /// Saved with each checkpoint, because the cluster metadata may not know it yet.
    pub(crate) is_damaged: bool,
}

fn memory_of(entry: &Entry) -> usize {
    ENTRY_OVERHEAD + if let Payload::Data(data) = &entry.payload { data.len() } else { 0 }
}

impl GroupLog {
    pub(crate) fn create(store: &Arc<Store>, group: GroupId, replica: ReplicaId) -> GroupLog {
        let log = GroupLog::recovered(store, group, (replica, None), None, VecDeque::new());
        log.record(&LogChange::Created(replica));
        log
    }

    pub(super) fn recovered(
        store: &Arc<Store>,
        group: GroupId,
        (replica, vote): (ReplicaId, Option<Vote>),
        purged: Option<EntryId>,
        unapplied: VecDeque<LogEntry>,
    ) -> GroupLog {
        let (store, stream) = (Arc::clone(store), stream_of(group));
        GroupLog {
            store,
            stream,
            replica,
            vote,
            purged,
            applied: VecDeque::new(),
            applied_bytes: 0,
            unapplied,
            last_checkpoint: Position(0),
            is_damaged: false,
        }
    }

    pub(crate) fn replica(&self) -> ReplicaId {
        self.replica
    }

    pub(crate) fn stored(&self, applied: &Applied) -> StoredLog {
        StoredLog { vote: self.vote, purged: self.purged, last: self.last(), applied: applied.clone() }
    }

    pub(crate) fn last(&self) -> Option<EntryId> {
        self.unapplied
            .back()
            .map(|logged| &logged.entry)
            .or(self.applied.back())
            .map(|entry| entry.id)
            .or(self.purged)
    }

    pub(crate) fn save_vote(&mut self, vote: Vote, on_disk: OnDisk) {
        self.vote = Some(vote);
        self.store.call_when_durable(self.record(&LogChange::Vote(vote)), on_disk);
    }

    /// Returns the position that the journal has to sync.
    ///
    /// # Errors
    /// An entry is malformed, or does not follow the last one.
    pub(crate) fn append(&mut self, entries: Vec<Entry>, on_disk: OnDisk) -> Result<Position, String> {
        let mut end = self.store.last_appended();
        for entry in entries {
            let (index, expected) = (entry.id.index, self.last().map_or(0, |last| last.index + 1));
            if index != expected {
                return Err(format!("expected entry {expected} of a group's log, found entry {index}"));
            }
            let (logged, position) =
                self.write(entry).ok_or_else(|| format!("entry {index} of a group's log is malformed"))?;
            self.unapplied.push_back(logged);
            end = position;
        }
        self.store.durability_waits.call_when_durable(end, on_disk);
        self.store.share_sync(std::ptr::from_ref(self).addr(), end, MAX_REPLICA_BYTES);
        Ok(end)
    }

    pub(crate) fn truncate(&mut self, from: u64) {
        self.record(&LogChange::Truncated(from));
        while let Some(logged) = self.unapplied.pop_back_if(|logged| logged.entry.id.index >= from) {
            self.release(&logged.stored);
        }
    }

    /// Forgets the applied entries up to this index.
    pub(crate) fn purge(&mut self, through: u64) {
        while let Some(entry) = self.applied.pop_front_if(|entry| entry.id.index <= through) {
            self.applied_bytes -= memory_of(&entry);
            self.purged = Some(entry.id);
        }
    }

    /// The memory of the entries, in bytes.
    pub(crate) fn memory(&self) -> u64 {
        (self.applied_bytes + self.unapplied.iter().map(|logged| memory_of(&logged.entry)).sum::<usize>())
            as u64
    }

    /// The live records of the entries that are not applied yet.
    pub(in crate::store) fn records(&self) -> impl Iterator<Item = u64> {
        self.unapplied.iter().flat_map(|logged| logged.stored.records(&logged.stored.positions))
    }

    /// The index of the last entry that the log no longer has.
    pub(crate) fn purged_index(&self) -> Option<u64> {
        self.purged.map(|purged| purged.index)
    }

    /// The last index to purge, so that only entries from `needed` on remain, and at most `most_bytes` of
    /// them.
    pub(crate) fn purge_point(&self, needed: u64, most_bytes: usize) -> Option<u64> {
        let mut left = self.applied_bytes;
        let unneeded = self.applied.iter().take_while(|entry| {
            let is_unneeded = entry.id.index < needed || left > most_bytes;
            left -= memory_of(entry);
            is_unneeded
        });
        unneeded.last().map(|entry| entry.id.index)
    }

    /// The bytes of the entries from this index on, as far as the log has them.
    pub(crate) fn bytes_from(&self, index: u64) -> u64 {
        self.iter_from(index).map(|entry| memory_of(entry) as u64).sum()
    }

    fn iter_from(&self, index: u64) -> impl Iterator<Item = &Entry> {
        let applied = self.applied.partition_point(|entry| entry.id.index < index);
        let unapplied = self.unapplied.partition_point(|logged| logged.entry.id.index < index);
        self.applied.range(applied..).chain(self.unapplied.range(unapplied..).map(|logged| &logged.entry))
    }

    pub(crate) fn entries(&self, range: Range<u64>, max_bytes: usize) -> Vec<Entry> {
        let mut bytes = 0;
        let fits = |entry: &&Entry| {
            let has_room = bytes < max_bytes;
            bytes += memory_of(entry);
            has_room && entry.id.index < range.end
        };
        self.iter_from(range.start).take_while(fits).cloned().collect()
    }

    /// Takes the entries up to this index, which the caller must apply now.
    pub(crate) fn take_committed(&mut self, through: u64) -> Vec<LogEntry> {
        let count = self.unapplied.partition_point(|logged| logged.entry.id.index <= through);
        let committed: Vec<LogEntry> = self.unapplied.drain(..count).collect();
        if let Some(last) = committed.last() {
            self.record(&LogChange::Applied(last.entry.id.index));
        }
        self.applied_bytes += committed.iter().map(|logged| memory_of(&logged.entry)).sum::<usize>();
        self.applied.extend(committed.iter().map(|logged| logged.entry.clone()));
        committed
    }

    /// Empties the log, because a snapshot replaces it. Later entries stay if they continue the snapshot.
    /// This is not recorded: the next checkpoint makes it durable.
    pub(crate) fn replace_by_snapshot(&mut self, last: Option<EntryId>) {
        let is_continued = self.unapplied.iter().any(|logged| Some(logged.entry.id) == last);
        while let Some(logged) = self.unapplied.pop_front_if(|it| !is_continued || Some(it.entry.id) <= last)
        {
            self.release(&logged.stored);
        }
        (self.applied, self.applied_bytes, self.purged) = (VecDeque::new(), 0, last);
    }

    /// Records the removal of the replica. The caller deletes its queues afterwards.
    pub(crate) fn remove(mut self) {
        self.record(&LogChange::Removed);
        self.replace_by_snapshot(None);
    }

    /// The replica's stream in a checkpoint: where its replay begins, and its parts.
    pub(in crate::store) fn checkpoint(&mut self, state: &GroupState) -> (StreamId, Position, Vec<Vec<u8>>) {
        // Entries that wait for a majority would otherwise keep the whole journal since their arrival.
        if self.unapplied.front().is_some_and(|logged| logged.from < self.last_checkpoint) {
            for logged in std::mem::take(&mut self.unapplied) {
                let claim = self.store.claim_with_reserve(memory_of(&logged.entry) as u64);
                let copy = claim.and_then(|_claim| self.write(logged.entry.clone()));
                self.unapplied.push_back(match copy {
                    Some((copy, _)) => {
                        self.release(&logged.stored);
                        copy
                    }
                    None => logged,
                });
            }
        }
        self.last_checkpoint = self.store.journal.next();
        let from = self.unapplied.iter().map(|logged| logged.from).min().unwrap_or(self.last_checkpoint);
        let saved = encode_named(&SavedReplica {
            replica: self.replica,
            vote: self.vote,
            state,
            is_damaged: self.is_damaged,
        });
        let whole = [&(saved.len() as u64).to_le_bytes()[..], &saved].concat();
        (self.stream, from, whole.chunks(PIECE_BYTES).map(<[u8]>::to_vec).collect())
    }

    fn release(&self, stored: &StoredMessages) {
        stored.records(&stored.positions).for_each(|record| self.store.release(record));
    }

    fn record(&self, change: &LogChange) -> Position {
        self.put(kind::CHANGE, &[Part::Slice(&encode_named(change))])
    }

    /// Returns a position that never becomes durable if the journal takes no more records.
    fn put(&self, kind: Kind, parts: &[Part<'_>]) -> Position {
        let record = Record { stream: self.stream, kind, live: false };
        self.store.journal.append(record, parts).unwrap_or(Position(u64::MAX))
    }

    /// Writes an entry. Returns it with the position of its last record, or `None` if it is malformed.
    fn write(&self, entry: Entry) -> Option<(LogEntry, Position)> {
        let (id, from, mut stored) = (entry.id, self.store.journal.next(), StoredMessages::default());
        let mut rest = Vec::new();
        let record = match &entry.payload {
            Payload::Blank => EntryRecord::Blank(id),
            Payload::Membership(membership) => EntryRecord::Membership(id, membership.clone()),
            Payload::Data(data) => {
                let sections = Sections::of(data)?;
                let mut plain = PlainMessages::default();
                for message in sections.messages() {
                    let message = message?;
                    if message.len() < SHARED_FROM && plain.decode(message).is_some() {
                        stored.positions.push(self.store.append_live(
                            self.stream,
                            kind::MESSAGE,
                            &[Part::Slice(message)],
                        ));
                    } else {
                        self.write_message(&data.slice_ref(message), &mut stored)?;
                    }
                }
                rest = [&data[..HEADER_BYTES], sections.tail].concat();
                let pieces = rest.len() / PIECE_BYTES;
                rest.as_chunks::<PIECE_BYTES>()
                    .0
                    .iter()
                    .for_each(|piece| _ = self.put(kind::PIECE, &[Part::Slice(piece)]));
                rest.drain(..pieces * PIECE_BYTES);
                EntryRecord::Data { id, messages: stored.positions.len(), pieces }
            }
        };
        let position = self.put(kind::ENTRY, &[Part::Slice(&encode_named(&record)), Part::Slice(&rest)]);
        Some((LogEntry { entry, stored, from }, position))
    }

    fn write_message(&self, bytes: &Bytes, stored: &mut StoredMessages) -> Option<()> {
        let message = StoredMessage::decode(bytes)?;
        let (position, parts) = match (message.shared, &message.parts[..]) {
            (None, []) => {
                self.store.append_whole_message((self.stream, kind::MESSAGE), &message, Part::Shared(bytes))
            }
            (Some(length), [index]) => {
                let first = *stored.positions.get(usize::try_from(*index).ok()?)?;
                let at = stored.parts.get(&first).cloned().unwrap_or_else(|| [first].into());
                // This fails only if the journal has refused the first message.
                if self.store.refer_to(&at) {
                    let record = message.moved(message.sequence, 0, BodyAt::Shared { at: &at, length });
                    (self.store.append_live(self.stream, kind::MESSAGE, &[Part::Slice(&record)]), at)
                } else {
                    (0, Box::default())
                }
            }
            _ => return None,
        };
        stored.positions.push(position);
        if !parts.is_empty() {
            stored.parts.insert(position, parts);
        }
        Some(())
    }
}

impl Store {
    /// Appends a message whose encoding, `bytes`, includes its body. Returns its position, and those of its
    /// body if that needs records of its own.
    pub(in crate::store) fn append_whole_message(
        &self,
        (stream, kind): (StreamId, Kind),
        message: &StoredMessage<'_>,
        bytes: Part<'_>,
    ) -> (u64, Box<[u64]>) {
        if message.body().len() <= WHOLE_BODY {
            return (self.append_live(stream, kind, &[bytes]), Box::default());
        }
        let append = |part: &[u8]| match bytes {
            Part::Shared(bytes) => {
                self.append_live(stream, kind::BODY, &[Part::Shared(&bytes.slice_ref(part))])
            }
            Part::Slice(_) => self.append_live(stream, kind::BODY, &[Part::Slice(part)]),
        };
        let parts: Box<[u64]> = message.body().chunks(WHOLE_BODY).map(append).collect();
        let record = message.moved(message.sequence, 0, BodyAt::Parts(&parts));
        (self.append_live(stream, kind, &[Part::Slice(&record)]), parts)
    }
}
