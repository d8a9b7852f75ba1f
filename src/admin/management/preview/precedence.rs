//! Finds the queues on which a written policy has no effect, and those whose policy is displaced by a tie of priorities.

use super::MAX_LISTED;
use crate::diagnostics::ties::{self, Tie, count_queues};
use fairlead_api::preview::Preview;
use fairlead_arguments::compatibility::Place;
use fairlead_kernel::Value;
use fairlead_kernel::settings::QueueKind;
use fairlead_kernel::topology::{Policy, PolicyKind, QueueRecord, Topology};
use std::collections::BTreeMap;

/// The name of the queue's policy of this kind.
pub(super) fn policy_of(queue: &QueueRecord, kind: PolicyKind) -> Option<&str> {
    match kind {
        PolicyKind::Regular => queue.policy(),
        PolicyKind::Operator => queue.operator_policy(),
    }
}

/// Counts the queues by what the precedence of policies does to them.
#[derive(Default)]
pub(super) struct Precedence {
    /// The policy that the action sets, with its keys for queues.
    written: Option<(Policy, Vec<(&'static str, Value)>)>,
    /// Whether the written policy applies to a queue or an exchange.
    is_used: bool,
    /// The queues that the written policy matches, but that have another policy.
    overruled: u64,
    /// The queues that have the written policy, but not all of its keys.
    partial: u64,
    /// The queues whose former policy still matches, but is overruled at equal priority.
    displaced: u64,
    /// The displaced queues that lose their dead-letter route.
    lose_route: u64,
    /// Describes the new ties between policies with the same pattern.
    twins: Vec<String>,
}

impl Precedence {
    /// Notes the policy that the action sets. It does nothing if the topology lacks that policy.
    pub(super) fn set_written(&mut self, after: &Topology, (kind, name): (PolicyKind, &str)) {
        let Some(policy) = after.policies().iter().find(|it| it.is(kind, name)) else { return };
        let is_regular = kind == PolicyKind::Regular;
        // An operator policy is an upper limit, so a lower value is no surprise.
        let keys = policy.all_limits().keys().filter(|_| is_regular).collect();
        self.is_used = is_regular && after.exchanges().any(|it| it.policy() == Some(name));
        self.written = Some((policy.clone(), keys));
    }

    /// Notes new policies that have the pattern and the priority of another. They tie on each queue that is declared later.
    pub(super) fn observe_policies(&mut self, before: &Topology, after: &Topology) {
        let mut by_rank = BTreeMap::<_, Vec<&Policy>>::new();
        for policy in after.policies() {
            by_rank
                .entry((policy.kind() == PolicyKind::Regular, policy.priority, &policy.pattern))
                .or_default()
                .push(policy);
        }
        for mut twins in by_rank.into_values().filter(|twins| twins.len() > 1) {
            twins.sort_by_key(|policy| &policy.name);
            for (at, loser) in twins.iter().enumerate().take(MAX_LISTED) {
                let overlaps = |other: &&&Policy| {
                    [QueueKind::Classic, QueueKind::Quorum, QueueKind::Stream]
                        .into_iter()
                        .any(|kind| other.applies_to.has_queues(kind) && loser.applies_to.has_queues(kind))
                };
                let Some(winner) = twins[..at].iter().find(overlaps) else { continue };
                if [*winner, *loser].iter().any(|policy| !before.policies().contains(policy)) {
                    let tie = Tie { winner, loser }.describe("any queue that matches their pattern");
                    self.twins.push(format!("{tie}. Policies are not merged."));
                }
            }
        }
    }

    /// Counts a queue, and returns the notes about it.
    pub(super) fn observe(
        &mut self,
        after: &Topology,
        [old, new]: [&QueueRecord; 2],
        loses_route: bool,
    ) -> Vec<String> {
        let has_other_policy = (old.policy(), old.operator_policy()) != (new.policy(), new.operator_policy());
        let mut ties = has_other_policy.then(|| ties::of_queue(after, new)).into_iter().flatten();
        let displaced = ties.find(|tie| policy_of(old, tie.loser.kind()) == Some(&tie.loser.name));
        self.displaced += u64::from(displaced.is_some());
        self.lose_route += u64::from(displaced.is_some() && loses_route);
        let displaced = displaced.map(|tie| format!("{}.", tie.describe("it")));
        displaced.into_iter().chain(self.missing_effect(new)).collect()
    }

    /// Why the written policy, or a part of it, has no effect on a queue that it matches.
    fn missing_effect(&mut self, queue: &QueueRecord) -> Option<String> {
        let (policy, keys) = self.written.as_ref()?;
        let applied = policy_of(queue, policy.kind())?;
        if applied != policy.name {
            return policy.applies_to_queue(queue.name(), queue.settings()).then(|| {
                self.overruled += 1;
                format!("Policy '{}' has no effect on it, because '{applied}' takes precedence.", policy.name)
            });
        }
        self.is_used = true;
        let effective: Vec<_> = queue.effective_limits().keys().collect();
        let missing: Vec<_> =
            keys.iter().filter(|key| !effective.contains(key)).map(|(key, _)| *key).collect();
        (!missing.is_empty()).then(|| {
            self.partial += 1;
            format!(
                "Its type, its arguments or an operator policy overrule these keys of the policy: {}.",
                missing.join(", ")
            )
        })
    }

    /// Adds the totals and the warnings to a preview.
    pub(super) fn finish(self, preview: &mut Preview) {
        let Precedence { written, is_used, overruled, partial, displaced, lose_route, twins } = self;
        // If existing queues have the tie, the other warnings describe it.
        preview.warnings.extend(twins.into_iter().filter(|_| displaced + overruled == 0).take(MAX_LISTED));
        (preview.lose_dead_lettering_by_tie, preview.without_effect) = (lose_route, overruled + partial);
        let mut warn = |count: u64, sentence: fn(String) -> String| {
            preview.warnings.extend((count > 0).then(|| sentence(count_queues(count))));
        };
        warn(lose_route, |queues| format!("A tie of priorities removes the dead-letter route of {queues}."));
        warn(displaced, |queues| {
            format!("A policy displaces another of the same priority on {queues}. Policies are not merged.")
        });
        warn(overruled, |queues| {
            format!(
                "The policy has no effect on {queues}, where another takes precedence. Policies are not merged."
            )
        });
        warn(partial, |queues| format!("Some keys of the policy have no effect on {queues}."));
        let Some((policy, _)) = written else { return };
        if !is_used && overruled == 0 {
            preview
                .warnings
                .push("The policy has no effect yet: it applies to no queue or exchange.".to_owned());
        }
        preview
            .warnings
            .extend(policy.other_keys.iter().filter_map(|(key, _)| Place::PolicyKey.warning(key)));
    }
}
