//! The deadlines of a connection: handshake and close, heartbeats in both directions, and unsettled
//! transfers.

use super::{Connection, Phase};
use crate::session::Session;
use fairlead_adapter::{Adapter, Timers};
use fairlead_kernel::ids::Time;
use fairlead_kernel::session::{Outcome, Overdue, SettlementBounds, Timeouts};
use fairlead_kernel::settings::TimeoutAction;
use std::time::Duration;

impl Connection {
    /// Does what is due at `now`, where queues may have timeouts for settlements.
    pub(super) fn handle_timeout_within(&mut self, now: Time, bounds: &dyn SettlementBounds) {
        self.timers.set_now(now);
        if self.is_closed() {
            return;
        }
        if self.timers.has_timed_out(!self.flow.stalled) {
            self.phase = Phase::Closed;
            return;
        }
        if self.timers.take_heartbeat() {
            self.send_heartbeat();
        }
        match self.timers.shortest_timeout(bounds.shortest()) {
            None => self.timers.set_settlement_check(None, None),
            Some(shortest) => self.watch_settlements(now, shortest, bounds),
        }
    }

    /// Responds to transfers that stayed unsettled for too long, and schedules the next check if
    /// others wait.
    fn watch_settlements(&mut self, now: Time, shortest: u64, bounds: &dyn SettlementBounds) {
        let check = self.timers.settlement_check();
        if check.is_some_and(|at| at > now) {
            return self.timers.set_settlement_check(check, Some(shortest));
        }
        let waits = self.sessions.values().any(|session| session.outgoing.unsettled() > 0);
        self.timers.set_settlement_check(waits.then_some(Timers::NEVER), Some(shortest));
        // While the peer is not read, a settlement may lie in its socket.
        if check.is_none() || self.flow.stalled {
            return;
        }
        let unread_until = self.timers.unread_until();
        let timeouts = Timeouts { default: Duration::ZERO, bounds, shortest: Some(shortest) };
        let overdue_in = |session: &Session| {
            let waiting =
                session.outgoing.waiting().map(|(number, it, sent)| (number, it, sent.max(unread_until)));
            let overdue = timeouts.overdue(waiting, |id| session.subscriptions.timeout_of(id), now);
            (!overdue.is_empty()).then_some((session.channel, overdue))
        };
        for (channel, overdue) in self.sessions.values().filter_map(overdue_in).collect::<Vec<_>>() {
            self.handle_overdue(channel, &overdue, now);
        }
    }

    fn handle_overdue(&mut self, channel: u16, overdue: &[Overdue], now: Time) {
        // The protocol cannot tell a client that its subscription was cancelled, so the session ends instead.
        if let Some(late) = overdue.iter().find(|late| late.action != TimeoutAction::Requeue) {
            let revoked = overdue.iter().map(|late| late.delivery.revoked()).collect();
            self.settle(channel, Outcome::TimedOut, revoked);
            return self.settlement_timed_out(channel, late.limit.milliseconds, now);
        }
        let Some(session) = self.sessions.get_mut(&channel) else { return };
        for late in overdue {
            session
                .outgoing
                .visit_number(late.tag, |_, transfer| transfer.sequence = transfer.sequence.revoked());
        }
        let deliveries = overdue.iter().map(|late| late.delivery).collect();
        self.settle(channel, Outcome::TimedOut, deliveries);
    }
}
