//! Prevents a cluster node from opening the data of a single broker, and the reverse. Either would treat the
//! other's queues as deleted.

use super::SetupError;
use crate::config::Cluster;
use fairlead_cli::UNFINISHED_RESTORE;
use fairlead_engine::cluster::BACKUP_MANIFEST;
use fairlead_engine::{JOURNAL_FOLDER, UNFINISHED_JOURNAL, has_belonged_to_node, holds_data};
use fairlead_journal::{Folder, Stopped};
use fairlead_kernel::message::HeadReaders;
use std::path::Path;

/// The folder in `data_dir` with the node's identity and the agreed log. It is made before the journal, so that a
/// crash in between does not leave what looks like a single broker.
pub const NAME: &str = fairlead_engine::CLUSTER_FOLDER;

/// Checks that the data folder is new, of the right kind, or to be adopted.
///
/// # Errors
/// It is of the other kind, or incomplete.
pub fn check(data_dir: &Path, cluster: Option<&Cluster>, readers: HeadReaders) -> Result<(), SetupError> {
    let has_files = |name| data_dir.join(name).read_dir().is_ok_and(|mut files| files.next().is_some());
    // A journal that cannot be opened is left to the start, which says what is wrong with it.
    let journal_is = |check: fn(&Stopped, HeadReaders) -> bool| {
        Folder::new(data_dir.join(JOURNAL_FOLDER))
            .and_then(|folder| Stopped::open(&folder))
            .is_ok_and(|journal| check(&journal, readers))
    };
    let is_marked = data_dir.join(NAME).is_dir();
    let error = match (cluster, has_files(NAME), has_files(JOURNAL_FOLDER)) {
        _ if data_dir.join(BACKUP_MANIFEST).exists() => SetupError::PartOfBackup,
        _ if data_dir.join(UNFINISHED_RESTORE).exists() => SetupError::UnfinishedRestore,
        (.., false) if data_dir.join(UNFINISHED_JOURNAL).exists() => SetupError::UnfinishedCopy,
        (None, ..) if is_marked => SetupError::FolderOfNode,
        (Some(Cluster { adopt: true, .. }), false, true) if journal_is(has_belonged_to_node) => {
            SetupError::JournalOfFormerNode
        }
        (Some(Cluster { adopt: false, .. }), false, true) if !is_marked || journal_is(holds_data) => {
            SetupError::FolderOfSingleBroker
        }
        (Some(_), true, false) => SetupError::JournalLost,
        _ => return Ok(()),
    };
    Err(error(data_dir.to_owned()))
}
