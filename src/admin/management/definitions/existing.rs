//! A copy of the broker's current definitions, to determine what an import would change.

use fairlead_engine::access::{DeclaredAccess, Holder, Limit};
use fairlead_engine::administration::{
    Administration, Command, Permission, PolicyReport, TopicPermission, Trial, UserReport, VirtualHostReport,
};
use fairlead_kernel::ConnectionId;
use fairlead_kernel::settings::{ExchangeSettings, QueueSettings};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// A virtual host and a name in it.
type Key = (Arc<str>, Arc<str>);

/// The difference between a command's aim and what there is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Difference {
    /// It does not exist yet.
    New,
    /// It exists, and would be changed.
    Changed,
    /// It is so already.
    None,
    /// It exists with settings that cannot be changed.
    Fixed,
    /// It belongs to the configuration file.
    OfConfiguration,
}

/// The virtual hosts, users and settings before an import. Topologies are compared as the import changes them, so that the
/// first of two declarations wins.
pub(super) struct Existing {
    hosts: HashMap<Arc<str>, VirtualHostReport>,
    users: HashMap<Arc<str>, UserReport>,
    permissions: HashMap<Key, Permission>,
    /// Topic permissions by virtual host, user and exchange.
    topics: HashMap<(Key, String), TopicPermission>,
    limits: BTreeMap<(Holder, Limit), u64>,
    configured: DeclaredAccess,
    policies: HashMap<Key, PolicyReport>,
    operator_policies: HashMap<Key, PolicyReport>,
    global_parameters: BTreeMap<Arc<str>, Arc<str>>,
}

fn key(vhost: &str, name: &str) -> Key {
    (vhost.into(), name.into())
}

fn topic_key(topic: &TopicPermission) -> (Key, String) {
    (key(&topic.vhost, &topic.user), topic.exchange.clone())
}

fn compared<T>(before: Option<&T>, same: impl FnOnce(&T) -> bool, other: Difference) -> Difference {
    match before {
        None => Difference::New,
        Some(before) if same(before) => Difference::None,
        Some(_) => other,
    }
}

/// Whether two queues behave alike, apart from a pause and their earlier arguments. The same arguments may have been given by other types of numbers.
pub(super) fn alike(left: &QueueSettings, right: &QueueSettings) -> bool {
    let bare = |settings: &QueueSettings| {
        // The defaults of quorum queues can also come from the broker's configuration.
        let settings = settings.with_quorum_defaults().unwrap_or_else(|| settings.clone());
        let running =
            QueueSettings { is_paused: false, counts_stored: false, earlier_arguments: None, ..settings };
        let limits = running.declared_limits();
        (limits.delivery, limits.deduplication, QueueSettings { arguments: Vec::new(), ..running })
    };
    bare(left) == bare(right)
}

pub(super) fn alike_exchanges(left: &ExchangeSettings, right: &ExchangeSettings) -> bool {
    let bare = |settings: &ExchangeSettings| ExchangeSettings { arguments: Vec::new(), ..settings.clone() };
    bare(left) == bare(right)
}

impl Existing {
    pub(super) fn of(administration: &Administration) -> Existing {
        let users: HashMap<_, _> =
            administration.users().into_iter().map(|it| (Arc::clone(&it.name), it)).collect();
        let permissions = administration.permissions().into_iter();
        let by_name = |policies: Vec<PolicyReport>| {
            policies.into_iter().map(|it| (key(&it.vhost, &it.definition.name), it)).collect()
        };
        Existing {
            hosts: administration.virtual_hosts().into_iter().map(|it| (Arc::clone(&it.name), it)).collect(),
            permissions: permissions.map(|it| (key(&it.vhost, &it.user), it)).collect(),
            policies: by_name(administration.policies()),
            operator_policies: by_name(administration.operator_policies()),
            global_parameters: administration.global_parameters(),

            configured: administration.configured_access(),
            topics: administration.topic_permissions().into_iter().map(|it| (topic_key(&it), it)).collect(),
            limits: administration.limits(),
            users,
        }
    }

    /// What a command would change.
    pub(super) fn difference(
        &self,
        command: &Command,
        administration: &Administration,
        trial: &mut Trial,
    ) -> Difference {
        let DeclaredAccess { permissions, topics, limits } = &self.configured;
        let is_configured = match command {
            Command::PutPermission(permission) => permissions.contains_key(&permission.user),
            Command::PutTopicPermission(topic) => topics.iter().any(|it| topic_key(it) == topic_key(topic)),
            Command::SetLimit { holder, limit, .. } => limits.contains_key(&(holder.clone(), *limit)),
            Command::PutUser { name, .. } => {
                self.users.get(name.as_str()).is_some_and(|it| it.of_configuration)
            }
            Command::PutPolicy { vhost, policy, .. } => {
                self.policies.get(&key(vhost, &policy.name)).is_some_and(|it| it.of_configuration)
            }
            _ => false,
        };
        match self.compare(command, administration, trial) {
            Difference::New | Difference::Changed if is_configured => Difference::OfConfiguration,
            difference => difference,
        }
    }

    /// Whether a user may use a virtual host without a permission there.
    pub(super) fn is_unrestricted(&self, user: &str, administration: &Administration) -> bool {
        let without = self.hosts.keys().find(|vhost| !self.permissions.contains_key(&key(vhost, user)));
        without.is_some_and(|vhost| administration.may_connect(user, vhost))
    }

    fn compare(&self, command: &Command, administration: &Administration, trial: &mut Trial) -> Difference {
        match command {
            Command::PutVirtualHost { name, description, tags, default_queue_type, protected } => {
                let same = |host: &VirtualHostReport| {
                    description.as_ref().is_none_or(|it| *it == host.description)
                        && tags.as_ref().is_none_or(|it| *it == host.tags)
                        && default_queue_type.is_none_or(|it| it == host.default_queue_type)
                        && protected.is_none_or(|it| it == host.protected)
                };
                compared(self.hosts.get(name.as_str()), same, Difference::Changed)
            }
            Command::PutUser { name, secret, tags, restricts, .. } => {
                let same = |user: &UserReport| {
                    !(*restricts && user.unrestricted)
                        && tags.as_ref().is_none_or(|it| **it == *user.tags)
                        && secret.as_ref().is_none_or(|secret| administration.has_secret(name, secret))
                };
                compared(self.users.get(name.as_str()), same, Difference::Changed)
            }
            Command::PutPermission(permission) => {
                let before = self.permissions.get(&key(&permission.vhost, &permission.user));
                compared(before, |before| before == permission, Difference::Changed)
            }
            Command::PutPolicy { vhost, policy, .. } => compared(
                self.policies.get(&key(vhost, &policy.name)),
                |before| before.definition == *policy,
                Difference::Changed,
            ),
            Command::PutOperatorPolicy { vhost, policy, .. } => compared(
                self.operator_policies.get(&key(vhost, &policy.name)),
                |before| before.definition == *policy,
                Difference::Changed,
            ),
            Command::SetGlobalParameter { name, value } => compared(
                self.global_parameters.get(name.as_str()),
                |before| Some(&**before) == value.as_deref(),
                Difference::Changed,
            ),
            Command::DeclareExchange { vhost, name, settings } => {
                compare_exchange(trial, vhost, name, settings)
            }
            Command::DeclareQueue { vhost, name, settings } => compare_queue(trial, vhost, name, settings),
            Command::Bind { vhost, binding } => {
                match trial.topology(vhost).map(|it| it.decide_bind(binding, ConnectionId(0))) {
                    Some(Ok(None)) => Difference::None,
                    _ => Difference::New,
                }
            }
            Command::PutTopicPermission(topic) => {
                compared(self.topics.get(&topic_key(topic)), |before| before == topic, Difference::Changed)
            }
            Command::SetLimit { holder, limit, value } => match self.limits.get(&(holder.clone(), *limit)) {
                before if before == value.as_ref() => Difference::None,
                Some(_) => Difference::Changed,
                None => Difference::New,
            },
            // Definitions neither delete nor pause anything.
            Command::DeleteTopicPermission { .. }
            | Command::DeleteVirtualHost { .. }
            | Command::DeleteUser { .. }
            | Command::RetireUser { .. }
            | Command::DeletePermission { .. }
            | Command::DeletePolicy { .. }
            | Command::DeleteOperatorPolicy { .. }
            | Command::DeleteExchange { .. }
            | Command::DeleteQueue { .. }
            | Command::PauseQueue { .. }
            | Command::UpdateQueue { .. }
            | Command::Annotate(_)
            | Command::Unbind { .. } => Difference::None,
        }
    }
}

fn compare_exchange(trial: &mut Trial, vhost: &str, name: &str, settings: &ExchangeSettings) -> Difference {
    let before = trial.topology(vhost).and_then(|topology| topology.exchange(name).cloned());
    compared(before.as_ref(), |before| alike_exchanges(before.settings(), settings), Difference::Fixed)
}

fn compare_queue(trial: &mut Trial, vhost: &str, name: &str, settings: &QueueSettings) -> Difference {
    let before =
        trial.topology(vhost).and_then(|topology| topology.queue(name).map(|it| Arc::clone(it.settings())));
    // The declaration may get its type from the virtual host. Trying it changes nothing, because the queue exists.
    let mut is_accepted = || {
        trial
            .try_out(&Command::DeclareQueue {
                vhost: vhost.into(),
                name: name.into(),
                settings: Box::new(settings.clone()),
            })
            .is_ok()
    };
    let same = |before: &Arc<QueueSettings>| {
        alike(before, &QueueSettings { kind: before.kind, ..settings.clone() })
            && (before.kind == settings.kind || is_accepted())
            && (before.default_delivery_limit().is_some() || settings.default_delivery_limit().is_none())
    };
    compared(before.as_ref(), same, Difference::Fixed)
}
