//! Gives copies of messages to the queues of observing bindings.
//!
//! No confirm, transaction or source queue waits for a copy, and a queue that cannot take one loses only that copy.

use crate::queue::{Queues, Scratch};
use fairlead_kernel::command::NewEntry;
use fairlead_kernel::message::History;
use fairlead_kernel::queue::{DiscardReason, Source, would_cycle};
use fairlead_kernel::{QueueId, Time};

impl Queues {
    /// No queue may be locked. The caller must call [`Queues::follow_up`] afterwards.
    pub(crate) fn copy_to_observers(
        &self,
        observers: &[QueueId],
        entry: &NewEntry<'_>,
        scratch: &mut Scratch,
        now: Time,
    ) {
        let closing = self.closing.enter();
        for cell in observers.iter().filter_map(|id| self.get(*id)) {
            // A queue may observe its own dead-letter exchange.
            if entry.message.overlay.is_some_and(|it| would_cycle(it, &cell.name, History::default)) {
                continue;
            }
            if closing.contains(&cell.id()) {
                cell.count_discarded(&self.runtime, DiscardReason::Unavailable, 1);
            } else if !self.depart(std::slice::from_ref(&cell), entry, None, now) {
                // A queue that was deleted meanwhile needs no copy.
                let _ = cell.enter(self, scratch, now, |q| {
                    q.queue.admit(&mut [*entry], Source::Transfer, &mut q.turn)
                });
                cell.count_refused(&self.runtime, &scratch.effects, |_| true);
            }
        }
    }
}
