//! Counts and logs the letters that do not arrive, or not yet.

use crate::model::Place;
use crate::queue::{QueueCell, Queues};
use crate::runtime::DiscardSite;
use crate::runtime::counters::Counter;
use fairlead_kernel::Time;
use fairlead_kernel::queue::{Cause, DeadLetter, DiscardReason};
use std::sync::Arc;

impl Queues {
    /// Reports a letter without a target. It is dropped, unless its queue keeps it.
    #[cold]
    pub(super) fn report_unrouted(&self, source: &QueueCell, letter: &DeadLetter, is_cycle: bool, now: Time) {
        let reason = |unroutable| if is_cycle { DiscardReason::DeadLetterCycle } else { unroutable };
        let exchange = letter.alternate.as_deref().unwrap_or(&letter.message.exchange);
        if letter.cause == Cause::Due {
            let site = (DiscardSite::Exchange, exchange);
            return source.host.count_discarded(&self.runtime, site, reason(DiscardReason::Unroutable), 1);
        }
        if !letter.is_kept {
            source.count_discarded(&self.runtime, reason(DiscardReason::DeadLetterUnroutable), 1);
            self.runtime.counters().add(Counter::DeadLettersDropped, 1);
        }
        // An alternate exchange without a matching binding is ordinary routing.
        if letter.alternate.is_some() && !is_cycle {
            return;
        }
        let Some(withheld) = self.pumps.log_limit.pass(now) else { return };
        let (queue, vhost, key) = (&*source.name, &**source.host.name(), &*letter.message.routing_key);
        let fate = if letter.is_kept { "stays in its queue" } else { "is dropped" };
        let cause = if is_cycle {
            "routing it would create a dead-letter cycle"
        } else {
            "its exchange routes it to no queue"
        };
        tracing::warn!(queue, vhost, exchange, key, withheld, "a dead letter {fate}: {cause}");
    }

    /// Reports letters that a full queue has refused, or whose target is `None` because it was deleted. Unless they are
    /// kept, they are lost, because no publisher waits for them and could send them again.
    #[cold]
    pub(crate) fn report_refused(
        &self,
        (source, target): (&QueueCell, Option<&Arc<QueueCell>>),
        count: u64,
        is_kept: bool,
        now: Time,
    ) {
        if !is_kept {
            source.count_discarded(&self.runtime, DiscardReason::DeadLetterRefused, count);
            self.runtime
                .counters()
                .add(Counter::DeadLettersRefused, if target.is_some() { count } else { 0 });
        }
        let Some((target, withheld)) = target.and_then(|it| Some((it, self.pumps.log_limit.pass(now)?)))
        else {
            return;
        };
        let (queue, vhost) = (&*target.name, &**target.host.name());
        if is_kept {
            let text = "dead letters stay in their source queue: the target queue is full";
            tracing::warn!(queue, vhost, kept = count, withheld, "{text}");
        } else {
            let text = "dead letters are lost: the target queue is full and rejects them";
            tracing::warn!(queue, vhost, lost = count, withheld, "{text}");
        }
    }

    #[cold]
    pub(super) fn report_away(&self, place: Place, now: Time) {
        if let Some(withheld) = self.pumps.away_log_limit.pass(now) {
            tracing::warn!(
                withheld,
                "dead letters wait in their source queues: {}",
                self.remote.why_away(place)
            );
        }
    }
}
