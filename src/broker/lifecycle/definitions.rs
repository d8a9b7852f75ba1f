//! Imports the first user and the definitions file of the configuration.

use super::StartError;
use super::users::UserList;
use crate::config::Config;
use fairlead_bridge::Bridges;
use fairlead_engine::Broker;
use fairlead_management::{DefinitionsError, check_definitions, import_at_start};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::block_in_place;

/// The pause after a file could not be applied.
pub(super) const RETRY: Duration = Duration::from_secs(5);

fn with_file<T: Default>(
    file: &Path,
    work: impl FnOnce() -> Result<T, DefinitionsError>,
) -> Result<T, StartError> {
    if file.as_os_str().is_empty() {
        return Ok(T::default());
    }
    work().map_err(|source| StartError::Definitions { file: file.to_path_buf(), source: Box::new(source) })
}

/// Checks the form of the file, and returns warnings about it.
pub(super) fn check(file: &Path) -> Result<Vec<String>, StartError> {
    with_file(file, || check_definitions(file))
}

/// Creates the configured first user, if that is due.
pub(super) fn create_first_user(
    config: &Config,
    (broker, bridges): (&Broker, &Bridges),
) -> Result<(), StartError> {
    let Some(user) = &config.first_user else { return Ok(()) };
    let created =
        fairlead_management::create_first_user(broker.administration(), bridges, &user.definitions());
    if created.map_err(|error| StartError::FirstUser(Box::new(error)))? {
        tracing::info!(target: "audit", audit = "change", "first user created");
    }
    Ok(())
}

/// Imports the file before clients come, and then lets the recovered queues act. `node` is empty for a single broker.
pub(super) fn import(
    (file, skips_unchanged): (&Path, bool),
    (broker, bridges): (&Broker, &Bridges),
    (node, users): (&str, &UserList),
) -> Result<(), StartError> {
    // The file may give permissions to a name that another user had before. A failure is retried in the background, and
    // the name has none of its stored rights until then.
    let _ = users.retire_earlier_users();
    with_file(file, || {
        let imported = import_at_start(broker.administration(), bridges, file, node, skips_unchanged)?;
        broker.definitions_applied();
        let (file, made, unchanged) = (file.display(), imported.made.len(), imported.unchanged);
        tracing::info!(target: "audit", audit = "change", %file, made, unchanged, "definitions imported");
        for what in imported.changed {
            tracing::info!(target: "audit", audit = "change", what, "changed by the definitions file");
        }
        for reason in imported.failed {
            tracing::warn!(reason, "a part of the definitions was not applied");
        }
        for what in imported.differing {
            tracing::warn!(what, "existing object differs from the definitions; left unchanged");
        }
        for what in imported.paused {
            tracing::warn!(what, "an imported bridge is paused; resume it, or set bridges.start_imported");
        }
        for what in imported.incomplete {
            tracing::warn!(what, "an item is missing from the definitions file and was not restored");
        }
        for what in imported.left_out {
            tracing::warn!(what, "an item in the definitions is not supported and was not applied");
        }
        Ok(())
    })?;
    users.delete_default_guest()
}

/// The same on a node, once it has joined. The majority may be away for a while, so a failure is not the end.
pub(super) async fn import_when_joined(
    (file, skips_unchanged): (PathBuf, bool),
    (broker, bridges): (Arc<Broker>, Arc<Bridges>),
    (node, users): (String, UserList),
) {
    loop {
        broker.joined().await;
        match block_in_place(|| import((&file, skips_unchanged), (&broker, &bridges), (&node, &users))) {
            Ok(()) => return,
            Err(error) => tracing::error!("{error}; the node is not ready and will retry the import"),
        }
        tokio::time::sleep(RETRY).await;
    }
}
