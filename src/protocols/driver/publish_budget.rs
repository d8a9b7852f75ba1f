//! Limits how much one connection may publish per iteration, because the other connections wait meanwhile.
//!
//! The cost of a message grows with the number of queues that it reaches. Iterations and batches are
//! therefore limited by the number of queue entries as well as by bytes.

use super::publish_memory::PUBLISH_BATCH;

/// The turn ends when this many messages were put into queues. A message counts once for each queue.
const MAX_ENQUEUED: usize = 16 * 1024;

/// On a cluster node, a batch cannot reach many more queue entries than this, even if its messages go to all queues.
const MAX_REPLICATED: usize = 256 * 1024;
const LEAST_REPLICATED_BATCH: usize = 16;

/// The limits of the current turn and the next batch.
#[derive(Debug)]
pub struct PublishBudget {
    /// The size of the next batch.
    batch: usize,
    enqueued: usize,
}

impl Default for PublishBudget {
    fn default() -> PublishBudget {
        // A small value, since it is not known yet how many queues the messages reach.
        PublishBudget { batch: PUBLISH_BATCH / 8, enqueued: 0 }
    }
}

impl PublishBudget {
    /// Starts a turn.
    pub fn begin_turn(&mut self) {
        self.enqueued = 0;
    }

    /// Shortens the next batch on a node with this many queues. A group takes a batch whole, and holds all its entries in
    /// memory.
    pub fn limit_for_replication(&mut self, queues: usize) {
        self.batch = self.batch.min((MAX_REPLICATED / queues.max(1)).max(LEAST_REPLICATED_BATCH));
    }

    /// Shortens the next batch to what a limit of this many messages per second allows in a tenth of a second.
    pub fn limit_for_rate(&mut self, rate: u64) {
        self.batch = self.batch.min(usize::try_from(rate / 10).unwrap_or(usize::MAX).max(1));
    }

    /// Makes the rest wait for the next turn.
    pub fn end_turn(&mut self) {
        self.enqueued = MAX_ENQUEUED;
    }

    /// How many more publishes fit into a batch that has `collected`.
    #[inline]
    #[must_use]
    pub fn remaining(&self, collected: usize) -> usize {
        self.batch.saturating_sub(collected)
    }

    /// Records a batch: how many messages were published, and how often they were put into queues. The size
    /// of the next batch assumes that its messages go to as many queues.
    pub fn record(&mut self, publishes: usize, enqueued: usize) {
        self.enqueued += enqueued;
        self.batch = (MAX_ENQUEUED * publishes / enqueued.max(1)).clamp(1, PUBLISH_BATCH);
    }

    /// Whether the rest has to wait for the next turn.
    #[inline]
    #[must_use]
    pub fn is_spent(&self) -> bool {
        self.enqueued >= MAX_ENQUEUED
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wide_fan_out_lowers_the_number_of_publishes_at_once() {
        let mut budget = PublishBudget::default();
        for (queues, batch) in
            [(1, PUBLISH_BATCH), (0, PUBLISH_BATCH), (500, 32), (100_000, 1), (1, PUBLISH_BATCH)]
        {
            budget.begin_turn();
            budget.record(10, 10 * queues);
            assert_eq!((budget.remaining(0), budget.remaining(batch)), (batch, 0), "{queues} queues");
        }
        assert!(!budget.is_spent());
        budget.record(40, 40 * 500);
        assert!(budget.is_spent());
    }
}
