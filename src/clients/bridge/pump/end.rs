//! The interface between a bridge and one of its connections, to this broker or to another one.

use crate::route::{Arguments, Place};
use fairlead_engine::RouteFilter;
use fairlead_kernel::settings::ExchangeKind;
use fairlead_kernel::{Message, Origin, Time};
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

/// The phrase with which RabbitMQ and Fairlead refuse a routing key.
const FORBIDDEN_KEY: &str = "access to topic";

/// A connection that serves as the source or the target of a bridge.
///
/// The other methods only queue work. [`End::poll`] carries it out, and reports what has happened.
pub trait End: Send {
    /// The broker at the other end.
    fn peer(&self) -> &Peer;
    /// Sends a request. The next one may follow after its [`Event::Reply`].
    fn request(&mut self, request: Request);
    /// Publishes a message as mandatory. Successful calls are numbered from 1 for [`Event::Confirmed`].
    ///
    /// # Errors
    /// This end can never take the message, for the given reason.
    fn publish(&mut self, message: &Arc<Message>) -> Result<(), String>;
    /// Settles the deliveries at these positions among the unsettled ones, not counting the [held](Event::Held) ones.
    fn accept(&mut self, positions: Range<usize>);
    /// Keeps publishes out of some queues. Only a local end can do that.
    fn filter_routes(&mut self, _filter: &RouteFilter) {}
    /// Sends all publishes to this queue, whatever their exchange and routing key are. Only a local end can do that.
    fn set_target_queue(&mut self, _name: &str) {}
    /// Exempts all publishes from deduplication. Only a local end can do that.
    fn skip_deduplication(&mut self) {}
    /// Why the broker takes no messages at the moment.
    fn blocked(&self) -> Option<String>;
    /// Does all pending work, takes deliveries while there is `room`, and registers the waker. Call this at least
    /// twice per second.
    ///
    /// # Errors
    /// The connection is unusable. The events that were appended before are valid.
    fn poll(
        &mut self,
        context: &mut Context<'_>,
        now: Time,
        room: &mut Room,
        events: &mut Vec<Event>,
    ) -> Result<(), Failure>;
    /// Closes the connection after the settlements so far. Unsettled deliveries return to their queue.
    fn poll_close(&mut self, context: &mut Context<'_>, now: Time) -> Poll<()>;
}

/// A connection that is being opened.
pub type Connecting = Pin<Box<dyn Future<Output = Result<Box<dyn End>, Failure>> + Send>>;

/// Opens the connections of one bridge.
pub trait Connector: Send + Sync {
    /// Opens a connection. `attempt` counts the calls for this role, and selects among the addresses of a remote.
    fn connect(&self, place: &Place, role: Role, attempt: usize) -> Connecting;
}

/// The purpose of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Messages come from it.
    Source,
    /// Messages go to it.
    Target,
    /// Undeliverable messages go to it, whatever their size.
    Parking,
}

/// The broker and virtual host of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The broker's name in traces.
    pub broker: String,
    /// The virtual host.
    pub vhost: String,
    /// The kind of broker.
    pub product: Product,
    /// The protocol whose declaration arguments the connection takes.
    pub protocol: Origin,
    /// Whether deliveries can have origin ids, and queues recognise duplicates by them.
    pub has_origin_ids: bool,
}

/// The brokers that prevent loops in different ways.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Product {
    /// A Fairlead that has sent its identity.
    Fairlead,
    /// A broker that has sent a `cluster_name`.
    RabbitMq,
    /// A broker that has sent a federation tag.
    Qpid,
    /// A broker that is known only by its address.
    Unknown,
}

/// A binding of a buffer queue.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Binding {
    /// The source exchange.
    pub exchange: String,
    /// The binding key.
    pub key: String,
    /// The arguments.
    pub arguments: Arguments,
}

/// A request to a broker.
#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    /// Asks for the depth of a queue, or fails with [`Cause::NotFound`].
    InspectQueue(String),
    /// Asks for [`Depth::is_stream`]. The broker may log an error, so this is sent only when in doubt.
    InspectKind(String),
    /// Declares a durable queue with these arguments.
    DeclareQueue(String, Arguments),
    /// Deletes a queue with its messages.
    DeleteQueue(String),
    /// Fails with [`Cause::NotFound`] unless the exchange exists.
    InspectExchange(String),
    /// Declares a durable exchange.
    DeclareExchange(String, ExchangeKind),
    /// Binds this queue.
    Bind(String, Binding),
    /// Unbinds this queue. The binding need not exist.
    Unbind(String, Binding),
    /// Starts the deliveries.
    Consume {
        /// The queue's name, or the address of an end that has one.
        queue: String,
        /// The consumer's tag.
        tag: String,
        /// The most unsettled deliveries.
        window: u32,
        /// The consumer's arguments.
        arguments: Arguments,
        /// Whether deliveries should have origin ids in their overlays.
        origin_ids: bool,
    },
    /// Gives the consumer a new window, in which the deliveries so far do not count. The caller settles those next.
    /// The queue has a consumer throughout, because it may be an auto-delete queue.
    Resize(u32),
    /// Stops the deliveries. None follows the reply.
    Cancel,
}

/// The contents of a queue. It is empty in the replies to requests that do not ask for it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Depth {
    /// The number of ready messages.
    pub messages: u64,
    /// The number of consumers.
    pub consumers: u64,
    /// Whether the reply shows that a remote queue is a stream.
    pub is_stream: bool,
}

/// What an end reports.
#[derive(Debug)]
pub enum Event {
    /// The result of the last request.
    Reply(Result<Depth, Failure>),
    /// A delivery.
    Delivery(Arc<Message>),
    /// A delivery that cannot be decoded, in a form that can be parked, and the reason.
    Malformed(Arc<Message>, &'static str),
    /// A delivery was skipped for this reason. It stays unsettled for as long as the connection lasts.
    Held(String),
    /// This message has reached no queue. Its confirm follows.
    Returned(Arc<Message>),
    /// A local queue has dropped a publish as a duplicate. Its confirm follows.
    Duplicate,
    /// The broker has stored or refused the publishes `from..=to`. Earlier confirms of some of them stay valid.
    Confirmed {
        /// The first number.
        from: u64,
        /// The last number.
        to: u64,
        /// Whether the broker has taken responsibility for them.
        accepted: bool,
    },
    /// The broker has not stored the publishes `from..=to`, for a reason that an immediate retry would not remove.
    Declined {
        /// The first number.
        from: u64,
        /// The last number.
        to: u64,
        /// `None` if they have reached no queue.
        failure: Option<Failure>,
    },
}

/// How much more a bridge may take. The last message may exceed the bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Room {
    /// The number of messages.
    pub messages: usize,
    /// The number of bytes.
    pub bytes: usize,
}

impl Room {
    /// Whether no further delivery may begin.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.messages == 0 || self.bytes == 0
    }

    /// Accounts for a delivery.
    pub fn take(&mut self, message: &Message) {
        self.messages = self.messages.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(size_of_message(message));
    }
}

pub(crate) fn size_of_message(message: &Message) -> usize {
    message.head.len() + message.body.iter().map(bytes::Bytes::len).sum::<usize>()
}

/// Why a request or a connection has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Failure {
    /// What the bridge can do about it.
    pub cause: Cause,
    /// The message for operators.
    pub text: String,
}

/// The kinds of failure that a bridge treats differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A queue or an exchange does not exist.
    NotFound,
    /// The user lacks a permission.
    Forbidden,
    /// The broker will never take one of the unconfirmed messages.
    Message,
    /// Anything else.
    Other,
}

impl Failure {
    /// A failure that only a retry can resolve.
    pub fn other(text: impl Into<String>) -> Failure {
        Failure { cause: Cause::Other, text: text.into() }
    }

    /// Whether a queue certainly does not exist. The same code is also sent while the node of a queue is down.
    pub(crate) fn is_missing_queue(&self) -> bool {
        self.cause == Cause::NotFound
            && (self.text.contains("no queue '") || self.text.ends_with("not found"))
    }

    /// Whether the broker has reported an error of its own, which rules out the network between both.
    pub(crate) fn is_internal_error(&self) -> bool {
        self.text.starts_with("the broker replied 541 ") || self.text.contains("amqp:internal-error")
    }

    /// This failure as the result of a request, which no message can have caused.
    pub(crate) fn of_request(self) -> Failure {
        match self.cause {
            Cause::Message if self.text.contains(FORBIDDEN_KEY) => {
                Failure { cause: Cause::Forbidden, ..self }
            }
            Cause::Message => Failure::other(self.text),
            _ => self,
        }
    }

    /// Classifies a reply code. The codes do not tell a rejected message from a full broker, so the
    /// phrases of RabbitMQ and Fairlead decide that.
    pub(crate) fn of_peer(code: u16, text: &str) -> Failure {
        const REJECTIONS: [&str; 6] =
            ["message size", "invalid message", "invalid expiration", "user_id", "user id", FORBIDDEN_KEY];
        let cause = match code {
            404 => Cause::NotFound,
            311 => Cause::Message,
            403 | 406 | 506 if REJECTIONS.iter().any(|phrase| text.contains(phrase)) => Cause::Message,
            403 => Cause::Forbidden,
            _ => Cause::Other,
        };
        Failure { cause, text: format!("the broker replied {code} {text:.400}") }
    }
}
