//! A backend on a directory of a real file system.

use std::fs::{self, OpenOptions, TryLockError};
use std::io::{self, IoSlice, Read, Write};
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::fs::Advice;

use super::direct::{Appended, Direct, Staging};
use super::{Backend, File};
use crate::error::Error;
use crate::writer::aligned::BLOCK;

/// The file whose lock keeps a second process out. It has the process id of the first one.
pub(super) const LOCK: &str = "lock";
/// The most slices that one system call takes.
const MAX_SLICES: usize = 1024;

/// A folder of a real file system.
pub struct Folder {
    path: PathBuf,
    opened: Instant,
    /// The number of files opened so far.
    files: AtomicU64,
    /// Turns appended bytes into whole blocks.
    staging: Arc<Mutex<Staging>>,
}

impl Folder {
    /// Use this folder. It is created if it does not exist.
    ///
    /// # Errors
    /// The folder cannot be created.
    pub fn new(path: impl Into<PathBuf>) -> Result<Self, Error> {
        let path = path.into();
        fs::create_dir_all(&path).map_err(Error::io("creating", &path.to_string_lossy()))?;
        Ok(Self { path, opened: Instant::now(), files: AtomicU64::new(0), staging: Arc::default() })
    }

    /// The path of the folder.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The size of the file system in bytes, free or not.
    ///
    /// # Errors
    /// The system returns an error.
    pub fn disk_bytes(&self) -> Result<u64, Error> {
        let told = rustix::fs::statvfs(&self.path)
            .map_err(|error| Error::io("reading the size of", "the disk")(error.into()))?;
        Ok(told.f_blocks.saturating_mul(told.f_frsize))
    }

    fn real(&self, file: fs::File, path: PathBuf) -> Arc<dyn File> {
        let number = self.files.fetch_add(1, Ordering::Relaxed);
        Arc::new(RealFile { file, path, number, direct: OnceLock::new(), staging: Arc::clone(&self.staging) })
    }
}

struct RealFile {
    file: fs::File,
    /// The path that the file had when it was opened.
    path: PathBuf,
    /// Distinguishes the file from others of the folder.
    number: u64,
    /// For appends: opened by the first one. `None` if the file system has no direct writes.
    direct: OnceLock<Option<Direct>>,
    staging: Arc<Mutex<Staging>>,
}

impl RealFile {
    fn direct(&self) -> io::Result<Option<&Direct>> {
        if let Some(known) = self.direct.get() {
            return Ok(known.as_ref());
        }
        let opened = Direct::open(&self.path)?;
        Ok(self.direct.get_or_init(|| opened).as_ref())
    }
}

impl File for RealFile {
    fn length(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read_at(&self, into: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(into, offset)
    }

    fn write_at(&self, from: &[IoSlice<'_>], offset: u64) -> io::Result<usize> {
        match from {
            [one] => self.file.write_at(one, offset),
            many => Ok(rustix::io::pwritev(&self.file, &many[..many.len().min(MAX_SLICES)], offset)?),
        }
    }

    fn append_at(&self, from: &[IoSlice<'_>], offset: u64) -> io::Result<usize> {
        if let Some(direct) = self.direct()? {
            let appended = self.staging.lock().append(direct, (self.number, &self.file), from, offset)?;
            if let Appended::Written(count) = appended {
                return Ok(count);
            }
        }
        self.write_at(from, offset)
    }

    fn append_blocks(&self, blocks: &[u8], offset: u64) -> io::Result<bool> {
        self.direct()?.map_or(Ok(false), |direct| direct.write_blocks(blocks, offset))
    }

    fn drop_cache(&self, offsets: Range<u64>) {
        // The system keeps the pages that the range covers only in part.
        let block = BLOCK as u64;
        let (start, end) = (offsets.start / block * block, offsets.end.next_multiple_of(block));
        // This is only advice, and a read is correct without it.
        let _ = rustix::fs::fadvise(&self.file, start, NonZeroU64::new(end - start), Advice::DontNeed);
    }

    fn sync_data(&self) -> io::Result<()> {
        match self.direct.get() {
            Some(Some(direct)) => direct.sync_data(),
            Some(None) | None => self.file.sync_data(),
        }
    }
}

impl Backend for Folder {
    fn list(&self) -> io::Result<Vec<String>> {
        fs::read_dir(&self.path)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn File>> {
        let path = self.path.join(name);
        let file = OpenOptions::new().read(true).write(true).open(&path)?;
        Ok(self.real(file, path))
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn File>> {
        let path = self.path.join(name);
        let file = OpenOptions::new().read(true).write(true).create(true).truncate(true).open(&path)?;
        Ok(self.real(file, path))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.path.join(from), self.path.join(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        fs::remove_file(self.path.join(name))
    }

    fn sync_folder(&self) -> io::Result<()> {
        fs::File::open(&self.path)?.sync_all()
    }

    fn free_bytes(&self) -> io::Result<u64> {
        let told = rustix::fs::statvfs(&self.path)?;
        Ok(told.f_bavail.saturating_mul(told.f_frsize))
    }

    fn lock(&self) -> Result<Box<dyn Send + Sync>, Error> {
        let path = self.path.join(LOCK);
        let open = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path);
        let mut file = open.map_err(Error::io("opening", LOCK))?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let mut holder = String::new();
                // The id only helps people, so an unreadable file is not an error.
                let read = file.read_to_string(&mut holder).ok();
                return Err(Error::Locked { holder: read.and_then(|_| holder.trim().parse().ok()) });
            }
            Err(TryLockError::Error(source)) => return Err(Error::io("locking", LOCK)(source)),
        }
        // The id is only a hint, and a full disk must not prevent the start that frees it.
        let _ = file.set_len(0).and_then(|()| writeln!(file, "{}", std::process::id()));
        Ok(Box::new(file))
    }

    fn now(&self) -> Duration {
        self.opened.elapsed()
    }
}
