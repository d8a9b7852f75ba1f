//! A data folder that outlives its brokers.

use std::path::PathBuf;

/// It ends with this value.
pub struct Folder(pub PathBuf);

impl Folder {
    /// One that is made by whoever begins with it.
    pub fn new(name: &str) -> Folder {
        Folder(std::env::temp_dir().join(format!("fairlead-{name}-{}", std::process::id())))
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}
