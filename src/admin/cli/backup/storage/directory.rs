//! A location that is a directory. Each object is a file.

use super::{Listing, Storage, is_full};
use crate::backup::manifest::{OBJECT_BYTES, damaged};
use crate::backup::outcome::{Failure, Reason};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

pub(super) struct Directory(pub(super) PathBuf);

fn failure(action: &str, path: &Path, error: &io::Error) -> Failure {
    let reason = match error.kind() {
        _ if is_full(error) => Reason::StorageFull,
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => Reason::StorageAccessDenied,
        _ => Reason::StorageError,
    };
    reason.because(format!("cannot {action} {}: {error}", path.display()))
}

/// Turns the error for a missing file into `None`.
fn existing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
        result => result.map(Some),
    }
}

fn sync_parent(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), |parent| File::open(parent)?.sync_all())
}

/// Like [`fs::create_dir_all`], but durable.
fn create_directory(path: &Path) -> io::Result<()> {
    let missing = Vec::from_iter(path.ancestors().take_while(|it| !it.exists()));
    fs::create_dir_all(path)?;
    missing.into_iter().try_for_each(sync_parent)
}

fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    path.parent().map_or(Ok(()), create_directory)?;
    let mut file = File::create(path)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    sync_parent(path)
}

impl Storage for Directory {
    fn location(&self) -> String {
        self.0.display().to_string()
    }

    fn get(&self, key: &str) -> Result<Option<Vec<u8>>, Failure> {
        let path = self.0.join(key);
        let unreadable = |error| failure("read", &path, &error);
        match existing(fs::metadata(&path)).map_err(unreadable)? {
            Some(found) if !found.is_file() || found.len() > OBJECT_BYTES => {
                Err(damaged(key, "expected a regular file of at most 32 MiB"))
            }
            _ => existing(fs::read(&path)).map_err(unreadable),
        }
    }

    fn put(&self, key: &str, bytes: Vec<u8>) -> Result<(), Failure> {
        let path = self.0.join(key);
        write(&path, &bytes).map_err(|error| failure("write", &path, &error))
    }

    fn create(&self, key: &str, bytes: Vec<u8>) -> Result<(), Failure> {
        let (path, unfinished) = (self.0.join(key), self.0.join(format!("{key}.unfinished")));
        // A hard link would never replace a file, but many network file systems have none.
        let create = || {
            if !path.try_exists()? {
                write(&unfinished, &bytes)?;
                fs::rename(&unfinished, &path)?;
            }
            sync_parent(&path)
        };
        create().map_err(|error| {
            let _ = fs::remove_file(&unfinished);
            failure("write", &path, &error)
        })
    }

    fn list(&self, directory: &str) -> Result<Listing, Failure> {
        let path = self.0.join(directory);
        let list = || {
            let mut listing = Listing::default();
            for entry in existing(fs::read_dir(&path))?.into_iter().flatten() {
                let entry = entry?;
                // Symbolic links are not followed, so nothing outside the location is ever deleted.
                match (entry.file_name().into_string(), existing(entry.metadata())?) {
                    (Ok(name), Some(found)) if found.is_dir() => listing.directories.push(name),
                    (Ok(name), Some(found)) if found.is_file() => listing.objects.push((name, found.len())),
                    _ => {}
                }
            }
            Ok(listing)
        };
        list().map_err(|error| failure("list", &path, &error))
    }

    fn delete(&self, directory: &str, names: &[String]) -> Result<(), Failure> {
        let directory = self.0.join(directory);
        if directory.is_symlink() {
            return Ok(());
        }
        for path in names.iter().map(|name| directory.join(name)) {
            existing(fs::remove_file(&path)).map_err(|error| failure("delete", &path, &error))?;
        }
        // This ends at the first directory that is not empty.
        let _ = directory.ancestors().take_while(|it| *it != self.0).try_for_each(fs::remove_dir);
        Ok(())
    }
}
