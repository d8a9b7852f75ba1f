//! Checkpoints: snapshots of all streams, so that recovery need not replay everything.
//!
//! Each stream's snapshot is written as records. Then a root record says where the snapshots are, and from
//! where the records of each stream must be replayed. When the root is durable, older segments are kept only
//! for their live records.
//!
//! A stream without new records since its last checkpoint is not written again. Its parts stay where they
//! are, and are pinned. They are copied only if their segment is mostly dead.

pub(crate) mod root;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use crate::checkpoint::root::{NewRoot, Root, SegmentEntry, StreamCheckpoint};
use crate::error::{ReadError, Refused};
use crate::format::Class;
use crate::ids::{Kind, Position, StreamId};
use crate::journal::{Journal, Record};
use crate::segments::{LiveCounts, Segment, State};
use crate::writer::batch::Part;

/// Why a checkpoint was not made. The previous one stays.
#[derive(Debug, thiserror::Error)]
pub enum CheckpointError {
    /// A part could not be appended.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// A part that had to be copied could not be read.
    #[error(transparent)]
    Read(#[from] ReadError),
}

/// A checkpoint that is being made. If it is dropped before [`Checkpoint::finish`], it has no effect.
pub struct Checkpoint {
    journal: Journal,
    begin: Position,
    before: Arc<NewRoot>,
    streams: BTreeMap<StreamId, StreamCheckpoint>,
    /// The segments that existed when the checkpoint began. A snapshot may count records of a segment that is
    /// recycled meanwhile.
    segments: Vec<SegmentEntry>,
    /// Parts that were appended for this checkpoint. Nothing needs them if it is not finished.
    appended: Vec<u64>,
    /// The bytes of those parts.
    bytes: u64,
    finished: bool,
}

impl Journal {
    /// Begin a checkpoint. `None` if another one is being made, or its root is not durable yet.
    ///
    /// Find out which streams there are after this call, not before. Every stream that has a record before
    /// [`Checkpoint::begin`] and still matters must be given, by [`Checkpoint::stream`] or
    /// [`Checkpoint::unchanged`]. A stream that is not given is replayed only from `begin`.
    #[must_use]
    pub fn checkpoint(&self) -> Option<Checkpoint> {
        if self.shared.checkpointing.swap(true, Ordering::AcqRel) {
            return None;
        }
        // List the segments before taking the begin: later records may refer to any segment that exists then.
        let segments = self.segments();
        Some(Checkpoint {
            journal: self.clone(),
            begin: self.next(),
            before: Arc::clone(&self.shared.root.lock()),
            streams: BTreeMap::new(),
            segments,
            appended: Vec::new(),
            bytes: 0,
            finished: false,
        })
    }

    fn segments(&self) -> Vec<SegmentEntry> {
        let table = self.shared.table.read();
        let entry = |segment: &Segment| SegmentEntry {
            sequence: segment.id.0,
            first: segment.first,
            size: segment.size,
            end: if segment.state == State::Sealed { segment.end } else { 0 },
            measured: segment.counts.measured.load(Ordering::Relaxed),
            measured_bytes: segment.counts.measured_bytes.load(Ordering::Relaxed),
        };
        table.iter().map(entry).collect()
    }
}

impl Checkpoint {
    /// Streams that are not given are replayed from here.
    #[must_use]
    pub fn begin(&self) -> Position {
        self.begin
    }

    /// The bytes of the parts that were appended so far.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Add a stream's snapshot, in any number of parts. A part must not be longer than a record may be. A long one is
    /// not copied while it waits for the disk.
    ///
    /// `replay_from` is [`Journal::next`] at the moment of the snapshot. Ask for it while you hold the lock
    /// that orders the stream's records. `live` is the number of the stream's live records before it, by
    /// segment.
    ///
    /// # Errors
    /// The journal refuses a part. Drop the checkpoint then.
    pub fn stream(
        &mut self,
        stream: StreamId,
        replay_from: Position,
        live: &LiveCounts,
        parts: impl IntoIterator<Item = impl Into<Bytes>>,
    ) -> Result<(), Refused> {
        let mut positions = Vec::new();
        for part in parts {
            positions.push(self.append(stream, Part::Shared(&part.into()))?);
        }
        let live = live.iter().collect();
        let replay_from = replay_from.0;
        self.streams.insert(stream, StreamCheckpoint { replay_from, parts: positions, live });
        Ok(())
    }

    /// Add a stream that had no record and no release since its snapshot in the last checkpoint.
    /// `replay_from` is [`Journal::next`] at a moment when that was so. False if there is no such snapshot:
    /// then give a new one.
    ///
    /// This reads and copies parts if they keep a segment that is mostly dead, so call it where you may
    /// block.
    ///
    /// # Errors
    /// A part cannot be read or appended.
    pub fn unchanged(&mut self, stream: StreamId, replay_from: Position) -> Result<bool, CheckpointError> {
        let Some(mut checkpoint) = self.before.root.streams.get(&stream).cloned() else { return Ok(false) };
        checkpoint.replay_from = replay_from.0;
        for position in &mut checkpoint.parts {
            if self.keeps_a_sparse_segment(*position) {
                let part = self.journal.read(Position(*position))?;
                *position = self.append(stream, Part::Shared(&part))?;
            }
        }
        self.streams.insert(stream, checkpoint);
        Ok(true)
    }

    /// Append the root. The checkpoint is in effect once [`Journal::durable`] is higher than the returned
    /// position.
    ///
    /// # Errors
    /// The journal refuses the root.
    pub fn finish(mut self) -> Result<Position, Refused> {
        let mut root = Root {
            position: 0,
            parts: Vec::new(),
            begin: self.begin.0,
            streams: std::mem::take(&mut self.streams),
            segments: self.all_segments(),
        };
        let bytes = root.encode();
        for part in bytes.chunks(self.journal.shared.options.record_most) {
            let position = self.append(StreamId(0), Part::Slice(part))?;
            root.parts.push(position);
        }
        let record = Root::encode_record(&root.parts);
        // Done here and not in the writer, because it takes time with many streams.
        let kept: BTreeSet<u64> = root.pins().collect();
        let superseded = self.before.root.pins().filter(|position| !kept.contains(position)).collect();
        let new = NewRoot { root, superseded };
        let parts = [Part::Slice(&record)];
        let position = self.journal.shared.append(Class::Root, PART, &parts, Some(new))?;
        self.finished = true;
        Ok(position)
    }

    fn append(&mut self, stream: StreamId, part: Part<'_>) -> Result<u64, Refused> {
        let record = Record { stream, ..PART };
        self.bytes += part.bytes().len() as u64;
        let position = self.journal.shared.append(Class::Part, record, &[part], None)?;
        self.appended.push(position.0);
        Ok(position.0)
    }

    fn keeps_a_sparse_segment(&self, position: u64) -> bool {
        let replay_start = self.journal.shared.replay_start.load(Ordering::Acquire);
        let table = self.journal.shared.table.read();
        let segment = table.find(position);
        segment
            .is_some_and(|segment| segment.is_before(replay_start) && segment.is_sparse(self.journal.space()))
    }

    /// The existing segments, and those that were recycled since the checkpoint began, in order.
    fn all_segments(&mut self) -> Vec<SegmentEntry> {
        let before = std::mem::take(&mut self.segments).into_iter();
        let mut all: BTreeMap<u64, SegmentEntry> = before.map(|segment| (segment.first, segment)).collect();
        all.extend(self.journal.segments().into_iter().map(|segment| (segment.first, segment)));
        all.into_values().collect()
    }
}

/// The properties of parts and roots.
const PART: Record = Record { stream: StreamId(0), kind: Kind(0), live: false };

impl Drop for Checkpoint {
    fn drop(&mut self) {
        if self.finished {
            return;
        }
        let table = self.journal.shared.table.read();
        self.appended.iter().for_each(|position| table.unpin(*position));
        drop(table);
        self.journal.shared.checkpointing.store(false, Ordering::Release);
    }
}
