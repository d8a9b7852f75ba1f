//! Finds the settlements that a later publish must not overtake.
//!
//! Settlements normally wait behind the publishes of the same read, so that both reach the engine in batches. A queue
//! that deduplicates against its own messages would then drop the successor of a job that was just acknowledged.

use fairlead_engine::Broker;
use fairlead_kernel::SessionId;
use fairlead_kernel::session::Request;
use std::collections::VecDeque;

/// How far an adapter's waiting requests are checked. It is valid until they are executed.
#[derive(Debug, Default)]
pub(crate) struct CheckedSettlements {
    request: usize,
    deliveries: usize,
}

impl CheckedSettlements {
    /// Whether a settlement since the last call concerns such a queue.
    #[inline(never)]
    pub(crate) fn finds_urgent(
        &mut self,
        requests: &VecDeque<(SessionId, Request)>,
        broker: &Broker,
    ) -> bool {
        for (index, (_, request)) in requests.iter().enumerate().skip(self.request) {
            let Request::Settle { deliveries, .. } = request else { continue };
            let checked = if index == self.request { self.deliveries } else { 0 };
            let unchecked = deliveries.get(checked..).unwrap_or(deliveries);
            *self = CheckedSettlements { request: index, deliveries: deliveries.len() };
            if unchecked
                .chunk_by(|a, b| a.queue == b.queue)
                .any(|run| broker.settling_frees_ids(run[0].queue))
            {
                return true;
            }
        }
        false
    }
}
