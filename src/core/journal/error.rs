//! The errors of opening, appending to, reading and writing a journal.

use std::io;

use crate::ids::Position;

/// Why a journal cannot be opened, or cannot continue.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The system returned an error.
    #[error("{action} {file}: {source}")]
    Io {
        /// What was tried.
        action: &'static str,
        /// The name of the file.
        file: String,
        /// The system's error.
        source: io::Error,
    },
    /// Another process uses the folder.
    #[error("the data directory is in use by {}", holder.map_or("another process".to_owned(), |pid| format!("process {pid}")))]
    Locked {
        /// The id of that process, if the lock file has it.
        holder: Option<u32>,
    },
    /// Something that was on disk once is damaged. Restore the file from a copy, or the folder from a backup.
    #[error("{file} is damaged at offset {offset}: expected {expected}")]
    Corrupt {
        /// The name of the file.
        file: String,
        /// The offset in the file.
        offset: u64,
        /// What should be there, and what was found.
        expected: String,
    },
    /// A segment that is needed is not in the folder.
    #[error("{file} is missing: {why}")]
    Missing {
        /// The name of the file.
        file: String,
        /// What needs the file.
        why: String,
    },
    /// The file was written by a newer program.
    #[error("{file} has format {found}; this version supports formats up to {known}")]
    Version {
        /// The name of the file.
        file: String,
        /// The file's format.
        found: u32,
        /// The newest format that this program knows.
        known: u32,
    },
    /// The options contradict each other.
    #[error("{0}")]
    Options(String),
    /// The owner of a stream does not understand a record that it is given back.
    #[error("cannot decode the record at position {position}: {reason}")]
    Rejected {
        /// The position of the record.
        position: Position,
        /// The owner's reason.
        reason: String,
    },
}

impl Error {
    pub(crate) fn io(action: &'static str, file: &str) -> impl FnOnce(io::Error) -> Self + use<> {
        let file = file.to_owned();
        move |source| Self::Io { action, file, source }
    }
}

/// Why the owner of a stream cannot take a record back. This is part of the error message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejected(pub String);

/// Why a record was not appended. Nothing of it is kept.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// The record is too large. Split it into several records.
    #[error("a record of {length} bytes exceeds the limit of {limit}")]
    TooLarge {
        /// Bytes of payload.
        length: usize,
        /// The most that is allowed.
        limit: usize,
    },
    /// A write or a sync has failed. Nothing more will become durable.
    #[error("the journal has failed")]
    Failed,
    /// The journal was closed.
    #[error("the journal is closed")]
    Closed,
}

/// Why a record cannot be read. Other records may be readable.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The system returned an error.
    #[error("reading {file}: {source}")]
    Io {
        /// The name of the file.
        file: String,
        /// The system's error.
        source: io::Error,
    },
    /// The bytes are not those that were written.
    #[error("{file} is damaged at offset {offset}: expected {expected}")]
    Corrupt {
        /// The name of the file.
        file: String,
        /// The offset in the file.
        offset: u64,
        /// What should be there, and what was found.
        expected: String,
    },
    /// The disk has refused to read the record several times, although it reads other data.
    #[error("{file} is unreadable at offset {offset}: {source}")]
    BadSector {
        /// The name of the file.
        file: String,
        /// The offset in the file.
        offset: u64,
        /// The system's error.
        source: io::Error,
    },
    /// No segment has this position. The record was released, or never appended.
    #[error("no segment contains position {0}")]
    NotFound(Position),
}

impl ReadError {
    /// Whether the record's place on the disk is damaged, so that only another copy of the record can help.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        matches!(self, ReadError::Corrupt { .. } | ReadError::BadSector { .. })
    }
}

impl From<ReadError> for Error {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Io { file, source } | ReadError::BadSector { file, source, .. } => {
                Self::Io { action: "reading", file, source }
            }
            ReadError::Corrupt { file, offset, expected } => Self::Corrupt { file, offset, expected },
            ReadError::NotFound(position) => Self::Missing {
                file: "a segment".to_owned(),
                why: format!("it should contain position {position}"),
            },
        }
    }
}
