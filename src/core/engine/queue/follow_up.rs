//! Work that is deferred until no queue is locked: dead letters, deletions and events.
//!
//! Dead letters can displace messages in their target queues, which creates more dead letters. These are
//! handled in another round instead of recursively. After a few rounds, the timer task takes over.

use std::sync::Arc;

use super::Queues;
use crate::queue::scratch::Scratch;
use crate::runtime::events::{BrokerEvent, Crossing};
use fairlead_kernel::Time;
use fairlead_kernel::queue::Volume;

/// Most rounds of one turn.
const ROUNDS: usize = 5;

impl Queues {
    /// Do what steps on queues have left to do: dead letters, deletions and events. No lock may be held.
    #[inline]
    pub(crate) fn follow_up(&self, scratch: &mut Scratch, now: Time) {
        if !scratch.dead_letter_queues.is_empty()
            || !scratch.deletions.is_empty()
            || !scratch.crossings.is_empty()
        {
            self.follow_up_all(scratch, now);
        }
    }

    #[cold]
    fn follow_up_all(&self, scratch: &mut Scratch, now: Time) {
        for _ in 0..ROUNDS {
            self.emit_crossings(scratch);
            let deletions = std::mem::take(&mut scratch.deletions);
            self.delete_ended_queues(deletions, scratch, now);
            if scratch.dead_letter_queues.is_empty() {
                return self.emit_crossings(scratch);
            }
            if !self.pump_claimed(scratch, now) {
                break;
            }
        }
        let deletions = std::mem::take(&mut scratch.deletions);
        self.delete_ended_queues(deletions, scratch, now);
        self.emit_crossings(scratch);
        self.hand_over_claimed(scratch);
    }

    /// Report the thresholds that queues have crossed. No lock may be held.
    pub(crate) fn emit_crossings(&self, scratch: &mut Scratch) {
        for (cell, crossing) in std::mem::take(&mut scratch.crossings) {
            let Volume { messages, bytes } = crossing.volume;
            let (queue, vhost) = (&cell.name, cell.host.name());
            tracing::debug!(
                queue = &**queue,
                vhost = &**vhost,
                upward = crossing.upward,
                messages,
                bytes,
                "alert"
            );
            self.runtime.emit(|| BrokerEvent::ThresholdCrossed {
                vhost: Arc::clone(vhost),
                queue: Arc::clone(queue),
                crossing: if crossing.upward { Crossing::Upward } else { Crossing::Downward },
                exceeded: crossing.legacy,
                messages,
                bytes,
            });
        }
    }
}
