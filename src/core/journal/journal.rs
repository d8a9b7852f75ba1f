//! The journal's public interface: append, read, release, and query what is durable.
//!
//! Any thread may call these functions. Only `read` uses the disk. The writer and the segment allocator are
//! in separate modules.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::{Condvar, Mutex, RwLock};
use rustix::io::Errno;

use crate::backend::Backend;
use crate::checkpoint::root::NewRoot;
use crate::error::{Error, ReadError, Refused};
use crate::format::{Class, RecordHeader};
use crate::ids::{Kind, Position, StreamId};
use crate::options::Options;
use crate::recovery::scan::Reader;
use crate::scratch::Scratch;
use crate::segments::keeper::FilePool;
use crate::segments::room::Room;
use crate::segments::scrub::with_retries;
use crate::segments::{LiveCounts, SegmentTable, State};
use crate::statistics::{Statistics, WriterStatistics};
use crate::writer::append_buffer::AppendBuffer;
use crate::writer::batch::Part;
use crate::writer::pause::Gate;

/// What the journal tells its caller. The calls come from the threads of the writer and the keeper. They must
/// be short; the journal holds no lock meanwhile.
pub trait Events: Send + Sync {
    /// Every record before this position is on disk. Positions only grow. This is also called once while the
    /// journal is opened.
    fn durable(&self, before: Position);

    /// A write or a sync has failed. Nothing becomes durable after this, so the process should end with a
    /// clear message.
    fn fatal(&self, error: &Error);

    /// The free space on the disk has changed.
    fn space(&self, _space: Space) {}

    /// The keeper could not prepare or remove a file, for another reason than missing space. It will try
    /// again.
    fn trouble(&self, _error: &Error) {}
}

/// How much space the disk has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Space {
    /// There is enough space.
    Enough,
    /// Less than [`Journal::low_mark`] is free.
    Low,
    /// Only the reserve is left, or there is no space for the next segment.
    Full,
}

/// The properties of a record, without its payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record {
    /// The stream that the record belongs to.
    pub stream: StreamId,
    /// What the record means to its owner.
    pub kind: Kind,
    /// Whether the record keeps its segment until it is released.
    pub live: bool,
}

/// An open journal. Clones refer to the same journal.
#[derive(Clone)]
pub struct Journal {
    pub(crate) shared: Arc<Shared>,
}

/// What the journal, the writer and the keeper share.
pub(crate) struct Shared {
    pub options: Options,
    pub backend: Arc<dyn Backend>,
    pub events: Box<dyn Events>,
    pub append_buffer: Mutex<AppendBuffer>,
    /// The writer waits here for something to write.
    pub writer_wakeup: Condvar,
    pub gate: Gate,
    pub table: Arc<RwLock<SegmentTable>>,
    pub file_pool: Mutex<FilePool>,
    /// The keeper waits here for something to do.
    pub keeper_wakeup: Condvar,
    pub keeper_wanted: Mutex<bool>,
    /// Everything before this position is on disk.
    pub durable: AtomicU64,
    /// The next position, for readers that do not lock the append buffer.
    pub next: AtomicU64,
    /// No record before this position needs to be replayed.
    pub replay_start: AtomicU64,
    /// The newest durable checkpoint root.
    pub root: Mutex<Arc<NewRoot>>,
    /// Positions that are no longer pinned, for the keeper.
    pub superseded: Mutex<Vec<u64>>,
    /// Whether a checkpoint is being made, or its root is not durable yet.
    pub checkpointing: AtomicBool,
    /// The number of copies that are being made. No segment is recycled meanwhile.
    pub copies: AtomicU64,
    /// The number of files that are not segments now, as the keeper last counted them.
    pub spare_files: AtomicU64,
    pub scratch: Scratch,
    /// Whether the writer waits for space on the disk.
    pub blocked: AtomicBool,
    pub space: AtomicU8,
    /// Bytes that were free on the disk when the keeper last checked.
    pub free_bytes: AtomicU64,
    pub room: Room,
    /// See [`Journal::keep_room_for_checkpoint`].
    pub checkpoint_room: AtomicU64,
    /// The number of reads that failed.
    pub read_errors: AtomicU64,
    /// The bytes that the scrub has checked.
    pub scrubbed: AtomicU64,
    pub failed: AtomicBool,
    pub closed: AtomicBool,
    pub writer_statistics: Mutex<WriterStatistics>,
    pub _lock: Box<dyn Send + Sync>,
}

impl Shared {
    pub fn space(&self) -> Space {
        match self.space.load(Ordering::Acquire) {
            0 => Space::Enough,
            1 => Space::Low,
            _ => Space::Full,
        }
    }

    pub fn set_space(&self, space: Space) {
        let code = match space {
            Space::Enough => 0,
            Space::Low => 1,
            Space::Full => 2,
        };
        if self.space.swap(code, Ordering::AcqRel) != code {
            self.events.space(space);
        }
    }

    pub fn fail(&self, error: &Error) {
        if !self.failed.swap(true, Ordering::AcqRel) {
            self.events.fatal(error);
        }
    }

    pub fn low_mark(&self) -> u64 {
        match self.checkpoint_room.load(Ordering::Relaxed) {
            0 => self.options.low_below,
            room => self.options.low_below.max(self.options.keep_free.saturating_add(room)),
        }
    }

    pub fn wake_keeper(&self) {
        *self.keeper_wanted.lock() = true;
        self.keeper_wakeup.notify_one();
    }

    /// Append a record of any class.
    pub fn append(
        &self,
        class: Class,
        record: Record,
        parts: &[Part<'_>],
        root: Option<NewRoot>,
    ) -> Result<Position, Refused> {
        let length = parts.iter().map(|part| part.bytes().len()).sum();
        let limit = self.options.record_most;
        let payload_length = u32::try_from(length)
            .ok()
            .filter(|_| length <= limit)
            .ok_or(Refused::TooLarge { length, limit })?;
        let checksum = parts.iter().fold(0, |checksum, part| crc32c::crc32c_append(checksum, part.bytes()));
        if self.failed.load(Ordering::Relaxed) {
            return Err(Refused::Failed);
        }
        let header = RecordHeader {
            length: payload_length,
            position: 0,
            stream: record.stream.0,
            epoch: 0,
            kind: record.kind.0,
            live: record.live,
            class,
        };
        let mut append_buffer = self.append_buffer.lock();
        append_buffer.check_open()?;
        let position = append_buffer.push(header, checksum, parts, &self.table);
        if class != Class::Owner {
            self.table.read().pin(position.0);
        }
        if let Some(mut new) = root {
            new.root.position = position.0;
            append_buffer.set_root(Arc::new(new));
        }
        self.next.store(append_buffer.next(), Ordering::Release);
        if append_buffer.must_wake_writer() {
            self.writer_wakeup.notify_one();
        }
        Ok(position)
    }
}

impl Journal {
    /// Append a record, and return its position. This never waits for the disk. The record is durable when
    /// [`Journal::durable`] is higher than its position. That may take some milliseconds longer if nobody
    /// waits for it: see [`Journal::hurry`].
    ///
    /// Call this while you hold the lock that orders the records of the stream. It takes only a short lock,
    /// and none of yours.
    ///
    /// # Errors
    /// The record is too large, or the journal has failed or is closed. Nothing was appended then. A lack of space is no
    /// error: see [`Journal::claim`].
    pub fn append(&self, record: Record, parts: &[Part<'_>]) -> Result<Position, Refused> {
        self.shared.append(Class::Owner, record, parts, None)
    }

    /// Say that somebody waits for the record at this position. It is written without delay. Other records
    /// may wait for more, so that they share a sync.
    pub fn hurry(&self, position: Position) {
        if position < self.durable() {
            return;
        }
        let mut append_buffer = self.shared.append_buffer.lock();
        append_buffer.set_awaited(position.0);
        if append_buffer.must_wake_writer() {
            self.shared.writer_wakeup.notify_one();
        }
    }

    /// Every record before this position is on disk.
    #[must_use]
    pub fn durable(&self) -> Position {
        Position(self.shared.durable.load(Ordering::Acquire))
    }

    /// Every record that is appended from now on gets this position or a higher one.
    #[must_use]
    pub fn next(&self) -> Position {
        Position(self.shared.next.load(Ordering::Acquire))
    }

    /// Bytes that are appended and not durable.
    #[must_use]
    pub fn pending(&self) -> u64 {
        self.shared.append_buffer.lock().pending()
    }

    /// The options that the journal was opened with.
    #[must_use]
    pub fn options(&self) -> &Options {
        &self.shared.options
    }

    /// Bytes that were free on the disk when the keeper last checked.
    #[must_use]
    pub fn free_bytes(&self) -> u64 {
        self.shared.free_bytes.load(Ordering::Relaxed)
    }

    /// Keeps these bytes free besides the reserve. A checkpoint that does not fit could never free any space.
    pub fn keep_room_for_checkpoint(&self, bytes: u64) {
        self.shared.checkpoint_room.store(bytes, Ordering::Relaxed);
    }

    /// The free bytes below which space is low: [`Options::low_below`], or more if a checkpoint needs that.
    #[must_use]
    pub fn low_mark(&self) -> u64 {
        self.shared.low_mark()
    }

    /// How much space the disk has.
    #[must_use]
    pub fn space(&self) -> Space {
        self.shared.space()
    }

    /// The payload of a record, with its checksum verified. Records that are not on disk yet come from
    /// memory. For others this blocks, so call it on a thread that may block.
    ///
    /// The position must be that of a record that was appended since the journal was opened, or given back by
    /// opening it. Damage marks the record's segment; see [`Journal::damaged_segments`].
    ///
    /// # Errors
    /// The disk fails, the record is damaged, or no record has this position. Other records may still be readable.
    pub fn read(&self, position: Position) -> Result<Bytes, ReadError> {
        self.find_and_read(position).inspect_err(|error| match error {
            ReadError::Io { .. } | ReadError::Corrupt { .. } | ReadError::BadSector { .. } => {
                self.shared.read_errors.fetch_add(1, Ordering::Relaxed);
            }
            // The record was released meanwhile, or its copy was.
            ReadError::NotFound(_) => {}
        })
    }

    fn find_and_read(&self, position: Position) -> Result<Bytes, ReadError> {
        let at = position.0;
        if at >= self.shared.durable.load(Ordering::Acquire)
            && let Some(payload) = self.read_waiting(at)
        {
            return Ok(payload);
        }
        let segment = self.shared.table.read().find(at).cloned().ok_or(ReadError::NotFound(position))?;
        segment.read(at).map_err(|error| match error {
            // The file was used again during the read.
            _ if self.shared.table.read().find(at).is_none() => ReadError::NotFound(position),
            error => segment.note_if_damage(error),
        })
    }

    /// Like [`Journal::read`], but tries again if the disk refuses.
    ///
    /// # Errors
    /// Those of [`Journal::read`]. A refusal is [`ReadError::BadSector`] if it concerns only this place.
    pub fn read_with_retries(&self, position: Position) -> Result<Bytes, ReadError> {
        with_retries(|| self.read(position)).map_err(|error| {
            let segment = self.shared.table.read().find(position.0).cloned();
            match segment {
                Some(segment) => segment.diagnose(position.0, error),
                None => error,
            }
        })
    }

    /// Give the payloads of many records to `each`, in the order in which the positions are given. This does
    /// the same as [`Journal::read`], but reads records that are close together on the disk at once.
    pub fn read_each(
        &self,
        positions: impl IntoIterator<Item = Position>,
        mut each: impl FnMut(Position, Result<Bytes, ReadError>),
    ) {
        self.visit_each(positions, |position, payload| each(position, payload.map(Bytes::copy_from_slice)));
    }

    /// The same as [`Journal::read_each`], but the payloads are only lent, which saves an allocation for each.
    pub fn visit_each(
        &self,
        positions: impl IntoIterator<Item = Position>,
        mut each: impl FnMut(Position, Result<&[u8], ReadError>),
    ) {
        let mut reader: Option<Reader> = None;
        let mut positions = positions.into_iter().peekable();
        while let Some(position) = positions.next() {
            let at = position.0;
            if at < self.shared.durable.load(Ordering::Acquire) {
                if !reader.as_ref().is_some_and(|reader| reader.covers(at)) {
                    reader = self.reader_of(at);
                }
                if let Some(reader) = &mut reader {
                    reader.plan(at, positions.peek().map(|next| next.0));
                }
                if let Some(Ok(Ok((_, payload)))) = reader.as_mut().map(|reader| reader.record(at)) {
                    each(position, Ok(payload));
                    continue;
                }
            }
            // The record is not on disk, or may have been written after its surroundings were read.
            match self.read(position) {
                Ok(payload) => each(position, Ok(&payload)),
                Err(error) => each(position, Err(error)),
            }
        }
    }

    pub(crate) fn reader_of(&self, position: u64) -> Option<Reader> {
        self.shared.table.read().find(position)?.reader()
    }

    fn read_waiting(&self, position: u64) -> Option<Bytes> {
        let in_flight = {
            let append_buffer = self.shared.append_buffer.lock();
            if let Some(payload) = append_buffer.read(position) {
                return Some(payload);
            }
            append_buffer.in_flight()?
        };
        in_flight.read(position)
    }

    /// Count a live record once more, because another owner refers to it too. It must be released once more.
    /// False if its segment has no live record any more. The segment may then be recycled at any moment, so
    /// nothing may refer to it.
    #[must_use]
    pub fn share(&self, position: Position) -> bool {
        let table = self.shared.table.read();
        let more = |live: u64| (live > 0).then(|| live + 1);
        table.find(position.0).is_some_and(|segment| {
            let is_shared = segment.counts.live.try_update(Ordering::AcqRel, Ordering::Acquire, more).is_ok();
            segment.counts.measured.fetch_add(is_shared.into(), Ordering::Relaxed);
            is_shared
        })
    }

    /// Undoes [`Journal::share`]. Unlike a release, this does not lower the estimate of the segment's live bytes.
    pub fn unshare(&self, position: Position) -> bool {
        if let Some(segment) = self.shared.table.read().find(position.0) {
            segment.counts.measured.update(Ordering::Relaxed, Ordering::Relaxed, |it| it.saturating_sub(1));
        }
        self.release(position, 1)
    }

    /// Note that this many records are no longer live, in the segment of that position. They must have been
    /// appended as live. Call this after you have appended the record that says so, such as a settlement or a
    /// copy. The segment is kept until that record is durable.
    ///
    /// False if the segment has fewer live records. Then the caller has counted wrongly.
    pub fn release(&self, position: Position, records: u64) -> bool {
        let table = self.shared.table.read();
        let Some(segment) = table.find(position.0) else { return false };
        let counts = &segment.counts;
        counts.released_at.fetch_max(self.shared.next.load(Ordering::Acquire), Ordering::AcqRel);
        let fewer = |live: u64| live.checked_sub(records);
        let before = counts.live.try_update(Ordering::AcqRel, Ordering::Acquire, fewer);
        let last = before == Ok(records) && segment.state == State::Sealed;
        drop(table);
        if last {
            self.shared.wake_keeper();
        }
        before.is_ok()
    }

    /// The same as [`Journal::release`] for one record at each position. Neighbours in a segment are released at once.
    pub fn release_each(&self, positions: impl IntoIterator<Item = Position>) -> bool {
        let mut positions = positions.into_iter().peekable();
        let mut counted = true;
        while let Some(first) = positions.next() {
            let segment =
                self.shared.table.read().find(first.0).map_or(0..0, |it| it.first..it.first + it.size);
            let others = std::iter::from_fn(|| positions.next_if(|next| segment.contains(&next.0))).count();
            counted &= self.release(first, 1 + others as u64);
        }
        counted
    }

    /// Empty counts, for a stream's part in a checkpoint.
    #[must_use]
    pub fn live_counts(&self) -> LiveCounts {
        LiveCounts::new(Arc::clone(&self.shared.table))
    }

    /// Take no more records. The writer writes what is left and a last mark, then the writer and the keeper
    /// end.
    pub fn close(&self) {
        self.shared.append_buffer.lock().closing = true;
        self.shared.closed.store(true, Ordering::Release);
        self.shared.writer_wakeup.notify_all();
        self.shared.wake_keeper();
    }

    /// The current statistics.
    #[must_use]
    pub fn statistics(&self) -> Statistics {
        Statistics::of(&self.shared)
    }
}

/// Whether a failed write may succeed later, because there was no space on the disk, or too many files were
/// open.
pub(crate) fn is_full(error: &io::Error) -> bool {
    let kinds = [io::ErrorKind::StorageFull, io::ErrorKind::QuotaExceeded, io::ErrorKind::FileTooLarge];
    let files = [Errno::MFILE, Errno::NFILE].map(|error| Some(error.raw_os_error()));
    kinds.contains(&error.kind()) || files.contains(&error.raw_os_error())
}
