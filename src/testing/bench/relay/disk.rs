//! The cheapest way to make something durable: one block, written over an old one and synced at once.

use crate::folder::Folder;
use rustix::fs::{OFlags, fcntl_setfl};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

/// Writes past the page cache need this size and alignment.
#[repr(align(4096))]
struct Block([u8; 4096]);

/// A file without a name, on the disk that started brokers use.
pub struct Disk(Arc<File>);

impl Disk {
    pub fn new() -> io::Result<Disk> {
        let folder = Folder::new().map_err(|error| io::Error::other(error.to_string()))?;
        let file = File::create(folder.path().join("relay"))?;
        // Some file systems have only the page cache.
        let _ = fcntl_setfl(&file, OFlags::DIRECT);
        Ok(Disk(Arc::new(file)))
    }

    /// Another thread waits for the disk. This one keeps the core awake, since waking it takes as long as the write.
    pub async fn sync(&self) -> io::Result<()> {
        let file = Arc::clone(&self.0);
        let synced = tokio::task::spawn_blocking(move || {
            file.write_all_at(&Block([1; 4096]).0, 0)?;
            file.sync_data()
        });
        while !synced.is_finished() {
            std::thread::yield_now();
        }
        synced.await?
    }
}
