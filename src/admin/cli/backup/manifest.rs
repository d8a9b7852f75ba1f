//! The objects of one backup.
//!
//! ```text
//! NAME/parts-ATTEMPT/owner.json   written first; it shows whose leftovers the parts are if the attempt fails
//! NAME/parts-ATTEMPT/00000000     the files, cut into parts and numbered in the order of the manifest
//! NAME/fairlead-backup.json       the manifest, written last
//! ```

use super::outcome::{Failure, Reason};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

pub(super) const MANIFEST: &str = "fairlead-backup.json";
pub(super) const OWNER: &str = "owner.json";
pub(super) const PARTS_PREFIX: &str = "parts-";
/// The size of every part except the last one of a file. The broker sends this much per response.
pub(super) const PART_BYTES: u64 = 8 << 20;
/// The largest object that is read. A manifest of this size describes more than 2 TiB.
pub(super) const OBJECT_BYTES: u64 = 32 << 20;
const FORMAT: &str = "fairlead-backup";
const VERSION: u32 = 1;
const NAME_BYTES: usize = 253;

/// The fields that the manifests and owner files of all format versions have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Header {
    format: String,
    format_version: u32,
    pub(super) source: String,
    /// The identity of the broker's data. A stored manifest may lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) data_id: Option<String>,
}

impl Header {
    pub(super) fn new(source: &str, data_id: Option<String>) -> Header {
        Header { format: FORMAT.to_owned(), format_version: VERSION, source: source.to_owned(), data_id }
    }

    /// Whether a backup with this header may delete the leftovers that have the owner file `other`.
    pub(super) fn owns(&self, other: &Header) -> bool {
        other == self || *other == Header::new(&self.source, None)
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Manifest {
    #[serde(flatten)]
    pub(super) header: Header,
    /// RFC 3339 in UTC with milliseconds, so that it sorts as text. Every earlier confirmed message is included.
    pub(super) started_at: String,
    pub(super) broker_version: String,
    /// The number of nodes of a cluster. It is 0 for a single broker.
    pub(super) nodes: usize,
    /// The directory with the parts.
    pub(super) parts: String,
    pub(super) files: Vec<File>,
    /// Whether the parts were read back and checked before this was written. A stored manifest may lack this field.
    #[serde(default)]
    pub(super) verified: bool,
}

/// A file of a snapshot, or of the copies of a cluster's nodes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct File {
    pub(super) path: String,
    /// The number of stored bytes.
    pub(super) length: u64,
    /// The size of the restored file. The bytes after `length` are zeros.
    pub(super) size: u64,
    /// The checksum of each part. A broker's list of files has none.
    #[serde(default)]
    pub(super) sha256: Vec<String>,
}

/// The place of a part in a list of files.
#[derive(Clone, Copy, Debug)]
pub(super) struct Part {
    /// The index of the part among those of all the files.
    pub(super) number: usize,
    pub(super) file: usize,
    pub(super) offset: u64,
    pub(super) length: u64,
}

/// The description of a backup in lists and results.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Summary {
    pub(super) name: String,
    pub(super) started_at: String,
    pub(super) bytes: u64,
    pub(super) nodes: usize,
    pub(super) broker_version: String,
    pub(super) source: String,
    pub(super) data_id: Option<String>,
    #[serde(default)]
    pub(super) verified: bool,
}

/// Whether a text is safe as one component of a path or an object key.
pub(super) fn is_name(text: &str) -> bool {
    text.len() <= NAME_BYTES
        && text.starts_with(|it: char| it.is_ascii_alphanumeric())
        && text.chars().all(|it| it.is_ascii_alphanumeric() || "._-".contains(it))
}

pub(super) fn check_name(name: &str) -> Result<(), Failure> {
    is_name(name).then_some(()).ok_or_else(|| {
        Reason::InvalidArgument.because(format!(
            "the name {name:?} is invalid, expected at most {NAME_BYTES} letters, digits, '.', '_' or '-', with a \
             letter or digit first"
        ))
    })
}

pub(super) fn is_source(text: &str) -> bool {
    (1..=2 * NAME_BYTES).contains(&text.len()) && !text.contains(char::is_control)
}

pub(super) fn checksum(bytes: &[u8]) -> String {
    Sha256::digest(bytes).iter().map(|byte| format!("{byte:02x}")).collect()
}

pub(super) fn part_name(number: usize) -> String {
    format!("{number:08}")
}

pub(super) fn parts_of(files: &[File]) -> impl Iterator<Item = Part> {
    let places = files.iter().enumerate().flat_map(|(file, &File { length, .. })| {
        (0..length)
            .step_by(PART_BYTES as usize)
            .map(move |offset| (file, offset, PART_BYTES.min(length - offset)))
    });
    places.enumerate().map(|(number, (file, offset, length))| Part { number, file, offset, length })
}

pub(super) fn damaged(name: &str, cause: impl std::fmt::Display) -> Failure {
    Reason::BackupDamaged.because(format!("the backup {name} is damaged: {cause}"))
}

impl Manifest {
    /// Parses and checks the manifest of the backup with this name. It may have been written by anybody.
    pub(super) fn parse(name: &str, bytes: &[u8]) -> Result<Manifest, Failure> {
        let unreadable = |error| damaged(name, format!("cannot parse {MANIFEST}: {error}"));
        let foreign = || Reason::BackupUnsupported.because(format!("{name} is not a Fairlead backup"));
        let header: Header = serde_json::from_slice(bytes)
            .map_err(|error| if error.is_data() { foreign() } else { unreadable(error) })?;
        if header.format != FORMAT {
            return Err(foreign());
        }
        if header.format_version != VERSION {
            return Err(Reason::BackupUnsupported.because(format!(
                "the backup {name} has format {}, but this version of Fairlead reads format {VERSION}; use a newer \
                 version",
                header.format_version
            )));
        }
        let manifest: Manifest = serde_json::from_slice(bytes).map_err(unreadable)?;
        manifest.check().map_err(|cause| damaged(name, cause))?;
        Ok(manifest)
    }

    fn check(&self) -> Result<(), String> {
        let has_time = self.started_at.len() < 40 && humantime::parse_rfc3339(&self.started_at).is_ok();
        let has_origin = is_source(&self.header.source) && self.broker_version.len() < 100;
        if !has_time || !has_origin || !is_name(&self.parts) || self.files.is_empty() {
            return Err(format!("{MANIFEST} has no valid time, source, version, parts or files"));
        }
        if self.header.data_id.as_deref().is_some_and(|id| id.len() > 64 || !is_name(id)) {
            return Err(format!(
                "{MANIFEST} has an invalid data_id, expected at most 64 letters, digits or '-'"
            ));
        }
        for File { path, length, size, sha256 } in &self.files {
            if path.split('/').count() > 3 || !path.split('/').all(is_name) {
                return Err(format!("{MANIFEST} has the path {path:?}, expected a path inside the backup"));
            }
            if length > size || length.div_ceil(PART_BYTES) != sha256.len() as u64 {
                return Err(format!("the sizes and checksums of {path} in {MANIFEST} do not agree"));
            }
        }
        Ok(())
    }

    pub(super) fn summary(&self, name: &str) -> Summary {
        Summary {
            name: name.to_owned(),
            started_at: self.started_at.clone(),
            bytes: self.files.iter().map(|file| file.length).sum(),
            nodes: self.nodes,
            broker_version: self.broker_version.clone(),
            source: self.header.source.clone(),
            data_id: self.header.data_id.clone(),
            verified: self.verified,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A manifest of format 1, which every later version must read.
    const STORED: &str = r#"{"format":"fairlead-backup","format_version":1,"source":"mq",
        "started_at":"2026-12-27T06:00:00.000Z","broker_version":"0.1.0","nodes":0,"parts":"parts-0a",
        "files":[{"path":"journal/1.segment","length":8388609,"size":9000000,"sha256":["aa","bb"]}]}"#;

    #[test]
    fn a_file_is_cut_into_parts() {
        let manifest = Manifest::parse("first", STORED.as_bytes()).unwrap();
        let parts = Vec::from_iter(parts_of(&manifest.files).map(|part| (part.offset, part.length)));
        assert_eq!(parts, [(0, PART_BYTES), (PART_BYTES, 1)]);
        assert_eq!(manifest.summary("first").bytes, PART_BYTES + 1);
    }

    #[test]
    fn invalid_manifests_are_refused() {
        for (from, to, reason) in [
            ("journal/1", "../1", Reason::BackupDamaged),
            ("journal/1", "/journal/1", Reason::BackupDamaged),
            ("journal/1", "journal//1", Reason::BackupDamaged),
            ("parts-0a", "../other", Reason::BackupDamaged),
            ("8388609", "18446744073709551615", Reason::BackupDamaged),
            (r#","bb""#, "", Reason::BackupDamaged),
            ("2026-12-27", "yesterday", Reason::BackupDamaged),
            (r#""nodes""#, r#""data_id":"a b","nodes""#, Reason::BackupDamaged),
            ("]}]}", "", Reason::BackupDamaged),
            (r#""format_version":1"#, r#""format_version":2"#, Reason::BackupUnsupported),
            ("fairlead-backup", "other", Reason::BackupUnsupported),
            (STORED, "{}", Reason::BackupUnsupported),
        ] {
            let failure = Manifest::parse("first", STORED.replace(from, to).as_bytes()).unwrap_err();
            assert_eq!(failure.reason, reason, "{to}: {}", failure.message);
        }
    }
}
