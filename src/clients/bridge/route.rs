//! What a bridge does, whichever interface has defined it.

use crate::remote::Remote;
use fairlead_kernel::settings::ExchangeKind;
use fairlead_kernel::{Origin, Value};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

/// The most messages that a bridge has in flight.
pub const MAX_WINDOW: u32 = 1000;
/// The default limit of copying hops, and the limit of moving hops.
pub const MAX_HOPS: u8 = 16;
/// The argument of a consumer's priority.
pub const PRIORITY: &str = "x-priority";

/// The arguments of a declaration, a binding or a consumer.
pub type Arguments = Vec<(String, Value)>;

/// The two ends of a bridge, and its options.
#[derive(Clone, Debug, PartialEq)]
pub struct Route {
    /// The broker that messages come from.
    pub from: Place,
    /// The queue or exchange that they come from.
    pub source: Source,
    /// The broker that messages go to.
    pub to: Place,
    /// The queue or exchange that they go to.
    pub target: Target,
    /// When messages are taken from a source queue.
    pub when: When,
    /// With [`When::Once`], the number of messages to move. `None` moves those that are present at the start.
    pub count: Option<u64>,
    /// The most messages in flight.
    pub window: u32,
    /// The tag of the bridge's consumer, if it is not the default.
    pub consumer_tag: Option<String>,
    /// The arguments of the bridge's consumer.
    pub consumer_arguments: Arguments,
    /// A copy is dropped after this many copying hops.
    pub max_hops: u8,
    /// Whether messages keep their user id.
    pub trust_user_id: bool,
    /// Whether copies stay out of the queues that other bridges fill from the same broker.
    pub skip_bridged_queues: bool,
    /// Whether messages enter the local target queue with their own exchange and routing key.
    pub keep_routing_key: bool,
    /// Whether messages wait until they fit under the length limits of the local target queue.
    pub wait_for_room: bool,
    /// Whether the bridge is deleted when its source queue does not exist.
    pub delete_with_source: bool,
    /// Whether a stream is copied with its offsets into the local target stream.
    pub copy_stream: bool,
    /// Whether the target takes the place of the source, so that it must neither expire nor deduplicate.
    pub is_migration: bool,
    /// RabbitMQ's shovels do not detect loops, so a shovel may move a message repeatedly, and parks a looping copy.
    pub is_shovel: bool,
    /// What is added to each message.
    pub marks: Marks,
}

/// A virtual host of this broker or of another one.
#[derive(Clone, Debug, PartialEq)]
pub enum Place {
    /// The virtual host of this broker with this name.
    Local(String),
    /// Another broker.
    Remote(Arc<Remote>),
}

/// Where messages come from.
#[derive(Clone, Debug, PartialEq)]
pub enum Source {
    /// Messages are moved out of this queue.
    Queue(Queue),
    /// Messages are copied from this exchange, through a buffer queue.
    Exchange(SourceExchange),
    /// Messages are moved from this address of an AMQP 1.0 remote.
    Address(String),
}

/// A queue at one end.
#[derive(Clone, Debug, PartialEq)]
pub struct Queue {
    /// The queue's name.
    pub name: String,
    /// The arguments with which a missing queue is declared. With `None`, the bridge waits for the queue.
    pub declare: Option<Arguments>,
}

/// An exchange whose messages are copied.
#[derive(Clone, Debug, PartialEq)]
pub struct SourceExchange {
    /// The exchange's name.
    pub name: String,
    /// The binding keys of the buffer queue. `None` mirrors the bindings of the target exchange.
    pub keys: Option<Vec<String>>,
    /// The limits of the buffer queue.
    pub buffer: Buffer,
    /// The type with which a missing exchange is declared. With `None`, the bridge waits for the exchange.
    pub declare: Option<ExchangeKind>,
}

/// The limits of a buffer queue. 0 means no limit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "BridgeBuffer")]
pub struct Buffer {
    /// The oldest messages are dropped above this size. The default is 1 GiB.
    pub max_bytes: u64,
    /// The queue is deleted when it was unused for this time. The default is 7 days.
    pub expires_ms: u64,
    /// The time to live of messages in the queue. The default is no limit.
    pub message_ttl_ms: u64,
    /// `classic` or `quorum`. The default is the source broker's.
    pub queue_type: Option<String>,
}

impl Default for Buffer {
    fn default() -> Buffer {
        Buffer { max_bytes: 1 << 30, expires_ms: 7 * 24 * 3600 * 1000, message_ttl_ms: 0, queue_type: None }
    }
}

/// Where messages go.
#[derive(Clone, Debug, PartialEq)]
pub enum Target {
    /// A queue.
    Queue(Queue),
    /// An exchange.
    Exchange {
        /// The exchange's name. `None` is the exchange that each message was first published to.
        name: Option<String>,
        /// The routing key. `None` keeps the key of each message.
        key: Option<String>,
    },
    /// An address of an AMQP 1.0 remote.
    Address(String),
}

/// When messages are taken from a source queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
pub enum When {
    /// As they arrive.
    #[default]
    Always,
    /// As fast as the consumers of the local target queue take them.
    Consumers,
    /// Until the messages that were present at the start are moved.
    Once,
}

/// The changes that shovels, federation and Qpid's routes make to messages.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Marks {
    /// The entry that is prepended to the header `x-shovelled`.
    pub shovelled: Option<Value>,
    /// Whether the header `x-shovelled-timestamp` is set.
    pub timestamp: bool,
    /// Whether the headers `x-original-exchange` and `x-original-routing-key` are set.
    pub original_address: bool,
    /// Encoded AMQP 0-9-1 properties, which replace those of each message.
    pub properties: Option<Vec<u8>>,
    /// A name that is added to the trace.
    pub trace_tag: Option<String>,
    /// Copies whose trace has one of these names are dropped.
    pub trace_excludes: Vec<String>,
}

impl Route {
    /// A route with the default options.
    #[must_use]
    pub fn new((from, source): (Place, Source), (to, target): (Place, Target)) -> Route {
        Route {
            from,
            source,
            to,
            target,
            when: When::Always,
            count: None,
            window: MAX_WINDOW,
            consumer_tag: None,
            consumer_arguments: Vec::new(),
            max_hops: MAX_HOPS,
            trust_user_id: false,
            skip_bridged_queues: false,
            keep_routing_key: false,
            wait_for_room: false,
            delete_with_source: false,
            copy_stream: false,
            is_migration: false,
            is_shovel: false,
            marks: Marks::default(),
        }
    }

    /// The remote brokers at both ends.
    pub fn remotes(&self) -> impl Iterator<Item = &Remote> {
        [&self.from, &self.to].into_iter().filter_map(Place::remote)
    }

    /// The virtual host and name of the target, if it is a local queue.
    #[must_use]
    pub fn local_target_queue(&self) -> Option<(&str, &str)> {
        let (Place::Local(vhost), Target::Queue(queue)) = (&self.to, &self.target) else { return None };
        Some((vhost, &queue.name))
    }

    /// The virtual host and name of the target, if it is a named local exchange.
    #[must_use]
    pub fn local_target_exchange(&self) -> Option<(&str, &str)> {
        let (Place::Local(vhost), Target::Exchange { name, .. }) = (&self.to, &self.target) else {
            return None;
        };
        Some((vhost, name.as_deref().filter(|name| !name.is_empty())?))
    }

    /// Whether messages would go back to their source if both ends were in one virtual host.
    pub(crate) fn has_equal_names(&self) -> bool {
        match (&self.source, &self.target) {
            (Source::Queue(from), Target::Queue(to)) => from.name == to.name,
            (Source::Exchange(from), Target::Exchange { name, key }) => {
                key.is_none() && name.as_ref().is_none_or(|name| *name == from.name)
            }
            (Source::Address(from), Target::Address(to)) => from == to,
            _ => false,
        }
    }

    /// Checks that the options fit the ends.
    ///
    /// # Errors
    /// The message says what was expected.
    pub fn checked(self) -> Result<Route, String> {
        let exchange = if let Source::Exchange(exchange) = &self.source { Some(exchange) } else { None };
        let over_0_10 = self.from.protocol() == Some(Origin::Amqp010);
        let problem = if self.has_equal_names() && self.from.is_same_host(&self.to) {
            "the source is also the target, expected two different ends"
        } else if self.when != When::Always && exchange.is_some() {
            "an exchange is copied continuously, expected a source queue for `consumers` or `once`"
        } else if self.when == When::Consumers && self.local_target_queue().is_none() {
            "`consumers` watches the target's consumers, expected a local target queue"
        } else if (self.keep_routing_key || self.wait_for_room) && self.local_target_queue().is_none() {
            "keep_routing_key or wait_for_room is set, expected a local target queue"
        } else if self.delete_with_source
            && !matches!(self.source, Source::Queue(Queue { declare: None, .. }))
        {
            "delete_with_source is set, expected a source queue without declare"
        } else if exchange.is_some_and(|it| it.keys.is_none()) && self.local_target_exchange().is_none() {
            "`follow` mirrors the target's bindings, expected a named local target exchange"
        } else if over_0_10
            && exchange.is_some_and(|it| it.buffer.message_ttl_ms > 0 || it.buffer.queue_type.is_some())
        {
            "AMQP 0-10 cannot set a buffer's message_ttl_ms or queue_type, expected neither"
        } else if over_0_10 && !self.consumer_arguments.is_empty() {
            "AMQP 0-10 has no consumer priorities, expected none"
        } else if let Some(problem) = self.problem_with_amqp_1_0().or_else(|| self.problem_with_copy()) {
            problem
        } else {
            return Ok(self);
        };
        Err(problem.to_owned())
    }

    fn problem_with_copy(&self) -> Option<&'static str> {
        if !self.copy_stream {
            None
        } else if !matches!(self.source, Source::Queue(_)) || self.local_target_queue().is_none() {
            Some("copy_stream is set, expected a source queue and a local target queue")
        } else if self.from.protocol() == Some(Origin::Amqp010) {
            Some("copy_stream is set, expected a source with the protocol 0-9-1 or 1.0")
        } else if self.when != When::Always || self.wait_for_room || !self.consumer_arguments.is_empty() {
            Some(
                "a stream is copied continuously, expected none of when, wait_for_room and consumer_priority",
            )
        } else {
            None
        }
    }

    fn problem_with_amqp_1_0(&self) -> Option<&'static str> {
        let [from_1_0, to_1_0] = [&self.from, &self.to].map(|it| it.protocol() == Some(Origin::Amqp100));
        let from_address = matches!(self.source, Source::Address(_));
        let is_priority = |(name, value): &(String, Value)| {
            name == PRIORITY && value.as_integer().is_some_and(|it| i32::try_from(it).is_ok())
        };
        if (from_address && !from_1_0) || (matches!(self.target, Target::Address(_)) && !to_1_0) {
            Some("an address is for a remote with the protocol 1.0, expected a queue or an exchange")
        } else if from_address && self.when == When::Once && self.count.is_none() {
            Some("the number of messages at an address is unknown, expected a source queue for `once`")
        } else if from_1_0 && !self.consumer_arguments.iter().all(is_priority) {
            Some("AMQP 1.0 has no consumer arguments, expected only a whole number as x-priority")
        } else if to_1_0 && self.marks.properties.is_some() {
            Some("dest-publish-properties are those of AMQP 0-9-1, expected none for AMQP 1.0")
        } else {
            None
        }
    }
}

impl Place {
    /// `None` for this broker.
    #[must_use]
    pub fn remote(&self) -> Option<&Remote> {
        if let Place::Remote(remote) = self { Some(remote) } else { None }
    }

    /// The protocol of a remote. This broker takes messages of any protocol.
    #[must_use]
    pub fn protocol(&self) -> Option<Origin> {
        self.remote().map(|remote| remote.protocol)
    }

    /// Whether both name the same virtual host at the same addresses, whatever their logins are.
    #[must_use]
    pub fn is_same_host(&self, other: &Place) -> bool {
        self.to_string() == other.to_string()
    }
}

/// The URLs without credentials. As in RabbitMQ, a URL without a host means this broker.
impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Place::Local(vhost) => write!(f, "amqp:///{}", crate::remote::encoded(vhost)),
            Place::Remote(remote) => {
                f.write_str(&remote.endpoints.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "))
            }
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Source::Queue(queue) => write!(f, "queue '{}'", queue.name),
            Source::Address(address) => write!(f, "address '{address}'"),
            Source::Exchange(exchange) => write!(f, "exchange '{}'", exchange.name),
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::Queue(queue) => write!(f, "queue '{}'", queue.name),
            Target::Address(address) => write!(f, "address '{address}'"),
            Target::Exchange { name: Some(name), .. } => write!(f, "exchange '{name}'"),
            Target::Exchange { name: None, .. } => f.write_str("the original exchange"),
        }
    }
}
