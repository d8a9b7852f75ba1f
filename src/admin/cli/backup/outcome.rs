//! The result of a command. Other programs, such as the operator, depend on its field names and reasons.

use super::identity::OtherData;
use super::manifest::Summary;
use crate::escape::{escaped, is_invisible};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// Kubernetes keeps 4 KiB of a result. This leaves space for the other fields, even if JSON escapes every byte.
const MESSAGE_BYTES: usize = 600;

/// A backup that was created or restored.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Outcome {
    #[serde(flatten)]
    pub(super) backup: Summary,
    pub(super) location: String,
    /// Why old backups could not be deleted, although the new one is complete, or why another backup may be the
    /// right one to restore.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) warning: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) other_data: Option<OtherData>,
    /// What a restore has left out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) skipped: Option<SkippedTotals>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SkippedTotals {
    /// The number of damaged places.
    pub(super) places: usize,
    /// The messages that are known to be lost.
    pub(super) messages: u64,
}

/// The kinds of failure. docs/reference/command-line.md describes them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(super) enum Reason {
    InvalidArgument,
    Interrupted,
    StorageMisconfigured,
    StorageCredentialsMissing,
    StorageAccessDenied,
    StorageUnreachable,
    BucketNotFound,
    StorageFull,
    StorageError,
    BrokerUnreachable,
    BrokerLoginRefused,
    BrokerError,
    ClusterIncomplete,
    BackupInProgress,
    NameInUse,
    BackupNotFound,
    BackupAmbiguous,
    BackupArchived,
    BackupDamaged,
    BackupUnsupported,
    DataDirectoryNotEmpty,
    DataDirectoryFull,
    DataDirectoryError,
}

/// Why a command failed. The message never contains credentials.
#[derive(Clone, Debug)]
pub(super) struct Failure {
    pub(super) reason: Reason,
    pub(super) message: String,
}

impl Reason {
    pub(super) fn because(self, message: impl Into<String>) -> Failure {
        Failure { reason: self, message: message.into() }
    }
}

/// Escapes the characters with which stored or received text could control a terminal.
pub(super) fn printable(text: &str) -> String {
    escaped(text, |it| it.is_control() || is_invisible(it)).to_string()
}

/// A message that fits into a result.
pub(super) fn shortened(message: &str) -> String {
    let mut message = printable(message);
    message.truncate(message.floor_char_boundary(MESSAGE_BYTES));
    message
}

pub(super) fn to_json(result: &Result<Outcome, Failure>) -> Value {
    match result {
        Ok(outcome) => {
            let mut json = json!(outcome);
            json["status"] = json!("succeeded");
            json
        }
        Err(Failure { reason, message }) => {
            json!({ "status": "failed", "reason": reason, "message": shortened(message) })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_message_fits_into_a_termination_log() {
        for text in ["\u{1}", "\"", "€"] {
            let json = to_json(&Err(Reason::StorageError.because(text.repeat(5000))));
            assert_eq!(json["reason"], "StorageError");
            assert!(json.to_string().len() < 2048);
        }
    }
}
