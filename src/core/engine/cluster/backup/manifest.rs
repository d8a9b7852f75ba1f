//! The file beside the journal in a node's copy. It is written last, so a copy without it is incomplete.
//!
//! ```text
//! CRC-32C of the rest 4 | the manifest, as MessagePack with field names | the cluster metadata
//! ```

use crate::model::{decode_next, encode_named};
use fairlead_cluster_api::NodeId;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

/// The name of the file that marks a directory as one node's part of a backup.
pub const BACKUP_MANIFEST: &str = "backup.manifest";

#[derive(Serialize, Deserialize)]
pub(super) struct Manifest {
    /// A random number that all copies of one backup share.
    pub(super) backup: u64,
    pub(super) node: NodeId,
    pub(super) name: String,
    /// The end of the copied journal.
    pub(super) position: u64,
    /// Only in the coordinator's copy: the members that were down, and whose data the other copies have.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) absent: Vec<NodeId>,
    /// A snapshot of the cluster metadata.
    #[serde(skip)]
    pub(super) metadata: Vec<u8>,
}

impl Manifest {
    pub(super) fn encode(&self) -> Vec<u8> {
        let bytes = [&encode_named(self)[..], &self.metadata].concat();
        [&crc32c::crc32c(&bytes).to_le_bytes()[..], &bytes].concat()
    }

    pub(super) fn write(&self, folder: &Path) -> io::Result<()> {
        let mut file = File::create_new(folder.join(BACKUP_MANIFEST))?;
        file.write_all(&self.encode())?;
        file.sync_all()?;
        folder.ancestors().take(2).try_for_each(|folder| File::open(folder)?.sync_all())
    }

    pub(super) fn read(folder: &Path) -> Result<Manifest, String> {
        let file = fs::read(folder.join(BACKUP_MANIFEST)).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => format!("{BACKUP_MANIFEST} is missing, so the copy is incomplete"),
            _ => format!("cannot read {BACKUP_MANIFEST}: {error}"),
        })?;
        let (_, mut bytes) = file
            .split_first_chunk()
            .filter(|(checksum, bytes)| u32::from_le_bytes(**checksum) == crc32c::crc32c(bytes))
            .ok_or_else(|| format!("{BACKUP_MANIFEST} is damaged: its checksum does not match"))?;
        let manifest: Manifest =
            decode_next(&mut bytes).map_err(|error| format!("cannot decode {BACKUP_MANIFEST}: {error}"))?;
        Ok(Manifest { metadata: bytes.to_vec(), ..manifest })
    }
}
