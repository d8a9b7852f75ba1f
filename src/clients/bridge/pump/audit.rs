//! Compares the confirms of a local target queue with the queue's own count of stored messages.
//!
//! The queue also counts the messages of other publishers, which could hide a loss. Each comparison therefore covers
//! only the short time between two moments at which the bridge has nothing in flight.

use super::Status;
use crate::route::Route;
use fairlead_engine::Broker;
use fairlead_kernel::QueueId;

/// The counts of the queue and of the bridge at one moment.
pub(super) struct Audit {
    queue: QueueId,
    stored: u64,
    repeats: u64,
    forwarded: u64,
}

impl Audit {
    /// Call this while nothing is in flight. `None` unless the target is a queue that runs on this node.
    pub(super) fn begin(broker: &Broker, route: &Route, counts: &Status) -> Option<Audit> {
        let (vhost, name) = route.local_target_queue()?;
        let (queue, stored, repeats) = broker.bridging().admissions(vhost, name)?;
        Some(Audit { queue, stored, repeats, forwarded: counts.forwarded })
    }

    /// Adds the result to the counts, unless the queue has begun to count again.
    pub(super) fn end(self, broker: &Broker, route: &Route, counts: &mut Status) {
        if let Some(now) = Audit::begin(broker, route, counts).filter(|now| now.queue == self.queue)
            && let Some(stored) = now.stored.checked_sub(self.stored)
            && let Some(repeats) = now.repeats.checked_sub(self.repeats)
        {
            let unstored = (now.forwarded - self.forwarded).saturating_sub(stored);
            counts.repeated += unstored.min(repeats);
            counts.not_stored += unstored.saturating_sub(repeats);
        }
    }
}
