//! The settings with which a queue drops repeated publishes.
//!
//! Like the settings for delays, they are stored only as policy keys, or as queue arguments with the prefix `x-`.

use crate::value::Value;
use serde::{Deserialize, Serialize};

/// The policy key for the window in milliseconds.
pub const WINDOW: &str = "deduplication-window";
/// The policy key that deduplicates against the messages in the queue. It is the name in RabbitMQ's community plugin.
pub const MESSAGE_DEDUPLICATION: &str = "message-deduplication";
/// LavinMQ's policy key that gives [`MESSAGE_DEDUPLICATION`] a window in milliseconds.
pub const CACHE_TTL: &str = "cache-ttl";
/// LavinMQ's policy key that gives [`MESSAGE_DEDUPLICATION`] a window of this many ids.
pub const CACHE_SIZE: &str = "cache-size";
/// The policy key for the name of the header that holds the id.
pub const HEADER: &str = "deduplication-header";
/// The policy key for the most ids that a queue remembers.
pub const MAX_IDS: &str = "max-deduplication-ids";
/// All policy keys of [`DeduplicationSettings`].
pub const DEDUPLICATION_KEYS: [&str; 6] =
    [WINDOW, MESSAGE_DEDUPLICATION, CACHE_TTL, CACHE_SIZE, HEADER, MAX_IDS];

/// The header that holds the id unless [`HEADER`] names another.
pub const DEFAULT_HEADER: &str = "x-deduplication-header";
/// What a client is told that asks an exchange to deduplicate.
pub const DEDUPLICATION_HINT: &str = "exchanges do not deduplicate; give the queue the argument x-deduplication-window or x-message-deduplication";
/// The longest window in milliseconds, which is seven days.
pub const LONGEST_WINDOW: u64 = 7 * 24 * 3_600_000;
/// The highest value of [`MAX_IDS`] and [`CACHE_SIZE`].
pub const MOST_IDS: u64 = 10_000_000;
const DEFAULT_MAX_IDS: u64 = 1_000_000;

/// How long a queue remembers ids. Replicas do not know the queue's policy, so this is logged with the ids.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    /// An id is forgotten after this many milliseconds.
    pub window: Option<u64>,
    /// An id is forgotten when its message leaves the queue.
    pub while_queued: bool,
    /// Beyond this many ids, the oldest are forgotten.
    pub max_ids: u64,
}

/// A queue's settings for deduplication. `None` is not set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct DeduplicationSettings {
    window: Option<u64>,
    is_enabled: Option<bool>,
    cache_ttl: Option<u64>,
    cache_size: Option<u64>,
    header: Option<Box<str>>,
    max_ids: Option<u64>,
}

impl DeduplicationSettings {
    /// Adds a policy key. The first value applies, except that the lowest bound on ids does.
    pub(crate) fn add_key(&mut self, key: &str, value: &Value) {
        let count = |most: u64| value.as_count().filter(|number| *number > 0).map(|number| number.min(most));
        match key {
            WINDOW => self.window = self.window.or(count(LONGEST_WINDOW)),
            CACHE_TTL => self.cache_ttl = self.cache_ttl.or(count(LONGEST_WINDOW)),
            CACHE_SIZE => self.cache_size = self.cache_size.or(count(MOST_IDS)),
            MAX_IDS => self.max_ids = self.max_ids.into_iter().chain(count(MOST_IDS)).min(),
            MESSAGE_DEDUPLICATION => {
                // AMQP 0-10 clients may give a flag as a number or a text.
                let other = || {
                    value
                        .as_count()
                        .map(|number| number != 0)
                        .or_else(|| value.parse::<String>().map(|it| it.eq_ignore_ascii_case("true")))
                };
                let flag = if let Value::Boolean(flag) = value { Some(*flag) } else { other() };
                self.is_enabled = self.is_enabled.or(flag);
            }
            HEADER if self.header.is_none() => {
                self.header = value.as_bytes().map(|name| String::from_utf8_lossy(name).into());
            }
            _ => {}
        }
    }

    /// The settings that are set, by policy key.
    pub fn keys(&self) -> impl Iterator<Item = (&'static str, Value)> {
        let numbers = [
            (WINDOW, self.window),
            (CACHE_TTL, self.cache_ttl),
            (CACHE_SIZE, self.cache_size),
            (MAX_IDS, self.max_ids),
        ];
        let others = [
            (MESSAGE_DEDUPLICATION, self.is_enabled.map(Value::Boolean)),
            (HEADER, self.header.as_deref().map(|name| Value::Text(name.into()))),
        ];
        numbers
            .map(|(key, number)| (key, number.map(Value::UInt64)))
            .into_iter()
            .chain(others)
            .filter_map(|(key, value)| Some((key, value?)))
    }

    /// How long ids are remembered. `None` if these settings do not switch deduplication on.
    #[must_use]
    pub fn retention(&self) -> Option<Retention> {
        let max_ids = self.max_ids.unwrap_or(DEFAULT_MAX_IDS);
        if self.window.is_some() {
            return Some(Retention { window: self.window, while_queued: false, max_ids });
        }
        self.is_enabled.filter(|is_enabled| *is_enabled).map(|_| Retention {
            window: self.cache_ttl,
            while_queued: self.cache_ttl.is_none() && self.cache_size.is_none(),
            max_ids: self.cache_size.map_or(max_ids, |size| size.min(self.max_ids.unwrap_or(size))),
        })
    }

    /// The name of the header that holds the id.
    #[must_use]
    pub fn header(&self) -> &str {
        self.header.as_deref().unwrap_or(DEFAULT_HEADER)
    }

    /// Whether the message id is used if the header is absent.
    #[must_use]
    pub fn uses_message_id(&self) -> bool {
        self.window.is_some()
    }

    /// Whether the user has asked for the oldest ids to be forgotten at the bound.
    pub(crate) fn is_window_by_number(&self) -> bool {
        self.window.is_none()
            && self.cache_size.is_some_and(|size| self.max_ids.is_none_or(|most| size <= most))
    }
}
