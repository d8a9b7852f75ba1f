//! The events that the engine sends to adapters.

use super::Reply;
use crate::ids::{ConsumerId, SessionId};
use crate::message::Message;
use crate::refusal::Refusal;
use std::sync::Arc;

/// What the engine tells an adapter.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// The answer to the session's oldest unanswered request.
    Reply {
        /// The session.
        session: SessionId,
        /// The answer, or why the request was refused.
        result: Result<Reply, Refusal>,
    },
    /// The broker has taken responsibility for publishes `from..=to` if `accepted`, or has refused them.
    Confirmed {
        /// The session.
        session: SessionId,
        /// The first number.
        from: u64,
        /// The last number.
        to: u64,
        /// Whether the broker has the messages. If not, a queue's limit or an internal fault refused them.
        accepted: bool,
    },
    /// A mandatory message found no queue. This comes before the message's confirmation.
    Returned {
        /// The session.
        session: SessionId,
        /// The message.
        message: Arc<Message>,
    },
    /// A message could not be published.
    PublishRefused {
        /// The session.
        session: SessionId,
        /// Why it could not be published.
        refusal: Refusal,
    },
    /// An [independent](super::Publish::independent) publish has reached no queue, or a publish is a
    /// [duplicate](Verdict::Duplicate). This comes before its confirmation.
    Verdict {
        /// The session.
        session: SessionId,
        /// The confirm number of the publish.
        number: u64,
        /// What has happened to the message.
        verdict: Verdict,
    },
    /// A drain is complete: the consumer has received every available message that its credit allowed, and has no
    /// credit now.
    Drained {
        /// The session.
        session: SessionId,
        /// The consumer.
        consumer: ConsumerId,
    },
    /// Another connection has claimed a name with [`ClaimMode::Steal`](super::ClaimMode::Steal), which the adapter must
    /// release, or has claimed the client id, in which case the connection must end.
    NameLost {
        /// The name.
        name: String,
    },
    /// The consumer is gone, together with its queue.
    ConsumerCancelled {
        /// The session.
        session: SessionId,
        /// The consumer.
        consumer: ConsumerId,
    },
    /// Nothing is read from publishers until [`Event::Unblocked`].
    Blocked {
        /// The reason as text for people, such as `low on memory`.
        reason: &'static str,
    },
    /// Publishers are read again.
    Unblocked,
    /// A delivery has waited too long to be settled. The adapter must end the session.
    SettlementTimeout {
        /// The session.
        session: SessionId,
        /// The limit in milliseconds.
        milliseconds: u64,
    },
    /// Close the connection.
    Close {
        /// Why the broker closes the connection.
        reason: CloseReason,
    },
}

/// Why a publish was not stored.
#[derive(Clone, Debug, PartialEq)]
pub enum Verdict {
    /// No binding matches the message.
    Unroutable,
    /// The broker has refused the message.
    Refused(Refusal),
    /// One queue has dropped the message as a duplicate. Only a connection that has asked gets this, once per queue.
    Duplicate,
}

/// Why the broker closes a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CloseReason {
    /// The broker stops.
    Shutdown,
    /// An operator asked for it.
    Operator(String),
    /// The client has lost something with another node of the cluster, and should connect again.
    NodeLost(String),
    /// The broker lacks memory. The text says what the connection holds, or has asked for.
    Memory(String),
    /// The user may not go on, for this reason: a permission has gone, a token has ended, or a limit is reached.
    NotAllowed(String),
}
