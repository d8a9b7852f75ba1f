//! The deadlines of a connection: handshake and close, heartbeats in both directions, and unsettled
//! transfers.

use super::{Connection, Phase};
use crate::spec::connection::Heartbeat;
use fairlead_adapter::{Adapter, Timers};
use fairlead_kernel::ids::Time;
use fairlead_kernel::session::{SettlementBounds, overstepped};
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
            self.send_control(0, &Heartbeat);
        }
        match bounds.shortest() {
            None => self.timers.set_settlement_check(None, None),
            Some(shortest) => self.watch_settlements(now, shortest, bounds),
        }
    }

    /// Ends sessions with a transfer that stayed unsettled for too long, and schedules the next check if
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
        let late: Vec<(u16, u64)> = self
            .sessions
            .values()
            .filter_map(|session| {
                let waiting = session.outgoing.waiting().map(|(queue, sent)| (queue, sent.max(unread_until)));
                let bound = overstepped(waiting, Duration::ZERO, bounds, now)?;
                Some((session.channel, bound.milliseconds))
            })
            .collect();
        for (channel, milliseconds) in late {
            self.settlement_timed_out(channel, milliseconds, now);
        }
    }
}
