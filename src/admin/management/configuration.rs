//! Reports which configuration is active, and whether the latest reload succeeded.
//!
//! The broker records each reload here, and `/api/configuration` and `/metrics` expose the result. They contain the names
//! of keys but not their values, so they reveal no secrets.

use crate::AppState;
use crate::metrics::journal::{counter, gauge};
use axum::Json;
use axum::extract::State;
use fairlead_api::configuration::ConfigurationStatus;
pub use fairlead_api::configuration::{File, Refused};
use prometheus::proto::MetricFamily;
use std::sync::{Mutex, PoisonError};

/// A configuration that was accepted.
#[derive(Clone, Debug, Default)]
pub struct Loaded {
    /// The files that it was read from.
    pub files: Vec<File>,
    /// The time of reading, in milliseconds since 1970.
    pub at: u64,
    /// Keys whose value differs from the one that the process was started with, and that only a restart
    /// applies.
    pub waiting_for_restart: Vec<String>,
}

/// The state of the configuration, shared between the broker and this port.
#[derive(Debug, Default)]
pub struct Configuration(Mutex<Known>);

#[derive(Clone, Debug, Default)]
struct Known {
    loaded: Loaded,
    /// Why the newest configuration is not in force, if it is not.
    refused: Option<Refused>,
    reloads: u64,
    refusals: u64,
    message_size: Option<u64>,
    retained_limits: (u64, Option<u64>),
}

impl Configuration {
    /// The state at the start of the process.
    #[must_use]
    pub fn new(loaded: Loaded) -> Configuration {
        Configuration(Mutex::new(Known { loaded, ..Known::default() }))
    }

    /// Records that a new configuration is in force.
    pub fn reloaded(&self, loaded: Loaded) {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *known = Known { loaded, refused: None, reloads: known.reloads + 1, ..*known };
    }

    /// Records that a new configuration was refused. The one before stays in force.
    pub fn refused(&self, refused: Refused) {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        known.refused = Some(refused);
        known.refusals += 1;
    }

    /// Sets the most bytes of a message's body, as `limits.message_size` has them.
    pub fn set_message_size(&self, bytes: u64) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).message_size = Some(bytes);
    }

    pub(crate) fn message_size(&self) -> u64 {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).message_size.unwrap_or(u64::MAX)
    }

    /// Sets the most bytes and the most topics of a virtual host's retained messages.
    pub fn set_retained_limits(&self, limits: (u64, Option<u64>)) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).retained_limits = limits;
    }

    pub(crate) fn retained_limits(&self) -> (u64, Option<u64>) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).retained_limits
    }

    /// Why the newest configuration is not in force.
    pub(crate) fn refusal(&self) -> Option<String> {
        self.known().refused.map(|refused| refused.message)
    }

    fn known(&self) -> Known {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The metrics about the configuration.
    pub(crate) fn families(&self) -> [MetricFamily; 5] {
        let known = self.known();
        let loaded_at = known.loaded.at as f64 / 1000.0;
        let waiting = known.loaded.waiting_for_restart.len() as f64;
        [
            gauge(
                "configuration_loaded_timestamp_seconds",
                "Time at which the active configuration was loaded.",
                loaded_at,
            ),
            gauge(
                "configuration_refused",
                "1 while the newest configuration is invalid and an older one is active.",
                f64::from(u8::from(known.refused.is_some())),
            ),
            gauge("configuration_waiting_for_restart", "Changed keys that need a restart.", waiting),
            counter("configuration_reloads", "Successful configuration reloads.", known.reloads as f64),
            counter("configuration_refusals", "Rejected configuration reloads.", known.refusals as f64),
        ]
    }
}

/// Handles `/api/configuration`.
pub(crate) async fn configuration(State(state): State<AppState>) -> Json<ConfigurationStatus> {
    let Known { loaded, refused, .. } = state.options.configuration.known();
    let Loaded { files, at, waiting_for_restart } = loaded;
    Json(ConfigurationStatus { files, loaded_at: at, error: refused, waiting_for_restart })
}

#[cfg(test)]
mod tests {
    use super::*;
    use prometheus::{Encoder, TextEncoder};

    fn file(sha256: &str) -> File {
        File { name: "broker.yaml".to_owned(), sha256: sha256.to_owned() }
    }

    #[test]
    fn a_refused_configuration_is_shown_until_the_next_accepted_one() {
        let loaded = |sha256, at| Loaded { files: vec![file(sha256)], at, waiting_for_restart: Vec::new() };
        let configuration = Configuration::new(loaded("aa", 1000));
        configuration.refused(Refused { message: "wrong".to_owned(), files: vec![file("bb")] });
        let known = configuration.known();
        assert_eq!((known.loaded.files, known.refused.unwrap().files), (vec![file("aa")], vec![file("bb")]));
        let text = |configuration: &Configuration| {
            let mut text = Vec::new();
            TextEncoder::new().encode(&configuration.families(), &mut text).unwrap();
            String::from_utf8(text).unwrap()
        };
        assert!(text(&configuration).contains("\nfairlead_configuration_refused 1\n"));
        configuration.reloaded(loaded("cc", 2500));
        assert!(configuration.known().refused.is_none());
        let text = text(&configuration);
        for line in [
            "fairlead_configuration_loaded_timestamp_seconds 2.5",
            "fairlead_configuration_refused 0",
            "fairlead_configuration_reloads_total 1",
            "fairlead_configuration_refusals_total 1",
        ] {
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
    }
}
