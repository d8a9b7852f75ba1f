//! Consumers' credit, and messages that browsers acquire.

use crate::session::Connection;
use fairlead_kernel::session::{Reply, Unsettled};
use fairlead_kernel::{ConsumerId, Sequence, Time};

impl Connection {
    /// Give a consumer more credit. This has no effect if the consumer has gone.
    pub(crate) fn grant(&self, id: ConsumerId, credit: (Option<u32>, Option<u64>), now: Time) {
        let Some(consumer) = self.consumer(id).filter(|consumer| !consumer.cancelled) else { return };
        self.enter(&consumer.cell, now, |q| {
            // If the queue is gone, there is nobody to grant to.
            let _ = q.queue.give_credit(consumer.slot, credit, &mut q.turn);
        });
    }

    /// Take a consumer's credit away. This has no effect if the consumer has gone.
    pub(crate) fn take_credit(&self, id: ConsumerId, now: Time) {
        let Some(consumer) = self.consumer(id) else { return };
        self.enter(&consumer.cell, now, |q| {
            // If the queue is gone, the consumer has no credit.
            let _ = q.queue.take_credit(consumer.slot);
        });
    }

    /// Take a consumer's credit away once it has got what there is. Returns false if the reply comes by
    /// itself later.
    pub(crate) fn flush(&self, id: ConsumerId, now: Time) -> bool {
        let Some(consumer) = self.consumer(id) else { return true };
        // If the queue is gone, there is nothing to get.
        self.enter(&consumer.cell, now, |q| q.queue.flush(consumer.slot, &mut q.turn)).unwrap_or(true)
    }

    /// Acquire messages that were delivered to browsers, where that is still possible.
    pub(crate) fn acquire(&mut self, deliveries: &[Unsettled], now: Time) -> Reply {
        let mut sequences = Vec::with_capacity(deliveries.len());
        for of_queue in deliveries.chunk_by(|left, right| left.queue == right.queue) {
            let asked: Vec<Sequence> = of_queue.iter().map(|delivery| delivery.sequence).collect();
            let acquired = self
                .queue_of_delivery(&of_queue[0])
                .and_then(|cell| self.enter(&cell, now, |q| q.queue.acquire(&asked)).ok())
                .unwrap_or_default();
            let mut left = acquired.into_iter().peekable();
            // The reply keeps the order of the request. A browser's sequence is marked in its highest bit.
            let same = |asked: Sequence, given: Sequence| asked.0 << 1 == given.0 << 1;
            sequences.extend(asked.iter().map(|asked| left.next_if(|given| same(*asked, *given))));
        }
        Reply::Acquired { sequences }
    }
}
