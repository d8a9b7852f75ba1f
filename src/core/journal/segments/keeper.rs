//! The segment allocator, which manages the files of the log.
//!
//! It turns unreferenced segments into spare files. It prepares the next segment before the writer needs it,
//! from a spare file or from a new one filled with zeros. It also watches the free space. On a real disk, a
//! thread runs [`Keeper::run`]. A simulation calls [`Keeper::step`].

use std::io::{self, IoSlice};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::backend::{Backend, File, write_full};
use crate::error::Error;
use crate::journal::{Shared, Space, is_full};
use crate::options::Options;
use crate::segments::room::Room;
use crate::segments::{SegmentTable, file_name};
use crate::writer::aligned::{Aligned, Memory};

/// The name of a new segment file until it is filled with zeros.
pub(crate) const UNFINISHED: &str = "unfinished";
/// Zeros that are written with one call.
const ZEROS: usize = 1 << 20;
/// Zeros between two syncs, so that the writer's own sync never waits for all of them.
const SYNC_EVERY: u64 = 16 << 20;
/// How often the free space is checked if nothing else happens.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The next segment is prepared even in the reserve, because another process cannot take the space of an existing file.
/// One part in this many of the reserve stays free, for the other files of the broker.
const LEFT_TO_OTHERS: u64 = 4;

/// A file that nothing needs.
struct Spare {
    name: String,
    size: u64,
    /// Since when nothing needs the file, by the backend's clock.
    since: Duration,
}

/// A file that is ready to become a segment.
struct Prepared {
    sequence: u64,
    size: u64,
    file: Arc<dyn File>,
}

/// Files that are not segments now: spare ones, and the next segment.
#[derive(Default)]
pub(crate) struct FilePool {
    prepared: Option<Prepared>,
    spares: Vec<Spare>,
    /// The number of the next segment.
    next_sequence: u64,
}

impl FilePool {
    /// An empty pool. `next_sequence` is the number of the next segment.
    pub fn new(next_sequence: u64) -> Self {
        Self { next_sequence, ..Self::default() }
    }

    /// The file for the next segment. It is prepared now if it was not before. The writer may use the
    /// reserved space for this, because it has to write records that free space, or that were accepted while
    /// there was enough.
    pub fn take(&mut self, backend: &dyn Backend, sequence: u64, size: u64) -> Result<Arc<dyn File>, Error> {
        if !self.has(sequence, size) {
            self.prepare(backend, 0, sequence, size)?;
        }
        self.next_sequence = sequence + 1;
        self.prepared
            .take()
            .map(|prepared| prepared.file)
            .ok_or_else(|| Error::io("preparing", &file_name(sequence))(io::ErrorKind::NotFound.into()))
    }

    /// Return a file that was taken and not begun.
    pub fn put_back(&mut self, sequence: u64, size: u64, file: Arc<dyn File>) {
        self.next_sequence = sequence;
        self.prepared = Some(Prepared { sequence, size, file });
    }

    /// Whether the file for that segment is ready.
    pub fn has(&self, sequence: u64, size: u64) -> bool {
        self.prepared.as_ref().is_some_and(|ready| ready.sequence == sequence && ready.size == size)
    }

    /// The number of files, including the next segment.
    fn files(&self) -> usize {
        self.spares.len() + usize::from(self.prepared.is_some())
    }

    /// The position up to which the log can grow in the files that exist, if new segments have this size.
    fn allocated(&self, table: &SegmentTable, size: u64) -> u64 {
        let taken = table.iter().rfind(|segment| segment.id.0 < self.next_sequence);
        let spares = self.spares.iter().filter(|spare| spare.size == size).count() as u64;
        taken.map_or(0, |it| it.first + it.size)
            + self.prepared.as_ref().map_or(0, |it| it.size)
            + spares * size
    }

    /// Prepare the file for a segment, and give it the segment's name.
    fn prepare(
        &mut self,
        backend: &dyn Backend,
        keep_free: u64,
        sequence: u64,
        size: u64,
    ) -> Result<(), Error> {
        self.prepared = None;
        let name = file_name(sequence);
        if let Some(index) = self.spares.iter().position(|spare| spare.size == size) {
            let spare = &self.spares[index];
            backend.rename(&spare.name, &name).map_err(Error::io("renaming", &spare.name))?;
            self.spares.remove(index);
        } else {
            create_zeroed(backend, keep_free, size).map_err(Error::io("pre-writing", &name))?;
            backend.rename(UNFINISHED, &name).map_err(Error::io("renaming", UNFINISHED))?;
        }
        backend.sync_folder().map_err(Error::io("syncing the directory of", &name))?;
        let file = backend.open(&name).map_err(Error::io("opening", &name))?;
        self.prepared = Some(Prepared { sequence, size, file });
        Ok(())
    }

    /// Delete files that do not have the size of new segments, and those beyond the number that is kept. The
    /// latter are deleted when nobody needed them for a while, or at once if space is `scarce`.
    fn trim(&mut self, backend: &dyn Backend, options: &Options, scarce: bool) -> Result<(), Error> {
        let before = if scarce { Duration::MAX } else { backend.now().saturating_sub(options.spare_for) };
        while let Some(index) = self.find_removable(options, before) {
            let name = &self.spares[index].name;
            backend.remove(name).map_err(Error::io("removing", name))?;
            self.spares.remove(index);
        }
        Ok(())
    }

    fn find_removable(&self, options: &Options, before: Duration) -> Option<usize> {
        let odd = self.spares.iter().position(|spare| spare.size != options.segment_size);
        odd.or_else(|| {
            let too_many = self.spares.len() > options.spares_most;
            let oldest = (0..self.spares.len()).min_by_key(|index| self.spares[*index].since)?;
            (too_many && self.spares[oldest].since <= before).then_some(oldest)
        })
    }
}

/// Create a file filled with zeros. Writing them now costs less than having the file system allocate blocks
/// later.
fn create_zeroed(backend: &dyn Backend, keep_free: u64, size: u64) -> io::Result<()> {
    if backend.free_bytes()? < size.saturating_add(keep_free) {
        return Err(io::ErrorKind::StorageFull.into());
    }
    let file = backend.create(UNFINISHED)?;
    // Give the file its full length first, so that blocks can bypass the page cache.
    write_full(&*file, &mut [IoSlice::new(&[0])], size - 1)?;
    let zeros = Aligned::new(Memory::default(), ZEROS.min(size as usize));
    let mut written = 0;
    while written < size {
        let length = (size - written).min(zeros.len() as u64);
        let some = &zeros.bytes()[..length as usize];
        let filled = file.append_blocks(some, written).and_then(|whole| match whole {
            true => Ok(()),
            false => write_full(&*file, &mut [IoSlice::new(some)], written),
        });
        if let Err(error) = filled {
            // Delete the unfinished file, because it takes space that is missing.
            backend.remove(UNFINISHED)?;
            return Err(error);
        }
        written += length;
        if written.is_multiple_of(SYNC_EVERY) {
            file.sync_data()?;
        }
    }
    file.sync_data()
}

/// The state of the space for this many free bytes. It becomes `Enough` only somewhat above the mark, so that
/// publishers are not stopped and resumed for every segment.
fn by_free_bytes(free: u64, low_below: u64, before: Space) -> Space {
    let mark = match before {
        Space::Enough => low_below,
        Space::Low | Space::Full => low_below.saturating_add(low_below / 16),
    };
    if free < mark { Space::Low } else { Space::Enough }
}

/// Keeps files ready, and watches the free space.
pub struct Keeper {
    shared: Arc<Shared>,
}

impl Keeper {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    /// Recycle segments that nothing needs, prepare the next one, and check the free space.
    ///
    /// # Errors
    /// The disk fails. Try again then. Missing space is not an error, but a result.
    pub fn step(&mut self) -> Result<Space, Error> {
        let shared = &*self.shared;
        self.recycle()?;
        let mut file_pool = shared.file_pool.lock();
        // Prepare the next segment even if a file cannot be deleted.
        let scarce = shared.space() != Space::Enough;
        let trimmed = file_pool.trim(&*shared.backend, &shared.options, scarce);
        let (sequence, size) = (file_pool.next_sequence, shared.options.segment_size);
        let prepared = if file_pool.has(sequence, size) {
            Ok(())
        } else {
            file_pool.prepare(&*shared.backend, shared.options.keep_free / LEFT_TO_OTHERS, sequence, size)
        };
        shared.spare_files.store(file_pool.files() as u64, Ordering::Relaxed);
        // The pool stays locked, so that the writer creates no file between these two readings.
        let free =
            shared.backend.free_bytes().map_err(Error::io("reading the disk space of", "the directory"))?;
        Room::measure(shared, file_pool.allocated(&shared.table.read(), size), free);
        let is_in_reserve =
            free.saturating_add(file_pool.spares.len() as u64 * size) < shared.options.keep_free;
        drop(file_pool);
        shared.free_bytes.store(free, Ordering::Relaxed);
        let space = match prepared {
            Ok(()) if is_in_reserve || shared.blocked.load(Ordering::Acquire) => Space::Full,
            Ok(()) => by_free_bytes(free, shared.low_mark(), shared.space()),
            Err(Error::Io { source, .. }) if is_full(&source) => Space::Full,
            Err(error) => return Err(error),
        };
        shared.set_space(space);
        trimmed.map(|()| space)
    }

    /// Turn segments that nothing needs into spare files.
    pub(crate) fn recycle(&self) -> Result<(), Error> {
        let shared = &*self.shared;
        let mut file_pool = shared.file_pool.lock();
        if shared.copies.load(Ordering::Acquire) > 0 {
            return Ok(());
        }
        let (durable, replay_start) =
            (shared.durable.load(Ordering::Acquire), shared.replay_start.load(Ordering::Acquire));
        let superseded = std::mem::take(&mut *shared.superseded.lock());
        {
            let table = shared.table.read();
            superseded.iter().for_each(|position| table.unpin(*position));
        }
        let free = shared.table.write().take_free(durable, replay_start);
        let since = shared.backend.now();
        file_pool.spares.extend(free.iter().map(|segment| Spare {
            name: segment.name(),
            size: segment.size,
            since,
        }));
        Ok(())
    }

    /// Do what is to be done, until the journal is closed.
    pub fn run(mut self) {
        while !self.shared.closed.load(Ordering::Acquire) && !self.shared.failed.load(Ordering::Acquire) {
            if let Err(error) = self.step() {
                self.shared.events.trouble(&error);
            }
            let mut wanted = self.shared.keeper_wanted.lock();
            if !std::mem::take(&mut *wanted) {
                self.shared.keeper_wakeup.wait_for(&mut wanted, LOOK_EVERY);
                *wanted = false;
            }
        }
    }
}
