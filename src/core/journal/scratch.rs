//! Files for temporary data that compaction cannot move. In a segment, a little of it would keep the whole segment
//! from being recycled. These files are never synced, and each is deleted with its last piece.

use std::io::{self, IoSlice};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::backend::{Backend, File, read_full, write_full};
use crate::journal::Journal;

/// The beginning of the files' names.
pub(crate) const PREFIX: &str = "scratch.";
/// A file takes no further piece once it has this many bytes.
const FILE_BYTES: u64 = 8 << 20;

#[derive(Default)]
pub(crate) struct Scratch {
    /// The newest file, and the number of files so far.
    newest: Mutex<(Weak<ScratchFile>, u64)>,
    /// The lengths of all files.
    bytes: Arc<AtomicU64>,
}

struct ScratchFile {
    backend: Arc<dyn Backend>,
    name: String,
    file: Arc<dyn File>,
    length: AtomicU64,
    all_bytes: Arc<AtomicU64>,
}

impl Drop for ScratchFile {
    fn drop(&mut self) {
        // The next start deletes a file that stays.
        let _ = self.backend.remove(&self.name);
        self.all_bytes.fetch_sub(*self.length.get_mut(), Ordering::Relaxed);
    }
}

/// Bytes in a scratch file.
pub struct ScratchPiece {
    file: Arc<ScratchFile>,
    offset: u64,
    length: usize,
    checksum: u32,
}

impl ScratchPiece {
    /// The number of bytes.
    #[must_use]
    pub fn length(&self) -> usize {
        self.length
    }

    /// Reads the bytes. This blocks.
    ///
    /// # Errors
    /// The disk fails, or has changed them.
    pub fn read(&self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; self.length];
        read_full(&*self.file.file, &mut bytes, self.offset)?;
        if crc32c::crc32c(&bytes) != self.checksum {
            return Err(io::Error::new(io::ErrorKind::InvalidData, format!("{} is damaged", self.file.name)));
        }
        Ok(bytes)
    }
}

impl Journal {
    /// The disk space of all scratch files.
    #[must_use]
    pub fn scratch_bytes(&self) -> u64 {
        self.shared.scratch.bytes.load(Ordering::Relaxed)
    }

    /// Writes bytes to a scratch file. This blocks.
    ///
    /// # Errors
    /// The disk fails or is full.
    pub fn write_scratch(&self, bytes: &[u8]) -> io::Result<ScratchPiece> {
        let (file, length) = (self.scratch_file()?, bytes.len());
        let offset = file.length.fetch_add(length as u64, Ordering::Relaxed);
        file.all_bytes.fetch_add(length as u64, Ordering::Relaxed);
        write_full(&*file.file, &mut [IoSlice::new(bytes)], offset)?;
        Ok(ScratchPiece { file, offset, length, checksum: crc32c::crc32c(bytes) })
    }

    fn scratch_file(&self) -> io::Result<Arc<ScratchFile>> {
        let (scratch, backend) = (&self.shared.scratch, &self.shared.backend);
        let mut newest = scratch.newest.lock();
        if let Some(file) = newest.0.upgrade().filter(|it| it.length.load(Ordering::Relaxed) < FILE_BYTES) {
            return Ok(file);
        }
        let name = format!("{PREFIX}{}", newest.1);
        let file = Arc::new(ScratchFile {
            file: backend.create(&name)?,
            backend: Arc::clone(backend),
            name,
            length: AtomicU64::new(0),
            all_bytes: Arc::clone(&scratch.bytes),
        });
        *newest = (Arc::downgrade(&file), newest.1 + 1);
        Ok(file)
    }
}
