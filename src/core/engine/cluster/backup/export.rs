//! The files of a backup, for a client that reads them over the network. They have the layout of a snapshot, or
//! of one node's copy in the backup of a cluster.

use super::COPY_PREFIX;
use super::manifest::{BACKUP_MANIFEST, Manifest};
use crate::store::JOURNAL_FOLDER;
use fairlead_journal::{Error, ExportedFile, JournalExport};

/// A consistent state of this broker's data. Its journal segments are kept until it is dropped.
pub struct Export {
    journal: JournalExport,
    /// Empty for a single broker, and otherwise the directory of the node's copy with a slash.
    prefix: String,
    /// A node's manifest, which is the last file.
    manifest: Option<Vec<u8>>,
}

impl Export {
    pub(crate) fn of_single_broker(journal: JournalExport) -> Export {
        Export { journal, prefix: String::new(), manifest: None }
    }

    pub(super) fn of_node(journal: JournalExport, manifest: &Manifest) -> Export {
        Export {
            journal,
            prefix: format!("{COPY_PREFIX}{}/", manifest.name),
            manifest: Some(manifest.encode()),
        }
    }

    /// The files. Their names are relative paths.
    #[must_use]
    pub fn files(&self) -> Vec<ExportedFile> {
        let prefix = &self.prefix;
        let segments = (self.journal.files())
            .map(|file| ExportedFile { name: format!("{prefix}{JOURNAL_FOLDER}/{}", file.name), ..file });
        let manifest = self.manifest.iter().map(|bytes| {
            let length = bytes.len() as u64;
            ExportedFile { name: format!("{prefix}{BACKUP_MANIFEST}"), length, size: length }
        });
        segments.chain(manifest).collect()
    }

    /// See [`JournalExport::read`]. This blocks while the disk is read.
    #[must_use]
    pub fn read(&self, index: usize, offset: u64, most: usize) -> Option<Result<Vec<u8>, Error>> {
        if index != self.journal.files().len() {
            return self.journal.read(index, offset, most);
        }
        let rest = self.manifest.as_ref()?.get(usize::try_from(offset).ok()?..)?;
        Some(Ok(rest[..most.min(rest.len())].to_vec()))
    }

    /// See [`JournalExport::withholds_scarce_space`].
    #[must_use]
    pub fn withholds_scarce_space(&self) -> bool {
        self.journal.withholds_scarce_space()
    }
}
