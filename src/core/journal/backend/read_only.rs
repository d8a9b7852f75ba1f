//! A directory that is read, and never changed.

use std::fs::{self, TryLockError};
use std::io::{self, IoSlice};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::io::Errno;

use super::folder::LOCK;
use super::{Backend, File};
use crate::error::Error;
use crate::writer::aligned::BLOCK;

/// A directory of a real file system that discards all changes. Opening a journal begins an epoch and
/// recycles segments. With this backend it can be opened to read its records, even on a read-only medium.
///
/// A block that the disk refuses to read is read as zeros, so that it costs only its own records.
#[derive(Debug)]
pub struct ReadOnlyFolder {
    path: PathBuf,
    opened: Instant,
}

impl ReadOnlyFolder {
    /// The directory at this path.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into(), opened: Instant::now() }
    }
}

/// `None` is a file that only the discarded changes have created.
struct ReadOnlyFile(Option<fs::File>);

impl File for ReadOnlyFile {
    fn length(&self) -> io::Result<u64> {
        self.0.as_ref().map_or(Ok(0), |file| Ok(file.metadata()?.len()))
    }

    fn read_at(&self, into: &mut [u8], offset: u64) -> io::Result<usize> {
        let Some(file) = &self.0 else { return Ok(0) };
        let is_bad_block = |error: &io::Error| Errno::from_io_error(error) == Some(Errno::IO);
        file.read_at(into, offset).or_else(|error| {
            let length = into.len().min(BLOCK - (offset % BLOCK as u64) as usize);
            match file.read_at(&mut into[..length], offset) {
                Err(again) if is_bad_block(&error) && is_bad_block(&again) => {
                    into[..length].fill(0);
                    Ok(length)
                }
                read => read,
            }
        })
    }

    fn write_at(&self, from: &[IoSlice<'_>], _offset: u64) -> io::Result<usize> {
        Ok(from.iter().map(|slice| slice.len()).sum())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }
}

impl Backend for ReadOnlyFolder {
    fn list(&self) -> io::Result<Vec<String>> {
        fs::read_dir(&self.path)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn File>> {
        match fs::File::open(self.path.join(name)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => self.create(name),
            opened => Ok(Arc::new(ReadOnlyFile(Some(opened?)))),
        }
    }

    fn create(&self, _name: &str) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(ReadOnlyFile(None)))
    }

    fn rename(&self, _from: &str, _to: &str) -> io::Result<()> {
        Ok(())
    }

    fn remove(&self, _name: &str) -> io::Result<()> {
        Ok(())
    }

    fn sync_folder(&self) -> io::Result<()> {
        Ok(())
    }

    fn free_bytes(&self) -> io::Result<u64> {
        Ok(u64::MAX / 2)
    }

    fn lock(&self) -> Result<Box<dyn Send + Sync>, Error> {
        // A copy has no lock file. Other readers may hold the lock too, but a broker cannot.
        let Ok(file) = fs::File::open(self.path.join(LOCK)) else { return Ok(Box::new(())) };
        match file.try_lock_shared() {
            Err(TryLockError::WouldBlock) => {
                let holder = io::read_to_string(&file).ok().and_then(|text| text.trim().parse().ok());
                Err(Error::Locked { holder })
            }
            Ok(()) | Err(TryLockError::Error(_)) => Ok(Box::new(file)),
        }
    }

    fn now(&self) -> Duration {
        self.opened.elapsed()
    }
}
