//! The first step of an administrative command: a pure function from the command to the changes that fulfil
//! it.
//!
//! Objects from the configuration file can be changed only in that file.

use crate::administration::Outcome;
use crate::administration::check::Subject;
use crate::administration::command::Command;
use crate::administration::decide::users::Credentials;
use crate::administration::fault::{Fault, Thing};
use crate::model::{AdministeredChange, AdministeredState, Directory, Settings, UserId};
use fairlead_kernel::topology::PolicyKind;
use std::collections::BTreeMap;
use std::sync::Arc;
pub(super) mod annotations;
mod hosts;
mod parameters;
mod policies;
mod restrictions;
pub(crate) mod users;

/// The outcome of a command, and the changes that bring it about.
pub(crate) type Decided = Result<(Outcome, Vec<AdministeredChange>), Fault>;

/// The names of the virtual hosts that exist.
pub(super) trait HostNames {
    fn find(&self, name: &str) -> Option<&Arc<str>>;
    fn count(&self) -> usize;
}

impl<T> HostNames for BTreeMap<Arc<str>, T> {
    fn find(&self, name: &str) -> Option<&Arc<str>> {
        self.get_key_value(name).map(|(name, _)| name)
    }

    fn count(&self) -> usize {
        self.len()
    }
}

/// Everything that a decision depends on.
#[derive(Clone, Copy)]
pub(super) struct View<'a> {
    pub(super) settings: &'a Settings,
    pub(super) state: &'a AdministeredState,
    pub(super) hosts: &'a dyn HostNames,
    /// The id of a user that the command creates.
    pub(super) new_user: UserId,
    /// Whether the command must not remove the last administrator.
    pub(super) keeps_administrator: bool,
}

impl<'a> View<'a> {
    fn directory(self) -> Directory<'a> {
        Directory { settings: self.settings, state: self.state }
    }

    fn host(self, name: &str) -> Result<Arc<str>, Fault> {
        self.hosts.find(name).cloned().ok_or_else(|| Subject(Thing::VirtualHost, name).not_found())
    }

    fn check_user(self, name: &str) -> Result<(), Fault> {
        if self.directory().has_user(name) { Ok(()) } else { Err(Subject(Thing::User, name).not_found()) }
    }

    /// Decides on a command that is not about exchanges, queues or bindings. `credentials` are derived from
    /// the secret of a [`Command::PutUser`].
    pub(super) fn decide(self, command: &Command, credentials: Option<&Credentials>) -> Decided {
        match command {
            Command::PutVirtualHost { name, description, tags, default_queue_type, protected } => hosts::put(
                self,
                name,
                (description.as_deref(), tags.as_deref()),
                *default_queue_type,
                *protected,
            ),
            Command::DeleteVirtualHost { name } => hosts::delete(self, name),
            Command::PutUser { name, secret, tags, overlap_seconds, restricts } => users::put(
                self,
                name,
                (secret.as_ref(), credentials),
                (tags.as_deref(), *restricts),
                *overlap_seconds,
            ),
            Command::DeleteUser { name } => users::delete(self, name),
            Command::RetireUser { name, is_name_reused } => Ok(users::retire(self, name, *is_name_reused)),
            Command::PutPermission(permission) => users::put_permission(self, permission),
            Command::DeletePermission { vhost, user } => users::delete_permission(self, vhost, user),
            Command::PutTopicPermission(topic) => restrictions::put_topic_permission(self, topic),
            Command::DeleteTopicPermission { vhost, user, exchange } => {
                restrictions::replace_topics(self, (vhost, user), exchange.as_deref(), None)
            }
            Command::SetLimit { holder, limit, value } => {
                restrictions::set_limit(self, holder, *limit, *value)
            }
            Command::PutPolicy { vhost, policy, replaces } => {
                policies::put(self, PolicyKind::Regular, vhost, policy, replaces)
            }
            Command::DeletePolicy { vhost, name } => policies::delete(self, PolicyKind::Regular, vhost, name),
            Command::PutOperatorPolicy { vhost, policy, replaces } => {
                policies::put(self, PolicyKind::Operator, vhost, policy, replaces)
            }
            Command::DeleteOperatorPolicy { vhost, name } => {
                policies::delete(self, PolicyKind::Operator, vhost, name)
            }
            Command::SetGlobalParameter { name, value } => parameters::set(self, name, value.as_deref()),
            Command::Annotate(changes) => annotations::set(self, changes),
            // `TopologyRequest` handles these.
            Command::DeclareExchange { .. }
            | Command::DeleteExchange { .. }
            | Command::DeclareQueue { .. }
            | Command::DeleteQueue { .. }
            | Command::PauseQueue { .. }
            | Command::UpdateQueue { .. }
            | Command::Bind { .. }
            | Command::Unbind { .. } => Ok((Outcome::Unchanged, Vec::new())),
        }
    }
}

const DELETED: Outcome = Outcome::Deleted { messages: 0 };

/// The outcome of replacing `before` with `after`.
fn outcome<T: PartialEq>(before: Option<T>, after: Option<T>) -> Outcome {
    match (before, after) {
        (before, after) if before == after => Outcome::Unchanged,
        (None, _) => Outcome::Made,
        (_, None) => DELETED,
        (Some(_), Some(_)) => Outcome::Changed,
    }
}

/// An outcome with its change, which is dropped if nothing changes.
fn with_change(outcome: Outcome, change: AdministeredChange) -> (Outcome, Vec<AdministeredChange>) {
    (outcome, if outcome == Outcome::Unchanged { Vec::new() } else { vec![change] })
}
