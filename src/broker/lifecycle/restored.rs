//! The first startup on a restored backup or a snapshot: the data gets a new id, and its bridges are paused.

use super::StartError;
use fairlead_bridge::service::holds_for_restore;
use fairlead_engine::{Broker, COPY_MARKER, JOURNAL_FOLDER, mark_if_unopened};
use std::path::Path;
use std::{fs, io};

fn unwritable(data_dir: &Path) -> impl FnOnce(io::Error) -> StartError {
    move |source| StartError::CopyMarker { file: data_dir.join(JOURNAL_FOLDER).join(COPY_MARKER), source }
}

/// Marks a copy that lacks its marker. This must run before anything opens the journal.
pub(super) fn recognize(data_dir: &Path) -> Result<(), StartError> {
    mark_if_unopened(data_dir).map_err(unwritable(data_dir))
}

/// Records the restore, if the journal is marked as a copy. This must run before the node or any bridge starts.
pub(super) async fn record(data_dir: &Path, broker: &Broker) -> Result<(), StartError> {
    let journal = data_dir.join(JOURNAL_FOLDER);
    let marker = journal.join(COPY_MARKER);
    if !marker.try_exists().map_err(unwritable(data_dir))? {
        return Ok(());
    }
    broker
        .record_restore(getrandom::u32().map_err(StartError::Randomness)?, holds_for_restore(broker))
        .await?;
    // A node keeps the marker, because it repeats an interrupted adoption from the unchanged journal.
    if !broker.is_node() {
        let removed = fs::remove_file(&marker).and_then(|()| fs::File::open(&journal)?.sync_all());
        removed.map_err(unwritable(data_dir))?;
        tracing::info!(data_id = broker.data_id(), "starting on restored data");
    }
    Ok(())
}
