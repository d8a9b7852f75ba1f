//! Keeps a retry loop from stopping at a full disk.
//!
//! A rejected message needs disk space to enter its retry queue, and again to come back. If a whole backlog waits for that,
//! the consumers have nothing to acknowledge, and nothing frees space. Two rules keep messages within their reach:
//!
//! - A message that comes back from a retry queue may extend into the journal's reserve, as `LetterRoom` describes.
//! - A rejected message that cannot enter its retry queue returns to its own queue, as it would after a restart.
//!
//! Other dead letters keep waiting, because a consumer or a purge of their target frees space.

use super::{QueueCell, Queues, Scratch};
use fairlead_kernel::message::DeathReason;
use fairlead_kernel::{Sequence, Time};
use std::sync::Arc;

/// Milliseconds without progress after which rejected messages return. This is also the pause between their deliveries.
const RETURN_AFTER: u64 = 10_000;

/// Measures how long a list of dead letters has not moved.
#[derive(Debug, Default)]
pub(crate) struct Stall {
    ends: Option<Time>,
}

impl Stall {
    /// Notes that a letter has left the list.
    pub(crate) fn reset(&mut self) {
        self.ends = None;
    }

    /// Notes that the first letter has to wait.
    pub(crate) fn note_wait(&mut self, now: Time) {
        self.ends.get_or_insert(now.after_milliseconds(RETURN_AFTER));
    }

    /// Returns true once for each wait that has lasted too long.
    pub(crate) fn take_if_due(&mut self, now: Time) -> bool {
        self.ends.take_if(|ends| *ends <= now).is_some()
    }
}

/// Both queues of a retry loop have a dead-letter exchange.
fn may_be_in_loop(target: &Arc<QueueCell>) -> bool {
    let topology = target.host.topology();
    topology.queue(&target.name).is_some_and(|it| it.effective_limits().dead_letter_exchange.is_some())
}

/// Whether a letter comes back from a retry queue.
pub(crate) fn is_due_retry(reason: DeathReason, targets: &[Arc<QueueCell>]) -> bool {
    reason == DeathReason::Expired && matches!(targets, [target] if may_be_in_loop(target))
}

/// Whether a letter is bound for a retry queue, and may return to its source instead. No queue may be locked.
pub(crate) fn is_retry(source: &QueueCell, reason: DeathReason, targets: &[Arc<QueueCell>]) -> bool {
    reason == DeathReason::Rejected
        && targets.iter().any(may_be_in_loop)
        && source.with_log(|queue, _| queue.can_requeue_letters())
}

/// Makes the entries of letters ready again. The caller has dropped the letters, which no target has received.
pub(crate) fn requeue_retries(
    queues: &Queues,
    source: &Arc<QueueCell>,
    sequences: &[Sequence],
    scratch: &mut Scratch,
    now: Time,
) {
    if source.enter(queues, scratch, now, |q| q.queue.requeue_letters(sequences, &mut q.turn)).is_err() {
        source.count_if_deleted(&queues.runtime, sequences.len() as u64);
    } else if let Some(withheld) = queues.refused_dead_letters.pass(now) {
        let (queue, vhost, messages) = (&*source.name, &**source.host.name(), sequences.len());
        tracing::warn!(
            queue,
            vhost,
            messages,
            withheld,
            "rejected messages are requeued: there is no room for them in their retry queue"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_is_due_once_after_a_wait_without_progress() {
        let (mut stall, at) = (Stall::default(), |milliseconds| Time(0).after_milliseconds(milliseconds));
        stall.note_wait(at(0));
        stall.reset();
        assert!(!stall.take_if_due(at(RETURN_AFTER)));
        stall.note_wait(at(RETURN_AFTER));
        stall.note_wait(at(2 * RETURN_AFTER - 1));
        assert!(!stall.take_if_due(at(2 * RETURN_AFTER - 1)));
        assert!(stall.take_if_due(at(2 * RETURN_AFTER)));
        assert!(!stall.take_if_due(at(3 * RETURN_AFTER)));
    }
}
