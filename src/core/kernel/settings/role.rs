//! What a queue is for. The role decides which policy keys apply, so that a policy for all queues cannot make the
//! broker's own queues drop messages.

use super::{QueueKind, QueueSettings, Reservation};

/// The names of the queues that bridges declare for themselves begin with this.
const BRIDGE_PREFIX: &str = "bridge.";

/// The purpose of a queue. It follows from the queue's name and stored settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// An application's classic queue.
    Classic,
    /// An application's quorum queue.
    Quorum,
    /// A stream.
    Stream,
    /// The queue in which the messages of a delayed exchange wait.
    Holding,
    /// See [`Reservation::Subscription`].
    Subscription,
    /// See [`Reservation::State`].
    State,
    /// The queue with the only copy of a bridge's undeliverable messages.
    Parking,
}

impl Role {
    /// The role of the queue with this name and these settings.
    #[must_use]
    pub fn of(name: &str, settings: &QueueSettings) -> Role {
        match (settings.kind, settings.reservation) {
            (QueueKind::Stream, _) => Role::Stream,
            (_, Some(Reservation::Subscription)) => Role::Subscription,
            (_, Some(Reservation::State)) => Role::State,
            _ if settings.delayed_exchange().is_some() => Role::Holding,
            _ if is_parking_queue(name) => Role::Parking,
            (QueueKind::Quorum, None) => Role::Quorum,
            (QueueKind::Classic, None) => Role::Classic,
        }
    }

    /// Whether the messages wait to be consumed. Those of a stream or of a protocol's state are meant to stay.
    #[must_use]
    pub fn has_backlog(self) -> bool {
        !matches!(self, Role::Stream | Role::State)
    }
}

impl QueueSettings {
    /// Whether the queue has a protocol's state for a whole virtual host. The state of one client expires instead. There are
    /// only a few such queues, and all clients of the protocol depend on them.
    #[must_use]
    pub fn has_shared_state(&self) -> bool {
        self.reservation == Some(Reservation::State) && self.limits.expires.is_none()
    }
}

/// Whether a queue of this name is a bridge's buffer or parking queue.
#[must_use]
pub fn is_bridge_queue(name: &str) -> bool {
    name.starts_with(BRIDGE_PREFIX)
}

/// Whether a bridge keeps its undeliverable messages in a queue of this name.
#[must_use]
pub fn is_parking_queue(name: &str) -> bool {
    parking_bridge(name).is_some()
}

/// The name of the bridge that parks its messages in a queue of this name. A very long name is shortened.
#[must_use]
pub fn parking_bridge(queue: &str) -> Option<&str> {
    queue.strip_prefix(BRIDGE_PREFIX)?.strip_suffix(".parked")
}
