//! The table of queue settings. Protocols, policies, the configuration, the console and the reference all follow it.
//!
//! A new setting is a `derived` row here, with a field in one of the groups of [`Limits`](super::Limits).

use super::Role::{Classic, Holding, Parking, Quorum, Stream, Subscription};
use super::Unit::{Bytes, Messages, Milliseconds, Other};
use super::Values::{Age, Flag, Name, Names, Number, Rate, Text, Word};
use super::deduplication::{LONGEST_WINDOW, MOST_IDS};
use super::field::{Field, FieldType, field};
use super::row::Merge::{First, Lowest, LowestAboveZero};
use super::row::Redeclaration::{Ignored, Same, SameIfGiven, SameUnlessDefault};
use super::row::{Setting, Storage};
use super::values::Parsed;
use super::{EXPIRY_MAX, Order, QueueKind, QueueSettings, Role, TIMEOUT_ACTIONS, Values};
use crate::delivery_limits::LARGEST_BURST;
use crate::extensions::{Extensions, MOST_FAIR_KEYS};
use std::sync::Arc;

const TIME: Values = Number(0, EXPIRY_MAX, Milliseconds);
const WINDOW: Values = Number(1, LONGEST_WINDOW as i64, Milliseconds);
const IDS: Values = Number(1, MOST_IDS as i64, Other("Ids"));
const WITH_SUBSCRIPTIONS: &[Role] = &[Classic, Quorum, Subscription];
const WITH_STREAMS: &[Role] = &[Classic, Quorum, Stream];

/// Every queue setting whose meaning the broker knows.
#[rustfmt::skip]
pub static SETTINGS: &[Setting] = &[
    // RabbitMQ exports `undefined` for some classic queues.
    Setting { summary: "`classic`, `quorum` or `stream`. `undefined` means classic. `cluster.replicate` decides which types are replicated.",
        is_in_rabbitmq: true, roles: WITH_STREAMS, refused_by: &[],
        ..fixed("x-queue-type", Word(&["classic", "quorum", "stream", "undefined"]), set_kind) },

    // Length and expiry
    Setting { summary: "Limits the number of ready messages.", roles: &[Classic, Quorum, Subscription, Parking],
        ..stored("x-max-length", Number(0, i64::MAX, Messages), field!(max_messages)).upper_limit() },
    Setting { summary: "Limits the size of the ready messages.",
        roles: &[Classic, Quorum, Stream, Subscription, Parking], refused_by: &[],
        ..stored("x-max-length-bytes", Number(0, i64::MAX, Bytes), field!(max_bytes)).upper_limit() },
    Setting { summary: "What happens at the limit.", roles: WITH_SUBSCRIPTIONS,
        ..stored("x-overflow", Word(&["drop-head", "reject-publish", "reject-publish-dlx"]), field!(overflow)) },
    Setting { summary: "The time to live of messages.", roles: WITH_SUBSCRIPTIONS,
        ..stored("x-message-ttl", TIME, field!(message_ttl)).upper_limit() },
    Setting { summary: "Deletes the queue when it is unused.",
        ..stored("x-expires", Number(1, EXPIRY_MAX, Milliseconds), field!(expires)).upper_limit() },
    Setting { summary: "A stream removes older messages. Other queues ignore it.",
        ..retention("x-max-age", Age, field!(retention.max_age)) },
    Setting { summary: "Below 4 MiB, it lowers the bytes that a stream keeps in spite of its limit. Other queues ignore it.",
        ..retention("x-stream-max-segment-size-bytes", Number(0, 3_000_000_000, Bytes), field!(retention.segment_bytes)) },

    // Failed deliveries
    Setting { summary: "The exchange that gets dead letters.", roles: WITH_SUBSCRIPTIONS,
        ..stored("x-dead-letter-exchange", Name, field!(dead_letter_exchange)) },
    Setting { summary: "The routing key of dead letters.", roles: WITH_SUBSCRIPTIONS,
        ..stored("x-dead-letter-routing-key", Name, field!(dead_letter_key)) },
    Setting { summary: "The number of failed deliveries after which a message is dead-lettered; -1 is no limit.",
        refused_by: &[QueueKind::Classic, QueueKind::Stream],
        ..stored("x-delivery-limit", Number(-1, u32::MAX as i64, Other("Failed deliveries")), field!(delivery_limit)).upper_limit() },
    Setting { summary: "The acknowledgement timeout.", merge: LowestAboveZero, redeclaration: Ignored, refused_by: &[],
        ..stored("x-consumer-timeout", TIME, field!(consumer_timeout)) },
    Setting { summary: "What happens after the acknowledgement timeout.",
        ..derived("x-consumer-timeout-action", Word(&TIMEOUT_ACTIONS), field!(timeout_action)) },
    Setting { summary: "`at-least-once` keeps a dead letter in its queue until a target has taken it.",
        is_in_rabbitmq: true, name_0_10: None, roles: WITH_SUBSCRIPTIONS, redeclaration: SameUnlessDefault,
        ..derived("x-dead-letter-strategy", Word(&["at-most-once", "at-least-once"]), field!(dead_letters_at_least_once)) },
    Setting { summary: "`tail` sends a failed delivery to the end of the queue.", name_0_10: None,
        ..derived("x-requeue-position", Word(&["head", "tail"]), field!(requeue_at_tail)) },
    Setting { summary: "`all` counts a release in AMQP 1.0 as a failed delivery.",
        ..derived("x-delivery-limit-counts", Word(&["failed", "all"]), field!(delays.counts_releases)) },
    // Only the findings of the management API read this setting, so it has no field.
    Setting { summary: "With `expected`, discarded messages cause no finding.",
        name_0_10: None, roles: &[Classic, Quorum, Stream, Holding, Subscription],
        ..derived("x-discards", Word(&["reported", "expected"]), Field { get: |_| None, set: |_, _| {} }) },
    Setting { summary: "A ready message that has waited longer causes a finding.",
        ..derived("x-message-age-warning", Number(1, EXPIRY_MAX, Milliseconds), field!(warnings.message_age)) },

    // Limits on delivery
    Setting { summary: "Limits the deliveries per second.", redeclaration: SameIfGiven,
        ..derived("x-max-delivery-rate", Rate, field!(delivery.rate)).upper_limit() },
    Setting { summary: "The burst of the delivery rate.", redeclaration: SameIfGiven,
        ..derived("x-max-delivery-burst", Number(1, LARGEST_BURST as i64, Messages), field!(delivery.burst)).upper_limit() },
    Setting { summary: "Limits the messages in progress for the whole queue.", redeclaration: SameIfGiven,
        ..derived("x-max-unacked", Number(1, i64::MAX, Messages), field!(delivery.max_unacked)).upper_limit() },
    Setting { summary: "Limits the messages in progress for each key of a fair queue.", redeclaration: SameIfGiven,
        ..derived("x-max-unacked-per-key", Number(1, i64::MAX, Messages), field!(delivery.max_unacked_per_key)).upper_limit() },

    // Delays
    Setting { summary: "Limits the delayed messages.", roles: &[Classic, Quorum, Holding, Subscription],
        ..derived("x-max-delayed", Number(0, i64::MAX, Messages), field!(delays.max_delayed)).upper_limit() },
    Setting { summary: "Delays the next attempt after a failed delivery.", is_in_rabbitmq: true,
        ..derived("x-delayed-retry-min", TIME, field!(delays.retry_min)) },
    Setting { summary: "Limits the delay of a retry.", is_in_rabbitmq: true,
        ..derived("x-delayed-retry-max", Number(1, EXPIRY_MAX, Milliseconds), field!(delays.retry_max)) },
    Setting { summary: "Makes the delay of a retry grow exponentially.",
        ..derived("x-delayed-retry-multiplier", Number(1, 1000, Other("Factor")), field!(delays.retry_multiplier)) },
    Setting { summary: "Shortens the delay of a retry at random.",
        ..derived("x-delayed-retry-jitter", Number(0, 100, Other("Percent")), field!(delays.retry_jitter)) },
    Setting { summary: "Selects the failures that are delayed.", is_in_rabbitmq: true,
        ..derived("x-delayed-retry-type", Word(&["all", "failed", "returned", "disabled"]), field!(delays.retry_type)) },

    // Deduplication
    Setting { summary: "Drops publishes whose ids the queue has stored within this time.",
        redeclaration: SameIfGiven, roles: WITH_STREAMS, refused_by: &[],
        ..derived("x-deduplication-window", WINDOW, field!(deduplication.window)) },
    Setting { summary: "Drops a publish while a message with its id is in the queue, like the community plugin.",
        redeclaration: SameIfGiven,
        ..derived("x-message-deduplication", Flag, field!(deduplication.is_enabled)) },
    Setting { summary: "With `waiting`, a message that a consumer holds does not suppress a publish.", redeclaration: SameIfGiven,
        ..derived("x-deduplication-scope", Word(&["queued", "waiting"]), field!(deduplication.only_waiting)) },
    Setting { summary: "LavinMQ's deduplication window by time. The community plugin ignores it on a queue.", redeclaration: SameIfGiven,
        ..derived("x-cache-ttl", WINDOW, field!(deduplication.cache_ttl)) },
    Setting { summary: "LavinMQ's deduplication window by number. The community plugin ignores it on a queue.", redeclaration: SameIfGiven,
        ..derived("x-cache-size", IDS, field!(deduplication.cache_size)) },
    Setting { summary: "The header that holds the id, or a list of headers that form it.",
        redeclaration: SameIfGiven, roles: WITH_STREAMS, refused_by: &[],
        ..derived("x-deduplication-header", Names, field!(deduplication.headers)) },
    Setting { summary: "Limits the remembered ids.", redeclaration: SameIfGiven, roles: WITH_STREAMS, refused_by: &[],
        ..derived("x-max-deduplication-ids", IDS, field!(deduplication.max_ids)).upper_limit() },

    // Order and consumers
    Setting { summary: "The highest priority level.", is_in_rabbitmq: true, refused_by: &[QueueKind::Quorum, QueueKind::Stream],
        ..fixed("x-max-priority", Number(0, 255, Other("Priority")), set_levels) },
    Setting { summary: "A message replaces the one with the same value of this header.",
        ..fixed("x-last-value-key", Text, |queue, key| if let Parsed::Text(key) = key { queue.order = Order::LastValue { key } }) },
    Setting { summary: "The header that names a message group.",
        ..fixed("x-group-key", Text, |queue, header| queue.group_header = String::from_parsed(header)) },
    Setting { summary: "The values of this header take turns.", name_0_10: Some("x-fair-key"),
        ..fixed("x-fair-key", Name, |queue, header| extensions(queue).fair_key = String::from_parsed(header)) },
    Setting { summary: "Limits the keys of a fair queue.", name_0_10: Some("x-max-fair-keys"),
        ..fixed("x-max-fair-keys", Number(1, MOST_FAIR_KEYS as i64, Other("Keys")),
            |queue, keys| extensions(queue).max_fair_keys = u64::from_parsed(keys)) },
    Setting { summary: "Serves one consumer at a time.", is_in_rabbitmq: true,
        ..fixed("x-single-active-consumer", Flag, |queue, flag| queue.single_active_consumer = flag == Parsed::Number(1)) },
    Setting { summary: "Consumers cannot remove messages.", name_0_10: Some("qpid.browse-only"),
        ..fixed("x-browse-only", Flag, |queue, flag| queue.browse_only = flag == Parsed::Number(1)) },
    Setting { summary: "Every durable queue keeps a long backlog on disk.",
        is_in_rabbitmq: true, roles: &[], refused_by: &[QueueKind::Quorum, QueueKind::Stream],
        ..fixed("x-queue-mode", Word(&["default", "lazy"]), |_, _| {}) },
];

const fn row(name: &'static str, values: Values, storage: Storage) -> Setting {
    Setting {
        name,
        name_0_10: None,
        values,
        summary: "",
        is_in_rabbitmq: false,
        is_for_operators: false,
        roles: &[Classic, Quorum],
        refused_by: &[QueueKind::Stream],
        storage,
        merge: First,
        redeclaration: Same,
    }
}

const fn fixed(name: &'static str, values: Values, set: fn(&mut QueueSettings, Parsed)) -> Setting {
    row(name, values, Storage::Fixed(set))
}

const fn stored(name: &'static str, values: Values, field: Field) -> Setting {
    Setting { is_in_rabbitmq: true, ..row(name, values, Storage::Stored(field)) }
}

const fn derived(name: &'static str, values: Values, field: Field) -> Setting {
    let row = row(name, values, Storage::Derived(field));
    Setting { name_0_10: Some(name), redeclaration: Ignored, ..row }
}

const fn retention(name: &'static str, values: Values, field: Field) -> Setting {
    let row = row(name, values, Storage::Derived(field));
    Setting { is_in_rabbitmq: true, roles: &[Stream], refused_by: &[], merge: Lowest, ..row }
}

impl Setting {
    /// Makes the setting a limit that policies and operator policies can lower.
    const fn upper_limit(self) -> Setting {
        Setting { merge: Lowest, is_for_operators: true, ..self }
    }
}

fn set_kind(queue: &mut QueueSettings, word: Parsed) {
    queue.kind = match word {
        Parsed::Number(1) => QueueKind::Quorum,
        Parsed::Number(2) => QueueKind::Stream,
        _ => QueueKind::Classic,
    };
}

fn set_levels(queue: &mut QueueSettings, highest: Parsed) {
    if let Parsed::Number(highest @ 1..) = highest {
        queue.order = Order::Priority { levels: highest as u16 + 1 };
    }
}

fn extensions(queue: &mut QueueSettings) -> &mut Extensions {
    Arc::make_mut(queue.extensions.get_or_insert_default())
}
