//! The settings in effect for a queue. The values come from the kernel, and are traced back to their sources here.

use crate::model::policies::limit_keys;
use crate::to_json;
use fairlead_kernel::delivery_limits::{self, Rate};
use fairlead_kernel::settings::{
    DEAD_LETTER_STRATEGIES, DEAD_LETTER_STRATEGY, Limits, Overflow, REQUEUE_POSITION, REQUEUE_POSITIONS,
    TIMEOUT_ACTION, TIMEOUT_ACTIONS,
};
use fairlead_kernel::topology::{PolicyKind, QueueRecord, QueueUse, Topology};
use fairlead_kernel::{delay, stream};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};

/// A setting that applies to a queue.
#[derive(Serialize, JsonSchema)]
pub(crate) struct EffectiveSetting {
    /// The policy key, such as `max-length`.
    name: &'static str,
    /// A number or a string.
    value: Value,
    source: Source,
}

#[derive(Clone, Copy, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
enum Source {
    Argument,
    Policy,
    OperatorPolicy,
    Default,
}

/// The limits that are set, under their policy keys.
pub(crate) fn keys(limits: &Limits) -> Vec<(&'static str, Value)> {
    let word = |words: [&str; 2], choice: Option<bool>| json!(choice.map(|it| words[usize::from(it)]));
    // Only the arguments of AMQP 0-10 can choose these.
    let overflow = match limits.overflow {
        Some(Overflow::DropLowest) => Some("ring"),
        Some(Overflow::SelfDestruct) => Some("self-destruct"),
        _ => None,
    };
    let delays = limits.delays.as_deref().cloned().unwrap_or_default();
    let delivery = limits.delivery.as_deref().copied().unwrap_or_default();
    let retention = limits.retention.as_deref().copied().unwrap_or_default();
    let others = [
        (stream::MAX_AGE, json!(retention.max_age.map(stream::format_age))),
        (stream::SEGMENT_BYTES, json!(retention.segment_bytes)),
        ("overflow", json!(overflow)),
        (DEAD_LETTER_STRATEGY, word(DEAD_LETTER_STRATEGIES, limits.dead_letters_at_least_once)),
        (REQUEUE_POSITION, word(REQUEUE_POSITIONS, limits.requeue_at_tail)),
        (delay::LIMIT_COUNTS, word(delay::LIMIT_COUNTS_VALUES, delays.counts_releases)),
        (delivery_limits::MAX_DELIVERY_RATE, json!(delivery.rate.map(Rate::per_second))),
        (delivery_limits::MAX_DELIVERY_BURST, json!(delivery.burst)),
        (delivery_limits::MAX_UNACKED, json!(delivery.max_unacked)),
        (delivery_limits::MAX_UNACKED_PER_KEY, json!(delivery.max_unacked_per_key)),
        (TIMEOUT_ACTION, json!(limits.timeout_action.map(|it| TIMEOUT_ACTIONS[it as usize]))),
        (delay::MAX_DELAYED, json!(delays.max_delayed)),
        (delay::RETRY_MIN, json!(delays.retry_min)),
        (delay::RETRY_MAX, json!(delays.retry_max)),
        (delay::RETRY_MULTIPLIER, json!(delays.retry_multiplier)),
        (delay::RETRY_JITTER, json!(delays.retry_jitter)),
        (delay::RETRY_TYPE, json!(delays.retry_type.map(|it| delay::RETRY_TYPES[it as usize]))),
    ];
    let deduplication = limits
        .deduplication
        .iter()
        .flat_map(|it| it.keys())
        .map(|(key, value)| (key, to_json::value(&value)));
    limit_keys(limits)
        .into_iter()
        .chain(others)
        .chain(deduplication)
        .filter(|(_, value)| !value.is_null())
        .collect()
}

/// Lists what is set, and the defaults that have an effect on this queue.
pub(crate) fn effective(topology: &Topology, queue: &QueueRecord) -> Vec<EffectiveSetting> {
    let of_policy = |kind, name: Option<&str>| {
        let policy = topology.policies().iter().find(|it| name.is_some_and(|name| it.is(kind, name)))?;
        Some(keys(
            &policy.limits.clone().with_keys(policy.other_keys.iter().map(|(key, value)| (&**key, value))),
        ))
    };
    let sources = [
        (Source::Argument, keys(&queue.settings().declared_limits())),
        (Source::Policy, of_policy(PolicyKind::Regular, queue.policy()).unwrap_or_default()),
        (
            Source::OperatorPolicy,
            of_policy(PolicyKind::Operator, queue.operator_policy()).unwrap_or_default(),
        ),
    ];
    let mut limits = queue.effective_limits().clone();
    let is_ordinary = queue.check_use(QueueUse::Get).is_ok();
    if !is_ordinary {
        // The broker sets these for itself.
        (limits.consumer_timeout, limits.dead_letters_at_least_once) = (None, None);
    } else if limits.max_messages.or(limits.max_bytes).is_some() {
        limits.overflow.get_or_insert_default();
    }
    if limits.dead_letter_exchange.is_some() {
        limits.dead_letters_at_least_once.get_or_insert_default();
    }
    if is_ordinary {
        limits.requeue_at_tail.get_or_insert_default();
    }
    if let Some(delivery) = &mut limits.delivery {
        delivery.burst = delivery.effective_burst();
        delivery.max_unacked_per_key.take_if(|_| queue.settings().fair_key().is_none());
    }
    let with_source = |key: (&'static str, Value)| {
        let source = sources.iter().find(|(_, keys)| keys.contains(&key)).map_or(Source::Default, |it| it.0);
        EffectiveSetting { name: key.0, value: key.1, source }
    };
    keys(&limits).into_iter().map(with_source).collect()
}
