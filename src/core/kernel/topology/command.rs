//! Changes of the topology, as the log records them.

use super::Policy;
use crate::ids::QueueId;
use crate::settings::{Binding, ExchangeSettings, QueueSettings, QueueUpdate};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A change of the topology. It can always be applied. If it does not fit the state any more, it does
/// nothing. The log of a cluster stores these names, and has policies in another form.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum TopologyCommand {
    /// Create an exchange, unless one has that name.
    DeclareExchange {
        /// The exchange's name.
        name: Arc<str>,
        /// The exchange's settings.
        settings: Arc<ExchangeSettings>,
    },
    /// Delete an exchange with its bindings, and each auto-delete exchange whose last binding goes with it.
    DeleteExchange {
        /// The exchange's name.
        name: Arc<str>,
    },
    /// Create a queue, unless one has that name.
    DeclareQueue {
        /// The queue's id, which was never given before.
        id: QueueId,
        /// The queue's name.
        name: Arc<str>,
        /// The queue's settings.
        settings: Arc<QueueSettings>,
    },
    /// Delete a queue with its bindings, and each auto-delete exchange whose last binding goes with it.
    DeleteQueue {
        /// The queue's id. A new queue with the same name stays.
        id: QueueId,
        /// The queue's name.
        name: Arc<str>,
    },
    /// Create a binding.
    Bind(Binding),
    /// Delete a binding, and each auto-delete exchange whose last binding goes with it.
    Unbind(Binding),
    /// Replace all policies.
    #[serde(skip)]
    SetPolicies(Vec<Policy>),
    /// Create a policy, or replace the one with its name.
    #[serde(skip)]
    PutPolicy(Policy),
    /// Delete a policy.
    DeletePolicy {
        /// The policy's name.
        name: String,
    },
    /// Pause or resume the deliveries of a queue.
    PauseQueue {
        /// The queue's id. A new queue with the same name is not affected.
        id: QueueId,
        /// The queue's name.
        name: Arc<str>,
        /// False resumes the queue.
        is_paused: bool,
    },
    /// Change the arguments of a queue.
    UpdateQueue {
        /// The queue's id. A new queue with the same name is not affected.
        id: QueueId,
        /// The queue's name.
        name: Arc<str>,
        /// The new arguments.
        update: Arc<QueueUpdate>,
    },
}
