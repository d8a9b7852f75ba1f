//! The arguments that queues are declared with: a table with one row per argument, giving its names, its
//! valid values and the setting that it maps to.
//!
//! AMQP 0-9-1, the configuration file, policies and the HTTP API read this table, and AMQP 0-10 reads the rows that have a
//! name there. A new argument is a row here and a setting in the kernel. Arguments that only Apache Qpid has are in the
//! adapter of AMQP 0-10.

pub mod compatibility;
pub mod declare;

use fairlead_kernel::Value;
use fairlead_kernel::delay;
use fairlead_kernel::delivery_limits::{self, Rate};
use fairlead_kernel::extensions::{Extensions, MOST_FAIR_KEYS};
use fairlead_kernel::settings::deduplication::{self, LONGEST_WINDOW, MOST_IDS};
use fairlead_kernel::settings::{
    Argument, DEAD_LETTER_STRATEGIES, DEAD_LETTER_STRATEGY, EXPIRY_MAX, Order, Overflow, QueueKind,
    QueueSettings, REQUEUE_POSITION, REQUEUE_POSITIONS, TIMEOUT_ACTION, TIMEOUT_ACTIONS,
};
use fairlead_kernel::stream;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// The highest `x-max-priority`: levels are 0 to this one.
pub const PRIORITY_MAX: i64 = 255;

/// The highest `x-stream-max-segment-size-bytes` that RabbitMQ accepts.
const MAX_SEGMENT_BYTES: i64 = 3_000_000_000;

/// Whether only streams check this argument, and act on it.
#[must_use]
pub fn is_only_for_streams(name: &str) -> bool {
    name.strip_prefix("x-").is_some_and(|key| [stream::MAX_AGE, stream::SEGMENT_BYTES].contains(&key))
}

/// The words of `x-overflow`.
pub const OVERFLOWS: [(&str, Overflow); 3] = [
    ("drop-head", Overflow::DropHead),
    ("reject-publish", Overflow::Reject),
    ("reject-publish-dlx", Overflow::RejectDeadLetter),
];

/// The policy key that says whether a queue's discarded messages are a problem.
pub const DISCARDS: &str = "discards";
/// The value of [`DISCARDS`] for a queue that is meant to discard messages.
pub const DISCARDS_EXPECTED: &str = "expected";

/// An argument of `queue.declare`.
#[derive(Debug)]
pub struct QueueArgument {
    /// The name in AMQP 0-9-1, in the configuration file and in the HTTP API.
    pub name: &'static str,
    /// The key of a policy that sets the same.
    pub policy_key: Option<&'static str>,
    /// The name in AMQP 0-10 and QMF. AMQP 0-10 does not know an argument without it.
    pub name_0_10: Option<&'static str>,
    /// A redeclaration over AMQP 0-9-1 must repeat the value.
    pub compared: bool,
    /// The values, and the setting that they become.
    pub values: Values,
}

/// What an argument's value may be, with the function that stores it.
#[derive(Clone, Copy, Debug)]
pub enum Values {
    /// A whole number from the first to the second. If the first is -1, that value says that there is no limit.
    Number(i64, i64, fn(&mut QueueSettings, u64)),
    /// A [`Rate`], which the kernel reads from the argument itself.
    Rate,
    /// An age for [`stream::parse_age`], which the kernel reads from the argument itself.
    Age,
    /// Any text.
    Text(fn(&mut QueueSettings, String)),
    /// The name of an exchange or a routing key: at most 255 bytes.
    Name(fn(&mut QueueSettings, String)),
    /// True or false.
    Flag(fn(&mut QueueSettings, bool)),
    /// One of these words, stored by its index.
    Word(&'static [&'static str], fn(&mut QueueSettings, usize)),
}

impl QueueArgument {
    const fn new(name: &'static str, policy_key: Option<&'static str>, values: Values) -> QueueArgument {
        QueueArgument { name, policy_key, name_0_10: None, compared: true, values }
    }

    /// A setting that the kernel reads from the arguments: see `Limits::with_keys`.
    const fn of_key(name: &'static str, policy_key: &'static str, values: Values) -> QueueArgument {
        QueueArgument { name, policy_key: Some(policy_key), name_0_10: Some(name), compared: false, values }
    }
}

/// Every argument whose meaning the broker knows.
pub static QUEUE_ARGUMENTS: [QueueArgument; 41] = [
    QueueArgument::new(
        "x-queue-type",
        None,
        // RabbitMQ exports `undefined` for some classic queues.
        Values::Word(&["classic", "quorum", "stream", "undefined"], |queue, word| {
            queue.kind = [QueueKind::Classic, QueueKind::Quorum, QueueKind::Stream, QueueKind::Classic][word];
        }),
    ),
    QueueArgument::new(
        "x-dead-letter-exchange",
        Some("dead-letter-exchange"),
        Values::Name(|queue, name| queue.limits.dead_letter_exchange = Some(name)),
    ),
    QueueArgument::new(
        "x-dead-letter-routing-key",
        Some("dead-letter-routing-key"),
        Values::Name(|queue, key| queue.limits.dead_letter_key = Some(key)),
    ),
    QueueArgument::new(
        "x-max-length",
        Some("max-length"),
        Values::Number(0, i64::MAX, |queue, messages| queue.limits.max_messages = Some(messages)),
    ),
    QueueArgument::new(
        "x-max-length-bytes",
        Some("max-length-bytes"),
        Values::Number(0, i64::MAX, |queue, bytes| queue.limits.max_bytes = Some(bytes)),
    ),
    QueueArgument::new(
        "x-overflow",
        Some("overflow"),
        Values::Word(&[OVERFLOWS[0].0, OVERFLOWS[1].0, OVERFLOWS[2].0], |queue, word| {
            queue.limits.overflow = OVERFLOWS.get(word).map(|(_, overflow)| *overflow);
        }),
    ),
    QueueArgument::new(
        "x-message-ttl",
        Some("message-ttl"),
        Values::Number(0, EXPIRY_MAX, |queue, milliseconds| queue.limits.message_ttl = Some(milliseconds)),
    ),
    QueueArgument::new(
        "x-expires",
        Some("expires"),
        Values::Number(1, EXPIRY_MAX, |queue, milliseconds| queue.limits.expires = Some(milliseconds)),
    ),
    QueueArgument::new(
        "x-delivery-limit",
        Some("delivery-limit"),
        Values::Number(-1, u32::MAX as i64, |queue, limit| {
            queue.limits.delivery_limit = u32::try_from(limit).ok()
        }),
    ),
    QueueArgument {
        // As in RabbitMQ, a redeclaration may say something else, which changes nothing.
        compared: false,
        ..QueueArgument::new(
            "x-consumer-timeout",
            Some("consumer-timeout"),
            Values::Number(0, EXPIRY_MAX, |queue, milliseconds| {
                queue.limits.consumer_timeout = Some(milliseconds);
            }),
        )
    },
    QueueArgument::of_key(
        "x-consumer-timeout-action",
        TIMEOUT_ACTION,
        Values::Word(&TIMEOUT_ACTIONS, |_, _| {}),
    ),
    QueueArgument::new(
        "x-max-priority",
        None,
        Values::Number(0, PRIORITY_MAX, |queue, highest| {
            if let 1..=255 = highest {
                queue.order = Order::Priority { levels: highest as u16 + 1 };
            }
        }),
    ),
    QueueArgument::new(
        "x-last-value-key",
        None,
        Values::Text(|queue, key| queue.order = Order::LastValue { key }),
    ),
    QueueArgument::new("x-group-key", None, Values::Text(|queue, header| queue.group_header = Some(header))),
    QueueArgument::new(
        "x-single-active-consumer",
        None,
        Values::Flag(|queue, flag| queue.single_active_consumer = flag),
    ),
    QueueArgument {
        name_0_10: Some("qpid.browse-only"),
        ..QueueArgument::new("x-browse-only", None, Values::Flag(|queue, flag| queue.browse_only = flag))
    },
    // The kernel reads these two from the arguments: see `Limits::with_keys`.
    QueueArgument {
        compared: false,
        ..QueueArgument::new(
            "x-dead-letter-strategy",
            Some(DEAD_LETTER_STRATEGY),
            Values::Word(&DEAD_LETTER_STRATEGIES, |_, _| {}),
        )
    },
    QueueArgument {
        compared: false,
        ..QueueArgument::new(
            "x-requeue-position",
            Some(REQUEUE_POSITION),
            Values::Word(&REQUEUE_POSITIONS, |_, _| {}),
        )
    },
    QueueArgument::of_key("x-max-delayed", delay::MAX_DELAYED, Values::Number(0, i64::MAX, |_, _| {})),
    QueueArgument::of_key("x-delayed-retry-min", delay::RETRY_MIN, Values::Number(0, EXPIRY_MAX, |_, _| {})),
    QueueArgument::of_key("x-delayed-retry-max", delay::RETRY_MAX, Values::Number(1, EXPIRY_MAX, |_, _| {})),
    QueueArgument::of_key(
        "x-delayed-retry-multiplier",
        delay::RETRY_MULTIPLIER,
        Values::Number(1, 1000, |_, _| {}),
    ),
    QueueArgument::of_key("x-delayed-retry-jitter", delay::RETRY_JITTER, Values::Number(0, 100, |_, _| {})),
    QueueArgument::of_key(
        "x-delayed-retry-type",
        delay::RETRY_TYPE,
        Values::Word(&delay::RETRY_TYPES, |_, _| {}),
    ),
    QueueArgument::of_key(
        "x-delivery-limit-counts",
        delay::LIMIT_COUNTS,
        Values::Word(&delay::LIMIT_COUNTS_VALUES, |_, _| {}),
    ),
    QueueArgument::of_key("x-max-delivery-rate", delivery_limits::MAX_DELIVERY_RATE, Values::Rate),
    QueueArgument::of_key(
        "x-max-delivery-burst",
        delivery_limits::MAX_DELIVERY_BURST,
        Values::Number(1, delivery_limits::LARGEST_BURST as i64, |_, _| {}),
    ),
    QueueArgument::of_key(
        "x-max-unacked",
        delivery_limits::MAX_UNACKED,
        Values::Number(1, i64::MAX, |_, _| {}),
    ),
    QueueArgument::of_key(
        "x-max-unacked-per-key",
        delivery_limits::MAX_UNACKED_PER_KEY,
        Values::Number(1, i64::MAX, |_, _| {}),
    ),
    QueueArgument {
        name_0_10: Some("x-fair-key"),
        ..QueueArgument::new(
            "x-fair-key",
            None,
            Values::Name(|queue, header| extensions(queue).fair_key = Some(header)),
        )
    },
    QueueArgument {
        name_0_10: Some("x-max-fair-keys"),
        ..QueueArgument::new(
            "x-max-fair-keys",
            None,
            Values::Number(1, MOST_FAIR_KEYS as i64, |queue, keys| {
                extensions(queue).max_fair_keys = Some(keys)
            }),
        )
    },
    QueueArgument::of_key(
        "x-deduplication-window",
        deduplication::WINDOW,
        Values::Number(1, LONGEST_WINDOW as i64, |_, _| {}),
    ),
    QueueArgument::of_key(
        "x-message-deduplication",
        deduplication::MESSAGE_DEDUPLICATION,
        Values::Flag(|_, _| {}),
    ),
    QueueArgument::of_key(
        "x-cache-ttl",
        deduplication::CACHE_TTL,
        Values::Number(1, LONGEST_WINDOW as i64, |_, _| {}),
    ),
    QueueArgument::of_key(
        "x-cache-size",
        deduplication::CACHE_SIZE,
        Values::Number(1, MOST_IDS as i64, |_, _| {}),
    ),
    QueueArgument::of_key("x-deduplication-header", deduplication::HEADER, Values::Name(|_, _| {})),
    QueueArgument::of_key(
        "x-max-deduplication-ids",
        deduplication::MAX_IDS,
        Values::Number(1, MOST_IDS as i64, |_, _| {}),
    ),
    // These two are checked and compared only for streams, because earlier releases accept any value.
    QueueArgument { compared: false, ..QueueArgument::new("x-max-age", Some(stream::MAX_AGE), Values::Age) },
    QueueArgument {
        compared: false,
        ..QueueArgument::new(
            "x-stream-max-segment-size-bytes",
            Some(stream::SEGMENT_BYTES),
            Values::Number(0, MAX_SEGMENT_BYTES, |_, _| {}),
        )
    },
    // Only the findings of the management API read this.
    QueueArgument {
        compared: false,
        ..QueueArgument::new(
            "x-discards",
            Some(DISCARDS),
            Values::Word(&["reported", DISCARDS_EXPECTED], |_, _| {}),
        )
    },
    // Every queue keeps long backlogs on disk, so that the mode means nothing.
    QueueArgument::new("x-queue-mode", None, Values::Word(&["default", "lazy"], |_, _| {})),
];

fn extensions(queue: &mut QueueSettings) -> &mut Extensions {
    Arc::make_mut(queue.extensions.get_or_insert_default())
}

/// The first argument of a job queue that cannot work with the rest of these settings, and the reason.
#[must_use]
pub fn conflict_in(settings: &QueueSettings) -> Option<(&'static str, &'static str)> {
    let limits = settings.declared_limits();
    let per_key = limits.delivery.as_ref().and_then(|delivery| delivery.max_unacked_per_key);
    let has = |name: &str| settings.arguments.iter().any(|argument| argument.name == name);
    let is_fair = settings.fair_key().is_some();
    let reorders = limits.requeue_at_tail == Some(true) || has("x-delayed-retry-min");
    let conflicts = [
        (settings.fair_key() == Some(""), "x-fair-key", "expected the name of a header"),
        (
            is_fair && (settings.order != Order::Fifo || settings.group_header.is_some()),
            "x-fair-key",
            "not supported together with priorities, a last-value key or message groups",
        ),
        (!is_fair && per_key.is_some(), "x-max-unacked-per-key", "needs x-fair-key"),
        (!is_fair && has("x-max-fair-keys"), "x-max-fair-keys", "needs x-fair-key"),
        (
            per_key == Some(1) && reorders,
            "x-max-unacked-per-key",
            "1 keeps each key in order, so it is not supported together with delayed retries or requeuing at the tail",
        ),
        (
            has("x-deduplication-window")
                && (settings
                    .arguments
                    .iter()
                    .any(|it| it.name == "x-message-deduplication" && it.value != Value::Boolean(false))
                    || has("x-cache-ttl")
                    || has("x-cache-size")),
            "x-deduplication-window",
            "not supported together with x-message-deduplication, x-cache-ttl or x-cache-size",
        ),
    ];
    conflicts.into_iter().find_map(|(is_so, name, reason)| is_so.then_some((name, reason)))
}

/// The numbers that a policy may set where an argument may be from `least` to `most`. As in RabbitMQ, a policy's times have no
/// upper bound.
#[must_use]
pub const fn policy_range(least: i64, most: i64) -> RangeInclusive<i64> {
    least..=(if most == EXPIRY_MAX { i64::MAX } else { most })
}

/// Whether a stored argument says what the queue does. That is not so for a known argument that came over AMQP 0-10.
#[must_use]
pub fn is_in_force(argument: &Argument, settings: &QueueSettings) -> bool {
    let is_unchecked = is_only_for_streams(&argument.name) && settings.kind != QueueKind::Stream;
    let Some(known) = queue_argument(&argument.name).filter(|_| !is_unchecked) else { return true };
    let text = argument.value.as_bytes().and_then(|bytes| str::from_utf8(bytes).ok());
    let mut applied = settings.clone();
    match (known.values, &argument.value, text) {
        (Values::Number(least, most, set), value, _) => match value
            .as_integer()
            .filter(|it| (least..=most).contains(it))
        {
            Some(number) => u64::try_from(number).into_iter().for_each(|number| set(&mut applied, number)),
            None => return false,
        },
        (Values::Rate, value, _) => return Rate::of(value).is_some(),
        (Values::Age, value, _) => return stream::parse_age(value).is_some(),
        (Values::Flag(set), Value::Boolean(flag), _) => set(&mut applied, *flag),
        (Values::Text(set) | Values::Name(set), _, Some(text)) => set(&mut applied, text.to_owned()),
        (Values::Word(words, set), _, Some(text)) => match words.iter().position(|word| *word == text) {
            Some(word) => set(&mut applied, word),
            None => return false,
        },
        _ => return false,
    }
    // Floating-point arguments need not equal themselves.
    applied.arguments.clear();
    applied == QueueSettings { arguments: Vec::new(), ..settings.clone() }
}

/// Whether a policy keeps this key as it was given, because no stored field of its limits holds it.
#[must_use]
pub fn is_kept_as_given(policy_key: &str) -> bool {
    [DEAD_LETTER_STRATEGY, REQUEUE_POSITION, DISCARDS, TIMEOUT_ACTION, stream::MAX_AGE, stream::SEGMENT_BYTES]
        .contains(&policy_key)
        || delay::DELAY_KEYS.contains(&policy_key)
        || delivery_limits::DELIVERY_KEYS.contains(&policy_key)
        || deduplication::DEDUPLICATION_KEYS.contains(&policy_key)
}

/// The argument of that name, if the broker knows its meaning.
#[must_use]
pub fn queue_argument(name: &str) -> Option<&'static QueueArgument> {
    QUEUE_ARGUMENTS.iter().find(|argument| argument.name == name)
}

/// Whether a redeclaration of a queue must repeat the argument.
#[must_use]
pub fn is_compared(name: &str) -> bool {
    queue_argument(name).is_some_and(|argument| argument.compared)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn names_are_unique_and_policies_drop_the_prefix() {
        let names: BTreeSet<&str> = QUEUE_ARGUMENTS.iter().map(|argument| argument.name).collect();
        assert_eq!(names.len(), QUEUE_ARGUMENTS.len());
        for argument in &QUEUE_ARGUMENTS {
            let key = argument.policy_key;
            assert!(key.is_none_or(|key| argument.name.strip_prefix("x-") == Some(key)), "{}", argument.name);
        }
    }
    #[test]
    fn each_is_in_the_clients_manual() {
        let page = include_str!("../../../docs/clients/queues.md");
        for argument in &QUEUE_ARGUMENTS {
            assert!(page.contains(&format!("\n| `{}` |", argument.name)), "{}", argument.name);
            assert!(
                argument.policy_key.is_none_or(|key| page.contains(&format!("`{key}`"))),
                "{}",
                argument.name
            );
        }
    }
}
