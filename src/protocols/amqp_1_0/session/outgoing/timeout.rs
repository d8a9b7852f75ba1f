//! The acknowledgement timeout of a queue.
//!
//! Clients prefetch many messages, so a delivery's time starts when it is the oldest unsettled one of its link. The
//! periodic check notices that, which keeps all work out of the path of a message.

use super::Outgoing;
use crate::context::Context;
use crate::error::Fault;
use crate::session::Action;
use fairlead_kernel::Time;
use fairlead_kernel::session::SettlementBounds;
use std::collections::BTreeSet;

impl Outgoing {
    /// Detaches the links that have an overdue delivery. The client's settlements were not read before `unread_until`.
    pub(in crate::session) fn check_settlements(
        &mut self,
        channel: u16,
        unread_until: Time,
        bounds: &dyn SettlementBounds,
        cx: &mut Context,
    ) {
        let (now, mut seen) = (cx.timers.now(), BTreeSet::new());
        let holders = self.links.values().filter(|link| link.unsettled > 0).count();
        let oldest = self.unsettled.tagged().filter(|(_, delivery, _)| seen.insert(delivery.consumer));
        for (tag, delivery, sent) in oldest.take(holders) {
            let Some(link) = delivery.consumer.and_then(|id| self.links.get_mut(&id)) else { continue };
            if link.oldest.0 != tag {
                link.oldest = (tag, now);
            }
            let start = link.oldest.1.max(sent).max(unread_until);
            if let Some(timeout) = bounds.of_queue(delivery.queue).filter(|timeout| *timeout > 0)
                && start.after_milliseconds(timeout) <= now
                && !link.is_stopped
            {
                // A default outcome of `accepted` or `rejected` would remove messages that were never processed.
                (link.overdue, link.default_outcome) = (Some(tag), None);
                cx.schedule(channel, Action::FailLink(link.handle, Fault::settlement_timeout(timeout)));
            }
        }
    }
}
