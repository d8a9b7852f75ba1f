//! Snapshots of a running broker's data directory. Another broker can start from a snapshot.

use super::{CLUSTER_FOLDER, JOURNAL_FOLDER, Store};
use fairlead_journal::{Folder, JournalExport, KeptSegments, Pause, Position};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

/// The name of an unfinished copy, on which nothing starts.
pub const UNFINISHED_JOURNAL: &str = "journal.unfinished";
/// The lock file of an open journal. A copy has none.
const LOCK: &str = "lock";
/// The empty file that marks a journal as a copy, until a broker has recorded the restore.
pub const COPY_MARKER: &str = "restored";

/// A finished copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// The copy has everything before this position of the journal.
    pub position: u64,
}

/// Why a copy was not made.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The broker has no disk storage.
    #[error("cannot create a snapshot: this broker has no disk storage")]
    NothingKept,
    /// The broker is a node, whose journal is only a part of what a cluster has.
    #[error("a cluster node cannot create snapshots: use `fairlead ctl cluster backup`")]
    Node,
    /// The folder is not empty.
    #[error("the directory {} is not empty, expected an empty or new directory", .0.display())]
    NotEmpty(PathBuf),
    /// The folder is inside a journal, where it would be in the way of segments.
    #[error(
        "the directory {} is inside the journal {}, expected a path outside it",
        folder.display(),
        journal.display()
    )]
    InsideJournal {
        /// The folder that was asked for.
        folder: PathBuf,
        /// The journal around it.
        journal: PathBuf,
    },
    /// The file system has refused something.
    #[error("{action} {}: {source}", path.display())]
    Io {
        /// The attempted action.
        action: &'static str,
        /// The file or folder.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// The journal could not be copied.
    #[error(transparent)]
    Journal(#[from] fairlead_journal::Error),
}

fn io_error(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> SnapshotError + use<> {
    let path = path.to_path_buf();
    move |source| SnapshotError::Io { action, path, source }
}

/// Whether that folder is, or was, a broker's journal.
fn is_journal(folder: &Path) -> bool {
    folder.file_name().is_some_and(|name| name == JOURNAL_FOLDER) && folder.join(LOCK).exists()
}

/// Creates a directory for a copy, and checks that it is empty and outside all journals.
pub(crate) fn prepare_folder(folder: &Path) -> Result<(), SnapshotError> {
    let absolute = std::path::absolute(folder).map_err(io_error("finding", folder))?;
    if let Some(journal) = absolute.ancestors().find(|ancestor| is_journal(ancestor)) {
        let (folder, journal) = (folder.to_path_buf(), journal.to_path_buf());
        return Err(SnapshotError::InsideJournal { folder, journal });
    }
    fs::create_dir_all(folder).map_err(io_error("creating", folder))?;
    let mut there = fs::read_dir(folder).map_err(io_error("listing", folder))?;
    if there.next().is_some() { Err(SnapshotError::NotEmpty(folder.to_path_buf())) } else { Ok(()) }
}

/// Lets `write` create the journal of an empty directory. The journal gets its name only when it is complete.
pub(crate) fn write_journal<T, E: From<SnapshotError>>(
    folder: &Path,
    write: impl FnOnce(Folder) -> Result<T, E>,
) -> Result<T, E> {
    prepare_folder(folder)?;
    let unfinished = folder.join(UNFINISHED_JOURNAL);
    let written = write(Folder::new(&unfinished).map_err(SnapshotError::from)?);
    written.and_then(|result| Ok(finish_journal(folder, &unfinished).map(|()| result)?)).inspect_err(|_| {
        // An unfinished copy would be in the way of the next one. The first error says more than this one
        // could.
        let _ = fs::remove_dir_all(&unfinished);
    })
}

/// Durably creates the [`COPY_MARKER`] in the directory of a journal.
///
/// # Errors
/// The directory cannot be written.
pub fn mark_as_copy(journal: &Path) -> io::Result<()> {
    fs::File::create(journal.join(COPY_MARKER))?.sync_all()?;
    fs::File::open(journal)?.sync_all()
}

/// Marks a single broker's journal that was never opened in this data directory. Only the missing lock file
/// identifies a stored copy that lacks this mark.
///
/// # Errors
/// The directory cannot be written.
pub fn mark_if_unopened(data_dir: &Path) -> io::Result<()> {
    let journal = data_dir.join(JOURNAL_FOLDER);
    let mut files = journal.read_dir().into_iter().flatten().flatten();
    let has_segments = files.any(|file| file.path().extension().is_some_and(|it| it == "segment"));
    let is_known = [journal.join(LOCK), journal.join(COPY_MARKER), data_dir.join(CLUSTER_FOLDER)];
    if has_segments && !is_known.iter().any(|path| path.exists()) { mark_as_copy(&journal) } else { Ok(()) }
}

fn finish_journal(folder: &Path, unfinished: &Path) -> Result<(), SnapshotError> {
    mark_as_copy(unfinished).map_err(io_error("marking", unfinished))?;
    let lock = unfinished.join(LOCK);
    fs::remove_file(&lock).map_err(io_error("removing", &lock))?;
    let journal = folder.join(JOURNAL_FOLDER);
    fs::rename(unfinished, &journal).map_err(io_error("naming", &journal))?;
    let folder_file = fs::File::open(folder).map_err(io_error("opening", folder))?;
    folder_file.sync_all().map_err(io_error("syncing", folder))
}

impl Store {
    /// Copies everything that is on disk to an empty directory. No segment is freed meanwhile.
    pub(crate) fn copy_to(&self, folder: &Path) -> Result<Snapshot, SnapshotError> {
        write_journal(folder, |target| Ok(Snapshot { position: self.journal.copy_to(&target)?.0 }))
    }

    /// See [`Journal::copy_until`](fairlead_journal::Journal::copy_until).
    pub(crate) fn copy_until(
        &self,
        folder: &Path,
        position: Position,
        progress: &dyn Fn(u64, u64),
    ) -> Result<(), SnapshotError> {
        write_journal(folder, |target| Ok(self.journal.copy_until(&target, position, progress)?))
    }

    pub(crate) fn export(&self) -> JournalExport {
        self.journal.export()
    }

    /// See [`Journal::export_until`](fairlead_journal::Journal::export_until).
    pub(crate) fn export_until(&self, position: Position) -> JournalExport {
        self.journal.export_until(position)
    }

    pub(crate) fn keep_segments(&self) -> KeptSegments {
        self.journal.keep_segments()
    }

    pub(crate) fn pause(&self, most: Duration) -> Pause {
        self.journal.pause(most)
    }
}
