//! A message on its way to a client, and how its delivery ends.

use crate::ids::{ConsumerId, QueueId, Sequence, SessionId, Time};
use crate::message::MessageView;
use serde::{Deserialize, Serialize};

/// A message on its way to a client, borrowed from the connection's outbox.
#[derive(Clone, Copy, Debug)]
pub struct Delivery<'a> {
    /// The session that gets the message.
    pub session: SessionId,
    /// The consumer that gets the message; `None` if this answers a [`Request::Get`](crate::session::Request::Get).
    pub consumer: Option<ConsumerId>,
    /// The queue that the message comes from.
    pub queue: QueueId,
    /// The message's sequence in that queue.
    pub sequence: Sequence,
    /// Whether the delivery must be settled.
    pub acknowledge: bool,
    /// Whether the message may have been delivered before.
    pub redelivered: bool,
    /// How many deliveries failed before this one.
    pub delivery_count: u16,
    /// Whether the client is told `delivery_count`. Quorum queues do that.
    pub tell_delivery_count: bool,
    /// When the message expires; `Time(0)` is never. This can be earlier than the time that the publisher
    /// gave.
    pub expires: Time,
    /// For a Get: the number of ready messages left in the queue.
    pub remaining: u64,
    /// The message.
    pub message: MessageView<'a>,
}

/// How a delivery ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The message is done, and is removed.
    Accepted,
    /// The message is dead-lettered, or dropped.
    Rejected,
    /// The message goes back to its place in the queue.
    Released {
        /// Whether the delivery counts as failed, and the message is marked as redelivered.
        delivered: bool,
    },
    /// The message goes back to its place because its consumer is gone. It is marked as redelivered, but the
    /// delivery has not failed.
    Returned,
    /// A failed delivery like `Released { delivered: true }`, by `basic.nack`. Only a queue's
    /// [`RetryType`](crate::delay::RetryType) tells the two apart.
    Nacked,
    /// The consumer gives the message back without reporting a failure, as `released` does in AMQP 1.0. Unlike with
    /// [`Outcome::Returned`], the queue's [retry settings](crate::delay::DelaySettings) apply.
    Requeued,
    /// The broker takes the message back as a failed delivery, because its acknowledgement is overdue. The consumer gets
    /// no credit, and no other message, until it settles the [revoked](Sequence::revoked) delivery. For a delivery that is
    /// already revoked, this outcome only counts the timeout.
    TimedOut,
}

impl Outcome {
    /// Whether the message is requeued, and its delivery counts as failed.
    #[must_use]
    pub fn is_failure(self) -> bool {
        matches!(self, Outcome::Released { delivered: true } | Outcome::Nacked)
    }

    /// The outcome by which a consumer requeues a message, and says whether the delivery has `failed`.
    #[must_use]
    pub fn requeued(failed: bool) -> Outcome {
        if failed { Outcome::Released { delivered: true } } else { Outcome::Requeued }
    }
}
