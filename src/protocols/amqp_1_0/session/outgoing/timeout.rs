//! The acknowledgement timeout of a queue.
//!
//! Clients prefetch many messages, so a link is detached only when a delivery has been its oldest unsettled one for too
//! long. The periodic check notices that, which keeps all work out of the path of a message. With the action `requeue`,
//! the time starts when the delivery is sent, as in the other protocols.

use super::Outgoing;
use crate::context::Context;
use crate::error::Fault;
use crate::session::Action;
use crate::session::session_of;
use fairlead_kernel::Time;
use fairlead_kernel::session::{Outcome, SettlementBounds, Timeouts};
use fairlead_kernel::settings::TimeoutAction;
use std::collections::BTreeSet;
use std::time::Duration;

impl Outgoing {
    /// Detaches the links that have an overdue delivery. The client's settlements were not read before `unread_until`.
    pub(in crate::session) fn check_settlements(
        &mut self,
        channel: u16,
        unread_until: Time,
        bounds: &dyn SettlementBounds,
        cx: &mut Context,
    ) {
        self.requeue_overdue(channel, unread_until, bounds, cx);
        let (now, mut seen) = (cx.timers.now(), BTreeSet::new());
        let holders = self.links.values().filter(|link| link.unsettled > 0).count();
        let oldest = self.unsettled.tagged().filter(|(_, delivery, _)| seen.insert(delivery.consumer));
        for (tag, delivery, sent) in oldest.take(holders) {
            let Some(link) = delivery.consumer.and_then(|id| self.links.get_mut(&id)) else { continue };
            if link.oldest.0 != tag {
                link.oldest = (tag, now);
            }
            let start = link.oldest.1.max(sent).max(unread_until);
            if let Some(timeout) =
                link.timeout.or_else(|| bounds.of_queue(delivery.queue)).filter(|timeout| *timeout > 0)
                && start.after_milliseconds(timeout) <= now
                && !link.is_stopped
                && bounds.action(delivery.queue) != TimeoutAction::Requeue
            {
                if link.overdue.is_none() {
                    cx.requests.settle(session_of(channel), Outcome::TimedOut, vec![delivery.revoked()]);
                }
                // A default outcome of `accepted` or `rejected` would remove messages that were never processed.
                (link.overdue, link.default_outcome) = (Some(tag), None);
                cx.schedule(channel, Action::FailLink(link.handle, Fault::settlement_timeout(timeout)));
            }
        }
    }

    fn requeue_overdue(
        &mut self,
        channel: u16,
        unread_until: Time,
        bounds: &dyn SettlementBounds,
        cx: &mut Context,
    ) {
        let timeouts = Timeouts {
            default: Duration::ZERO,
            bounds,
            shortest: cx.timers.shortest_timeout(bounds.shortest()),
        };
        let waiting =
            self.unsettled.tagged().map(|(tag, delivery, sent)| (tag, delivery, sent.max(unread_until)));
        let overdue = timeouts.overdue(waiting, |id| self.links.get(&id)?.timeout, cx.timers.now());
        let (mut timed_out, mut bridged) = (Vec::new(), Vec::new());
        for late in overdue.into_iter().filter(|late| late.action == TimeoutAction::Requeue) {
            let Some(link) = late.delivery.consumer.and_then(|id| self.links.get_mut(&id)) else { continue };
            if link.has_origin_ids {
                // A failed delivery can get a new sequence, and with it another origin id.
                self.unsettled.take(late.tag);
                self.revoked.insert(late.tag);
                link.unsettled -= 1;
                bridged.push(late.delivery);
                timed_out.push(late.delivery.revoked());
            } else {
                self.unsettled.revoke(late.tag, true);
                timed_out.push(late.delivery);
            }
        }
        cx.requests.settle(session_of(channel), Outcome::TimedOut, timed_out);
        cx.requests.settle(session_of(channel), Outcome::Returned, bridged);
    }
}
