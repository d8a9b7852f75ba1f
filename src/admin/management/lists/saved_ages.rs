//! Keeps the ages of waiting messages in a file, so that they outlast a restart.
//!
//! The file is only a hint. It is not synced, and without it the ages begin again.

use fairlead_engine::Broker;
use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;
use tracing::debug;

const FILE: &str = "message-ages";
const INTERVAL: Duration = Duration::from_secs(10);

/// Restores the ages, and then saves their changes for as long as the current runtime exists.
pub(crate) fn start(broker: Arc<Broker>, data_dir: &Path) {
    let (Ok(runtime), path) = (Handle::try_current(), data_dir.join(FILE)) else { return };
    runtime.spawn(async move {
        broker.joined().await;
        let mut written: Option<Vec<u8>> = None;
        loop {
            let (reports, path) = (Arc::clone(broker.reports()), path.clone());
            let step = spawn_blocking(move || {
                let written = written.unwrap_or_else(|| {
                    let found = fs::read(&path).unwrap_or_default();
                    reports.restore_ages(&found);
                    found
                });
                let current = reports.save_ages();
                if current != written
                    && let Err(error) = replace(&path, &current)
                {
                    debug!(%error, "failed to save the ages of messages");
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
