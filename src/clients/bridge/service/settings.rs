//! The configuration of the bridges.

use super::VaultKey;
use crate::definition::native::{Definition, Remotes};
use crate::ends::AllowedHost;
use crate::pump::Key;
use crate::route::Route;
use parking_lot::Mutex;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

/// The settings of all bridges.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// The broker's identity, if it is not the derived one. It is read only at startup.
    pub identity: Option<String>,
    /// The hosts that bridges may connect to.
    pub allowed_hosts: Vec<AllowedHost>,
    /// The directory of the files that definitions from clients may name.
    pub files: Option<PathBuf>,
    /// The key for stored passwords.
    pub key: Option<VaultKey>,
    /// Whether administrators of tokens and backends may own bridges.
    pub outlive_logins: bool,
    /// Whether the bridges of the definitions file start without being resumed.
    pub start_imported: bool,
    /// The remotes of the configuration file.
    pub remotes: Remotes,
    /// The bridges of the configuration file.
    pub routes: Vec<ConfiguredBridge>,
    /// The most bridges, and the most stored definitions.
    pub max_bridges: usize,
    /// The largest body that a local target takes, in bytes.
    pub message_size: u64,
    /// The largest body that is read from another broker, in bytes.
    pub arriving_size: u64,
    /// The addresses at which this broker accepts AMQP. [`Bridges::start`](super::Bridges::start) sets them.
    pub listeners: Vec<SocketAddr>,
}

/// A bridge of the configuration file.
#[derive(Clone, Debug, PartialEq)]
pub struct ConfiguredBridge {
    /// Its virtual host and name.
    pub key: Key,
    /// Its definition.
    pub definition: Definition,
    /// What the definition means.
    pub route: Route,
}

/// The settings that are in effect.
#[derive(Clone)]
pub(crate) struct SharedSettings(Arc<Mutex<Arc<Settings>>>);

impl SharedSettings {
    pub(super) fn new(settings: Settings) -> SharedSettings {
        SharedSettings(Arc::new(Mutex::new(Arc::new(settings))))
    }

    pub(crate) fn load(&self) -> Arc<Settings> {
        Arc::clone(&self.0.lock())
    }

    pub(super) fn replace(&self, change: impl FnOnce(&Settings) -> Settings) {
        let mut settings = self.0.lock();
        *settings = Arc::new(change(&settings));
    }
}
