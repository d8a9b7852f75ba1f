//! Prevents a cluster node from opening the data of a single broker, and the reverse. Either would treat the
//! other's queues as deleted.

use super::SetupError;
use fairlead_engine::{JOURNAL_FOLDER, holds_data};
use fairlead_journal::{Folder, Stopped};
use fairlead_kernel::message::HeadReaders;
use std::path::Path;

/// The folder in `data_dir` with the node's identity and the agreed log. It is made before the journal, so that a
/// crash in between does not leave what looks like a single broker.
pub const NAME: &str = fairlead_engine::CLUSTER_FOLDER;

/// Checks that the data folder is new, or of the right kind.
///
/// # Errors
/// It is of the other kind, or incomplete.
pub fn check(data_dir: &Path, is_node: bool, readers: HeadReaders) -> Result<(), SetupError> {
    let has_files = |name| data_dir.join(name).read_dir().is_ok_and(|mut files| files.next().is_some());
    // A journal that cannot be opened is left to the start, which says what is wrong with it.
    let has_data = || {
        Folder::new(data_dir.join(JOURNAL_FOLDER))
            .and_then(|folder| Stopped::open(&folder))
            .is_ok_and(|journal| holds_data(&journal, readers))
    };
    let error = match (is_node, data_dir.join(NAME).is_dir()) {
        (false, true) => SetupError::FolderOfNode,
        (true, false) if has_files(JOURNAL_FOLDER) => SetupError::FolderOfSingleBroker,
        (true, true) if !has_files(NAME) && has_files(JOURNAL_FOLDER) && has_data() => {
            SetupError::FolderOfSingleBroker
        }
        (true, true) if has_files(NAME) && !has_files(JOURNAL_FOLDER) => SetupError::JournalLost,
        (false, false) | (true, _) => return Ok(()),
    };
    Err(error(data_dir.to_owned()))
}
