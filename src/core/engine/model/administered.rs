//! The state that administrators create outside the topology: users, permissions, policies, global
//! parameters, and descriptions of virtual hosts.
//!
//! An [`AdministeredChange`] is one change as stored in the journal. [`AdministeredState::apply`] computes
//! the next state from it, both at run time and during recovery. Replaying records twice, in order, gives the
//! same state.

use crate::model::access::{ADMINISTRATOR, Holder, Limit, NO_LIMIT, TopicPermission};
use crate::model::settings::Settings;
use crate::model::subject::UserId;
use fairlead_auth::scram::Verifiers;
use fairlead_auth::{GUEST, PasswordHash};
use fairlead_kernel::QueueId;
use fairlead_kernel::Time;
use fairlead_kernel::topology::{PolicyDefinition, PolicyKind};
use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// One change of the administered state. Variants and fields may only be added, because they are part of the
/// journal's format.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum AdministeredChange {
    /// The data for all users changed.
    Basis(Basis),
    /// A virtual host was created or described.
    VirtualHost(Arc<str>, HostMetadata),
    /// A virtual host was deleted with everything in it. Its queues have numbers below this one.
    NoVirtualHost(Arc<str>, QueueId),
    /// A user was created or changed.
    User(Arc<str>, Arc<User>),
    /// A user was deleted, with their permissions.
    NoUser(Arc<str>),
    /// A user got permissions in a virtual host, which comes first.
    Permission(Arc<str>, Arc<str>, Arc<Grants>),
    /// A user lost their permissions in a virtual host, which comes first.
    NoPermission(Arc<str>, Arc<str>),
    /// A policy of a virtual host was created or changed.
    Policy(Arc<str>, Arc<PolicyDefinition>),
    /// A policy was deleted: the virtual host, and the policy's name.
    NoPolicy(Arc<str>, Arc<str>),
    /// These are now all topic permissions of a user in a virtual host, which comes first.
    Topics(Arc<str>, Arc<str>, Vec<TopicPermission>),
    /// A limit was set or removed.
    Limit(Holder, Limit, Option<u64>),
    /// An operator policy was set or deleted: the virtual host, and the policy's name.
    OperatorPolicy(Arc<str>, Arc<str>, Option<Arc<PolicyDefinition>>),
    /// A global parameter was set or deleted: its name, and its value as JSON.
    GlobalParameter(Arc<str>, Option<Arc<str>>),
    /// An annotation was set or deleted.
    Annotation(AnnotationKey, Option<Arc<str>>),
}

/// Data for all users.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Basis {
    /// The seed of all names' salts. With it, an unknown name's salt stays the same, as a known one's does.
    pub(crate) seed: u64,
    /// Whether the built-in guest was created once. It is not created again.
    pub(crate) guest_made: bool,
}

/// What administrators have set for a virtual host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HostMetadata {
    pub(crate) description: String,
    pub(crate) tags: Vec<String>,
    /// Whether durable queues that name no type become quorum queues.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) quorum_by_default: bool,
    /// Whether a deletion is refused.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) protected: bool,
}

impl HostMetadata {
    /// Whether durable queues that name no type become quorum queues. A virtual host takes over the broker's default
    /// when it is first recorded.
    pub(crate) fn makes_quorum_queues(host: Option<&HostMetadata>, settings: &Settings) -> bool {
        host.map_or(settings.declarations.quorum_by_default, |host| host.quorum_by_default)
    }
}

/// A user. Nothing here reveals the password.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct User {
    pub(crate) tags: Arc<[String]>,
    /// RabbitMQ's hash of the password, for users who were created with one.
    pub(crate) hash: Option<PasswordHash>,
    /// Data for SCRAM. Users who were created with a hash have none before their first login.
    pub(crate) verifiers: Option<Arc<Verifiers>>,
    /// Whether this is the built-in guest with its default password, or a [mark](User::is_mark).
    pub(crate) built_in: bool,
    /// Whether the user may do only what permissions allow. That is false for the built-in guest, and in
    /// records that [`old_users`](crate::lifecycle::old_users) has yet to convert.
    #[serde(default)]
    pub(crate) restricted: bool,
    /// The password before the last change, if it was to remain valid for a while.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) previous: Option<PreviousPassword>,
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) id: UserId,
}

fn is_zero(id: &UserId) -> bool {
    *id == 0
}

impl User {
    pub(crate) fn exists(&self, settings: &Settings) -> bool {
        !self.built_in || (settings.authentication.built_in_guest && !self.is_mark())
    }

    /// Whether this is only the mark of a user that the configuration has replaced. It has the configured user's id.
    pub(crate) fn is_mark(&self) -> bool {
        self.built_in && self.verifiers.is_none()
    }

    pub(crate) fn has_password(&self) -> bool {
        self.hash.is_some() || self.verifiers.is_some()
    }

    /// Whether this is the built-in guest as it was created, or only a mark.
    pub(crate) fn is_default(&self) -> bool {
        self.is_mark() || (self.built_in && !self.restricted && *self.tags == [ADMINISTRATOR])
    }

    /// The previous password, if it is still valid.
    pub(crate) fn previous_password(&self, now: Time) -> Option<&PreviousPassword> {
        self.previous.as_ref().filter(|previous| now.0 / 1_000_000_000 < previous.expires_at)
    }
}

/// A replaced password, in the same forms as a user's current one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PreviousPassword {
    pub(crate) hash: Option<PasswordHash>,
    pub(crate) verifiers: Option<Arc<Verifiers>>,
    /// In seconds since 1970.
    pub(crate) expires_at: u64,
}

/// A user's permissions in a virtual host, as patterns of names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Grants {
    pub(crate) configure: String,
    pub(crate) write: String,
    pub(crate) read: String,
}

/// A virtual host's name, and the name of a user or policy.
type HostAndName = (Arc<str>, Arc<str>);

/// Whether any virtual host has an entry of this name. An import asks for each user, so this does not visit every entry.
fn has_name<V>(entries: &RedBlackTreeMapSync<HostAndName, V>, name: &Arc<str>) -> bool {
    let host_from =
        |first: &str| entries.range((first.into(), Arc::default())..).next().map(|(key, _)| &key.0);
    std::iter::successors(host_from(""), |host| host_from(&format!("{host}\0")))
        .any(|host| entries.contains_key(&(Arc::clone(host), Arc::clone(name))))
}

/// The administered state at one moment. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub(crate) struct AdministeredState {
    /// Data for all users; `None` before the first start.
    pub(crate) basis: Option<Basis>,
    pub(crate) hosts: RedBlackTreeMapSync<Arc<str>, HostMetadata>,
    pub(crate) users: RedBlackTreeMapSync<Arc<str>, Arc<User>>,
    pub(crate) permissions: RedBlackTreeMapSync<HostAndName, Arc<Grants>>,
    pub(crate) policies: RedBlackTreeMapSync<HostAndName, Arc<PolicyDefinition>>,
    pub(crate) topics: RedBlackTreeMapSync<HostAndName, Vec<TopicPermission>>,
    pub(crate) limits: RedBlackTreeMapSync<(Holder, Limit), u64>,
    operator_policies: RedBlackTreeMapSync<HostAndName, Arc<PolicyDefinition>>,
    pub(crate) global_parameters: RedBlackTreeMapSync<Arc<str>, Arc<str>>,
    pub(crate) annotations: RedBlackTreeMapSync<AnnotationKey, Arc<str>>,
}

impl AdministeredState {
    /// Apply a change.
    pub(crate) fn apply(&mut self, record: &AdministeredChange) {
        match record {
            AdministeredChange::Basis(basis) => self.basis = Some(*basis),
            AdministeredChange::VirtualHost(name, note) => {
                self.hosts.insert_mut(Arc::clone(name), note.clone())
            }
            AdministeredChange::NoVirtualHost(name, _) => self.remove_host(name),
            AdministeredChange::User(name, user) => {
                if user.built_in {
                    self.basis = Some(Basis { guest_made: true, ..self.basis.unwrap_or_default() });
                }
                // A record can lack the field.
                let was_restricted = self.users.get(name).is_some_and(|before| before.restricted);
                self.users.insert_mut(Arc::clone(name), Arc::clone(user));
                if was_restricted {
                    self.restrict(name);
                }
            }
            AdministeredChange::NoUser(name) => {
                self.users.remove_mut(name);
                remove_where(&mut self.permissions, |(_, user)| user == name);
                remove_where(&mut self.topics, |(_, user)| user == name);
                remove_where(
                    &mut self.limits,
                    |(holder, _)| matches!(holder, Holder::User(user) if user == name),
                );
            }
            AdministeredChange::Permission(host, user, grants) => {
                self.permissions.insert_mut((Arc::clone(host), Arc::clone(user)), Arc::clone(grants));
                // Scripts give guest permissions in each new virtual host, and count on it to keep the others.
                if **user != *GUEST {
                    self.restrict(user);
                }
            }
            AdministeredChange::NoPermission(host, user) => {
                self.permissions.remove_mut(&(Arc::clone(host), Arc::clone(user)));
            }
            AdministeredChange::Policy(host, policy) => {
                let key = (Arc::clone(host), policy.name.as_str().into());
                self.policies.insert_mut(key, Arc::clone(policy));
            }
            AdministeredChange::NoPolicy(host, name) => {
                self.policies.remove_mut(&(Arc::clone(host), Arc::clone(name)));
            }
            AdministeredChange::Topics(host, user, topics) => {
                let topics = Some(topics.clone()).filter(|topics| !topics.is_empty());
                set(&mut self.topics, (Arc::clone(host), Arc::clone(user)), topics);
            }
            AdministeredChange::OperatorPolicy(host, name, policy) => {
                set(&mut self.operator_policies, (Arc::clone(host), Arc::clone(name)), policy.clone())
            }
            AdministeredChange::GlobalParameter(name, value) => {
                set(&mut self.global_parameters, Arc::clone(name), value.clone())
            }
            AdministeredChange::Annotation(key, value) => {
                set(&mut self.annotations, key.clone(), value.clone())
            }
            AdministeredChange::Limit(holder, limit, value) => {
                set(&mut self.limits, (holder.clone(), *limit), *value)
            }
        }
    }

    /// Whether permissions or limits are stored for this name.
    pub(crate) fn has_access_of(&self, name: &str) -> bool {
        let name: Arc<str> = name.into();
        let holder = Holder::User(Arc::clone(&name));
        has_name(&self.permissions, &name)
            || has_name(&self.topics, &name)
            || holder.limits().iter().any(|limit| self.limits.contains_key(&(holder.clone(), *limit)))
    }

    fn remove_host(&mut self, name: &Arc<str>) {
        self.hosts.remove_mut(name);
        remove_where(&mut self.permissions, |(host, _)| host == name);
        remove_where(&mut self.policies, |(host, _)| host == name);
        remove_where(&mut self.operator_policies, |(host, _)| host == name);
        remove_where(&mut self.topics, |(host, _)| host == name);
        remove_where(&mut self.annotations, |key| key.vhost == *name);
        remove_where(
            &mut self.limits,
            |(holder, _)| matches!(holder, Holder::VirtualHost(host) if host == name),
        );
    }

    fn restrict(&mut self, name: &Arc<str>) {
        if let Some(user) = self.users.get(name).filter(|user| !user.restricted) {
            let user = User { restricted: true, ..(**user).clone() };
            self.users.insert_mut(Arc::clone(name), Arc::new(user));
        }
    }

    /// The records that make this state from an empty one, for a checkpoint.
    pub(crate) fn records(&self) -> impl Iterator<Item = AdministeredChange> + '_ {
        let basis = self.basis.into_iter().map(AdministeredChange::Basis);
        let hosts = self
            .hosts
            .iter()
            .map(|(name, note)| AdministeredChange::VirtualHost(Arc::clone(name), note.clone()));
        let users = self
            .users
            .iter()
            .map(|(name, user)| AdministeredChange::User(Arc::clone(name), Arc::clone(user)));
        let permissions = self.permissions.iter().map(|((host, user), grants)| {
            AdministeredChange::Permission(Arc::clone(host), Arc::clone(user), Arc::clone(grants))
        });
        let policies = self.policies.iter();
        let policies = policies
            .map(|((host, _), policy)| AdministeredChange::Policy(Arc::clone(host), Arc::clone(policy)));
        let topics = self.topics.iter().map(|((host, user), topics)| {
            AdministeredChange::Topics(Arc::clone(host), Arc::clone(user), topics.clone())
        });
        let limits = self
            .limits
            .iter()
            .map(|((holder, limit), value)| AdministeredChange::Limit(holder.clone(), *limit, Some(*value)));
        let of_operators = self.operator_policies.iter().map(|((host, name), policy)| {
            AdministeredChange::OperatorPolicy(Arc::clone(host), Arc::clone(name), Some(Arc::clone(policy)))
        });
        let parameters = self.global_parameters.iter().map(|(name, value)| {
            AdministeredChange::GlobalParameter(Arc::clone(name), Some(Arc::clone(value)))
        });
        let annotations = self
            .annotations
            .iter()
            .map(|(key, value)| AdministeredChange::Annotation(key.clone(), Some(Arc::clone(value))));
        let access = basis.chain(hosts).chain(users).chain(permissions);
        access
            .chain(policies)
            .chain(topics)
            .chain(limits)
            .chain(of_operators)
            .chain(parameters)
            .chain(annotations)
    }

    pub(crate) fn policies_by_name(
        &self,
        kind: PolicyKind,
    ) -> &RedBlackTreeMapSync<HostAndName, Arc<PolicyDefinition>> {
        match kind {
            PolicyKind::Regular => &self.policies,
            PolicyKind::Operator => &self.operator_policies,
        }
    }

    /// The policies of a virtual host, of both kinds.
    pub(crate) fn policies_of<'a>(
        &'a self,
        host: &'a str,
    ) -> impl Iterator<Item = (PolicyKind, &'a Arc<PolicyDefinition>)> + 'a {
        [PolicyKind::Regular, PolicyKind::Operator].into_iter().flat_map(move |kind| {
            let first: HostAndName = (host.into(), Arc::default());
            let from = self.policies_by_name(kind).range(first..);
            from.take_while(move |((of, _), _)| **of == *host).map(move |(_, policy)| (kind, policy))
        })
    }

    /// The user with this name. The built-in guest does not exist if the configuration file defines users.
    pub(crate) fn user(&self, settings: &Settings, name: &str) -> Option<&Arc<User>> {
        self.users.get(name).filter(|user| user.exists(settings))
    }

    /// The value of a limit, or [`NO_LIMIT`]. The configuration file takes precedence.
    pub(crate) fn limit(&self, settings: &Settings, holder: &Holder, limit: Limit) -> u64 {
        let key = (holder.clone(), limit);
        settings.access.limits.get(&key).or_else(|| self.limits.get(&key)).copied().unwrap_or(NO_LIMIT)
    }
}

fn set<K: Ord, V>(map: &mut RedBlackTreeMapSync<K, V>, key: K, value: Option<V>) {
    match value {
        Some(value) => map.insert_mut(key, value),
        None => drop(map.remove_mut(&key)),
    }
}

fn remove_where<K: Ord + Clone, V>(map: &mut RedBlackTreeMapSync<K, V>, gone: impl Fn(&K) -> bool) {
    let keys: Vec<K> = map.keys().filter(|key| gone(key)).cloned().collect();
    for key in &keys {
        map.remove_mut(key);
    }
}

/// What an annotation is about. This is part of the journal's format.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AnnotationKey {
    /// The purpose and the kind of object, for example `owner/queues`.
    pub topic: Arc<str>,
    /// The object's virtual host, or empty. The annotation is deleted with the virtual host.
    pub vhost: Arc<str>,
    /// The object's name.
    pub name: Arc<str>,
}
