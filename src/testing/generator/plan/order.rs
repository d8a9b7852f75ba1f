//! The requests of operators.

use super::{Settings, User};
use serde::{Deserialize, Serialize};

/// An operator's request on a queue.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Order {
    pub user: User,
    pub node: usize,
    pub queue: usize,
    pub action: Action,
}

/// A policy applies only to the queue of its order.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Action {
    SetPolicy {
        is_operator: bool,
        settings: Settings,
    },
    DeletePolicy {
        is_operator: bool,
    },
    /// Sets a second policy with a higher priority.
    Overrule(Settings),
    /// Deletes the exchange for the queue's dead letters.
    DeleteExchange,
    DeleteDelayedExchange,
    /// Changes arguments in place. Null removes one.
    Update(Settings),
    Purge,
    /// Purges the key 0 of a fair queue.
    PurgeKey,
    Delete,
    DeleteIf(Condition),
    /// Moves a local queue into a group.
    Replicate,
    Bind,
    Unbind,
    Pause,
    Resume,
    Retry,
    /// Moves dead letters to the queue to which they were published.
    Move,
    /// Moves messages to the queue for their dead letters.
    Park,
    /// Retries the first dead letter with a further header.
    Edit,
    Discard,
    /// Discards the messages with the key 0, by a selector.
    DiscardKey,
    Deliver,
    Browse,
    Summary,
    /// Lets the named readers of a stream begin again.
    Rewind,
    /// Gets messages, and requeues them.
    Get,
    /// Gets messages, and acknowledges them.
    Take,
    /// Gets messages, and rejects them.
    Reject,
    /// Closes those of [`User::Administrator`].
    CloseConnections,
    /// Creates a bridge to the queue for its dead letters. From that queue, it leads back and runs only once.
    Bridge,
    PauseBridge,
    ResumeBridge,
    RestartBridge,
    DeleteBridge,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Condition {
    Empty,
    Drained,
    Unused,
}

impl Action {
    pub fn changes_settings(&self) -> bool {
        use Action::*;
        matches!(self, SetPolicy { .. } | DeletePolicy { .. } | Overrule(_) | DeleteExchange | Update(_))
    }

    pub fn has_preview(&self) -> bool {
        use Action::*;
        self.changes_settings()
            || matches!(self, Purge | PurgeKey | Delete | Unbind | DeleteDelayedExchange | DeleteBridge)
    }
}

/// How [`User::Contractor`] loses its access.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Revocation {
    EmptyPatterns,
    /// It loses only its permission to read.
    EmptyReadPattern,
    /// It may no longer use any key of `amq.topic`.
    EmptyTopicPatterns,
    DeletePermissions,
    DeleteUser,
    /// Another user with all permissions and another password gets its name.
    ReplaceUser,
}
