//! Settings that few queues and exchanges have. Most come from the additions that Apache Qpid made to AMQP
//! 0-10. Clients of every protocol can use them.

use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Settings that few queues have. The default is none of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
#[allow(clippy::struct_excessive_bools, reason = "each is an independent property of a queue")]
pub struct Extensions {
    /// The middle level is for priorities 4 and 5 of 0 to 9: see [`lowest_priority`]. Otherwise the levels
    /// start at priority 0.
    pub centred_levels: bool,
    /// For each level, from 0 on, how many messages it may deliver before lower levels have their turn; 0 is
    /// no limit. If this is empty, a higher level always comes first.
    pub fairshare: Vec<u32>,
    /// The queue drops messages that come from the connection of its owner or of its exclusive consumer.
    pub no_local: bool,
    /// The header that gives the number of a message in the queue, counted from 1.
    pub sequence_header: Option<String>,
    /// An auto-delete queue is deleted when it was unused for this many milliseconds.
    pub auto_delete_delay: u64,
    /// The group of messages that have no group header.
    pub default_group: Option<String>,
    /// Sizes are those of whole messages, as their protocol counts them, not only of bodies.
    pub whole_sizes: bool,
    /// Limits that refuse messages or delete the queue also count what consumers hold. Limits that drop the
    /// oldest messages do not, because messages that are held cannot be dropped.
    pub limits_count_held: bool,
    /// When publishers have to wait. Messages and bytes count, including those that consumers hold.
    pub flow: Hysteresis,
    /// When listeners are told how full the queue is.
    pub alerts: Alerts,
    /// The name that deliveries add to the [trace](TRACE_HEADER) of their messages.
    pub trace_id: Option<String>,
    /// The queue drops messages whose trace has one of these names.
    pub trace_exclude: Vec<String>,
    /// The queue drops messages that this selector does not select.
    pub filter: Option<String>,
    /// An auto-delete queue is deleted only when it is empty.
    pub spares_messages: bool,
    /// The values of this header take turns.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fair_key: Option<String>,
    /// The most keys of a fair queue that have a turn of their own, instead of [`DEFAULT_FAIR_KEYS`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_fair_keys: Option<u64>,
    /// The queue holds the messages of this delayed exchange.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delayed_exchange: Option<Arc<str>>,
}

/// The default of [`Extensions::max_fair_keys`].
pub const DEFAULT_FAIR_KEYS: u64 = 100_000;
/// The highest value of [`Extensions::max_fair_keys`].
pub const MOST_FAIR_KEYS: u64 = 1_000_000;

/// The header that says which way a message has come: names with commas between them.
pub const TRACE_HEADER: &str = "x-qpid.trace";

/// Settings that few exchanges have. The default is none of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct ExchangeExtensions {
    /// The header that gives the number of a message in the exchange, counted from 1.
    pub sequence_header: Option<String>,
    /// The exchange keeps its last message. A queue gets it when a new binding would have brought it there.
    pub keeps_last: bool,
    /// A message with the header `x-delay` waits in a holding queue before it is routed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_delayed: bool,
}

impl ExchangeExtensions {
    /// Whether the exchange remembers anything.
    #[must_use]
    pub fn remembers(&self) -> bool {
        self.keeps_last || self.sequence_header.is_some()
    }
}

/// Marks for messages and for bytes. Something begins at an upper mark, and ends at a lower one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct Hysteresis {
    /// The marks for the number of messages.
    pub messages: Option<Marks>,
    /// The marks for the number of bytes.
    pub bytes: Option<Marks>,
}

/// Where something begins, and where it ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Marks {
    /// The upper mark.
    pub up: u64,
    /// The lower mark. It is not above the upper one.
    pub down: u64,
}

/// When listeners are told that a queue has become full, or no longer is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct Alerts {
    /// The queue is full at the upper mark, and no longer full at the lower one.
    pub marks: Hysteresis,
    /// Listeners for the older kind of alert are also told that the queue is full, at most once in this many
    /// milliseconds.
    pub repeat_gap: Option<u64>,
}

/// The highest priority that still belongs to level 0, if `levels` levels lie around the middle of ten
/// priorities. The AMQP 0-10 specification asks for this ("queues", "service"): with fewer than ten levels,
/// the middle priorities must stay distinct.
#[must_use]
pub fn lowest_priority(levels: u16) -> u8 {
    5 - u8::try_from(levels.div_ceil(2).min(5)).unwrap_or(5)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_lie_around_the_middle_priorities() {
        for (levels, lowest) in [(1, 4), (2, 4), (3, 3), (5, 2), (8, 1), (9, 0), (10, 0), (256, 0)] {
            assert_eq!(lowest_priority(levels), lowest, "{levels} levels");
        }
    }
}
