//! Administration of a running broker, for the HTTP API and AMQP 0-10 management.
//!
//! Every [`Command`] takes the same path: it is decided on a snapshot, its changes are committed, and then
//! they are applied. A [`Trial`] takes only the first step. [`Done`] holds the outcome and can wait until it
//! is on disk. A [`Fault`] describes why a command failed.
//!
//! - `decide`, `commit`, `apply`: the three steps for users, permissions, policies and virtual hosts
//! - `topology_request`: commands for exchanges, queues and bindings, which are executed like a client's
//!   requests
//! - `reload`: the declarations of the configuration file
//! - `check`, `fault`: validation and errors
//! - `http_access`: logins, sessions and permission checks
//! - `listed_users`: which names of the configuration belong to another user than before
//! - `listings`: what exists

use crate::store::await_with_recorded_position;
mod apply;
mod check;
mod command;
mod commit;
mod decide;
mod fault;
mod http_access;
mod listed_users;
mod listings;
mod reload;
mod topology_request;
mod trial;

pub use crate::model::AnnotationKey;
pub use crate::model::{Identity, Permission, TopicPermission};
pub use crate::queue::DeleteIf;
pub(crate) use apply::Applier;
pub use command::{Command, Replaces};
pub(crate) use commit::{Decide, JournalLog, MetadataLog};
pub use decide::annotations::{BRIDGE_TOPICS, MAX_BRIDGE_BYTES};
pub use fault::{Fault, Thing};
pub use listed_users::Recording;
pub use listings::{PolicyReport, ReachedLimit, UserReport, VirtualHostReport};
pub(crate) use reload::Configuration;
pub use reload::SettingsError;
pub use trial::Trial;

use crate::administration::decide::View;
use crate::administration::decide::users::{Credentials, has_secret};
use crate::administration::topology_request::TopologyRequest;
use crate::model::{DeclaredAccess, Holder, Limit, Owner, Settings, Subject};
use crate::runtime::events::Actor;
use crate::services::Services;
use crate::session::{Connection, Sessions};
use crate::store::PendingWrite;
use crate::topology::MAX_NAMES;
use fairlead_arguments::compatibility::Place;
use fairlead_auth::Secret;
use fairlead_kernel::Refusal;
use fairlead_kernel::topology::PolicyKind;
use std::collections::BTreeMap;
use std::sync::Arc;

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

/// The outcome of a successful command, which may not be on disk yet.
pub type Done = PendingWrite<Outcome>;

/// Executes administrative commands, and lists what they have created. [`Reports`](crate::report::Reports)
/// lists exchanges, queues and bindings.
pub struct Administration {
    sessions: Sessions,
    log: Box<dyn MetadataLog>,
}

impl Administration {
    pub(crate) fn new(sessions: Sessions, log: Box<dyn MetadataLog>) -> Administration {
        Administration { sessions, log }
    }

    fn services(&self) -> &Services {
        self.sessions.services()
    }

    /// See [`Broker::reload`](crate::Broker::reload). `is_first` is true at startup.
    pub(crate) fn take_settings(&self, settings: Settings, is_first: bool) -> Result<(), SettingsError> {
        Configuration(self.services()).take_settings(settings, &*self.log, is_first)
    }

    async fn change_metadata(&self, command: Command, by: Option<&Actor>) -> Result<Outcome, Fault> {
        let services = self.services();
        let (warnings, credentials) = (
            warnings_of(&command),
            Credentials::for_command(&command, services.logins(), services.clock().now()),
        );
        let decide = |command: &Command| {
            let (settings, state, hosts) =
                (services.settings(), services.metadata().load(), services.hosts().load());
            // A node of cluster format 16 would drop the id.
            let new_user = if services.runtime().has_format_17() { services.clock().now().0 } else { 0 };
            let keeps_administrator = keeps_administrator(by);
            View { settings: &settings, state: &state, hosts: &**hosts, new_user, keeps_administrator }
                .decide(command, credentials.as_ref())
        };
        let outcome = self.log.commit(command, &decide, by).await?;
        for (vhost, name, text) in warnings.iter().filter(|_| outcome != Outcome::Unchanged) {
            services.hosts().setting_warnings().log((vhost, name), text, services.clock().now());
        }
        Ok(outcome)
    }

    /// Begin to try commands without an effect, for the client `by` or for the broker itself.
    pub fn trial(&self, by: Option<&Actor>) -> Trial {
        Trial::of(self.services(), keeps_administrator(by))
    }

    /// Whether a command declares a queue on a node that the cluster does not have.
    #[must_use]
    pub fn names_unknown_node(&self, command: &Command) -> bool {
        matches!(command, Command::DeclareQueue { settings, .. } if self.log.names_unknown_node(settings))
    }

    /// Whether the topic of an annotation is `prefix` with the name of a node of this broker's cluster.
    #[must_use]
    pub fn is_of_member(&self, prefix: &str, key: &AnnotationKey) -> bool {
        key.topic.strip_prefix(prefix).is_some_and(|node| self.log.has_node(node.trim_end_matches('/')))
    }

    /// Whether this is the password or the hash that the user has. The check takes milliseconds.
    pub fn has_secret(&self, user: &str, secret: &Secret) -> bool {
        match self.services().settings().authentication.users.get(user) {
            Some(of_file) => match (&of_file.secret, secret) {
                (other, Secret::Password(password)) | (Secret::Password(password), other) => {
                    other.is(password)
                }
                (stored, given) => stored == given,
            },
            None => {
                self.services().logins().administered_user(user).is_some_and(|user| has_secret(&user, secret))
            }
        }
    }

    /// The SCRAM verifiers of a user's password, if the broker has them or the password. This can take milliseconds.
    pub fn verifiers(&self, user: &str) -> Option<Arc<fairlead_auth::scram::Verifiers>> {
        let logins = self.services().logins();
        match self.services().settings().authentication.users.get(user).map(|it| &it.secret) {
            Some(Secret::Password(password)) => Some(logins.derive_verifiers(user, password)),
            Some(Secret::Verifiers(verifiers)) => Some(Arc::clone(verifiers)),
            Some(Secret::Hash(_)) => None,
            None => logins.administered_user(user)?.verifiers.clone(),
        }
    }

    /// A digest of data that may contain a password. It is salted and slow, so that it can be stored.
    pub fn fingerprint(&self, data: &[u8]) -> String {
        // The salt must be the same after a restart, also on a node, which takes it from its cluster.
        let seed = self.services().metadata().load().basis.map_or(0, |basis| basis.seed);
        fairlead_auth::scram::fingerprint(data, seed)
    }

    /// The value of one annotation.
    pub fn annotation(&self, key: &AnnotationKey) -> Option<Arc<str>> {
        self.services().metadata().load().annotations.get(key).cloned()
    }

    /// The annotations whose topics begin with `prefix`.
    pub fn annotations(&self, prefix: &str) -> BTreeMap<AnnotationKey, Arc<str>> {
        listings::annotations_under(self.services().metadata(), prefix)
    }

    /// The permissions and limits that a configuration file has, which can be changed only there.
    pub fn configured_access(&self) -> DeclaredAccess {
        self.services().settings().access.clone()
    }

    /// All topic permissions.
    pub fn topic_permissions(&self) -> Vec<TopicPermission> {
        listings::topic_permissions(self.services())
    }

    /// All limits that are set.
    pub fn limits(&self) -> BTreeMap<(Holder, Limit), u64> {
        listings::limits(self.services())
    }

    /// The limits that virtual hosts have reached, by virtual host. Connections and channels are those of this node.
    pub fn reached_limits(&self) -> Vec<ReachedLimit> {
        listings::reached_limits(self.services())
    }

    /// Carry out a command for the client `by`, or for the broker itself.
    ///
    /// # Errors
    /// The command cannot be carried out, and nothing has changed.
    pub async fn administer(&self, command: Command, by: Option<Actor>) -> Result<Done, Fault> {
        let services = self.services();
        self.log.check_available().map_err(Fault::Unavailable)?;
        let execute = async {
            match TopologyRequest::of(&command) {
                Some(request) => request.execute(&self.sessions, by).await,
                None => self.change_metadata(command, by.as_ref()).await,
            }
        };
        let (outcome, recorded) = await_with_recorded_position(execute).await;
        // Even if nothing has changed, another command may have made the same change and not be on disk yet.
        let last_change = services.store().map(|store| store.last_change());
        Ok(Done::new(outcome?, services.store(), recorded.max(last_change)))
    }

    /// All virtual hosts, by name.
    pub fn virtual_hosts(&self) -> Vec<VirtualHostReport> {
        listings::virtual_hosts(self.services())
    }

    /// The virtual hosts and names of the stored permissions whose user is not defined.
    pub fn unused_permissions(&self) -> Vec<(Arc<str>, Arc<str>)> {
        self.services().metadata().directory(|users| {
            users.state.permissions.keys().filter(|(_, user)| !users.has_user(user)).cloned().collect()
        })
    }

    /// The current user of this name, as the owner of a bridge.
    pub fn owner_named(&self, name: &str) -> Option<Owner> {
        self.services().metadata().directory(|users| Some(Owner::user(name.into(), users.member(name)?.id)))
    }

    /// All users, by name.
    pub fn users(&self) -> Vec<UserReport> {
        listings::users(self.services())
    }

    /// All permissions, by virtual host and user.
    pub fn permissions(&self) -> Vec<Permission> {
        listings::permissions(self.services())
    }

    /// All policies, by virtual host and name.
    pub fn policies(&self) -> Vec<PolicyReport> {
        listings::policies(self.services(), PolicyKind::Regular)
    }

    /// All operator policies, by virtual host and name.
    pub fn operator_policies(&self) -> Vec<PolicyReport> {
        listings::policies(self.services(), PolicyKind::Operator)
    }

    /// All global parameters, with their values as JSON.
    pub fn global_parameters(&self) -> BTreeMap<Arc<str>, Arc<str>> {
        let administered = self.services().metadata().load();
        administered
            .global_parameters
            .iter()
            .map(|(name, value)| (Arc::clone(name), Arc::clone(value)))
            .collect()
    }

    /// Open a connection that no list shows, for one request. It has the rights and the limits of `subject`.
    ///
    /// # Errors
    /// `NoVirtualHost`, `ShuttingDown`.
    pub fn connect_for(&self, by: &Actor, subject: Subject, vhost: &str) -> Result<Connection, Refusal> {
        if self.services().connections().is_draining() {
            return Err(Refusal::ShuttingDown);
        }
        self.log.check_available()?;
        let host =
            self.services().hosts().host(vhost).ok_or_else(|| Refusal::NoVirtualHost(vhost.to_owned()))?;
        Ok(self.sessions.connect_unlisted(by, subject, host))
    }
}

/// Whether a client must not remove the last administrator. A client of the socket can always create another one.
fn keeps_administrator(by: Option<&Actor>) -> bool {
    by.is_some_and(|by| !by.is_socket)
}

/// The warnings about a user or a policy: virtual host, name and text.
fn warnings_of(command: &Command) -> Vec<(String, String, String)> {
    let (vhost, name, texts): (&str, &str, Vec<String>) = match command {
        Command::PutUser { name, tags: Some(tags), .. } => {
            ("", name, tags.iter().take(MAX_NAMES).filter_map(|tag| Place::UserTag.warning(tag)).collect())
        }
        Command::PutPolicy { vhost, policy, .. } | Command::PutOperatorPolicy { vhost, policy, .. } => (
            vhost,
            &policy.name,
            policy.other_keys.iter().filter_map(|(key, _)| Place::PolicyKey.warning(key)).collect(),
        ),
        _ => return Vec::new(),
    };
    texts.into_iter().map(|text| (vhost.to_owned(), name.to_owned(), text)).collect()
}
