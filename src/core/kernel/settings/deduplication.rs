//! The settings with which a queue drops repeated publishes.
//!
//! Like the settings for delays, they are stored only as policy keys, or as queue arguments with the prefix `x-`.

use serde::{Deserialize, Serialize};

/// The header with the name of the deduplicating queue from which an operator has moved a message.
pub const MOVED_FROM: &str = "x-moved-from";
/// The header that holds the id unless `deduplication-header` names another.
pub const DEFAULT_HEADER: &str = "x-deduplication-header";
/// What a client is told that asks an exchange to deduplicate.
pub const DEDUPLICATION_HINT: &str = "exchanges do not deduplicate; give the queue the argument x-deduplication-window or x-message-deduplication";
/// The longest window in milliseconds, which is seven days.
pub const LONGEST_WINDOW: u64 = 7 * 24 * 3_600_000;
/// The most ids that a queue can be set to remember.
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
    pub(super) window: Option<u64>,
    pub(super) is_enabled: Option<bool>,
    pub(super) only_waiting: Option<bool>,
    pub(super) cache_ttl: Option<u64>,
    pub(super) cache_size: Option<u64>,
    pub(super) headers: Option<Vec<String>>,
    pub(super) max_ids: Option<u64>,
}

impl DeduplicationSettings {
    /// Whether one of LavinMQ's windows is set.
    #[must_use]
    pub fn has_cache(&self) -> bool {
        self.cache_ttl.or(self.cache_size).is_some()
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
            while_queued: !self.has_cache(),
            max_ids: self.cache_size.map_or(max_ids, |size| size.min(self.max_ids.unwrap_or(size))),
        })
    }

    /// The name of the first header of the id.
    #[must_use]
    pub fn header(&self) -> &str {
        self.headers().next().unwrap_or(DEFAULT_HEADER)
    }

    /// The names of the headers whose values form the id. There is at least one.
    pub fn headers(&self) -> impl Iterator<Item = &str> {
        self.headers
            .iter()
            .flatten()
            .map(String::as_str)
            .chain(self.headers.is_none().then_some(DEFAULT_HEADER))
    }

    /// Whether a message suppresses a publish only while it waits, and not while a consumer holds it.
    #[must_use]
    pub fn only_waiting(&self) -> bool {
        self.only_waiting == Some(true)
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
