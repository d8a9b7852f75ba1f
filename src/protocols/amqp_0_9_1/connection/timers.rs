//! The deadlines of a connection: handshake and close, heartbeats in both directions, and late
//! acknowledgements.

use super::{Connection, Phase};
use crate::codec::frame::encode_heartbeat;
use fairlead_adapter::{Adapter, Timers};
use fairlead_kernel::ids::Time;
use fairlead_kernel::session::{Overstepped, SettlementBounds, overstepped};
use std::time::Duration;

/// How soon to check again if a queue's own timeout replaces the broker's.
const RECHECK_INTERVAL: Duration = Duration::from_secs(60);

/// When something sent at `left` has waited for `timeout`; zero is no limit.
fn due(left: Time, timeout: Duration) -> Time {
    if timeout.is_zero() { Timers::NEVER } else { left.after(timeout) }
}

/// Schedules the next check of acknowledgements, unless there is one already.
#[inline]
pub(super) fn watch_acknowledgements(timers: &mut Timers, timeout: Duration) {
    if timers.settlement_check().is_none() {
        timers.set_settlement_check(Some(due(timers.now(), timeout)), None);
    }
}

/// Restarts the time for acknowledgements, because the client was not read until now.
pub(super) fn postpone_acknowledgements(timers: &mut Timers, timeout: Duration) {
    timers.read_from_now_on();
    timers.set_settlement_check(timers.settlement_check().map(|_| due(timers.now(), timeout)), None);
}

impl Connection {
    /// Does what is due at `now`, where queues may have their own timeouts for acknowledgements.
    pub(super) fn handle_timeout_within(&mut self, now: Time, bounds: &dyn SettlementBounds) {
        self.timers.set_now(now);
        if self.is_closed() {
            return;
        }
        self.continue_shutdown(now);
        if self.timers.has_timed_out(self.can_detect_silence()) {
            self.phase = Phase::Closed;
            return;
        }
        if self.timers.take_heartbeat() {
            self.replies.inline(encode_heartbeat);
        }
        self.timers.set_settlement_check(self.timers.settlement_check(), bounds.shortest());
        if self.timers.settlement_check().is_some_and(|at| at <= now) {
            self.check_acknowledgements(now, bounds);
        }
    }

    /// Whether silence of the peer counts. If we do not read, we cannot see its heartbeats.
    pub(super) fn can_detect_silence(&self) -> bool {
        !self.flow.stalled
    }

    /// Closes channels with a delivery that stayed unacknowledged for too long, and schedules the next check.
    fn check_acknowledgements(&mut self, now: Time, bounds: &dyn SettlementBounds) {
        let timeout = self.config.acknowledgement_timeout;
        if self.flow.stalled {
            // The client is not read, so an acknowledgement may lie in its socket.
            return self.timers.set_settlement_check(Some(due(now, timeout)), bounds.shortest());
        }
        let unread_until = self.timers.unread_until();
        let (mut late, mut next): (Vec<(u16, Overstepped)>, Option<Time>) = (Vec::new(), None);
        for channel in self.channels.iter() {
            let waiting = channel.unsettled.waiting().map(|(queue, left)| (queue, left.max(unread_until)));
            if let Some(bound) = overstepped(waiting, timeout, bounds, now) {
                late.push((channel.number, bound));
            } else if let Some(left) = channel.unsettled.oldest() {
                let at = due(left.max(unread_until), timeout);
                // The queue lets this delivery wait longer, so it is checked again after a while.
                let at = if at > now { at } else { now.after(RECHECK_INTERVAL) };
                next = Some(next.map_or(at, |next| next.min(at)));
            }
        }
        self.timers.set_settlement_check(next, bounds.shortest());
        for (number, bound) in late {
            self.settlement_timed_out(number, bound, now);
        }
    }
}
