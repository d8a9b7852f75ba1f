//! Opens a journal.
//!
//! This finds the end of the log, gives every stream its checkpoint and then its records, and recounts the
//! references to each segment. Then it begins a new epoch at the end, so that nothing after the end can ever
//! be mistaken for a record.
//!
//! - `chain.rs`: the segments of a directory, and how they follow each other.
//! - `scan.rs`: reads the records of a segment.
//! - `replaying.rs`: gives the checkpoint and the records to their owners.
//! - `salvage.rs`: finds what is left of a damaged directory.
//! - `stopped.rs`: inspects a journal without opening it.
//! - `progress.rs`: reports the progress of recovery.

pub(crate) mod chain;
pub(crate) mod progress;
mod replaying;
mod salvage;
pub(crate) mod scan;
pub(crate) mod stopped;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Condvar, Mutex, RwLock};

use crate::backend::Backend;
use crate::checkpoint::root::NewRoot;
use crate::error::{Error, Rejected};
use crate::format::{RecordHeader, SEGMENT_HEADER, VERSION};
use crate::ids::{Kind, Position, SegmentId, StreamId};
use crate::journal::{Events, Journal, Shared};
use crate::options::Options;
use crate::recovery::chain::Chain;
use crate::recovery::replaying::replay_all;
use crate::scratch::{self, Scratch};
use crate::segments::keeper::{FilePool, Keeper, UNFINISHED};
use crate::segments::room::Room;
use crate::segments::{LiveCounts, Segment, SegmentTable, State, UsageCounts, file_name};
use crate::statistics::WriterStatistics;
use crate::writer::append_buffer::{AppendBuffer, Cursor};
use crate::writer::pause::Gate;
use crate::writer::{Active, Writer};

/// A record that is given back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stored<'a> {
    /// The position of the record.
    pub position: Position,
    /// The stream that the record belongs to.
    pub stream: StreamId,
    /// What the record means to its owner.
    pub kind: Kind,
    /// Whether the record was live when it was appended.
    pub live: bool,
    /// The appended bytes.
    pub payload: &'a [u8],
}

impl<'a> Stored<'a> {
    pub(crate) fn of(header: &RecordHeader, payload: &'a [u8]) -> Self {
        Self {
            position: Position(header.position),
            stream: StreamId(header.stream),
            kind: Kind(header.kind),
            live: header.live,
            payload,
        }
    }
}

/// Durable bytes that are not a valid record.
#[derive(Debug)]
pub struct Damage<'a> {
    /// The place of the damage, and what was expected there.
    pub error: Error,
    /// The record that the bytes seem to be, if they look like exactly one. Any part of it may be wrong.
    pub record: Option<Stored<'a>>,
    /// Whether the bytes may have had a record that has to be replayed.
    pub is_needed: bool,
}

/// Takes the streams back when a journal is opened. First come all parts of checkpoints, stream by stream, in
/// their order. Then come the records in the order of their positions.
pub trait Replay {
    /// Take a part of a stream's checkpoint.
    ///
    /// # Errors
    /// The owner does not understand the part. The journal is then not opened.
    fn checkpoint(&mut self, stream: StreamId, part: Bytes) -> Result<(), Rejected>;

    /// Take a record that came after the stream's checkpoint. If the record says that an earlier one, or this
    /// one, is no longer live, remove that one from `live`. This record is in `live` already.
    ///
    /// # Errors
    /// The owner does not understand the record. The journal is then not opened.
    fn record(&mut self, record: Stored<'_>, live: &mut LiveCounts) -> Result<(), Rejected>;

    /// Take damage that lies among the records. If it seems to be a live record, that is in `live` already. The journal
    /// marks the segment as damaged.
    ///
    /// # Errors
    /// The owner cannot do without the bytes. The journal is then not opened.
    fn damaged(&mut self, damage: Damage<'_>, _live: &mut LiveCounts) -> Result<(), Error> {
        Err(damage.error)
    }

    /// Note that a salvage has skipped a part of a checkpoint or a record. `None` is anything of any stream.
    fn skipped(&mut self, _stream: Option<StreamId>, _error: Error) {}

    /// Called after the last record. Release what nobody needs.
    fn finished(&mut self, _live: &mut LiveCounts) {}
}

/// What opening has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recovered {
    /// Where the records ended, and the new epoch began.
    pub end: Position,
    /// The number of the new epoch, from 1. Each opening of the folder begins one.
    pub epoch: u32,
    /// Records that were given back, without checkpoints.
    pub records: u64,
    /// Bytes that were read for them.
    pub bytes: u64,
    /// How long opening took.
    pub took: Duration,
}

/// An open journal, with its writer and its keeper.
pub struct Opened {
    /// The journal.
    pub journal: Journal,
    /// The writer. Run it on a thread, or step it.
    pub writer: Writer,
    /// The keeper. Run it on another thread, or step it.
    pub keeper: Keeper,
    /// What opening has found.
    pub recovered: Recovered,
}

impl Journal {
    /// Open a folder, and give everything back that was durable. An empty folder gets a new journal.
    ///
    /// # Errors
    /// Another process uses the folder, it is damaged or has a newer format, an owner rejects a record, the disk fails, or
    /// the last segment is full and the disk has no space for another one.
    pub fn open(
        backend: Arc<dyn Backend>,
        options: Options,
        events: Box<dyn Events>,
        replay: &mut dyn Replay,
    ) -> Result<Opened, Error> {
        options.check()?;
        let lock = backend.lock()?;
        let began = backend.now();
        let chain = if options.salvages {
            let (chain, faults) = salvage::read_chain(&*backend)?;
            faults.into_iter().for_each(|fault| replay.skipped(None, fault));
            chain
        } else {
            Chain::read(&*backend)?
        };
        make_durable(&*backend, &chain)?;
        let table = Arc::new(RwLock::new(table_of(&chain)));
        let (mut recovered, live) = replay_all(&chain, &table, replay, &options)?;
        if !options.salvages {
            restore_live_counts(&mut table.write(), &live)?;
        }
        let (cursor, active) = continue_at(&chain, &options, &table);
        recovered.end = Position(active.as_ref().map_or(0, |active| active.end));
        let file_pool = file_pool_of(&*backend, &chain, &options)?;
        let append_buffer = AppendBuffer::new(cursor, recovered.epoch, &options);
        let shared = Arc::new(Shared {
            next: AtomicU64::new(append_buffer.next()),
            append_buffer: Mutex::new(append_buffer),
            writer_wakeup: Condvar::new(),
            gate: Gate::default(),
            table,
            file_pool: Mutex::new(file_pool),
            keeper_wakeup: Condvar::new(),
            keeper_wanted: Mutex::new(false),
            durable: AtomicU64::new(recovered.end.0),
            replay_start: AtomicU64::new(chain.root.replay_start()),
            root: Mutex::new(Arc::new(NewRoot { root: chain.root, superseded: Vec::new() })),
            superseded: Mutex::new(Vec::new()),
            checkpointing: AtomicBool::new(false),
            // A salvage does not know which segments are needed, so it keeps all of them.
            copies: AtomicU64::new(options.salvages.into()),
            spare_files: AtomicU64::new(0),
            scratch: Scratch::default(),
            blocked: AtomicBool::new(false),
            space: AtomicU8::new(0),
            room: Room::new(),
            checkpoint_room: AtomicU64::new(0),
            // Ask now, so that nobody sees zero before the keeper has checked.
            free_bytes: AtomicU64::new(backend.free_bytes().unwrap_or(0)),
            read_errors: AtomicU64::new(0),
            scrubbed: AtomicU64::new(0),
            failed: AtomicBool::new(false),
            closed: AtomicBool::new(false),
            writer_statistics: Mutex::new(WriterStatistics::new()?),
            options,
            backend,
            events,
            _lock: lock,
        });
        let keeper = Keeper::new(Arc::clone(&shared));
        // Recycle first: the mark may need a new segment, and the disk may be full.
        keeper.recycle()?;
        let mut writer = Writer::new(Arc::clone(&shared), active);
        writer.begin_epoch()?;
        recovered.took = shared.backend.now().saturating_sub(began);
        {
            let mut writer_statistics = shared.writer_statistics.lock();
            (writer_statistics.recovery, writer_statistics.recovery_records) =
                (recovered.took, recovered.records);
        }
        Ok(Opened { journal: Journal { shared }, writer, keeper, recovered })
    }
}

/// Sync what was found. After a process was killed, it may be only in the system's memory, and nobody must
/// rely on it before it is on disk.
fn make_durable(backend: &dyn Backend, chain: &Chain) -> Result<(), Error> {
    if let Some((_, last)) = chain.segments.last_key_value() {
        last.file.sync_data().map_err(Error::io("syncing", &last.name))?;
    }
    backend.sync_folder().map_err(Error::io("syncing", "the directory"))
}

/// The existing segments, and those that were recycled since the checkpoint, so that positions in them can be
/// found.
fn table_of(chain: &Chain) -> SegmentTable {
    let mut table = SegmentTable::default();
    let last = chain.segments.last_key_value().map(|(sequence, _)| *sequence);
    for entry in &chain.root.segments {
        table.insert(Segment {
            id: SegmentId(entry.sequence),
            first: entry.first,
            size: entry.size,
            end: entry.end,
            state: State::Absent,
            file: None,
            counts: Arc::new(UsageCounts {
                measured: AtomicU64::new(entry.measured),
                measured_bytes: AtomicU64::new(entry.measured_bytes),
                ..UsageCounts::default()
            }),
        });
    }
    for (sequence, segment) in &chain.segments {
        let first = segment.header.first;
        let counts = table.at_mut(first).map(|segment| Arc::clone(&segment.counts)).unwrap_or_default();
        table.insert(Segment {
            id: SegmentId(*sequence),
            first,
            size: segment.header.size,
            end: chain.end(*sequence).unwrap_or(segment.limit()),
            state: if last == Some(*sequence) { State::Active } else { State::Sealed },
            file: Some(Arc::clone(&segment.file)),
            counts,
        });
    }
    chain.root.pins().for_each(|position| table.pin(position));
    table
}

/// Give everything back as opening would, without beginning an epoch, and return what is missing. Damage is
/// not reported here, because reading through all segments reports it.
pub(crate) fn dry_run(chain: &Chain, replay: &mut dyn Replay) -> Vec<Error> {
    let table = Arc::new(RwLock::new(table_of(chain)));
    match replay_all(chain, &table, replay, &Options::default()) {
        Ok((_, live)) => missing(&mut table.write(), &live).collect(),
        Err(Error::Corrupt { .. } | Error::Io { .. }) => Vec::new(),
        Err(
            error @ (Error::Missing { .. }
            | Error::Rejected { .. }
            | Error::Locked { .. }
            | Error::Version { .. }
            | Error::Options(_)),
        ) => vec![error],
    }
}

/// The error for each absent segment that has live records.
fn missing(table: &mut SegmentTable, live: &LiveCounts) -> impl Iterator<Item = Error> {
    live.iter().filter_map(move |(first, count)| {
        let name = match table.at_mut(first) {
            Some(segment) if segment.state != State::Absent => return None,
            Some(segment) => segment.name(),
            None => "a segment".to_owned(),
        };
        Some(Error::Missing { file: name, why: format!("it contains {count} live records") })
    })
}

/// Set how many live records each segment has, and remove absent segments from the table.
fn restore_live_counts(table: &mut SegmentTable, live: &LiveCounts) -> Result<(), Error> {
    if let Some(error) = missing(table, live).next() {
        return Err(error);
    }
    for (first, count) in live.iter() {
        if let Some(segment) = table.at_mut(first) {
            segment.counts.live.store(count, Ordering::Release);
        }
    }
    let gone: Vec<u64> =
        table.iter().filter(|segment| segment.state == State::Absent).map(|segment| segment.first).collect();
    gone.into_iter().for_each(|first| {
        table.remove(first);
    });
    Ok(())
}

/// Where the next record goes: after the last one, or into the first segment of an empty folder.
fn continue_at(chain: &Chain, options: &Options, table: &RwLock<SegmentTable>) -> (Cursor, Option<Active>) {
    let mut table = table.write();
    if let (Some((sequence, last)), Some(tail)) = (chain.segments.last_key_value(), chain.tail) {
        let header = &last.header;
        let counts =
            table.at_mut(header.first).map(|segment| Arc::clone(&segment.counts)).unwrap_or_default();
        // A segment has only one format. If the last one has an older format, a new segment is begun.
        let next = if header.format == VERSION { tail.end } else { header.first + header.size };
        let cursor = Cursor { first: header.first, size: header.size, sequence: *sequence, next, counts };
        let active = Active {
            first: header.first,
            sequence: *sequence,
            end: tail.end,
            name: last.name.clone(),
            file: Arc::clone(&last.file),
        };
        return (cursor, Some(active));
    }
    let counts = Arc::new(UsageCounts::default());
    table.insert(Segment {
        id: SegmentId(0),
        first: 0,
        size: options.first_segment_size,
        end: 0,
        state: State::Planned,
        file: None,
        counts: Arc::clone(&counts),
    });
    let size = options.first_segment_size;
    (Cursor { first: 0, size, sequence: 0, next: SEGMENT_HEADER, counts }, None)
}

/// The files that are not segments. A prepared file is used, other leftovers are deleted.
fn file_pool_of(backend: &dyn Backend, chain: &Chain, options: &Options) -> Result<FilePool, Error> {
    let next = chain.segments.last_key_value().map_or(0, |(sequence, _)| sequence + 1);
    let size = if next == 0 { options.first_segment_size } else { options.segment_size };
    let mut file_pool = FilePool::new(next);
    // Delete the last files first, so that a file never exists without the one before it.
    for (sequence, file) in chain.not_begun.iter().rev() {
        let name = file_name(*sequence);
        let length = file.length().map_err(Error::io("reading", &name))?;
        if *sequence == next && length == size {
            file_pool.put_back(next, size, Arc::clone(file));
        } else {
            backend.remove(&name).map_err(Error::io("removing", &name))?;
        }
    }
    let names = backend.list().map_err(Error::io("listing", "the directory"))?;
    for name in names.iter().filter(|name| *name == UNFINISHED || name.starts_with(scratch::PREFIX)) {
        backend.remove(name).map_err(Error::io("removing", name))?;
    }
    Ok(file_pool)
}
