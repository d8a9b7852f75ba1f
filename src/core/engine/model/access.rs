//! Users' identities, permissions and limits.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The tag of users who may do everything.
pub(crate) const ADMINISTRATOR: &str = "administrator";

/// The value of a limit that is not set.
pub(crate) const NO_LIMIT: u64 = u64::MAX;

/// Who has a limit. This is part of the journal's format.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Holder {
    /// A user, over all virtual hosts.
    User(Arc<str>),
    /// A virtual host, over all users.
    VirtualHost(Arc<str>),
}

/// A kind of limit. This is part of the journal's format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Limit {
    /// Open connections.
    Connections,
    /// Open channels and sessions.
    Channels,
    /// Published messages in a second.
    PublishRate,
    /// Queues.
    Queues,
    /// Bytes of message bodies in all queues.
    Bytes,
    /// Like `Bytes`, but new queues count the disk space of their messages.
    StoredBytes,
}

impl Holder {
    /// The name of the user or the virtual host.
    #[must_use]
    pub fn name(&self) -> &Arc<str> {
        let (Holder::User(name) | Holder::VirtualHost(name)) = self;
        name
    }

    /// The limits that can be set. Queues and their messages belong to a virtual host, and to no user.
    #[must_use]
    pub fn limits(&self) -> &'static [Limit] {
        use Limit::{Bytes, Channels, Connections, PublishRate, Queues, StoredBytes};
        match self {
            Holder::User(_) => &[Connections, Channels, PublishRate],
            Holder::VirtualHost(_) => &[Connections, Channels, PublishRate, Queues, Bytes, StoredBytes],
        }
    }
}

impl Limit {
    /// The name in the configuration and the HTTP API.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Limit::Connections => "max-connections",
            Limit::Channels => "max-channels",
            Limit::PublishRate => "max-publish-rate",
            Limit::Queues => "max-queues",
            Limit::Bytes => "max-bytes",
            Limit::StoredBytes => "max-stored-bytes",
        }
    }

    /// The lowest value. With a rate of 0, a publisher would wait for ever.
    #[must_use]
    pub fn least(self) -> u64 {
        u64::from(self == Limit::PublishRate)
    }
}

/// Permissions and limits that a configuration file has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeclaredAccess {
    /// All permissions of a user, by the user's name. Only the users with the key `permissions` are listed.
    pub permissions: BTreeMap<String, Vec<Permission>>,
    /// Topic permissions of all users.
    pub topics: Vec<TopicPermission>,
    /// Limits of users and virtual hosts.
    pub limits: BTreeMap<(Holder, Limit), u64>,
}

/// A user who has logged in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The user's name.
    pub name: Arc<str>,
    /// Tags that say what the user may do: `administrator`, `policymaker` and others.
    pub tags: Arc<[String]>,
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
