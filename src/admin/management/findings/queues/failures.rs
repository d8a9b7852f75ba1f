//! The failures of a queue that its dead-letter route hides: retries that never succeed, and dead letters that stay.

use super::{ATTEMPT_INTERVAL, Counts, FAILED_ATTEMPTS, Figures, Purpose, Round, messages};
use crate::findings::kinds::{Code, MINUTE};
use crate::findings::tracker::Symptom;

const FIX_CONSUMERS: &str = "Read the consumers' log, and fix the reason for which they reject the messages.";
const FIX_ROUTE: &str = "Check whether a target queue is full, and whether the dead-letter exchange has bindings for the routing keys.";
const RESTORE_ROUTE: &str =
    "The queue no longer has a dead-letter exchange. Give it one again, or purge the queue.";

/// What is remembered between rounds. Times are in milliseconds.
#[derive(Default)]
pub(super) struct Failures {
    /// The rounds with rejections since the last acknowledgement.
    rejections: u8,
    rejected_at: u64,
    /// The dead letters that waited for a target in the last round.
    leaving: u64,
    /// The time since which their number has been positive and has not fallen.
    leaving_since: u64,
}

impl Failures {
    pub(super) fn note(&mut self, time: u64, before: &Counts, now: &Figures) {
        if now.counts.acknowledged != before.acknowledged || time > self.rejected_at + ATTEMPT_INTERVAL {
            self.rejections = 0;
        }
        if now.counts.acknowledged == before.acknowledged && now.counts.rejected > before.rejected {
            (self.rejections, self.rejected_at) = (self.rejections.saturating_add(1), time);
        }
        if self.leaving == 0 || now.leaving < self.leaving {
            self.leaving_since = time;
        }
        self.leaving = now.leaving;
    }

    pub(super) fn is_settled(&self) -> bool {
        self.rejections == 0 && self.leaving == 0
    }

    /// A message that returns from a retry queue is not a redelivery. Outside a retry, `dead_letters` reports rejections.
    pub(super) fn endless_retries(&self, round: &Round<'_>) -> Option<Symptom> {
        (round.purpose.is_part_of_retry && self.rejections >= FAILED_ATTEMPTS).then(|| {
            let summary = "The consumers keep rejecting messages for a retry, and acknowledge none.";
            let evidence = [("rejected", round.now.counts.rejected)];
            round.symptom(Code::Redeliveries, summary.to_owned(), &evidence).with_action(Some(FIX_CONSUMERS))
        })
    }

    pub(super) fn stuck_letters(&self, time: u64, round: &Round<'_>) -> Option<Symptom> {
        let is_stuck = self.leaving > 0 && time >= self.leaving_since + MINUTE * 1000;
        let Purpose { has_dead_letter_exchange, is_part_of_retry, has_reported_obstacle, .. } = round.purpose;
        // The holding queue of a delayed exchange is part of a retry, and needs no dead-letter exchange.
        let needs_route = has_dead_letter_exchange || !is_part_of_retry;
        (is_stuck && needs_route && !has_reported_obstacle).then(|| {
            let summary =
                format!("No queue takes the dead letters, with {} waiting.", messages(self.leaving));
            let evidence = [("messages_dlx", self.leaving)];
            let action = if has_dead_letter_exchange { FIX_ROUTE } else { RESTORE_ROUTE };
            round.symptom(Code::DeadLetterExchange, summary, &evidence).with_action(Some(action))
        })
    }
}
