//! The outbound list: the messages that are on their way from this queue to others. Dead letters, messages for an
//! alternate exchange, due messages of a delayed exchange and moved messages are all called *letters* here.
//!
//! The entry of a letter stays in the queue, in the state *leaving*, until every target has it. The list holds no
//! messages, so they leave memory like any others. The caller takes a batch with [`Queue::take_letters`], which builds
//! the messages. It routes and sends them, and reports with [`Queue::end_attempts`]. Each attempt routes a letter
//! again, so a waiting letter follows a corrected policy, and a target that was replaced or has moved.
//!
//! - `list`: the letters, and the lanes in which they wait
//! - `entering`: how entries become letters, also after a restart
//! - `sending`: attempts and their results
//! - `messages`: the message that a target gets
//!
//! [`Queue::take_letters`]: crate::queue::Queue::take_letters
//! [`Queue::end_attempts`]: crate::queue::Queue::end_attempts

pub(crate) mod entering;
pub(crate) mod list;
pub(crate) mod messages;
pub(crate) mod sending;

use crate::command::DropReason;
use crate::ids::{QueueId, Sequence, Time};
use crate::message::{DeathReason, Message};
use std::sync::Arc;

/// Identifies a letter in its queue. Later letters have higher numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LetterId(pub(crate) u64);

/// Why a message leaves its queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// It goes to the dead-letter exchange.
    Death(DeathReason),
    /// It goes to the alternate exchange, unchanged.
    Alternate(DeathReason),
    /// It has waited in a delayed exchange, which now routes it.
    Due,
    /// An administrator moves it.
    Move,
}

/// What letters wait for. Each lane is sent in order, and holds up no other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// An unavailable node or replication group, by a number that the caller chooses.
    Place(u64),
    /// A target that has refused the letters, or a route. These letters take turns.
    Refused,
    /// Their first attempt.
    New,
}

/// A message to be published to a dead-letter exchange, an alternate exchange or a delayed exchange.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetter {
    /// The letter in its queue.
    pub id: LetterId,
    /// The message's entry. `None` if the queue never let it in.
    pub sequence: Option<Sequence>,
    /// Why the message leaves.
    pub cause: Cause,
    /// The exchange that routes the message, unless that is the one that the message names.
    pub alternate: Option<Arc<str>>,
    /// The message with its history brought up to date. Its exchange and routing key are the new ones. Extra
    /// keys in its head count too, unless its overlay says that they are removed.
    pub message: Arc<Message>,
    /// When the message expires; `Time(0)` is never. A dead letter loses the expiry that it had.
    pub expires: Time,
    /// Whether the queue keeps the letter if a target refuses it, or if it has no target.
    pub is_kept: bool,
    /// Whether an earlier attempt has found targets for it.
    pub was_routed: bool,
    /// Whether it waits in no other lane, and is in flight to no target.
    pub is_last_attempt: bool,
    /// The targets that must not get it again, in ascending order.
    pub reached: Vec<QueueId>,
}

impl From<DeathReason> for DropReason {
    fn from(reason: DeathReason) -> DropReason {
        match reason {
            DeathReason::Expired => DropReason::Expired,
            DeathReason::Rejected => DropReason::Rejected,
            DeathReason::Displaced => DropReason::Displaced,
            DeathReason::DeliveryLimit => DropReason::DeliveryLimit,
        }
    }
}

impl From<Cause> for DropReason {
    fn from(cause: Cause) -> DropReason {
        match cause {
            Cause::Death(reason) | Cause::Alternate(reason) => reason.into(),
            Cause::Due => DropReason::Rejected,
            Cause::Move => DropReason::Moved,
        }
    }
}
