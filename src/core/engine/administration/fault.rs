//! Errors of administrative commands, with messages for the user who sent the command.

use crate::model::explain;
use fairlead_kernel::Refusal;
use std::fmt;

/// The kind of thing that a command is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Thing {
    /// A virtual host.
    VirtualHost,
    /// A user.
    User,
    /// The permissions of a user in a virtual host.
    Permission,
    /// A policy.
    Policy,
    /// An exchange.
    Exchange,
    /// A queue.
    Queue,
    /// A binding.
    Binding,
    /// A user's topic permission.
    TopicPermission,
    /// A limit of a user or a virtual host.
    Limit,
    /// An operator policy.
    OperatorPolicy,
    /// A parameter.
    Parameter,
    /// An annotation.
    Annotation,
    /// The offset that a stream stores for a consumer.
    StoredOffset,
}

impl fmt::Display for Thing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Thing::VirtualHost => "virtual host",
            Thing::StoredOffset => "stored offset",
            Thing::User => "user",
            Thing::Permission => "permission of user",
            Thing::Policy => "policy",
            Thing::Exchange => "exchange",
            Thing::Queue => "queue",
            Thing::Binding => "binding",
            Thing::TopicPermission => "topic permission of user",
            Thing::Limit => "limit of",
            Thing::OperatorPolicy => "operator policy",
            Thing::Parameter => "parameter",
            Thing::Annotation => "annotation",
        })
    }
}

/// Why a command was not carried out. Nothing has changed then.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Fault {
    /// The thing does not exist, or the virtual host or user that it is to belong to does not.
    #[error("there is no {what} '{name}'")]
    NotFound {
        /// The kind of what is missing.
        what: Thing,
        /// The name of what is missing.
        name: String,
    },
    /// The thing belongs to the configuration file.
    #[error("{what} '{name}' belongs to the configuration file: change it there")]
    OfConfiguration {
        /// The kind of thing.
        what: Thing,
        /// The thing's name.
        name: String,
    },
    /// A part of the command makes no sense.
    #[error("{what} '{name}': {field} is {value}, expected {expected}")]
    Invalid {
        /// The kind of thing.
        what: Thing,
        /// The thing's name, cut short if the name itself is too long.
        name: String,
        /// The wrong part.
        field: &'static str,
        /// The value that was given, or its size.
        value: String,
        /// The values that are allowed.
        expected: String,
    },
    /// There are as many as there may be.
    #[error("{what} '{name}' cannot be created: the limit of {limit} is reached")]
    TooMany {
        /// The kind of thing.
        what: Thing,
        /// The thing's name.
        name: String,
        /// The most that there may be.
        limit: u64,
    },
    /// The command contradicts what exists, or a condition is not met.
    #[error("{what} '{name}': {why}", why = explain(.refusal))]
    Refused {
        /// The kind of thing.
        what: Thing,
        /// The thing's name.
        name: String,
        /// The reason.
        refusal: Box<Refusal>,
    },
    /// A condition for a deletion is not met.
    #[error("{what} '{name}' cannot be deleted because it is not {condition}: it has {found}")]
    Condition {
        /// The kind of thing.
        what: Thing,
        /// The thing's name.
        name: String,
        /// `empty`, `drained` or `unused`.
        condition: &'static str,
        /// What was found instead.
        found: String,
    },
    /// The cluster cannot do that now.
    #[error(transparent)]
    Unavailable(#[from] fairlead_kernel::refusal::Unavailable),
    /// The virtual host is protected from deletion.
    #[error("virtual host '{0}' is protected from deletion")]
    Protected(String),
    /// The policy of this name is not the one that the command replaces.
    #[error("policy '{0}' has changed since it was read")]
    PolicyChanged(String),
    /// The thing always exists.
    #[error("{what} '{name}' cannot be deleted: it is built in")]
    Permanent {
        /// The kind of thing.
        what: Thing,
        /// The thing's name.
        name: String,
    },
}

impl Fault {
    /// Whether something does not exist. Any other fault lies in the command.
    #[must_use]
    pub fn is_not_found(&self) -> bool {
        matches!(self, Fault::NotFound { .. })
    }
}
