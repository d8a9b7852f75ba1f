//! The buffer where appended records wait for the writer.
//!
//! A short lock gives each record its position, and puts it into the open batch. No other lock is taken
//! meanwhile, except that of the segment table. Positions are given segment by segment. A new segment is
//! planned here, and the writer begins it.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;

use crate::checkpoint::root::NewRoot;
use crate::error::Refused;
use crate::format::{BATCH_HEADER, RecordHeader, SEGMENT_HEADER, space};
use crate::ids::{Position, SegmentId};
use crate::segments::{Segment, SegmentTable, State, UsageCounts};
use crate::writer::aligned::Memory;
use crate::writer::batch::{Batch, Part};

/// The number of empty buffers that are kept.
const MAX_BUFFERS: usize = 2;

/// Where the next record goes.
pub struct Cursor {
    /// The first position of the segment that records go to.
    pub first: u64,
    /// The size of that segment's file in bytes.
    pub size: u64,
    /// The number of that segment.
    pub sequence: u64,
    /// The next free position in it.
    pub next: u64,
    /// What keeps that segment.
    pub counts: Arc<UsageCounts>,
}

/// What the writer does while it writes nothing, or whether it writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriterState {
    /// The writer runs, and will look for work before it sleeps.
    Running,
    /// The writer sleeps, and must be woken for any record.
    Idle,
    /// The writer lets records gather for a short time, because nobody waits for them.
    Gathering,
}

/// The batches that wait for the disk, and the place of the next record.
pub struct AppendBuffer {
    cursor: Cursor,
    epoch: u32,
    segment_size: u64,
    batch_bytes: usize,
    share_from: usize,
    open: Option<Batch>,
    closed: VecDeque<Batch>,
    in_flight: Option<Arc<Batch>>,
    buffers: Vec<Memory>,
    /// Bytes that are appended and not durable.
    pending: u64,
    /// Whether no more records are taken.
    pub closing: bool,
    /// Somebody waits until the record at this position is durable, and all before it.
    awaited: Option<u64>,
    pub writer: WriterState,
}

impl AppendBuffer {
    /// A buffer that continues at the cursor.
    pub fn new(cursor: Cursor, epoch: u32, options: &crate::Options) -> Self {
        Self {
            cursor,
            epoch,
            segment_size: options.segment_size,
            batch_bytes: options.batch_bytes,
            share_from: options.share_from,
            open: None,
            closed: VecDeque::new(),
            in_flight: None,
            buffers: Vec::new(),
            pending: 0,
            closing: false,
            awaited: None,
            writer: WriterState::Running,
        }
    }

    /// The next free position. Every later record gets this position or a higher one.
    pub fn next(&self) -> u64 {
        self.cursor.next
    }

    /// Bytes that are appended and not durable.
    pub fn pending(&self) -> u64 {
        self.pending
    }

    /// The epoch of new records.
    pub fn epoch(&self) -> u32 {
        self.epoch
    }

    /// Add a record. Its header gets its position and epoch here.
    pub fn push(
        &mut self,
        mut header: RecordHeader,
        payload_checksum: u32,
        parts: &[Part<'_>],
        table: &parking_lot::RwLock<SegmentTable>,
    ) -> Position {
        let needed = space(header.length as usize);
        self.make_room(needed, table);
        header.epoch = self.epoch;
        let share_from = self.share_from;
        let batch = self.open_batch();
        header.position = batch.end();
        batch.push(&header.encode(payload_checksum), parts, share_from);
        if header.live {
            self.cursor.counts.add_live(needed);
        }
        self.cursor.next += needed;
        self.pending += needed;
        Position(header.position)
    }

    /// Note that the open batch ends a checkpoint.
    pub fn set_root(&mut self, root: Arc<NewRoot>) {
        self.open_batch().root = Some(root);
    }

    /// Make sure that there is an open batch, even without records. It then only says what is durable.
    pub fn open_mark(&mut self, table: &parking_lot::RwLock<SegmentTable>) {
        self.make_room(0, table);
        self.open_batch();
    }

    /// Leaves the rest of this segment unused, if records still go to it.
    pub fn end_segment(&mut self, segment: SegmentId) {
        if self.cursor.sequence == segment.0 {
            self.closed.extend(self.open.take());
            self.cursor.next = self.cursor.first + self.cursor.size;
        }
    }

    fn open_batch(&mut self) -> &mut Batch {
        let cursor = &mut self.cursor;
        let pending = &mut self.pending;
        let buffers = &mut self.buffers;
        self.open.get_or_insert_with(|| {
            let batch = Batch::new(cursor.first, cursor.next, buffers.pop().unwrap_or_default());
            cursor.next += BATCH_HEADER as u64;
            *pending += BATCH_HEADER as u64;
            batch
        })
    }

    /// Close the open batch if it is full, and plan a new segment if the current one is full.
    fn make_room(&mut self, needed: u64, table: &parking_lot::RwLock<SegmentTable>) {
        if self.open.as_ref().is_some_and(|open| !open.has_room(needed, self.batch_bytes as u64)) {
            self.closed.extend(self.open.take());
        }
        let header = if self.open.is_some() { 0 } else { BATCH_HEADER as u64 };
        if self.cursor.next + header + needed <= self.cursor.first + self.cursor.size {
            return;
        }
        self.closed.extend(self.open.take());
        let first = self.cursor.first + self.cursor.size;
        let counts = Arc::new(UsageCounts::default());
        self.cursor = Cursor {
            first,
            size: self.segment_size,
            sequence: self.cursor.sequence + 1,
            next: first + SEGMENT_HEADER,
            counts: Arc::clone(&counts),
        };
        table.write().insert(Segment {
            id: SegmentId(self.cursor.sequence),
            first,
            size: self.segment_size,
            end: first,
            state: State::Planned,
            file: None,
            counts,
        });
    }

    /// The next batch to write, if there is one.
    pub fn take(&mut self) -> Option<Batch> {
        self.closed.pop_front().or_else(|| self.open.take())
    }

    /// Whether nothing waits to be written.
    pub fn is_idle(&self) -> bool {
        self.closed.is_empty() && self.open.is_none()
    }

    /// Note that somebody waits for the record at this position.
    pub fn set_awaited(&mut self, position: u64) {
        self.awaited = self.awaited.max(Some(position));
    }

    /// Whether the next batch is to be written at once: it is full, or somebody waits for it.
    pub fn is_urgent(&self) -> bool {
        let first = self.open.as_ref().map(|open| open.start);
        self.closing || !self.closed.is_empty() || first.is_some_and(|first| self.awaited >= Some(first))
    }

    /// Whether the writer must be woken. It then runs.
    pub fn must_wake_writer(&mut self) -> bool {
        let wake = match self.writer {
            WriterState::Running => false,
            WriterState::Idle => true,
            WriterState::Gathering => self.is_urgent(),
        };
        if wake {
            self.writer = WriterState::Running;
        }
        wake
    }

    /// Let readers find the records of a batch while it is being written.
    pub fn set_in_flight(&mut self, batch: Arc<Batch>) {
        self.in_flight = Some(batch);
    }

    /// Note that the batch in flight is on disk.
    pub fn done(&mut self, batch: Arc<Batch>) {
        self.in_flight = None;
        self.pending -= batch.length();
        if self.buffers.len() < MAX_BUFFERS
            && let Ok(batch) = Arc::try_unwrap(batch)
        {
            self.buffers.push(batch.into_memory());
        }
    }

    /// Free the memory of unused buffers.
    pub fn shrink(&mut self) {
        self.buffers.clear();
    }

    /// The payload of a record that waits to be written.
    pub fn read(&self, position: u64) -> Option<Bytes> {
        let mut batches = self.closed.iter().chain(&self.open);
        batches.find(|batch| (batch.start..batch.end()).contains(&position))?.read(position)
    }

    /// The batch that is being written. A reader can use it without holding the lock.
    pub fn in_flight(&self) -> Option<Arc<Batch>> {
        self.in_flight.clone()
    }

    /// Whether records can still be appended.
    pub fn check_open(&self) -> Result<(), Refused> {
        if self.closing { Err(Refused::Closed) } else { Ok(()) }
    }
}
