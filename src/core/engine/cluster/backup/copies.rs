//! Finds the nodes' copies in a backup, checks that they are complete and belong together, and opens them.

use super::COPY_PREFIX;
use super::manifest::Manifest;
use crate::cluster::map::Map;
use crate::store::group::CopyError;
use crate::store::{JOURNAL_FOLDER, Recovered, SnapshotError, recover_copy};
use fairlead_cluster_api::NodeId;
use fairlead_journal::ReadOnlyFolder;
use fairlead_kernel::Time;
use fairlead_kernel::message::HeadReaders;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs;
use std::path::{Path, PathBuf};

/// Why a backup was not merged.
#[derive(Debug, thiserror::Error)]
pub enum MergeError {
    /// A copy is missing or damaged, or does not belong to the others.
    #[error("{}: {cause}", place.display())]
    Backup {
        /// The directory of the backup, or of the copy.
        place: PathBuf,
        /// What is wrong there.
        cause: String,
    },
    /// The new data directory cannot be used.
    #[error(transparent)]
    Target(#[from] SnapshotError),
    /// The new journal cannot be written, for this reason.
    #[error("cannot write the new journal: {0}")]
    Write(String),
}

/// Explains why a queue in the journal at `place` was not copied.
pub(super) fn copy_fault(place: &Path, queue: &str, error: CopyError) -> MergeError {
    match error {
        CopyError::Read(cause) => fault(place, format!("cannot read queue {queue:?}: {cause}")),
        CopyError::Write(cause) => MergeError::Write(cause),
    }
}

pub(super) fn fault(place: &Path, cause: impl Display) -> MergeError {
    MergeError::Backup { place: place.to_owned(), cause: cause.to_string() }
}

/// One node's part of a backup.
pub(super) struct NodeCopy {
    pub(super) folder: PathBuf,
    pub(super) manifest: Manifest,
}

/// The newest cluster metadata in a backup, and the copies of all members that took part.
pub(super) fn find(backup: &Path) -> Result<(Map, Vec<NodeCopy>), MergeError> {
    let names = fs::read_dir(backup).and_then(|all| all.map(|it| Ok(it?.file_name())).collect());
    let mut names: Vec<_> = names.map_err(|error| fault(backup, error))?;
    names.retain(|name| name.to_string_lossy().starts_with(COPY_PREFIX));
    names.sort();
    let (mut copies, mut maps) = (BTreeMap::<NodeId, NodeCopy>::new(), Vec::new());
    for folder in names.into_iter().map(|name| backup.join(name)) {
        let manifest = Manifest::read(&folder).map_err(|cause| fault(&folder, cause))?;
        if let Some(other) = copies.values().find(|other| other.manifest.backup != manifest.backup) {
            let other = other.folder.display();
            return Err(fault(&folder, format!("this copy and {other} belong to different backups")));
        }
        if let Some(other) = copies.get(&manifest.node) {
            let (name, other) = (&manifest.name, other.folder.display());
            return Err(fault(&folder, format!("this copy and {other} are both of node {name}")));
        }
        maps.push(Map::restore(&manifest.metadata).map_err(|error| fault(&folder, error))?);
        copies.insert(manifest.node, NodeCopy { folder, manifest });
    }
    let map = maps.into_iter().max_by_key(Map::progress).ok_or_else(|| {
        fault(backup, format!("no copy was found; expected a subdirectory {COPY_PREFIX}NAME for each node"))
    })?;
    let was_absent = |node: &NodeId| copies.values().any(|copy| copy.manifest.absent.contains(node));
    if let Some((_, name)) =
        map.members().iter().find(|(node, _)| !copies.contains_key(node) && !was_absent(node))
    {
        let cause =
            format!("the copy of node {name} is missing; expected {COPY_PREFIX}{name} from its machine");
        return Err(fault(backup, cause));
    }
    Ok((map, copies.into_values().collect()))
}

impl NodeCopy {
    /// Reads what is left of the journal. The copy is not changed.
    pub(super) fn open(&self, readers: HeadReaders, now: Time) -> Result<Recovered, MergeError> {
        let folder = self.folder.join(JOURNAL_FOLDER);
        let mut recovered = recover_copy(ReadOnlyFolder::new(&folder), readers, now)
            .map_err(|error| fault(&folder, error))?;
        let (end, expected) = (recovered.found.end.0, self.manifest.position);
        let cause = format!(
            "the journal ends at position {end}, expected {expected}: it is damaged, was changed, or belongs to \
             another copy"
        );
        match end.cmp(&expected) {
            Ordering::Greater => return Err(fault(&folder, cause)),
            Ordering::Less => recovered.skipped.add_record(None, &cause),
            Ordering::Equal => {}
        }
        let is_unknown = recovered.skipped.may_lack_declarations();
        if recovered.store.node().map_or(!is_unknown, |node| node != self.manifest.node) {
            return Err(fault(
                &folder,
                format!("the journal does not belong to node {}", self.manifest.name),
            ));
        }
        Ok(recovered)
    }
}
