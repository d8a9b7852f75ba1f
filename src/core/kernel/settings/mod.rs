//! Declarations of exchanges, queues, bindings and consumers. [`SETTINGS`] describes the arguments and policy keys
//! of queues.

mod conflicts;
mod declaration;
pub mod deduplication;
mod field;
mod quorum_defaults;
mod role;
mod row;
mod table;
#[cfg(test)]
mod tests;
mod update;
mod values;

pub use crate::exchange_kind::ExchangeKind;
pub use conflicts::Conflict;
pub use declaration::InvalidDeclaration;
pub use role::{Role, is_bridge_queue, is_parking_queue, parking_bridge};
pub use row::Setting;
pub use table::SETTINGS;
pub use update::QueueUpdate;
pub use values::{InvalidValue, Unit, ValueSource, Values};

use crate::delay::{DELAYED_TYPE, DelaySettings};
use crate::delivery_limits::DeliveryLimits;
use crate::extensions::{ExchangeExtensions, Extensions};
use crate::ids::ConnectionId;
use crate::selector::Selector;
use crate::stream::Retention;
use crate::value::Value;
use deduplication::DeduplicationSettings;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// An argument as the client gave it, kept to be shown and compared.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Argument {
    /// The argument's name.
    pub name: String,
    /// The argument's value.
    pub value: Value,
    /// Whether a redeclaration must give the same value. That is so for arguments that the broker knows.
    pub compared: bool,
}

/// An exchange as declared.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ExchangeSettings {
    /// How the exchange routes.
    pub kind: ExchangeKind,
    /// Whether the exchange survives a restart.
    pub durable: bool,
    /// Whether the exchange is deleted when its last binding goes.
    pub auto_delete: bool,
    /// Whether clients cannot publish to the exchange.
    pub internal: bool,
    /// The exchange that gets unroutable messages.
    pub alternate: Option<String>,
    /// For [`ExchangeKind::ConsistentHash`]: the header to hash instead of the routing key.
    pub hash_header: Option<String>,
    /// Settings that few exchanges have.
    #[serde(default)]
    pub extensions: ExchangeExtensions,
    /// The arguments as the client gave them.
    pub arguments: Vec<Argument>,
}

impl ExchangeSettings {
    /// The name of the type, which for a delayed exchange is not that of its [`ExchangeKind`].
    #[must_use]
    pub fn type_name(&self) -> &'static str {
        if self.extensions.is_delayed { DELAYED_TYPE } else { self.kind.name() }
    }
}

/// The key of [`Order::LastValue`] for a queue that keeps the last message of each routing key. In such a queue an empty
/// body removes its key, and a browser can read a [range of keys](KEY_RANGE).
pub const ROUTING_KEY: &str = "\0property routing_key";

/// The queue argument that names the node which stores a queue.
pub const NODE_ARGUMENT: &str = "x-queue-node";

/// The argument with which a browser reads the keys from the first to the second item of a list, in their order.
pub const KEY_RANGE: &str = "x-key-range";

/// The names of the exchanges that the broker creates for the state of a protocol begin with this.
pub const RESERVED_EXCHANGES: &str = "amq.mqtt.";

/// The exchange that routes nothing, and whose bindings are the subscriptions that wait for a permission.
pub const SUSPENDED_EXCHANGE: &str = "amq.mqtt.suspended";

/// Why the broker has created a queue for a client. Only that client's protocol may consume from it or bind it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reservation {
    /// The queue collects the messages of subscriptions. Its length limits are defaults, which a policy replaces.
    Subscription,
    /// The queue's messages are the state of a protocol, so no policy applies.
    State,
}

/// Which message of a queue comes first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Order {
    /// First in, first out.
    #[default]
    Fifo,
    /// Higher levels come first. There are 1 to 256 levels; other numbers are clamped.
    Priority {
        /// The number of levels.
        levels: u16,
    },
    /// A message replaces the one that has the same value of this header.
    LastValue {
        /// The header's name.
        key: String,
    },
}

/// What happens when a queue reaches its limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Overflow {
    /// The oldest ready messages make room. They are dead-lettered, if the queue has a dead-letter exchange.
    #[default]
    DropHead,
    /// The new message is refused.
    Reject,
    /// The new message is refused, and dead-lettered.
    RejectDeadLetter,
    /// The oldest ready messages of the lowest level make room. They are dead-lettered, if the queue has a
    /// dead-letter exchange.
    DropLowest,
    /// The queue deletes itself.
    SelfDestruct,
}

/// What happens when a delivery is not acknowledged in time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum TimeoutAction {
    /// The consumer's session ends.
    #[default]
    Close,
    /// The consumer is cancelled, and its messages are requeued.
    Cancel,
    /// The late message is requeued as a failed delivery.
    Requeue,
}

impl TimeoutAction {
    /// Every action, in the order of [`TIMEOUT_ACTIONS`].
    pub const ALL: [TimeoutAction; 3] = [TimeoutAction::Close, TimeoutAction::Cancel, TimeoutAction::Requeue];
}

/// The words for [`TimeoutAction`].
pub const TIMEOUT_ACTIONS: [&str; 3] = ["close", "cancel", "requeue"];

/// The type of a queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum QueueKind {
    /// A local queue.
    #[default]
    Classic,
    /// A queue that stores every message, persistent or not.
    Quorum,
    /// A log that stores every message, and whose consumers remove none.
    Stream,
}

impl QueueKind {
    /// The value of `x-queue-type`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            QueueKind::Classic => "classic",
            QueueKind::Quorum => "quorum",
            QueueKind::Stream => "stream",
        }
    }

    /// Whether transient messages are stored too.
    #[must_use]
    pub fn stores_all(self) -> bool {
        self != QueueKind::Classic
    }
}

/// The longest time to live for messages and unused queues that an argument may ask for, with 0-9-1 and in
/// the configuration: ten years in milliseconds, as in RabbitMQ.
pub const EXPIRY_MAX: i64 = 315_360_000_000;

/// The settings of a queue that a policy may also give; `None` is not set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Limits {
    /// The most ready messages. With [`Extensions::limits_count_held`], those that consumers hold count too,
    /// here and in `max_bytes`.
    pub max_messages: Option<u64>,
    /// The most bytes of ready messages. Only bodies count, unless whole messages do.
    pub max_bytes: Option<u64>,
    /// What happens when the limit is reached.
    pub overflow: Option<Overflow>,
    /// The time to live of each message, in milliseconds.
    pub message_ttl: Option<u64>,
    /// The queue is deleted when it was unused for this many milliseconds.
    pub expires: Option<u64>,
    /// The exchange that gets dead letters.
    pub dead_letter_exchange: Option<String>,
    /// The routing key of dead letters; they keep their own if this is not set.
    pub dead_letter_key: Option<String>,
    /// A message is dead-lettered when more deliveries than this have failed.
    pub delivery_limit: Option<u32>,
    /// A delivery is overdue when it waits longer than this to be settled, in milliseconds; 0 is no limit.
    /// This replaces the broker's own limit.
    #[serde(default)]
    pub consumer_timeout: Option<u64>,
    /// Whether a dead letter stays in this queue until a target has taken it. See [`Limits::with_keys`].
    #[serde(skip)]
    pub dead_letters_at_least_once: Option<bool>,
    /// Whether a failed delivery goes to the tail of the queue. See [`Limits::with_keys`].
    #[serde(skip)]
    pub requeue_at_tail: Option<bool>,
    /// What happens after [`Limits::consumer_timeout`]. See [`Limits::with_keys`].
    #[serde(skip)]
    pub timeout_action: Option<TimeoutAction>,
    /// The settings for delayed messages and retries. See [`Limits::with_keys`].
    #[serde(skip)]
    pub delays: Option<Box<DelaySettings>>,
    /// The pause and the limits on deliveries. See [`Limits::with_keys`].
    #[serde(skip)]
    pub delivery: Option<Box<DeliveryLimits>>,
    /// The settings for deduplication. See [`Limits::with_keys`].
    #[serde(skip)]
    pub deduplication: Option<Box<DeduplicationSettings>>,
    /// What a stream keeps. See [`Limits::with_keys`].
    #[serde(skip)]
    pub retention: Option<Box<Retention>>,
    /// The limits on messages and bytes of a fair queue's operator policy, which no key may exceed.
    #[serde(skip)]
    pub ceiling: Option<Box<(Option<u64>, Option<u64>)>>,
    /// The thresholds of findings. See [`Limits::with_keys`].
    #[serde(skip)]
    pub warnings: Option<Box<Warnings>>,
}

/// The thresholds above which the broker reports a queue. They do not change what the queue does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Warnings {
    /// The age of the oldest ready message, in milliseconds.
    pub message_age: Option<u64>,
}

impl QueueSettings {
    /// The value of an argument, as the client gave it.
    #[must_use]
    pub fn argument(&self, name: &str) -> Option<&Value> {
        self.arguments.iter().find(|argument| argument.name == name).map(|argument| &argument.value)
    }

    /// The header that names the keys, if this is a fair queue.
    #[must_use]
    pub fn fair_key(&self) -> Option<&str> {
        self.extensions.as_ref()?.fair_key.as_deref()
    }

    /// The delayed exchange whose messages this queue holds.
    #[must_use]
    pub fn delayed_exchange(&self) -> Option<&str> {
        self.extensions.as_ref()?.delayed_exchange.as_deref()
    }

    /// The limits that the declaration asks for, including those that only its arguments hold, and the pause.
    #[must_use]
    pub fn declared_limits(&self) -> Limits {
        let keys = self.arguments.iter().filter_map(|it| Some((it.name.strip_prefix("x-")?, &it.value)));
        let mut limits = self.limits.clone().with_keys(keys);
        if self.is_paused {
            limits.delivery.get_or_insert_default().is_paused = true;
        }
        limits
    }
}

/// A queue as declared.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct QueueSettings {
    /// The type of the queue.
    pub kind: QueueKind,
    /// Whether the queue survives a restart.
    pub durable: bool,
    /// Whether the queue is deleted when its last consumer goes.
    pub auto_delete: bool,
    /// The only connection that may use the queue. The queue is deleted with it.
    pub exclusive: Option<ConnectionId>,
    /// Which message comes first.
    pub order: Order,
    /// Whether consumers can only look at messages.
    pub browse_only: bool,
    /// Whether only one consumer is served at a time.
    pub single_active_consumer: bool,
    /// Messages with the same value of this header go to one consumer at a time.
    pub group_header: Option<String>,
    /// The exchange that gets rejected and displaced messages, and all messages when the queue is deleted.
    /// They stay unchanged, and get no history. A dead-letter exchange comes first.
    #[serde(default)]
    pub alternate: Option<String>,
    /// The limits that the client gave.
    pub limits: Limits,
    /// Settings that few queues have.
    #[serde(default)]
    pub extensions: Option<Arc<Extensions>>,
    /// The arguments as the client gave them.
    pub arguments: Vec<Argument>,
    /// Whether an operator has paused the deliveries. Declarations neither set nor compare it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_paused: bool,
    /// Earlier values of the arguments, if some were [changed in place](Self::was_changed).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub earlier_arguments: Option<Arc<[Argument]>>,
    /// Set if the broker has created the queue for a client.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reservation: Option<Reservation>,
    /// Whether a message counts its disk space, because the virtual host had a quota of stored bytes when the queue was
    /// created. Declarations neither set nor compare it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub counts_stored: bool,
}

/// Where a binding leads.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Destination {
    /// A queue.
    Queue(String),
    /// Another exchange.
    Exchange(String),
}

/// How a headers exchange compares a binding's arguments with a message's headers.
///
/// An argument without a value ([`Value::Void`]) asks only that the header exists. Any other argument must
/// [mean the same](Value::means_same) as the header. Arguments whose name begins with `x-` are compared only
/// in the modes that say so. `x-match`, which names the mode, is never compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum MatchMode {
    /// Every compared argument must match. A binding without any matches every message.
    #[default]
    All,
    /// At least one compared argument must match.
    Any,
    /// Like `All`, but arguments with `x-` names are compared too.
    AllWithX,
    /// Like `Any`, but arguments with `x-` names are compared too.
    AnyWithX,
}

/// A binding. In 0-9-1, two bindings are the same if all their fields are, whatever the order of the
/// arguments.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Binding {
    /// The exchange that routes.
    pub source: String,
    /// Where matching messages go.
    pub destination: Destination,
    /// The binding key.
    pub key: String,
    /// For headers exchanges: which arguments must match.
    pub match_mode: MatchMode,
    /// Arguments, in the order given.
    pub arguments: Vec<(String, Value)>,
}

/// What a client asks for when it starts a consumer.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ConsumerSettings {
    /// The client's name for the consumer, for management.
    pub tag: String,
    /// Whether deliveries must be settled. Otherwise they are settled at once.
    pub acknowledge: bool,
    /// Whether this must be the only consumer of its queue.
    pub exclusive: bool,
    /// Consumers with a higher priority are served first, while they have credit.
    pub priority: i32,
    /// The most unsettled messages; `None` is no limit.
    pub window: Option<u32>,
    /// Credit starts at zero, and [`crate::session::Request::Grant`] or [`crate::session::Request::SetCredit`] gives
    /// more. The window applies only with the latter.
    pub granted: bool,
    /// Whether the consumer does not get what its own connection published.
    pub no_local: bool,
    /// Whether the consumer looks at messages without taking them.
    pub browse: bool,
    /// Whether a browser leaves no trace, as an operator's does: it is not counted, is no use of the queue, and
    /// exclusive consumers do not mind it.
    pub observer: bool,
    /// The consumer gets only messages that this selects.
    pub selector: Option<Selector>,
    /// The arguments as the client gave them, for management.
    pub arguments: Vec<(String, Value)>,
    /// Whether deliveries have an [`OriginId`](crate::queue::OriginId).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub origin_ids: bool,
    /// Whether `window` is the broker's own limit, because the client has set no prefetch count.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_prefetch: bool,
    /// Whether the client has asked for topics, and the queue only collects them. Only the client's node needs this.
    #[serde(skip)]
    pub is_subscription: bool,
}
