//! Opens a journal.
//!
//! This finds the end of the log, gives every stream its checkpoint and then its records, and recounts the
//! references to each segment. Then it begins a new epoch at the end, so that nothing after the end can ever
//! be mistaken for a record.
//!
//! - `chain.rs`: the segments of a directory, and how they follow each other.
//! - `scan.rs`: reads the records of a segment.
//! - `stopped.rs`: inspects a journal without opening it.
//! - `progress.rs`: reports the progress of recovery.

pub(crate) mod chain;
pub(crate) mod progress;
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
use crate::format::{Class, RecordHeader, SEGMENT_HEADER, VERSION};
use crate::ids::{Kind, Position, SegmentId, StreamId};
use crate::journal::{Events, Journal, Shared};
use crate::options::Options;
use crate::recovery::chain::Chain;
use crate::recovery::progress::Progress;
use crate::segments::keeper::{FilePool, Keeper, UNFINISHED};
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
        let chain = Chain::read(&*backend)?;
        make_durable(&*backend, &chain)?;
        let table = Arc::new(RwLock::new(table_of(&chain)));
        let (mut recovered, live) = replay_all(&chain, &table, replay, &options.progress)?;
        restore_live_counts(&mut table.write(), &live)?;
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
            copies: AtomicU64::new(0),
            spare_files: AtomicU64::new(0),
            blocked: AtomicBool::new(false),
            space: AtomicU8::new(0),
            // Ask now, so that nobody sees zero before the keeper has checked.
            free_bytes: AtomicU64::new(backend.free_bytes().unwrap_or(0)),
            read_errors: AtomicU64::new(0),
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

fn rejected(position: u64) -> impl Fn(Rejected) -> Error {
    move |Rejected(reason)| Error::Rejected { position: Position(position), reason }
}

/// Give back checkpoints, then records. Returns how many live records each segment has.
fn replay_all(
    chain: &Chain,
    table: &Arc<RwLock<SegmentTable>>,
    replay: &mut dyn Replay,
    progress: &Progress,
) -> Result<(Recovered, LiveCounts), Error> {
    let mut live = LiveCounts::new(Arc::clone(table));
    for (stream, checkpoint) in &chain.root.streams {
        checkpoint.live.iter().for_each(|(first, count)| live.add_to_segment(*first, *count));
        for part in &checkpoint.parts {
            let (_, payload) = chain.read_record(*part, Class::Part)?;
            replay.checkpoint(*stream, payload).map_err(rejected(*part))?;
        }
    }
    let epoch = chain.tail.map_or(1, |tail| tail.epoch + 1);
    let mut recovered = Recovered { end: Position(0), epoch, records: 0, bytes: 0, took: Duration::ZERO };
    let start = chain.root.replay_start();
    let segments = chain.to_replay()?;
    let begin = segments.first().map_or(start, |segment| segment.header.first.max(start));
    progress.begin(chain.tail.map_or(0, |tail| tail.end.saturating_sub(begin)));
    for segment in segments {
        let from = (start > segment.header.first + SEGMENT_HEADER).then_some(start);
        let walked = chain.walk(segment, from, |header, payload| {
            if header.class != Class::Owner {
                // Reported once for each batch, which is often enough.
                progress.reached(header.position.saturating_sub(begin));
                return Ok(());
            }
            if header.live && header.position > chain.root.position {
                count_appended(table, header);
            }
            if header.position < chain.root.replay_from(StreamId(header.stream)) {
                return Ok(());
            }
            if header.live {
                live.add(Position(header.position), 1);
            }
            recovered.records += 1;
            replay.record(Stored::of(header, payload), &mut live).map_err(rejected(header.position))
        })?;
        recovered.bytes += walked.end.saturating_sub(from.unwrap_or(segment.header.first));
    }
    replay.finished(&mut live);
    Ok((recovered, live))
}

fn count_appended(table: &RwLock<SegmentTable>, header: &RecordHeader) {
    if let Some(segment) = table.read().find(header.position) {
        segment.counts.measured.fetch_add(1, Ordering::Relaxed);
        segment.counts.measured_bytes.fetch_add(header.space(), Ordering::Relaxed);
    }
}

/// Give everything back as opening would, without beginning an epoch, and return what is missing. Damage is
/// not reported here, because reading through all segments reports it.
pub(crate) fn dry_run(chain: &Chain, replay: &mut dyn Replay) -> Vec<Error> {
    let table = Arc::new(RwLock::new(table_of(chain)));
    match replay_all(chain, &table, replay, &Progress::default()) {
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
    if names.iter().any(|name| name == UNFINISHED) {
        backend.remove(UNFINISHED).map_err(Error::io("removing", UNFINISHED))?;
    }
    Ok(file_pool)
}
