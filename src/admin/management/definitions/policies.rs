//! Limits a policy of RabbitMQ 4 to the queue types to which RabbitMQ has applied it.

use fairlead_arguments::policy_scope::PolicyScope;
use fairlead_kernel::settings::{Limits, QueueKind, QueueSettings};
use fairlead_kernel::topology::{AppliesTo, Policy, PolicyDefinition};

/// The policies that have the same effect here as this policy with these `keys` had there. `streams` are the names of the
/// streams in its virtual host. Returns `None` if the policy needs no change.
///
/// `apply-to` takes one value, so each further type gets a copy whose name ends with that type.
pub(super) fn narrow(
    policy: &PolicyDefinition,
    keys: &[&str],
    streams: &[String],
) -> Option<Vec<PolicyDefinition>> {
    let PolicyScope { mut applied, skipped } = PolicyScope::in_rabbitmq_4(policy.applies_to, keys);
    // Most policies have a key that streams lack. They are split only if that matters.
    if skipped.is_empty() || (skipped == [AppliesTo::Streams] && !matches_any(policy, streams)) {
        return None;
    }
    let has_federation = keys.iter().any(|key| key.starts_with("federation-upstream"));
    if policy.applies_to.has_exchanges() && (policy.alternate.is_some() || has_federation) {
        applied.push(AppliesTo::Exchanges);
    }
    let copy = |(index, applies_to): (usize, AppliesTo)| {
        let mut copy = PolicyDefinition { applies_to, ..policy.clone() };
        if index > 0 {
            copy.name = format!("{}.{}", policy.name, name_of(applies_to));
        }
        if applies_to == AppliesTo::Exchanges {
            copy.limits = Limits::default();
        } else {
            copy.alternate = None;
        }
        copy
    };
    Some(applied.into_iter().enumerate().map(copy).collect())
}

/// Says what [`narrow`] has made of a policy.
pub(super) fn describe(narrowed: &[PolicyDefinition]) -> String {
    let parts = narrowed.iter().map(|it| format!("'{}' for {}", it.name, name_of(it.applies_to)));
    format!(
        "RabbitMQ skipped it for queue types that lack one of its keys, so it is imported as {}",
        Vec::from_iter(parts).join(" and ")
    )
}

fn name_of(applies_to: AppliesTo) -> &'static str {
    AppliesTo::NAMES.iter().find(|(_, value)| *value == applies_to).map_or("", |(name, _)| name)
}

fn matches_any(policy: &PolicyDefinition, streams: &[String]) -> bool {
    let stream = QueueSettings { kind: QueueKind::Stream, ..QueueSettings::default() };
    !streams.is_empty()
        && Policy::new(policy.clone())
            .is_ok_and(|it| streams.iter().any(|name| it.applies_to_queue(name, &stream)))
}
