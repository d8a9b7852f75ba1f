//! Presents the parts of a stored backup as the read-only files of a journal.

use super::manifest::{self, Manifest, PART_BYTES, Part};
use super::outcome::Failure;
use super::repository::Repository;
use crate::journal::progress;
use fairlead_journal::backend::File;
use fairlead_journal::{Backend, Error};
use std::collections::VecDeque;
use std::io::{self, ErrorKind, IoSlice};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// A record is shorter than a part, so reading it needs at most two.
const CACHED_PARTS: usize = 2;

/// Called before each download. A failure ends the work.
pub(super) type Proceed = Box<dyn Fn() -> Result<(), Failure> + Send + Sync>;

pub(super) struct StoredFiles {
    repository: Repository,
    name: String,
    manifest: Manifest,
    parts: Vec<Part>,
    proceed: Proceed,
    downloads: Mutex<Downloads>,
}

struct Downloads {
    /// The numbers and the contents of the latest parts.
    cached: VecDeque<(usize, Vec<u8>)>,
    is_read: Vec<bool>,
    read_bytes: u64,
    /// The first failure. The journal gets only an I/O error, and tries its other files.
    failure: Option<Failure>,
    show: Box<dyn FnMut(&str) + Send>,
}

impl StoredFiles {
    pub(super) fn new(
        repository: &Repository,
        (name, manifest): (&str, &Manifest),
        proceed: Proceed,
    ) -> Arc<Self> {
        let parts = Vec::from_iter(manifest::parts_of(&manifest.files));
        let downloads = Mutex::new(Downloads {
            cached: VecDeque::new(),
            is_read: vec![false; parts.len()],
            read_bytes: 0,
            failure: None,
            show: Box::new(progress()),
        });
        let (repository, name, manifest) = (repository.clone(), name.to_owned(), manifest.clone());
        Arc::new(StoredFiles { repository, name, manifest, parts, proceed, downloads })
    }

    pub(super) fn directory(self: &Arc<Self>, path: &str) -> impl Backend + use<> {
        Directory { files: Arc::clone(self), prefix: format!("{path}/") }
    }

    /// Fails if a download has failed.
    pub(super) fn check_reads(&self) -> Result<(), Failure> {
        self.downloads().failure.clone().map_or(Ok(()), Err)
    }

    /// Downloads the parts that nothing has needed, which compares their checksums.
    pub(super) fn read_rest(&self) -> Result<(), Failure> {
        let is_read = self.downloads().is_read.clone();
        self.parts
            .iter()
            .filter(|part| !is_read[part.number])
            .try_for_each(|part| self.with_part(*part, |_| ()))
    }

    fn downloads(&self) -> MutexGuard<'_, Downloads> {
        self.downloads.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn with_part<R>(&self, part: Part, read: impl FnOnce(&[u8]) -> R) -> Result<R, Failure> {
        self.check_reads()?;
        let downloads = &mut *self.downloads();
        if let Some((_, bytes)) = downloads.cached.iter().find(|(number, _)| *number == part.number) {
            return Ok(read(bytes));
        }
        downloads.cached.truncate(CACHED_PARTS - 1);
        let bytes =
            (self.proceed)().and_then(|()| self.repository.read_part((&self.name, &self.manifest), part));
        let bytes = bytes.inspect_err(|failure| downloads.failure = Some(failure.clone()))?;
        if !std::mem::replace(&mut downloads.is_read[part.number], true) {
            downloads.read_bytes += part.length;
            let total = self.manifest.summary(&self.name).bytes;
            (downloads.show)(&format!("verified {} of {total} bytes", downloads.read_bytes));
        }
        let result = read(&bytes);
        downloads.cached.push_front((part.number, bytes));
        Ok(result)
    }
}

struct Directory {
    files: Arc<StoredFiles>,
    prefix: String,
}

struct StoredFile {
    files: Arc<StoredFiles>,
    /// The index of the file in the manifest.
    index: usize,
}

fn read_only<T>() -> io::Result<T> {
    Err(ErrorKind::ReadOnlyFilesystem.into())
}

impl Directory {
    fn names(&self) -> impl Iterator<Item = Option<&str>> {
        self.files.manifest.files.iter().map(|file| file.path.strip_prefix(&self.prefix))
    }
}

impl Backend for Directory {
    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.names().flatten().map(str::to_owned).collect())
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn File>> {
        let index = self.names().position(|it| it == Some(name)).ok_or(ErrorKind::NotFound)?;
        Ok(Arc::new(StoredFile { files: Arc::clone(&self.files), index }))
    }

    fn create(&self, _name: &str) -> io::Result<Arc<dyn File>> {
        read_only()
    }

    fn rename(&self, _from: &str, _to: &str) -> io::Result<()> {
        read_only()
    }

    fn remove(&self, _name: &str) -> io::Result<()> {
        read_only()
    }

    fn sync_folder(&self) -> io::Result<()> {
        read_only()
    }

    fn free_bytes(&self) -> io::Result<u64> {
        read_only()
    }

    fn lock(&self) -> Result<Box<dyn Send + Sync>, Error> {
        Ok(Box::new(()))
    }

    fn now(&self) -> Duration {
        Duration::ZERO
    }
}

impl File for StoredFile {
    fn length(&self) -> io::Result<u64> {
        Ok(self.files.manifest.files[self.index].size)
    }

    fn read_at(&self, into: &mut [u8], offset: u64) -> io::Result<usize> {
        let (file, parts) = (&self.files.manifest.files[self.index], &self.files.parts);
        if offset >= file.length {
            let zeros = file.size.saturating_sub(offset).min(into.len() as u64) as usize;
            into[..zeros].fill(0);
            return Ok(zeros);
        }
        let part =
            parts[parts.partition_point(|part| part.file < self.index) + (offset / PART_BYTES) as usize];
        let copied = self
            .files
            .with_part(part, |bytes| io::Read::read(&mut &bytes[(offset - part.offset) as usize..], into));
        copied.map_err(|failure| io::Error::other(failure.message))?
    }

    fn write_at(&self, _from: &[IoSlice<'_>], _offset: u64) -> io::Result<usize> {
        read_only()
    }

    fn sync_data(&self) -> io::Result<()> {
        read_only()
    }
}
