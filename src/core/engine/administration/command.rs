//! Administrative commands, and the permissions that let non-administrators run some of them.

use crate::model::{AnnotationKey, Holder, Limit, Permission, TopicPermission};
use fairlead_auth::needs::{Need, Right};
use fairlead_auth::{Secret, needs};
use fairlead_kernel::settings::{Binding, ExchangeSettings, QueueSettings};
use fairlead_kernel::topology::PolicyDefinition;
use std::sync::Arc;

/// A command of an administrator.
#[derive(Clone, Debug, PartialEq)]
pub enum Command {
    /// Create a virtual host, or change its description and tags.
    PutVirtualHost {
        /// The virtual host's name.
        name: String,
        /// A text for people; `None` leaves it unchanged.
        description: Option<String>,
        /// Tags for people; `None` leaves them unchanged.
        tags: Option<Vec<String>>,
        /// The type of durable queues that name none; `None` leaves it unchanged.
        default_queue_type: Option<fairlead_kernel::settings::QueueKind>,
        /// Whether a deletion is refused; `None` leaves it unchanged.
        protected: Option<bool>,
    },
    /// Delete a virtual host with everything in it, and close its connections.
    DeleteVirtualHost {
        /// The virtual host's name.
        name: String,
    },
    /// Create or change a user.
    PutUser {
        /// The user's name.
        name: String,
        /// The password or its hash. `None` leaves it unchanged; a new user then cannot log in by a password.
        secret: Option<Secret>,
        /// The tags, which say what the user may do; `None` leaves them unchanged.
        tags: Option<Vec<String>>,
        /// How long the replaced password remains valid, if the password changes. Zero also ends an earlier overlap.
        overlap_seconds: Option<u64>,
        /// Whether to end the access that the built-in guest has without a permission.
        restricts: bool,
    },
    /// Delete a user with their permissions, and close their connections.
    DeleteUser {
        /// The user's name.
        name: String,
    },
    /// Delete what is stored under a name and hidden by the configuration: a user, permissions and topic permissions.
    RetireUser {
        /// The user's name.
        name: String,
        /// Whether the name was an earlier configured user's. That one's permissions, bridges and wills then end too.
        is_name_reused: bool,
    },
    /// Set a user's permissions in a virtual host.
    PutPermission(Permission),
    /// Delete a user's permissions in a virtual host.
    DeletePermission {
        /// The virtual host.
        vhost: String,
        /// The user.
        user: String,
    },
    /// Set the keys that a user may use at a topic exchange.
    PutTopicPermission(TopicPermission),
    /// Delete topic permissions of a user in a virtual host.
    DeleteTopicPermission {
        /// The virtual host.
        vhost: String,
        /// The user.
        user: String,
        /// The exchange; `None` is all.
        exchange: Option<String>,
    },
    /// Set or remove a limit.
    SetLimit {
        /// The user or virtual host.
        holder: Holder,
        /// One of [`Holder::limits`].
        limit: Limit,
        /// The new value; `None` is no limit.
        value: Option<u64>,
    },
    /// Create or replace a policy.
    PutPolicy {
        /// The virtual host.
        vhost: String,
        /// The policy.
        policy: PolicyDefinition,
        /// The policy of that name that the change is based on.
        replaces: Replaces,
    },
    /// Delete a policy.
    DeletePolicy {
        /// The virtual host.
        vhost: String,
        /// The policy's name.
        name: String,
    },
    /// Create or replace an operator policy.
    PutOperatorPolicy {
        /// The virtual host.
        vhost: String,
        /// The policy.
        policy: PolicyDefinition,
        /// The policy of that name that the change is based on.
        replaces: Replaces,
    },
    /// Delete an operator policy.
    DeleteOperatorPolicy {
        /// The virtual host.
        vhost: String,
        /// The policy's name.
        name: String,
    },
    /// Set or delete a global parameter.
    SetGlobalParameter {
        /// The parameter's name.
        name: String,
        /// The value as JSON; `None` deletes the parameter.
        value: Option<String>,
    },
    /// Set or delete annotations, all in one change.
    Annotate(Vec<(AnnotationKey, Option<Arc<str>>)>),
    /// Declare an exchange: create it, or find that it exists with these settings.
    DeclareExchange {
        /// The virtual host.
        vhost: String,
        /// The exchange's name.
        name: String,
        /// The settings.
        settings: ExchangeSettings,
    },
    /// Delete an exchange with its bindings.
    DeleteExchange {
        /// The virtual host.
        vhost: String,
        /// The exchange's name.
        name: String,
        /// Whether to delete the exchange only if it has no bindings.
        if_unused: bool,
    },
    /// Declare a queue: create it, or find that it exists with these settings.
    DeclareQueue {
        /// The virtual host.
        vhost: String,
        /// The queue's name.
        name: String,
        /// The settings. Exclusive queues are refused, because they belong to a connection.
        settings: Box<QueueSettings>,
    },
    /// Delete a queue with its messages.
    DeleteQueue {
        /// The virtual host.
        vhost: String,
        /// The queue's name.
        name: String,
        /// The conditions of the deletion.
        conditions: super::DeleteIf,
    },
    /// Pause or resume the deliveries of a queue.
    PauseQueue {
        /// The virtual host.
        vhost: String,
        /// The queue's name.
        name: String,
        /// False resumes the queue.
        is_paused: bool,
    },
    /// Change some arguments of a queue.
    UpdateQueue {
        /// The virtual host.
        vhost: String,
        /// The queue's name.
        name: String,
        /// The queue's settings with the new arguments.
        settings: Box<QueueSettings>,
        /// The names of the arguments that are set or removed.
        arguments: Vec<String>,
    },
    /// Create a binding, or find that it exists.
    Bind {
        /// The virtual host.
        vhost: String,
        /// The binding.
        binding: Binding,
    },
    /// Delete a binding.
    Unbind {
        /// The virtual host.
        vhost: String,
        /// The binding.
        binding: Binding,
    },
}

impl Command {
    /// The commands for any number of changes of annotations. A cluster takes changes of a limited size.
    pub fn annotate_in_parts(changes: &[(AnnotationKey, Option<Arc<str>>)]) -> impl Iterator<Item = Command> {
        changes.chunks(500).map(|some| Command::Annotate(some.to_vec()))
    }

    /// The virtual host of a command for an exchange, a queue or a binding, and the permissions that it needs there. `None` for
    /// commands that need a tag.
    #[must_use]
    pub fn needs(&self) -> Option<(&str, Vec<Need<'_>>)> {
        Some(match self {
            Command::DeclareExchange { vhost, name, settings } => {
                (vhost, needs::to_declare_exchange(name, settings))
            }
            Command::DeclareQueue { vhost, name, settings }
            | Command::UpdateQueue { vhost, name, settings, .. } => {
                (vhost, needs::to_declare_queue(name, settings))
            }
            Command::DeleteExchange { vhost, name, .. } => (vhost, vec![Right::Configure.exchange(name)]),
            Command::DeleteQueue { vhost, name, .. } | Command::PauseQueue { vhost, name, .. } => {
                (vhost, vec![Right::Configure.queue(name)])
            }
            Command::Bind { vhost, binding } | Command::Unbind { vhost, binding } => {
                (vhost, needs::to_bind(binding))
            }
            Command::PutPermission(_)
            | Command::PutTopicPermission(_)
            | Command::PutVirtualHost { .. }
            | Command::DeleteVirtualHost { .. }
            | Command::PutUser { .. }
            | Command::DeleteUser { .. }
            | Command::RetireUser { .. }
            | Command::DeletePermission { .. }
            | Command::DeleteTopicPermission { .. }
            | Command::SetLimit { .. }
            | Command::PutPolicy { .. }
            | Command::PutOperatorPolicy { .. }
            | Command::DeleteOperatorPolicy { .. }
            | Command::SetGlobalParameter { .. }
            | Command::Annotate(_)
            | Command::DeletePolicy { .. } => return None,
        })
    }
}

/// What a name must have for its policy to be set. This keeps two concurrent updates from losing each other's keys.
#[derive(Clone, Debug, PartialEq)]
pub enum Replaces {
    /// Any policy, or none.
    Anything,
    /// No policy.
    Nothing,
    /// Exactly this policy.
    Policy(Box<PolicyDefinition>),
}
