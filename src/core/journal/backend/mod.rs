//! The journal's interface to the disk: one directory of files.
//!
//! [`Folder`] is a directory of a real file system. [`simulated::Disk`] exists only in memory. Tests can
//! crash it, and make it fail.

mod direct;
mod folder;
mod read_only;
pub mod simulated;

use std::io::{self, IoSlice};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

pub use folder::Folder;
pub use read_only::ReadOnlyFolder;

use crate::error::Error;

/// A file in the folder.
pub trait File: Send + Sync {
    /// The length of the file in bytes.
    ///
    /// # Errors
    /// The system returns an error.
    fn length(&self) -> io::Result<u64>;

    /// Read at an offset. This may read fewer bytes than asked for; 0 bytes mean the end of the file.
    ///
    /// # Errors
    /// The system returns an error.
    fn read_at(&self, into: &mut [u8], offset: u64) -> io::Result<usize>;

    /// Write at an offset. This may write fewer bytes than given.
    ///
    /// # Errors
    /// The system returns an error.
    fn write_at(&self, from: &[IoSlice<'_>], offset: u64) -> io::Result<usize>;

    /// Write behind what was written last. This may write fewer bytes than given. If the file is longer, up
    /// to 4 KiB behind the new bytes may be lost.
    ///
    /// # Errors
    /// The system returns an error.
    fn append_at(&self, from: &[IoSlice<'_>], offset: u64) -> io::Result<usize> {
        self.write_at(from, offset)
    }

    /// Write whole blocks of 4 KiB without copying them. Their memory must begin at a multiple of 4 KiB.
    /// False if that is not possible; a part may have been written then.
    ///
    /// # Errors
    /// The system returns an error.
    fn append_blocks(&self, _blocks: &[u8], _offset: u64) -> io::Result<bool> {
        Ok(false)
    }

    /// Asks the system to forget its copy of these bytes, so that the next read gets them from the disk.
    fn drop_cache(&self, _offsets: Range<u64>) {}

    /// Make sure that everything written is on the disk.
    ///
    /// # Errors
    /// The system returns an error. It is then not known whether the bytes written before are lost.
    fn sync_data(&self) -> io::Result<()>;
}

/// A folder with the files of a journal.
pub trait Backend: Send + Sync {
    /// The names of all files.
    ///
    /// # Errors
    /// The system returns an error.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Open an existing file.
    ///
    /// # Errors
    /// The system returns an error.
    fn open(&self, name: &str) -> io::Result<Arc<dyn File>>;

    /// Create an empty file. An existing one is emptied.
    ///
    /// # Errors
    /// The system returns an error.
    fn create(&self, name: &str) -> io::Result<Arc<dyn File>>;

    /// Rename a file.
    ///
    /// # Errors
    /// The system returns an error.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Delete a file.
    ///
    /// # Errors
    /// The system returns an error.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Make sure that all names are on the disk as they are now.
    ///
    /// # Errors
    /// The system returns an error.
    fn sync_folder(&self) -> io::Result<()>;

    /// Bytes that can still be allocated.
    ///
    /// # Errors
    /// The system returns an error.
    fn free_bytes(&self) -> io::Result<u64>;

    /// Keep every other process out, as long as the result lives.
    ///
    /// # Errors
    /// [`Error::Locked`] if another process has the lock, or the system returns an error.
    fn lock(&self) -> Result<Box<dyn Send + Sync>, Error>;

    /// The time since some fixed moment. It is used for statistics, and for the age of spare files.
    fn now(&self) -> Duration;
}

/// Read until `into` is full or the file ends. Returns how many bytes were read.
///
/// # Errors
/// The system returns an error.
pub(crate) fn read_full(file: &dyn File, into: &mut [u8], offset: u64) -> io::Result<usize> {
    let mut filled = 0;
    while filled < into.len() {
        match file.read_at(&mut into[filled..], offset + filled as u64) {
            Ok(0) => break,
            Ok(count) => filled += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(filled)
}

/// Write all bytes, with as many calls as needed.
///
/// # Errors
/// The system returns an error. A part may have been written.
pub(crate) fn write_full(file: &dyn File, from: &mut [IoSlice<'_>], offset: u64) -> io::Result<()> {
    until_all(from, offset, |from, offset| file.write_at(from, offset))
}

/// Append all bytes, with as many calls as needed.
///
/// # Errors
/// The system returns an error. A part may have been written.
pub(crate) fn append_full(file: &dyn File, from: &mut [IoSlice<'_>], offset: u64) -> io::Result<()> {
    until_all(from, offset, |from, offset| file.append_at(from, offset))
}

fn until_all(
    mut from: &mut [IoSlice<'_>],
    mut offset: u64,
    mut write: impl FnMut(&[IoSlice<'_>], u64) -> io::Result<usize>,
) -> io::Result<()> {
    IoSlice::advance_slices(&mut from, 0);
    while !from.is_empty() {
        match write(from, offset) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(count) => {
                offset += count as u64;
                IoSlice::advance_slices(&mut from, count);
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
