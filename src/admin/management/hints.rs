//! Keeps estimates in small files, so that they outlast a restart.
//!
//! Such a file is only a hint. It is not synced, and neither recovery nor a backup reads it. Each file has its own task,
//! so a disk that hangs delays nothing else.

use fairlead_engine::Broker;
use fairlead_engine::report::Reports;
use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;
use tracing::debug;

const INTERVAL: Duration = Duration::from_secs(10);

/// State that is useful after a restart, but that the broker can do without.
pub(crate) trait Hint: Send + Sync + 'static {
    /// The name of the file in the data directory.
    const FILE: &str;

    /// Takes the content of the file, which may be empty or damaged.
    fn restore(&self, bytes: &[u8]);

    /// The content of the file. It is empty if there is nothing to keep.
    fn save(&self) -> Vec<u8>;
}

impl Hint for Reports {
    const FILE: &str = "message-ages";

    fn restore(&self, bytes: &[u8]) {
        self.restore_ages(bytes);
    }

    fn save(&self) -> Vec<u8> {
        self.save_ages()
    }
}

/// Restores a hint, and then saves its changes for as long as the current runtime exists.
pub(crate) fn keep<H: Hint>(hint: Arc<H>, broker: Arc<Broker>, data_dir: &Path) {
    let (Ok(runtime), path) = (Handle::try_current(), data_dir.join(H::FILE)) else { return };
    runtime.spawn(async move {
        broker.joined().await;
        let mut written: Option<Vec<u8>> = None;
        loop {
            let (hint, path) = (Arc::clone(&hint), path.clone());
            let step = spawn_blocking(move || {
                let written = written.unwrap_or_else(|| {
                    let found = fs::read(&path).unwrap_or_default();
                    hint.restore(&found);
                    found
                });
                let current = hint.save();
                if current != written
                    && let Err(error) = replace(&path, &current)
                {
                    debug!(%error, file = H::FILE, "failed to save a hint");
                    return written;
                }
                current
            });
            let Ok(bytes) = step.await else { return };
            written = Some(bytes);
            tokio::time::sleep(INTERVAL).await;
        }
    });
}

fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let new = path.with_extension("new");
    fs::write(&new, bytes)?;
    fs::rename(new, path)
}
