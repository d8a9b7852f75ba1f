//! The settings in effect for a queue. The values come from the kernel, and are traced back to their sources here.

use super::ties;
use crate::to_json;
use fairlead_kernel::settings::Limits;
use fairlead_kernel::topology::{Policy, PolicyKind, QueueRecord, QueueUse, Topology, resolve_limits};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeSet;

/// A setting that applies to a queue.
#[derive(Serialize, JsonSchema)]
pub(crate) struct EffectiveSetting {
    /// The policy key, such as `max-length`.
    name: &'static str,
    /// The value, as a policy would give it.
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

/// A setting of a queue or of its policies that has no effect on the queue.
#[derive(Serialize, JsonSchema)]
pub(crate) struct IgnoredSetting {
    /// The policy key.
    name: &'static str,
    reason: String,
}

/// The limits that are set, under their policy keys.
pub(crate) fn keys(limits: &Limits) -> Vec<(&'static str, Value)> {
    limits.keys().map(|(key, value)| (key, to_json::value(&value))).collect()
}

/// The policy and the operator policy of a queue.
pub(super) fn policies<'t>(topology: &'t Topology, queue: &QueueRecord) -> [Option<&'t Policy>; 2] {
    [(PolicyKind::Regular, queue.policy()), (PolicyKind::Operator, queue.operator_policy())]
        .map(|(kind, name)| topology.policies().iter().find(|it| name.is_some_and(|name| it.is(kind, name))))
}

/// The keys that each source gives to a queue.
fn sources(topology: &Topology, queue: &QueueRecord) -> [(Source, Vec<(&'static str, Value)>); 3] {
    let [regular, operator] =
        policies(topology, queue).map(|it| it.map_or(Vec::new(), |it| keys(&it.all_limits())));
    let declared = keys(&queue.settings().declared_limits());
    [(Source::Argument, declared), (Source::Policy, regular), (Source::OperatorPolicy, operator)]
}

/// Lists the settings that yield in a conflict, that are not for the queue's role, or whose policy is overruled at equal
/// priority.
pub(crate) fn ignored(topology: &Topology, queue: &QueueRecord) -> Vec<IgnoredSetting> {
    let applied = policies(topology, queue).map(|policy| policy.map(|it| &**it));
    let (limits, conflicts) = resolve_limits(queue.name(), queue.settings(), applied);
    let given = sources(topology, queue).into_iter().flat_map(|(_, keys)| keys).map(|(key, _)| key);
    let explain = |name| {
        let reason = match conflicts.iter().find(|conflict| conflict.yielding.contains(&name)) {
            Some(conflict) => format!("{}: {}", conflict.argument, conflict.reason),
            None => "it does not apply to this kind of queue".to_owned(),
        };
        IgnoredSetting { name, reason }
    };
    let lost: BTreeSet<_> = given.filter(|name| limits.keys().all(|(key, _)| key != *name)).collect();
    let overruled = ties::of_queue(topology, queue).flat_map(|tie| {
        let keys = keys(&tie.loser.all_limits());
        keys.into_iter().map(move |(name, _)| IgnoredSetting { name, reason: tie.describe("this queue") })
    });
    lost.into_iter().map(explain).chain(overruled).collect()
}

/// Lists what is set, and the defaults that have an effect on this queue.
pub(crate) fn effective(topology: &Topology, queue: &QueueRecord) -> Vec<EffectiveSetting> {
    let sources = sources(topology, queue);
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
    }
    let with_source = |key: (&'static str, Value)| {
        let source = sources.iter().find(|(_, keys)| keys.contains(&key)).map_or(Source::Default, |it| it.0);
        EffectiveSetting { name: key.0, value: key.1, source }
    };
    keys(&limits).into_iter().map(with_source).collect()
}
