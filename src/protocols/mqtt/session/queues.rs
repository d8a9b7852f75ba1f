//! The names and settings of the queues, exchanges and bindings that store sessions and retained messages.
//!
//! They are stored data, so later releases must understand them. See docs/internals/mqtt.md.

use crate::codec::control::Options;
use crate::connection::Settings;
use crate::topic::Filter;
use fairlead_kernel::Value;
use fairlead_kernel::extensions::{ExchangeExtensions, Extensions};
use fairlead_kernel::session::Request;
use fairlead_kernel::settings::{
    Argument, Binding, Destination, EXPIRY_MAX, ExchangeKind, ExchangeSettings, Limits, MatchMode, Order,
    Overflow, QueueSettings, ROUTING_KEY, Reservation, SUSPENDED_EXCHANGE,
};
use std::sync::Arc;

const PREFIX: &str = "mqtt-subscription-";
/// The queue of the retained messages.
pub const RETAINED: &str = "amq.mqtt.retained";
/// The queue of the owner's commands.
pub const INBOX: &str = "amq.mqtt.inbox";
/// The queue of the owner's record of each client id.
pub const SESSIONS: &str = "amq.mqtt.sessions";
/// The exchange that routes nothing. Its bindings are the memberships of sessions in shared subscriptions.
pub(crate) const MEMBERS_EXCHANGE: &str = "amq.mqtt.members";

pub(crate) const EXPIRES: &str = "x-expires";
/// The user of a session.
pub(crate) const OWNER: &str = "x-mqtt-owner";
/// Set once the queue of a session's ledger has its first message.
pub(crate) const HAS_LEDGER: &str = "x-mqtt-ledger";
/// Set once a session may hold messages that its user is not permitted to read.
pub(crate) const HAS_WITHDRAWN: &str = "x-mqtt-withdrawn";
/// Set by a migration that could not copy all state of a session, or the members of a shared subscription.
pub(crate) const IS_INCOMPLETE: &str = "x-mqtt-incomplete";
/// Set by a migration. The engine protects such a queue like a reserved one, until a client makes it one.
pub(crate) const AWAITS_CLIENT: &str = "x-mqtt-reserved";
/// The delay of a will in seconds.
pub(crate) const WILL_DELAY: &str = "x-mqtt-will-delay";
/// The routing key of a will.
pub(crate) const WILL_KEY: &str = "x-mqtt-will-key";
const OPTIONS: &str = "x-mqtt-subscription-opts";
/// Marks a suspended subscription as a shared one.
const IS_SHARED: &str = "x-mqtt-shared";

/// What a queue stores for its client.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Part {
    /// The messages of a temporary session. RabbitMQ also has such a queue for a stored one.
    Temporary,
    Stored,
    Ledger,
    Will,
}

impl Part {
    fn suffix(self) -> &'static str {
        match self {
            Part::Temporary => "qos0",
            Part::Stored => "qos1",
            Part::Ledger => "qos2",
            Part::Will => "will",
        }
    }

    pub(crate) fn of(self, client_id: &str) -> String {
        format!("{PREFIX}{client_id}{}", self.suffix())
    }
}

fn queue(reservation: Reservation, limits: Limits) -> QueueSettings {
    let numbers = [
        ("x-max-length", limits.max_messages),
        ("x-max-length-bytes", limits.max_bytes),
        (EXPIRES, limits.expires),
    ];
    let arguments = numbers
        .into_iter()
        .filter_map(|(name, number)| Some(argument(name, Value::Int64(i64::try_from(number?).ok()?))));
    QueueSettings {
        durable: true,
        reservation: Some(reservation),
        arguments: arguments.collect(),
        limits,
        ..QueueSettings::default()
    }
}

pub(crate) fn argument(name: &str, value: Value) -> Argument {
    Argument { name: name.to_owned(), value, compared: false }
}

pub(crate) fn argument_of<'s>(settings: &'s QueueSettings, name: &str) -> Option<&'s Value> {
    settings.arguments.iter().find(|argument| argument.name == name).map(|argument| &argument.value)
}

/// An expiry interval as a queue's limit. A session that ends with its connection needs one for the case of a crash.
fn milliseconds(seconds: u32) -> u64 {
    (u64::from(seconds.max(1)) * 1000).min(EXPIRY_MAX.unsigned_abs())
}

/// Whether the queue of a stored session may belong to a connection that has set its expiry interval to zero.
pub(crate) fn may_end_with_connection(settings: &QueueSettings) -> bool {
    settings.limits.expires == Some(milliseconds(0))
}

/// The queue of a session or a shared subscription. It is durable if it has an `expiry`, in seconds.
pub(crate) fn for_messages(settings: &Settings, expiry: Option<u32>, owner: Option<&str>) -> QueueSettings {
    let limits = Limits {
        max_messages: Some(settings.queue_messages),
        max_bytes: Some(settings.queue_bytes),
        expires: expiry.map(milliseconds),
        ..Limits::default()
    };
    let mut queue = QueueSettings { durable: expiry.is_some(), ..queue(Reservation::Subscription, limits) };
    queue.arguments.extend(owner.map(|user| argument(OWNER, Value::Text(user.to_owned()))));
    queue
}

/// The queue of a ledger. It must not expire before the queue of its session.
pub(crate) fn for_ledger(expiry: u32) -> QueueSettings {
    queue(
        Reservation::State,
        Limits { expires: Some(milliseconds(expiry.saturating_add(60))), ..Limits::default() },
    )
}

/// The queue of the retained messages, with its limits.
pub(crate) fn for_retained(max_bytes: u64, max_messages: Option<u64>) -> QueueSettings {
    let limits = Limits {
        max_messages,
        max_bytes: Some(max_bytes),
        overflow: Some(Overflow::Reject),
        ..Limits::default()
    };
    let extensions = Some(Arc::new(Extensions { whole_sizes: true, ..Extensions::default() }));
    QueueSettings {
        order: Order::LastValue { key: ROUTING_KEY.to_owned() },
        extensions,
        ..queue(Reservation::State, limits)
    }
}

/// Connections wait for the answers to their commands, so only an owner that is stuck lets the inbox reach its limits.
pub(crate) fn for_inbox() -> QueueSettings {
    let limits = Limits {
        max_messages: Some(1 << 20),
        max_bytes: Some(1 << 30),
        overflow: Some(Overflow::Reject),
        ..Limits::default()
    };
    queue(Reservation::State, limits)
}

/// The limits on connections and queues bound the number of records.
pub(crate) fn for_sessions() -> QueueSettings {
    QueueSettings {
        order: Order::LastValue { key: ROUTING_KEY.to_owned() },
        ..queue(Reservation::State, Limits::default())
    }
}

pub(crate) fn ensure_exchange(name: &str, kind: ExchangeKind) -> Request {
    let (extensions, arguments) = (ExchangeExtensions::default(), Vec::new());
    let settings = ExchangeSettings {
        kind,
        durable: true,
        auto_delete: false,
        internal: true,
        alternate: None,
        hash_header: None,
        extensions,
        arguments,
    };
    Request::EnsureExchange { name: name.to_owned(), settings }
}

pub(crate) fn binding(source: &str, destination: Destination, key: &str) -> Binding {
    Binding {
        source: source.to_owned(),
        destination,
        key: key.to_owned(),
        match_mode: MatchMode::All,
        arguments: Vec::new(),
    }
}

/// The exchange of the binding that stores a subscription.
pub(crate) fn source_of<'e>(exchange: &'e str, filter: &Filter) -> &'e str {
    if filter.shared_queue.is_some() { MEMBERS_EXCHANGE } else { exchange }
}

/// The binding that stores a subscription of the session with this `queue`.
pub(crate) fn binding_of(exchange: &str, queue: &str, filter: &Filter, options: Options) -> Binding {
    let mut table = vec![
        ("qos", Value::UInt8(options.qos)),
        ("no-local", Value::Boolean(options.no_local)),
        ("retain-as-published", Value::Boolean(options.retain_as_published)),
        ("retain-handling", Value::UInt8(options.retain_handling)),
    ];
    table.extend((options.id != 0).then_some(("id", Value::UInt32(options.id))));
    let table = Value::Map(table.into_iter().map(|(name, value)| (name.to_owned(), value)).collect());
    Binding {
        arguments: vec![(OPTIONS.to_owned(), table)],
        ..binding(source_of(exchange, filter), Destination::Queue(queue.to_owned()), filter.name())
    }
}

/// The binding that keeps a subscription while it is not permitted.
pub(crate) fn suspended_binding_of(queue: &str, filter: &Filter, options: Options) -> Binding {
    let mut binding =
        Binding { source: SUSPENDED_EXCHANGE.to_owned(), ..binding_of("", queue, filter, options) };
    binding
        .arguments
        .extend(filter.shared_queue.as_ref().map(|_| (IS_SHARED.to_owned(), Value::Boolean(true))));
    binding
}

/// Reads what [`binding_of`] has written. RabbitMQ's bindings for MQTT 3 have no options, and mean `default_qos`.
pub(crate) fn subscription_of(binding: &Binding, default_qos: u8) -> Option<(Filter, Options)> {
    let filter = match binding.source.as_str() {
        "" => return None,
        MEMBERS_EXCHANGE => Filter::of_shared_queue(&binding.key)?,
        SUSPENDED_EXCHANGE if binding.arguments.iter().any(|(name, _)| name == IS_SHARED) => {
            Filter::of_shared_queue(&binding.key)?
        }
        _ => Filter { key: binding.key.clone(), shared_queue: None },
    };
    let table = match binding.arguments.iter().find(|(name, _)| name == OPTIONS) {
        Some((_, Value::Map(table))) => table.as_slice(),
        _ => &[],
    };
    let value = |wanted: &str| table.iter().find(|(name, _)| name == wanted).map(|(_, value)| value);
    let number = |name, most: u32| {
        value(name)?
            .as_integer()
            .and_then(|number| u32::try_from(number).ok())
            .filter(|number| *number <= most)
    };
    let options = Options {
        qos: number("qos", 2).map_or(default_qos, |qos| qos as u8),
        no_local: value("no-local") == Some(&Value::Boolean(true)),
        retain_as_published: value("retain-as-published") == Some(&Value::Boolean(true)),
        retain_handling: number("retain-handling", 2).unwrap_or(0) as u8,
        id: number("id", 268_435_455).unwrap_or(0),
    };
    Some((filter, options))
}

/// What the queue of a session says about it.
#[derive(Debug, PartialEq, Eq)]
pub struct SessionQueue {
    /// The client's id.
    pub client_id: String,
    /// The user, unless the session was imported and its client has not connected since.
    pub user: Option<String>,
    /// Each filter with its QoS.
    pub filters: Vec<(String, u8)>,
}

/// Describes the session that a queue stores. `None` if it is not the queue of a session's messages.
#[must_use]
pub fn describe_session(
    name: &str,
    settings: &QueueSettings,
    bindings: impl Iterator<Item = Binding>,
) -> Option<SessionQueue> {
    let rest = name.strip_prefix(PREFIX)?;
    let client_id = if settings.durable {
        rest.strip_suffix(Part::Stored.suffix())?
    } else {
        rest.rsplit_once('.')
            .filter(|_| settings.reservation.is_some())?
            .0
            .strip_suffix(Part::Temporary.suffix())?
    };
    Some(SessionQueue {
        client_id: client_id.to_owned(),
        user: argument_of(settings, OWNER).and_then(Value::as_text).map(str::to_owned),
        filters: bindings
            .filter(|binding| binding.source != SUSPENDED_EXCHANGE)
            .filter_map(|binding| subscription_of(&binding, 1))
            .map(|(filter, options)| (filter.text(), options.qos))
            .collect(),
    })
}
