//! Brings the stored users into line with the configuration's list of users.

use super::reload::MOST_LINES;
use crate::config::Config;
use fairlead_engine::Broker;
use fairlead_engine::administration::{Command, Recording};
use fairlead_engine::auth::{Authentication, GUEST};
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::task::{JoinHandle, block_in_place, spawn_blocking};

/// The list of one start or reload. In a cluster, the node must have joined before it is applied.
#[derive(Clone)]
pub(super) struct UserList {
    broker: Arc<Broker>,
    file: Authentication,
    replaces_guest: bool,
}

impl UserList {
    /// The list that `broker` has just taken from `config`.
    pub(super) fn of(config: &Config, broker: &Arc<Broker>) -> UserList {
        UserList {
            broker: Arc::clone(broker),
            file: broker.settings().authentication.clone(),
            replaces_guest: config.users_given
                && config.first_user.as_ref().is_none_or(|first| first.name() != GUEST),
        }
    }

    /// Returns whether the command has succeeded. The next start or reload tries again.
    fn administer(&self, command: Command) -> bool {
        let done = block_in_place(|| {
            Handle::current().block_on(self.broker.administration().administer(command, None))
        });
        done.inspect_err(|fault| tracing::warn!("the stored users do not follow the configuration: {fault}"))
            .is_ok()
    }

    fn record(&self, recording: Recording) -> bool {
        let commands = self.broker.administration().records_of_users(&self.file, recording);
        commands.into_iter().all(|command| self.administer(command))
    }

    /// Deletes what the list hides, which a later file would otherwise revive, and what earlier users have left under its
    /// names. Returns whether that is done.
    pub(super) fn retire_earlier_users(&self) -> bool {
        for (user, is_name_reused) in self.broker.administration().names_to_retire(&self.file) {
            if !self.administer(Command::RetireUser { name: user.clone(), is_name_reused }) {
                return false;
            } else if is_name_reused {
                tracing::warn!(target: "audit", audit = "change", user, "a name has returned with another password or hash; the earlier user's stored permissions are deleted, and its bridges stop");
            } else {
                tracing::info!(target: "audit", audit = "change", user, "stored user or permissions replaced by the configuration");
            }
        }
        self.record(Recording::Returned)
    }

    /// Deletes a `guest` with the default password that a startup file has created.
    pub(super) fn delete_default_guest(&self) {
        if !self.replaces_guest {
            return;
        }
        match block_in_place(|| fairlead_management::delete_default_guest(self.broker.administration())) {
            Ok(true) => {
                tracing::info!(target: "audit", audit = "change", "default user guest deleted, because the configuration lists users")
            }
            Ok(false) => {}
            Err(error) => tracing::warn!("the default user guest could not be deleted: {error}"),
        }
    }

    fn apply(&self) {
        let administration = self.broker.administration();
        // A record would hide that a retirement is still due.
        if self.retire_earlier_users() {
            self.record(Recording::All);
        }
        self.delete_default_guest();
        for (vhost, user) in administration.unused_permissions().iter().take(MOST_LINES) {
            tracing::warn!(
                user = &**user,
                vhost = &**vhost,
                "a stored permission has no user, and applies again if the name returns with the same password"
            );
        }
    }

    /// Applies the whole list in the background, after the task `earlier`, so that no list is skipped.
    pub(super) fn apply_after(self, earlier: Option<JoinHandle<()>>) -> JoinHandle<()> {
        tokio::spawn(async move {
            if let Some(earlier) = earlier {
                let _ = earlier.await;
            }
            self.broker.joined().await;
            let _ = spawn_blocking(move || self.apply()).await;
        })
    }
}
