//! Administration of a running broker, for the HTTP API and AMQP 0-10 management.
//!
//! A [`Command`] is validated, applied to the running broker and recorded in the journal. [`Done`] holds the
//! outcome, and [`Done::on_disk`] waits until the change is durable. A [`Fault`] describes why a command
//! failed. Users and policies from a configuration file can be changed only in that file.
//!
//! - `topology`, `policies`, `users`, `hosts`, `restrictions`, `parameters`, `annotations`: execute a
//!   `command`
//! - `check`, `fault`: validation and errors
//! - `administered`: the state that commands have created
//! - `trial`: dry runs of commands
//! - `messages`: connections for requests that handle messages
//! - `logins`: verification of user names and passwords

pub(crate) mod annotations;
pub(crate) mod check;
pub(crate) mod command;
pub(crate) mod fault;
pub(crate) mod hosts;
pub(crate) mod messages;
pub(crate) mod parameters;
pub(crate) mod policies;
pub(crate) mod reload;
pub(crate) mod restrictions;
pub(crate) mod topology;
pub(crate) mod trial;
pub(crate) mod users;

pub use crate::queue::deletion::DeleteIf;
pub use annotations::AnnotationKey;
pub use command::Command;
pub use fault::{Fault, Thing};
pub use trial::Trial;

use crate::access::limits::{Holder, Limit};
use crate::access::{DeclaredAccess, Principal};
use crate::broker::Broker;
use crate::management::report::NotOnDisk;
use crate::runtime::counters::Counter;
use crate::runtime::events::Actor;
use crate::session::Connection;
use crate::store::recorded_position::with_recorded_position;
use fairlead_auth::needs::Need;
use fairlead_auth::{LoginFault, PasswordHash, Secret};
use fairlead_kernel::Refusal;
use fairlead_kernel::session::Transport;
use fairlead_kernel::topology::{PolicyDefinition, PolicyKind};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::oneshot;

/// The outcome of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Something was created.
    Made,
    /// Something that existed was changed.
    Changed,
    /// Everything was as wanted already.
    Unchanged,
    /// Something was deleted.
    Deleted {
        /// Ready messages that were deleted with it.
        messages: u64,
    },
}

/// The result of a command that was carried out.
#[derive(Debug)]
pub struct Done {
    pub(crate) outcome: Outcome,
    /// Gets a message when the outcome is on disk; `None` if there is nothing to wait for.
    pub(crate) on_disk: Option<oneshot::Receiver<()>>,
}

impl Done {
    /// The outcome. It may not be on disk yet.
    #[must_use]
    pub fn outcome(&self) -> Outcome {
        self.outcome
    }

    /// Wait until a restart would keep the outcome, and return it.
    ///
    /// # Errors
    /// The broker has ended before that was on disk.
    pub async fn on_disk(self) -> Result<Outcome, NotOnDisk> {
        match self.on_disk {
            Some(told) => told.await.map(|()| self.outcome).map_err(|_| NotOnDisk),
            None => Ok(self.outcome),
        }
    }
}

/// A user who has logged in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The user's name.
    pub name: Arc<str>,
    /// Tags that say what the user may do: `administrator`, `policymaker` and others.
    pub tags: Arc<[String]>,
}

/// A virtual host with its description.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VirtualHostReport {
    /// The virtual host's name.
    pub name: Arc<str>,
    /// A text for people.
    pub description: String,
    /// Tags for people.
    pub tags: Vec<String>,
    /// The type of durable queues that name none.
    pub default_queue_type: fairlead_kernel::settings::QueueKind,
    /// Whether a deletion is refused.
    pub protected: bool,
}

/// A user, as administrators see them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserReport {
    /// The user's name.
    pub name: Arc<str>,
    /// Tags that say what the user may do.
    pub tags: Arc<[String]>,
    /// RabbitMQ's hash of the password, for users who were created with one. [`PasswordHash::OF_NOTHING`] if the user has no
    /// password.
    pub password_hash: Option<PasswordHash>,
    /// Whether a configuration file names the user, who can be changed only there.
    pub of_configuration: bool,
}

/// A user's permissions in a virtual host, as patterns of names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Permission {
    /// The virtual host.
    pub vhost: String,
    /// The user's name.
    pub user: String,
    /// Names that the user may declare and delete.
    pub configure: String,
    /// Names that the user may publish to.
    pub write: String,
    /// Names that the user may consume from.
    pub read: String,
}

/// The keys that a user may use at a topic exchange, as patterns. This is part of the journal's format.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TopicPermission {
    /// The virtual host.
    pub vhost: String,
    /// The user's name.
    pub user: String,
    /// The exchange.
    pub exchange: String,
    /// Routing keys that the user may publish with.
    pub write: String,
    /// Keys that the user may bind with.
    pub read: String,
}

/// A policy with its virtual host.
#[derive(Clone, Debug, PartialEq)]
pub struct PolicyReport {
    /// The virtual host.
    pub vhost: Arc<str>,
    /// The policy.
    pub definition: PolicyDefinition,
    /// Whether a configuration file names the policy, which can be changed only there.
    pub of_configuration: bool,
}

/// What administrators can do. Exchanges, queues and bindings are read through
/// [`crate::management::report::Source`].
pub trait Administration: Send + Sync + 'static {
    /// Check a name and a password, by the rules of the SASL mechanism PLAIN without TLS. This applies even
    /// where AMQP's clients may log in without a password. `loopback` says that the client is on this
    /// machine. The first check takes milliseconds, and other tasks go on meanwhile.
    ///
    /// # Errors
    /// Why the user may not log in. That is for the log, and not for the client.
    fn log_in(&self, name: &str, password: &[u8], loopback: bool) -> Result<Identity, LoginFault> {
        self.log_in_over(name, password, &Transport::plain(loopback)).map(|(identity, _)| identity)
    }
    /// Check a password or a token that came with or without TLS.
    ///
    /// # Errors
    /// Why the user may not log in. That is for the log, and not for the client.
    fn log_in_over(
        &self,
        name: &str,
        secret: &[u8],
        transport: &Transport,
    ) -> Result<(Identity, Principal), LoginFault>;
    /// Whether a user may use a virtual host at all.
    fn may_use(&self, principal: &Principal, vhost: &Arc<str>) -> bool;
    /// Check that a user may use a virtual host, and has these permissions in it.
    ///
    /// # Errors
    /// One is missing. The audit trail has a line about it.
    fn permit(
        &self,
        principal: &Principal,
        by: &Actor,
        vhost: &str,
        needs: &[Need<'_>],
    ) -> Result<(), Refusal>;
    /// Carry out a command for the client `by`, or for the broker itself.
    ///
    /// # Errors
    /// The command cannot be carried out, and nothing has changed.
    fn administer(&self, command: Command, by: Option<Actor>) -> Result<Done, Fault>;
    /// Begin to try commands without an effect.
    fn trial(&self) -> Trial;

    /// Whether a permission entry or a token's scope names this virtual host for the user.
    fn has_explicit_permission(&self, principal: &Principal, vhost: &Arc<str>) -> bool;

    /// Whether this is the password or the hash that the user has. The check takes milliseconds.
    fn has_secret(&self, user: &str, secret: &Secret) -> bool;

    /// A digest of data that may contain a password. It is salted and slow, so that it can be stored.
    fn fingerprint(&self, data: &[u8]) -> String;

    /// The value of one annotation.
    fn annotation(&self, key: &AnnotationKey) -> Option<Arc<str>>;

    /// The annotations whose topics begin with `prefix`.
    fn annotations(&self, prefix: &str) -> BTreeMap<AnnotationKey, Arc<str>>;

    /// All virtual hosts, by name.
    fn virtual_hosts(&self) -> Vec<VirtualHostReport>;
    /// All users, by name.
    fn users(&self) -> Vec<UserReport>;
    /// All permissions, by virtual host and user.
    fn permissions(&self) -> Vec<Permission>;
    /// All topic permissions.
    fn topic_permissions(&self) -> Vec<TopicPermission>;
    /// The permissions and limits that a configuration file has, which can be changed only there.
    fn configured_access(&self) -> DeclaredAccess;
    /// All limits that are set.
    fn limits(&self) -> BTreeMap<(Holder, Limit), u64>;
    /// All policies, by virtual host and name.
    fn policies(&self) -> Vec<PolicyReport>;
    /// All operator policies, by virtual host and name.
    fn operator_policies(&self) -> Vec<PolicyReport>;
    /// All global parameters, with their values as JSON.
    fn global_parameters(&self) -> BTreeMap<Arc<str>, Arc<str>>;
    /// Open a connection that no list shows, for one request. It has the user's limits, and the rights of `principal`
    /// or else all.
    ///
    /// # Errors
    /// `NoVirtualHost`, `ShuttingDown`.
    fn connect_for(
        &self,
        by: &Actor,
        principal: Option<Principal>,
        vhost: &str,
    ) -> Result<(Arc<Broker>, Connection), Refusal>;
}

impl Broker {
    fn carry_out(&self, command: Command, by: Option<Actor>) -> Result<Outcome, Fault> {
        if let Some(outcome) = self.cluster().and_then(|cluster| cluster.carry_out(self, &command)) {
            return outcome;
        }
        match command {
            Command::PutVirtualHost { name, description, tags, default_queue_type, protected } => {
                self.put_virtual_host(&name, (description, tags), default_queue_type, protected)
            }
            Command::Annotate(changes) => annotations::annotate(self.metadata(), changes),
            Command::DeleteVirtualHost { name } => self.delete_virtual_host(&name, by.as_ref()),
            Command::PutUser { name, secret, tags } => {
                self.user_administration().put_user(&name, secret.as_ref(), tags)
            }
            Command::DeleteUser { name } => self.user_administration().delete_user(&name),
            Command::PutPermission(permission) => self.user_administration().put_permission(permission),
            Command::DeletePermission { vhost, user } => {
                self.user_administration().delete_permission(&vhost, &user)
            }
            Command::PutTopicPermission(topic) => self.restrictions().put_topic_permission(&topic),
            Command::DeleteTopicPermission { vhost, user, exchange } => {
                self.restrictions().replace_topics((&vhost, &user), exchange.as_deref(), None)
            }
            Command::SetLimit { holder, limit, value } => {
                self.restrictions().set_limit(&holder, limit, value)
            }
            Command::PutPolicy { vhost, policy } => self.put_policy(PolicyKind::Regular, &vhost, policy),
            Command::DeletePolicy { vhost, name } => self.delete_policy(PolicyKind::Regular, &vhost, &name),
            Command::PutOperatorPolicy { vhost, policy } => {
                self.put_policy(PolicyKind::Operator, &vhost, policy)
            }
            Command::DeleteOperatorPolicy { vhost, name } => {
                self.delete_policy(PolicyKind::Operator, &vhost, &name)
            }
            Command::SetGlobalParameter { name, value } => {
                parameters::set_global_parameter(self.metadata(), &name, value.as_deref())
            }
            Command::DeclareExchange { vhost, name, settings } => {
                self.in_host(&vhost, by)?.declare_exchange(&name, &settings)
            }
            Command::DeleteExchange { vhost, name, if_unused } => {
                self.in_host(&vhost, by)?.delete_exchange(&name, if_unused)
            }
            Command::DeclareQueue { vhost, name, settings } => {
                self.in_host(&vhost, by)?.declare_queue(&name, &settings)
            }
            Command::DeleteQueue { vhost, name, conditions } => {
                self.in_host(&vhost, by)?.delete_queue(&name, conditions)
            }
            Command::Bind { vhost, binding } => self.in_host(&vhost, by)?.bind(&binding),
            Command::Unbind { vhost, binding } => self.in_host(&vhost, by)?.unbind(&binding),
        }
    }
}

impl Administration for Broker {
    fn log_in_over(
        &self,
        name: &str,
        secret: &[u8],
        transport: &Transport,
    ) -> Result<(Identity, Principal), LoginFault> {
        let by_token = self.logins().check_token(secret, transport, self.clock().now());
        let checked = by_token.unwrap_or_else(|| self.logins().check_password(name, secret, transport));
        let principal = checked.inspect_err(|_| self.counters().add(Counter::LoginsRefused, 1))?;
        Ok((self.logins().identity_of(&principal), principal))
    }

    fn may_use(&self, principal: &Principal, vhost: &Arc<str>) -> bool {
        self.access().rights(principal, vhost).is_some()
    }

    fn permit(
        &self,
        principal: &Principal,
        by: &Actor,
        vhost: &str,
        needs: &[Need<'_>],
    ) -> Result<(), Refusal> {
        self.access().permit_in(principal, by, vhost, needs)
    }

    fn trial(&self) -> Trial {
        Trial::of(self)
    }

    fn has_explicit_permission(&self, principal: &Principal, vhost: &Arc<str>) -> bool {
        self.access().has_explicit_rights(principal, vhost)
    }

    fn has_secret(&self, user: &str, secret: &Secret) -> bool {
        match self.settings().authentication.users.get(user) {
            Some(of_file) => {
                of_file.secret == *secret || matches!(secret, Secret::Password(it) if of_file.secret.is(it))
            }
            None => {
                self.logins().administered_user(user).is_some_and(|user| users::has_secret(&user, secret))
            }
        }
    }

    fn fingerprint(&self, data: &[u8]) -> String {
        // The salt must be the same after a restart, also on a node, which takes it from its cluster.
        let seed = self.metadata().load().basis.map_or(0, |basis| basis.seed);
        fairlead_auth::scram::fingerprint(data, seed)
    }

    fn annotation(&self, key: &AnnotationKey) -> Option<Arc<str>> {
        self.metadata().load().annotations.get(key).cloned()
    }

    fn annotations(&self, prefix: &str) -> BTreeMap<AnnotationKey, Arc<str>> {
        annotations::annotations_under(self.metadata(), prefix)
    }

    fn configured_access(&self) -> DeclaredAccess {
        self.settings().access.clone()
    }

    fn topic_permissions(&self) -> Vec<TopicPermission> {
        self.restrictions().topic_reports()
    }

    fn limits(&self) -> BTreeMap<(Holder, Limit), u64> {
        self.restrictions().limit_reports()
    }

    fn administer(&self, command: Command, by: Option<Actor>) -> Result<Done, Fault> {
        let warnings = crate::topology::setting_warnings::of_command(&command);
        let (outcome, recorded) = with_recorded_position(|| self.carry_out(command, by));
        let outcome = outcome?;
        if outcome != Outcome::Unchanged {
            warnings.iter().for_each(|(vhost, name, text)| {
                self.setting_warnings().log((vhost, name), text, self.clock().now())
            });
        }
        let on_disk = self.store().and_then(|store| {
            // Another command may have brought this about a moment ago, and its record may not be on disk
            // yet.
            let position = recorded.unwrap_or_else(|| store.last_change());
            (!store.is_durable(position)).then(|| store.when_durable(position))
        });
        Ok(Done { outcome, on_disk })
    }

    fn virtual_hosts(&self) -> Vec<VirtualHostReport> {
        self.host_reports()
    }

    fn users(&self) -> Vec<UserReport> {
        self.user_administration().user_reports()
    }

    fn permissions(&self) -> Vec<Permission> {
        self.user_administration().permission_reports()
    }

    fn policies(&self) -> Vec<PolicyReport> {
        self.policy_reports(PolicyKind::Regular)
    }

    fn operator_policies(&self) -> Vec<PolicyReport> {
        self.policy_reports(PolicyKind::Operator)
    }

    fn global_parameters(&self) -> BTreeMap<Arc<str>, Arc<str>> {
        let administered = self.metadata().load();
        administered
            .global_parameters
            .iter()
            .map(|(name, value)| (Arc::clone(name), Arc::clone(value)))
            .collect()
    }

    fn connect_for(
        &self,
        by: &Actor,
        principal: Option<Principal>,
        vhost: &str,
    ) -> Result<(Arc<Broker>, Connection), Refusal> {
        self.connect_unlisted(by, principal, vhost)
    }
}
