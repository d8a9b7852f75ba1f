//! The response of `GET /api/configuration`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The active configuration, and the reason why a newer one was rejected.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Configuration", transform = crate::hide_defaults)]
pub struct ConfigurationStatus {
    pub files: Vec<File>,
    /// Milliseconds since 1970.
    #[serde(skip_deserializing)]
    pub loaded_at: u64,
    pub error: Option<Refused>,
    /// The changed keys that only take effect after a restart.
    #[serde(default)]
    pub waiting_for_restart: Vec<String>,
}

/// A configuration file, as it was read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct File {
    /// The path of the file.
    pub name: String,
    /// The SHA-256 hash of the file's bytes, in hexadecimal.
    pub sha256: String,
}

/// A configuration that was rejected.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "RefusedConfiguration", transform = crate::hide_defaults)]
pub struct Refused {
    /// The error and its location.
    pub message: String,
    /// The files that could be read.
    #[serde(default)]
    pub files: Vec<File>,
}
