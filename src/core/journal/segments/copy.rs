//! Copies a running journal for a backup. The copy has everything that was durable when it began, and can be
//! opened.

use std::io::{self, IoSlice};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::backend::{Backend, File, read_full, write_full};
use crate::error::Error;
use crate::ids::Position;
use crate::journal::{Journal, Shared};
use crate::segments::{Segment, parse_file_name};

/// Bytes that are copied at a time.
const CHUNK: usize = 1 << 20;

/// While this exists, no segment is recycled.
pub struct KeptSegments(Arc<Shared>);

impl KeptSegments {
    fn new(shared: &Arc<Shared>) -> Self {
        // The keeper checks the count under this lock, so it is not recycling a segment right now either.
        let file_pool = shared.file_pool.lock();
        shared.copies.fetch_add(1, Ordering::AcqRel);
        drop(file_pool);
        Self(Arc::clone(shared))
    }
}

impl Drop for KeptSegments {
    fn drop(&mut self) {
        self.0.copies.fetch_sub(1, Ordering::AcqRel);
        self.0.wake_keeper();
    }
}

impl Journal {
    /// Keeps every record readable, even a released one, until the result is dropped.
    #[must_use]
    pub fn keep_segments(&self) -> KeptSegments {
        KeptSegments::new(&self.shared)
    }

    /// Copy everything that is durable now to another folder, which must have no segments. Records can still
    /// be appended meanwhile, but segments are not recycled. Returns the position up to which everything was
    /// copied.
    ///
    /// # Errors
    /// The folder is in use or has segments, or the disk fails.
    pub fn copy_to(&self, target: &dyn Backend) -> Result<Position, Error> {
        let _hold = self.keep_segments();
        let durable = self.durable();
        self.copy_until(target, durable, &|_, _| ()).map(|()| durable)
    }

    /// Like [`Journal::copy_to`], up to a position that was the durable one earlier. The caller must have kept the
    /// segments since then. `progress` gets the bytes that are copied, and those of the whole copy.
    ///
    /// # Errors
    /// The folder is in use or has segments, or the disk fails.
    pub fn copy_until(
        &self,
        target: &dyn Backend,
        durable: Position,
        progress: &dyn Fn(u64, u64),
    ) -> Result<(), Error> {
        let _lock = target.lock()?;
        let names = target.list().map_err(Error::io("listing", "the destination directory"))?;
        if let Some(name) = names.iter().find(|name| parse_file_name(name).is_some()) {
            return Err(Error::Options(format!(
                "the destination directory must be empty, but contains {name}"
            )));
        }
        let segments: Vec<_> =
            self.shared.table.read().iter().filter(|segment| segment.first < durable.0).cloned().collect();
        let length_of = |segment: &Segment| segment.end.min(durable.0) - segment.first;
        let (mut copied, total) = (0, segments.iter().filter(|it| it.file.is_some()).map(length_of).sum());
        for segment in &segments {
            progress(copied, total);
            let name = segment.name();
            if let Some(file) = &segment.file {
                let length = length_of(segment);
                let made = target.create(&name).map_err(Error::io("creating", &name))?;
                copy(&**file, &*made, length, segment.size).map_err(Error::io("copying", &name))?;
                copied += length;
            }
        }
        progress(copied, total);
        target.sync_folder().map_err(Error::io("syncing", "the destination directory"))
    }
}

/// Copy the first `length` bytes, and make the new file `size` bytes long.
fn copy(from: &dyn File, to: &dyn File, length: u64, size: u64) -> io::Result<()> {
    let mut buffer = vec![0; CHUNK.min(length as usize)];
    let mut at = 0;
    while at < length {
        let wanted = buffer.len().min((length - at) as usize);
        let filled = read_full(from, &mut buffer[..wanted], at)?;
        if filled < wanted {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        write_full(to, &mut [IoSlice::new(&buffer[..wanted])], at)?;
        at += wanted as u64;
    }
    if length < size {
        write_full(to, &mut [IoSlice::new(&[0])], size - 1)?;
    }
    to.sync_data()
}
