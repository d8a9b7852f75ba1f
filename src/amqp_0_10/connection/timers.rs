//! The deadlines of a connection: handshake and close, heartbeats in both directions, and unsettled
//! transfers.

use super::{Connection, Phase};
use crate::spec::connection::Heartbeat;
use fairlead_kernel::ids::Time;
use fairlead_kernel::session::{NoBounds, SettlementBounds, look_every, overstepped};
use std::time::Duration;

/// All times that matter for a connection's deadlines.
#[derive(Debug)]
pub(super) struct Timers {
    /// The current time, as the caller last gave it.
    now: Time,
    /// When the handshake, or the wait for a close-ok, takes too long.
    deadline: Option<Time>,
    /// The heartbeat interval; zero is off.
    heartbeat: Duration,
    last_received: Time,
    last_heartbeat: Time,
    /// When to look for transfers that stay unsettled for too long, if queues have timeouts for that.
    settlements: Option<Time>,
    /// Transfers that were sent before this time count as sent at this time, because their settlements could
    /// not be read.
    unread_until: Time,
}

impl Timers {
    pub(super) fn new(now: Time, handshake: Duration) -> Timers {
        Timers {
            now,
            deadline: Some(now.after(handshake)),
            heartbeat: Duration::ZERO,
            last_received: now,
            last_heartbeat: now,
            settlements: None,
            unread_until: Time(0),
        }
    }

    #[inline]
    pub(super) fn received(&mut self, now: Time) {
        self.now = now;
        self.last_received = now;
    }

    pub(super) fn heard(&mut self, time: Time) {
        self.last_received = self.last_received.max(time);
    }

    #[inline]
    pub(super) fn set_now(&mut self, now: Time) {
        self.now = now;
    }

    pub(super) fn set_heartbeat(&mut self, seconds: u16) {
        self.heartbeat = Duration::from_secs(seconds.into());
        self.last_heartbeat = self.now;
    }

    pub(super) fn set_deadline(&mut self, at: Time) {
        self.deadline = Some(at);
    }

    pub(super) fn clear_deadline(&mut self) {
        self.deadline = None;
    }

    /// Records that the peer was not read until now.
    pub(super) fn read_from_now_on(&mut self) {
        self.unread_until = self.now;
    }

    fn is_overdue(&self, now: Time) -> bool {
        self.deadline.is_some_and(|deadline| deadline <= now)
    }

    fn heartbeat_due(&self) -> Option<Time> {
        (!self.heartbeat.is_zero()).then(|| self.last_heartbeat.after(self.heartbeat))
    }

    /// When the peer counts as gone: after two intervals of silence. Spec: tune-ok, field `heartbeat`.
    fn silence_due(&self) -> Option<Time> {
        (!self.heartbeat.is_zero()).then(|| self.last_received.after(self.heartbeat * 2))
    }
}

impl Connection {
    /// When to call [`handle_timeout`](Self::handle_timeout), if nothing happens before.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Time> {
        if self.is_closed() {
            return None;
        }
        let silence = if self.flow.stalled { None } else { self.timers.silence_due() };
        let Timers { deadline, settlements, .. } = self.timers;
        [deadline, self.timers.heartbeat_due(), silence, settlements].into_iter().flatten().min()
    }

    /// Does what is due at `now`. Calling it too often does no harm.
    pub fn handle_timeout(&mut self, now: Time) {
        self.handle_timeout_within(now, &NoBounds);
    }

    /// Does what is due at `now`, where queues may have timeouts for settlements.
    pub fn handle_timeout_within(&mut self, now: Time, bounds: &dyn SettlementBounds) {
        self.timers.set_now(now);
        if self.is_closed() {
            return;
        }
        // If we do not read, we cannot see the peer's heartbeats.
        let silent = !self.flow.stalled && self.timers.silence_due().is_some_and(|due| due <= now);
        if self.timers.is_overdue(now) || silent {
            self.phase = Phase::Closed;
            return;
        }
        if self.timers.heartbeat_due().is_some_and(|due| due <= now) {
            self.timers.last_heartbeat = now;
            self.send_control(0, &Heartbeat);
        }
        match bounds.shortest() {
            None => self.timers.settlements = None,
            Some(shortest) => self.watch_settlements(now, shortest, bounds),
        }
    }

    /// Ends sessions with a transfer that stayed unsettled for too long, and schedules the next check if
    /// others wait.
    fn watch_settlements(&mut self, now: Time, shortest: u64, bounds: &dyn SettlementBounds) {
        let next = now.after(look_every(shortest));
        if let Some(at) = self.timers.settlements.filter(|at| *at > now) {
            self.timers.settlements = Some(at.min(next));
            return;
        }
        let due = self.timers.settlements.is_some();
        let waits = self.sessions.values().any(|session| session.outgoing.unsettled() > 0);
        self.timers.settlements = waits.then_some(next);
        // While the peer is not read, a settlement may lie in its socket.
        if !due || self.flow.stalled {
            return;
        }
        let unread_until = self.timers.unread_until;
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

    /// Records that the peer was alive at `time`: it has sent bytes of any kind, or accepted ours.
    pub fn heard(&mut self, time: Time) {
        self.timers.heard(time);
    }
}
