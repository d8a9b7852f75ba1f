//! Protects the data directory of a node that has committed data which the rest of its cluster lacks.
//!
//! The finding is stored in a file, and later starts end before they open the journal. They could not rely on finding
//! the difference again, because the leader discards the log entries that show it.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;

const MARKER: &str = "diverged.txt";

fn advice(data_dir: &Path) -> String {
    format!(
        "a majority of the nodes has run on old copies of their data directories; unless this node was restored from a \
         copy too, it has the newest data, with confirmed messages that the other nodes lack; keep {0} and do not \
         replace this disk; copy the messages out with `fairlead journal salvage --replicated --data-dir {0} \
         NEW_DIRECTORY`, as described under 'Recover after a start from old copies' in docs/operating/cluster-recovery.md",
        data_dir.display()
    )
}

/// Logs the finding with its remedy, and marks the directory.
pub fn record(data_dir: &Path, reason: &str) {
    let advice = advice(data_dir);
    tracing::error!(reason, "stopping to protect this node's data: {advice}");
    let mark = || -> io::Result<()> {
        let mut file = File::create(data_dir.join(MARKER))?;
        writeln!(file, "{reason}\n{advice}")?;
        file.sync_all()?;
        File::open(data_dir)?.sync_all()
    };
    if let Err(error) = mark() {
        tracing::error!("cannot write {MARKER} in the data directory; do not start this node again: {error}");
    }
}

/// Refuses a directory that is marked.
///
/// # Errors
/// The directory is marked. The text has the remedy.
pub fn check(data_dir: &Path) -> Result<(), fairlead_cluster::Error> {
    if !data_dir.join(MARKER).exists() {
        return Ok(());
    }
    Err(fairlead_cluster::Error::Refused(format!(
        "the data directory is marked by {MARKER}: {}",
        advice(data_dir)
    )))
}
