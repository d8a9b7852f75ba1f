//! The table of settings that cannot work together.
//!
//! A declaration with a conflict is refused. A policy cannot be refused, because it also matches future queues, so one
//! of the settings yields instead. The same happens in a stored queue.

use super::{Limits, Order, QueueSettings, Setting};

/// A combination of settings that cannot work.
#[derive(Debug)]
pub struct Conflict {
    /// The argument that a refusal names.
    pub argument: &'static str,
    /// What is wrong with that argument.
    pub reason: &'static str,
    /// The policy keys of the settings that lose their effect.
    pub yielding: &'static [&'static str],
    exists: fn(&QueueSettings, &Limits) -> bool,
}

#[rustfmt::skip]
static CONFLICTS: &[Conflict] = &[
    Conflict { argument: "x-dead-letter-routing-key", yielding: &["dead-letter-routing-key"],
        reason: "needs x-dead-letter-exchange",
        exists: |_, limits| limits.dead_letter_key.is_some() && limits.dead_letter_exchange.is_none() },
    Conflict { argument: "x-delayed-retry-min", yielding: &["delayed-retry-min"],
        reason: "not supported together with a last-value key or message groups",
        exists: |queue, limits| delays_retries(limits) && keeps_order(queue) },
    Conflict { argument: "x-requeue-position", yielding: &["requeue-position"],
        reason: "tail is not supported together with a last-value key or message groups",
        exists: |queue, limits| limits.requeue_at_tail == Some(true) && keeps_order(queue) },
    Conflict { argument: "x-max-priority", yielding: &[],
        reason: "not supported together with x-last-value-key",
        exists: |queue, _| matches!(queue.order, Order::LastValue { .. }) && queue.argument("x-max-priority").is_some() },
    Conflict { argument: "x-fair-key", yielding: &[],
        reason: "expected the name of a header",
        exists: |queue, _| queue.fair_key() == Some("") },
    Conflict { argument: "x-fair-key", yielding: &[],
        reason: "not supported together with priorities, a last-value key or message groups",
        exists: |queue, _| queue.fair_key().is_some() && (queue.order != Order::Fifo || queue.group_header.is_some()) },
    Conflict { argument: "x-max-unacked-per-key", yielding: &["max-unacked-per-key"],
        reason: "needs x-fair-key",
        exists: |queue, limits| queue.fair_key().is_none() && limit_per_key(limits).is_some() },
    Conflict { argument: "x-max-fair-keys", yielding: &[],
        reason: "needs x-fair-key",
        exists: |queue, _| queue.fair_key().is_none() && queue.argument("x-max-fair-keys").is_some() },
    Conflict { argument: "x-max-unacked-per-key", yielding: &["delayed-retry-min", "requeue-position"],
        reason: "1 keeps each key in order, so it is not supported together with delayed retries or requeuing at the tail",
        exists: |_, limits| limit_per_key(limits) == Some(1) && (delays_retries(limits) || limits.requeue_at_tail == Some(true)) },
    Conflict { argument: "x-deduplication-window", yielding: &["message-deduplication", "cache-ttl", "cache-size"],
        reason: "not supported together with x-message-deduplication, x-cache-ttl or x-cache-size",
        exists: |_, limits| limits.deduplication.as_ref()
            .is_some_and(|it| it.window.is_some() && (it.is_enabled == Some(true) || it.has_cache())) },
    Conflict { argument: "x-deduplication-scope", yielding: &["deduplication-scope"],
        reason: "not supported together with x-deduplication-window, x-cache-ttl or x-cache-size",
        exists: |_, limits| limits.deduplication.as_ref()
            .is_some_and(|it| it.only_waiting.is_some() && (it.window.is_some() || it.has_cache())) },
];

fn keeps_order(queue: &QueueSettings) -> bool {
    matches!(queue.order, Order::LastValue { .. }) || queue.group_header.is_some()
}

fn delays_retries(limits: &Limits) -> bool {
    limits.delays.as_ref().is_some_and(|delays| delays.retry_min.is_some())
}

fn limit_per_key(limits: &Limits) -> Option<u64> {
    limits.delivery.as_ref()?.max_unacked_per_key
}

impl QueueSettings {
    /// The conflicts within the declaration.
    pub fn conflicts(&self) -> impl Iterator<Item = &'static Conflict> {
        let limits = self.declared_limits();
        CONFLICTS.iter().filter(move |conflict| (conflict.exists)(self, &limits))
    }

    /// Removes the settings that yield from this queue's `limits`, and returns the conflicts.
    pub(crate) fn resolve_conflicts(&self, limits: &mut Limits) -> Vec<&'static Conflict> {
        let mut resolved = Vec::new();
        for conflict in CONFLICTS {
            if (conflict.exists)(self, limits) {
                let yielding = conflict.yielding.iter().filter_map(|key| Setting::of_policy_key(key));
                yielding.for_each(|setting| setting.set(limits, None));
                resolved.push(conflict);
            }
        }
        resolved
    }
}
