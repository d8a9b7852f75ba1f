//! Replies to requests.

use crate::branch::{Standing, Xid};
use crate::ids::Sequence;
use crate::settings::{Binding, ExchangeSettings, QueueSettings};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The answer to a [`Request`](super::Request) that was not refused.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    /// Done.
    Done,
    /// A message that the client must answer to log in.
    Challenge {
        /// The message for the client.
        message: Vec<u8>,
    },
    /// The client has logged in.
    Authenticated {
        /// The user's name.
        user: String,
    },
    /// The queue and how full it is.
    Queue {
        /// The queue's name.
        name: String,
        /// The number of ready messages.
        messages: u64,
        /// The number of consumers.
        consumers: u32,
    },
    /// The number of messages that a purge or a deletion removed.
    Removed {
        /// The number of removed messages.
        messages: u64,
    },
    /// For each delivery that was to be acquired: the sequence to settle it by, if the consumer has it now.
    Acquired {
        /// One item for each delivery, in the order of the request.
        sequences: Vec<Option<Sequence>>,
    },
    /// A queue with its settings; `None` if there is no such queue.
    QueueDescribed(Option<Box<QueueDescribed>>),
    /// The settings of an exchange; `None` if there is no such exchange.
    ExchangeDescribed(Option<Box<ExchangeSettings>>),
    /// Whether the exchange is an alternate exchange.
    IsAlternate(bool),
    /// The binding exists now.
    Bound {
        /// Whether the binding is new.
        created: bool,
    },
    /// What was found of a binding.
    BindingFound(BindingFound),
    /// The state of a branch.
    Branch(Standing),
    /// How many seconds a branch may take.
    BranchTimeout(u32),
    /// Prepared branches.
    Branches(Vec<Xid>),
    /// A Get found no message. If it finds one, the answer is a [`Delivery`](super::Delivery) without
    /// consumer.
    Empty,
    /// The answer to [`Request::ListBindings`](super::Request::ListBindings).
    Bindings(Vec<Binding>),
    /// The nodes that store a queue; `None` if only the connection's own node does.
    QueueLocated(Option<Box<QueueLocation>>),
    /// A consumer of a stream is attached, and gets the messages after this sequence.
    Reading(Sequence),
    /// Whether the broker has a user of the name in [`Request::Identify`](super::Request::Identify).
    UserFound(bool),
}

/// The answer to [`Request::LocateQueue`](super::Request::LocateQueue).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueLocation {
    /// The name of the queue's owner node or leader; `None` while there is no leader.
    pub leader: Option<Arc<str>>,
    /// The names of all nodes that store the queue.
    pub replicas: Vec<Arc<str>>,
}

/// The answer to [`Request::DescribeQueue`](super::Request::DescribeQueue).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct QueueDescribed {
    /// The settings of the declaration.
    pub settings: QueueSettings,
    /// Whether a connection or a session owns the queue.
    pub exclusive: bool,
    /// Ready messages.
    pub messages: u64,
    /// Consumers.
    pub consumers: u32,
}

/// The answer to [`Request::FindBinding`](super::Request::FindBinding). A field is also true if its part was
/// not asked for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[allow(clippy::struct_excessive_bools, reason = "each is an independent finding")]
pub struct BindingFound {
    /// The exchange exists.
    pub exchange: bool,
    /// The queue exists.
    pub queue: bool,
    /// A binding leads to the queue.
    pub queue_matched: bool,
    /// A binding has the key. It also leads to the queue, if one does.
    pub key_matched: bool,
    /// A binding has the arguments, and everything else that matched.
    pub arguments_matched: bool,
}
