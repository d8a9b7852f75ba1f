//! A directory of a real file system that is deleted after its test.

use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};

use fairlead_journal::Folder;

pub struct Temporary(pub PathBuf);

impl Temporary {
    pub fn new() -> Self {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        Self(std::env::temp_dir().join(format!("fairlead-journal-{}-{number}", std::process::id())))
    }

    pub fn folder(&self) -> Folder {
        Folder::new(&self.0).expect("made")
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        // If the folder cannot be deleted, the system will do that.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}
