//! The losses that only the account of discards shows: dead letters, the messages of expired queues, and publishes
//! for which the broker had no room.

use super::kinds::Code;
use super::tracker::{Object, Symptom};
use crate::AppState;
use fairlead_engine::report::DiscardSite;
use fairlead_kernel::queue::DiscardReason;
use std::collections::BTreeMap;

const KEEP_QUEUE: &str =
    "Raise or remove the queue's `expires`. If this is intended, set `discards` to `expected` in its policy.";

/// What the account of this node showed in the previous round.
#[derive(Default)]
pub(super) struct Discards {
    dead_letters: Counted,
    deletions: Counted,
    /// All refused messages, and those of them that no queue's limit has refused.
    refusals: (u64, u64),
}

impl Discards {
    /// The account does not say why a queue was deleted, so `could_expire` selects the deletions to report.
    pub(super) fn symptoms(
        &mut self,
        state: &AppState,
        could_expire: impl Fn(&Object) -> bool,
    ) -> Vec<Symptom> {
        let deleted = self.deletions.symptoms(state, Code::Discards, deletion);
        let expired = deleted.into_iter().filter(|it| could_expire(it.key().0));
        let mut symptoms = self.dead_letters.symptoms(state, Code::DeadLettersLost, lost_letter);
        symptoms.extend(expired.map(|it| it.with_action(Some(KEEP_QUEUE))));
        symptoms.extend(self.lost_publishes(state));
        symptoms
    }

    /// A queue counts the messages that its limits refuse. Those that the broker has no room for count at their exchange.
    fn lost_publishes(&mut self, state: &AppState) -> Option<Symptom> {
        let totals = state.source.discard_totals(None);
        let total = totals.iter().find(|(reason, _)| *reason == DiscardReason::Refused)?.1;
        if std::mem::replace(&mut self.refusals.0, total) == total {
            return None;
        }
        let counts = state.source.vhosts().into_iter().flat_map(|vhost| state.source.discard_counts(&vhost));
        let lost =
            counts.filter(|(_, it)| it.site == DiscardSite::Exchange && it.reason == DiscardReason::Refused);
        let lost = lost.map(|(_, it)| it.messages).sum();
        let new = lost - std::mem::replace(&mut self.refusals.1, lost).min(lost);
        let summary = "Messages were discarded, because the broker had no room and their publishers did not wait for confirms.";
        Symptom::event(Code::PublishesLost, || Object::node(&state.options.node), summary, new)
    }
}

fn deletion(reason: DiscardReason) -> Option<&'static str> {
    (reason == DiscardReason::QueueDeleted)
        .then_some("The queue expired or was deleted while it had messages.")
}

/// The messages that each queue has lost for some of the reasons.
#[derive(Default)]
struct Counted {
    total: u64,
    by_queue: BTreeMap<Object, u64>,
}

/// The summary for a reason, if it means that a dead letter was lost.
fn lost_letter(reason: DiscardReason) -> Option<&'static str> {
    match reason {
        DiscardReason::DeadLetterUnroutable => Some("Dead letters reached no queue and were lost."),
        DiscardReason::DeadLetterCycle => Some("Dead letters were lost, because their route is a cycle."),
        DiscardReason::DeadLetterRefused => {
            Some("Dead letters were lost, because their target queue is full.")
        }
        _ => None,
    }
}

impl Counted {
    /// The new discards for which `loss` has a summary.
    fn symptoms(
        &mut self,
        state: &AppState,
        code: Code,
        loss: fn(DiscardReason) -> Option<&'static str>,
    ) -> Vec<Symptom> {
        let totals = state.source.discard_totals(None);
        let total = totals.iter().filter(|(reason, _)| loss(*reason).is_some()).map(|(_, count)| count).sum();
        if std::mem::replace(&mut self.total, total) == total {
            return Vec::new();
        }
        let mut losses = BTreeMap::<_, Vec<_>>::new();
        for vhost in state.source.vhosts() {
            for (name, count) in
                state.source.discard_counts(&vhost).into_iter().filter(|(_, it)| loss(it.reason).is_some())
            {
                losses.entry(Object::new("queue", &vhost, &name)).or_default().push(count);
            }
        }
        let earlier = std::mem::take(&mut self.by_queue);
        let symptoms = losses.into_iter().filter_map(|(queue, counts)| {
            let sum: u64 = counts.iter().map(|it| it.messages).sum();
            // The account forgets names when it has too many, and then counts from 0.
            let new = earlier.get(&queue).and_then(|before| sum.checked_sub(*before)).unwrap_or(sum);
            self.by_queue.insert(queue.clone(), sum);
            let summary = loss(counts.iter().max_by_key(|it| it.last_at)?.reason)?;
            Symptom::event(code, || queue, summary, new)
        });
        symptoms.collect()
    }
}
