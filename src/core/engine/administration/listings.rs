//! Lists of virtual hosts, users, permissions and policies, from the metadata and the configuration file.
//!
//! The stored permissions and limits of a user who has left that file are kept for its return, but are not listed.

use crate::administration::decide::users::password_hash;
use crate::metadata::Metadata;
use crate::model::{AnnotationKey, Grants, Holder, HostMetadata, Limit, Permission, TopicPermission};
use crate::services::Services;
use fairlead_auth::{PasswordHash, Secret};
use fairlead_kernel::settings::QueueKind;
use fairlead_kernel::topology::{PolicyDefinition, PolicyKind};
use std::collections::BTreeMap;
use std::sync::Arc;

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
    /// RabbitMQ's hash of the password, for users who were created with one. [`PasswordHash::OF_NOTHING`] if
    /// the user has no
    /// password.
    pub password_hash: Option<PasswordHash>,
    /// When the previous password stops being valid, in seconds since 1970, if there is one.
    pub previous_password_expires_at: Option<u64>,
    /// Whether a configuration file names the user, who can be changed only there.
    pub of_configuration: bool,
    /// Whether the user may do everything in a virtual host for which it has no permission entry.
    pub unrestricted: bool,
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

pub(super) fn virtual_hosts(services: &Services) -> Vec<VirtualHostReport> {
    let administered = services.metadata().load();
    let report = |name: &Arc<str>| {
        let recorded = administered.hosts.get(name);
        let is_quorum = HostMetadata::makes_quorum_queues(recorded, &services.runtime().settings());
        let default_queue_type = if is_quorum { QueueKind::Quorum } else { QueueKind::Classic };
        let HostMetadata { description, tags, protected, .. } = recorded.cloned().unwrap_or_default();
        VirtualHostReport { name: Arc::clone(name), description, tags, default_queue_type, protected }
    };
    services.hosts().load().keys().map(report).collect()
}

pub(super) fn users(services: &Services) -> Vec<UserReport> {
    let settings = services.settings();
    let of_file = &settings.authentication.users;
    let is_unrestricted = |name: &str| services.metadata().directory(|users| users.is_unrestricted(name));
    let declared = of_file.iter().map(|(name, user)| {
        let password_hash = match user.secret {
            Secret::Hash(hash) => Some(hash),
            Secret::Password(_) | Secret::Verifiers(_) => None,
        };
        let unrestricted = is_unrestricted(name);
        let (name, tags) = (name.as_str().into(), user.tags.clone().into());
        UserReport {
            name,
            tags,
            password_hash,
            previous_password_expires_at: None,
            of_configuration: true,
            unrestricted,
        }
    });
    let administered = services.metadata().load();
    let made = administered
        .users
        .iter()
        .filter(|(name, user)| user.exists(&settings) && !of_file.contains_key(&***name));
    let made = made.map(|(name, user)| UserReport {
        name: Arc::clone(name),
        tags: Arc::clone(&user.tags),
        password_hash: password_hash(user),
        previous_password_expires_at: user.previous_password(services.clock().now()).map(|it| it.expires_at),
        of_configuration: false,
        unrestricted: is_unrestricted(name),
    });
    let mut reports: Vec<UserReport> = declared.chain(made).collect();
    reports.sort_by(|left, right| left.name.cmp(&right.name));
    reports
}

pub(super) fn permissions(services: &Services) -> Vec<Permission> {
    let administered = services.metadata().load();
    let report = |((vhost, user), grants): (&(Arc<str>, Arc<str>), &Arc<Grants>)| Permission {
        vhost: vhost.to_string(),
        user: user.to_string(),
        configure: grants.configure.clone(),
        write: grants.write.clone(),
        read: grants.read.clone(),
    };
    let settings = services.settings();
    let of_file = &settings.access.permissions;
    let made = administered
        .permissions
        .iter()
        .map(report)
        .filter(|it| !of_file.contains_key(&it.user) && services.logins().has_user(&it.user));
    let mut reports: Vec<Permission> = made.chain(of_file.values().flatten().cloned()).collect();
    reports.sort_by(|left, right| (&left.vhost, &left.user).cmp(&(&right.vhost, &right.user)));
    reports
}

pub(super) fn topic_permissions(services: &Services) -> Vec<TopicPermission> {
    let (settings, administered) = (services.settings(), services.metadata().load());
    let made = administered.topics.values().flatten().filter(|it| services.logins().has_user(&it.user));
    settings.access.topics.iter().chain(made).cloned().collect()
}

pub(super) fn limits(services: &Services) -> BTreeMap<(Holder, Limit), u64> {
    let (settings, administered) = (services.settings(), services.metadata().load());
    administered
        .limits
        .iter()
        .filter(|((holder, _), _)| !matches!(holder, Holder::User(name) if !services.logins().has_user(name)))
        .chain(&settings.access.limits)
        .map(|(key, value)| (key.clone(), *value))
        .collect()
}

/// A limit of a virtual host that refuses clients.
#[derive(Clone, Debug)]
pub struct ReachedLimit {
    /// The virtual host.
    pub vhost: Arc<str>,
    /// The kind of limit.
    pub limit: Limit,
    /// Its value.
    pub value: u64,
    /// What counts against it now.
    pub used: u64,
}

pub(super) fn reached_limits(services: &Services) -> Vec<ReachedLimit> {
    let now = services.clock().now();
    let reached = limits(services).into_iter().filter_map(|((holder, limit), value)| {
        let Holder::VirtualHost(vhost) = &holder else { return None };
        let host = services.hosts().host(vhost)?;
        let (used, has_refused) = match limit {
            Limit::Connections => (host.usage().connections(), false),
            Limit::Channels => (host.usage().channels(), false),
            Limit::Queues => (host.topology().queue_count() as u64, false),
            Limit::Bytes | Limit::StoredBytes => {
                let is_lowest = services.metadata().byte_limit(&holder) == value;
                (services.queues().bytes_in(&host, now), is_lowest && host.usage().was_recently_full(now))
            }
            // It delays publishers, and refuses nothing.
            Limit::PublishRate => return None,
        };
        (used >= value || has_refused).then(|| ReachedLimit { vhost: Arc::clone(vhost), limit, value, used })
    });
    reached.collect()
}

pub(super) fn policies(services: &Services, kind: PolicyKind) -> Vec<PolicyReport> {
    let mut reports = Vec::new();
    for (vhost, host) in services.hosts().load().iter() {
        let of_host = host.topology().policies().to_vec();
        let of_host = of_host.iter().filter(|policy| policy.kind() == kind).map(|policy| PolicyReport {
            vhost: Arc::clone(vhost),
            definition: (**policy).clone(),
            of_configuration: services.settings().has_policy(vhost, kind, &policy.name),
        });
        let first = reports.len();
        reports.extend(of_host);
        reports[first..].sort_by(|left, right| left.definition.name.cmp(&right.definition.name));
    }
    reports
}

pub(super) fn annotations_under(metadata: &Metadata, prefix: &str) -> BTreeMap<AnnotationKey, Arc<str>> {
    let first = AnnotationKey { topic: prefix.into(), vhost: Arc::default(), name: Arc::default() };
    let administered = metadata.load();
    let found = administered.annotations.range(first..).take_while(|(key, _)| key.topic.starts_with(prefix));
    found.map(|(key, value)| (key.clone(), Arc::clone(value))).collect()
}
