//! Brings the stored users into line with the configuration's list of users.

use super::StartError;
use super::definitions::RETRY;
use super::reload::MOST_LINES;
use crate::config::Config;
use fairlead_engine::Broker;
use fairlead_engine::administration::{Command, Fault, Recording};
use fairlead_engine::auth::{Authentication, GUEST};
use std::cell::OnceCell;
use std::error::Error;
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

    fn administer(&self, command: Command) -> Result<(), Fault> {
        block_in_place(|| Handle::current().block_on(self.broker.administration().administer(command, None)))
            .map(drop)
    }

    fn record(&self, recording: Recording) -> Result<(), Fault> {
        let commands = self.broker.administration().records_of_users(&self.file, recording);
        commands.into_iter().try_for_each(|command| self.administer(command))
    }

    /// Deletes what the list hides, which a later file would otherwise revive, and what earlier users have left under its
    /// names.
    pub(super) fn retire_earlier_users(&self) -> Result<(), Fault> {
        let (administration, stored) = (self.broker.administration(), OnceCell::new());
        for (user, is_name_reused) in administration.names_to_retire(&self.file) {
            let stored = stored.get_or_init(|| administration.permissions());
            self.administer(Command::RetireUser { name: user.clone(), is_name_reused })?;
            if is_name_reused {
                // Two salted hashes can be of one password, so the operator may want these back.
                let permissions: Vec<_> = stored.iter().filter(|it| it.user == user).collect();
                tracing::warn!(target: "audit", audit = "change", user, ?permissions, "a name has returned with another password or hash; the earlier user's stored permissions are deleted, and its bridges stop");
            } else {
                tracing::info!(target: "audit", audit = "change", user, "stored user or permissions replaced by the configuration");
            }
        }
        self.record(Recording::Returned)
    }

    /// Deletes a `guest` with the default password that a startup file has created.
    pub(super) fn delete_default_guest(&self) -> Result<(), StartError> {
        let delete = || fairlead_management::delete_default_guest(self.broker.administration());
        if self.replaces_guest
            && block_in_place(delete).map_err(|error| StartError::DefaultGuest(Box::new(error)))?
        {
            tracing::info!(target: "audit", audit = "change", "default user guest deleted, because the configuration lists users");
        }
        Ok(())
    }

    fn apply(&self) -> Result<(), Box<dyn Error + Send + Sync>> {
        let administration = self.broker.administration();
        self.delete_default_guest()?;
        self.retire_earlier_users()?;
        self.record(Recording::All)?;
        for (vhost, user) in administration.unused_permissions().iter().take(MOST_LINES) {
            tracing::warn!(
                user = &**user,
                vhost = &**vhost,
                "a stored permission has no user, and applies again if the name returns with the same password"
            );
        }
        Ok(())
    }

    /// Applies the whole list in the background, after the task `earlier`, so that no list is skipped.
    pub(super) fn apply_after(self, earlier: Option<JoinHandle<()>>) -> JoinHandle<()> {
        tokio::spawn(async move {
            if let Some(earlier) = earlier {
                let _ = earlier.await;
            }
            loop {
                self.broker.joined().await;
                let list = self.clone();
                let Ok(Err(error)) = spawn_blocking(move || list.apply()).await else { return };
                tracing::warn!(
                    "the stored users do not follow the configuration, and the broker will retry: {error}"
                );
                tokio::time::sleep(RETRY).await;
            }
        })
    }
}
