//! The deadlines of a connection: handshake and close, heartbeats in both directions, and late
//! acknowledgements.

use super::replies::OnReply;
use super::{Connection, Phase};
use fairlead_adapter::{Adapter, Timers};
use fairlead_kernel::ids::{ConsumerId, SessionId, Time};
use fairlead_kernel::session::{
    Outcome, Overdue, Request, SettlementBounds, Timeouts, Unsettled, look_every,
};
use fairlead_kernel::settings::TimeoutAction;
use std::collections::BTreeMap;
use std::time::Duration;

/// How soon to check again if a queue's own timeout replaces the broker's.
const RECHECK_INTERVAL: Duration = Duration::from_secs(60);

/// The outcome of a cancelled consumer's overdue delivery.
const FAILED: Outcome = Outcome::Released { delivered: true };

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
            self.send_heartbeat();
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

    /// Responds to deliveries that stayed unacknowledged for too long, and schedules the next check.
    fn check_acknowledgements(&mut self, now: Time, bounds: &dyn SettlementBounds) {
        let timeout = self.config.acknowledgement_timeout;
        if self.flow.stalled {
            // The client is not read, so an acknowledgement may lie in its socket.
            return self.timers.set_settlement_check(Some(due(now, timeout)), bounds.shortest());
        }
        let unread_until = self.timers.unread_until();
        let timeouts =
            Timeouts { default: timeout, bounds, shortest: self.timers.shortest_timeout(bounds.shortest()) };
        let mut late = Vec::new();
        for channel in self.channels.iter() {
            let waiting = channel
                .unsettled
                .tagged()
                .map(|(tag, delivery, left)| (tag, delivery, left.max(unread_until)));
            let overdue = timeouts.overdue(waiting, |id| channel.consumers.get(id)?.timeout, now);
            late.extend((!overdue.is_empty()).then_some((channel.number, overdue)));
        }
        // Some overdue deliveries may be left for the next check.
        let soon = (!late.is_empty()).then(|| now.after(look_every(0)));
        for (number, overdue) in late {
            self.handle_overdue(number, &overdue, now);
        }
        let oldest = self.channels.iter().filter_map(|channel| channel.unsettled.oldest());
        let due_times = oldest.map(|left| due(left.max(unread_until), timeout));
        // A queue may let a delivery wait longer, so that is checked again after a while.
        let next = due_times.map(|at| if at > now { at } else { now.after(RECHECK_INTERVAL) }).min();
        self.timers.set_settlement_check(
            next.map(|next| soon.map_or(next, |soon| soon.min(next))),
            bounds.shortest(),
        );
    }

    fn handle_overdue(&mut self, number: u16, overdue: &[Overdue], now: Time) {
        let (session, can_cancel) = (SessionId(number), self.notifies_cancels());
        let Some(channel) = self.channels.get_mut(number) else { return };
        // The tags of revoked deliveries are kept until the client settles them, so their number needs a bound.
        let is_hoarding = channel.unsettled.len() > self.config.unsettled_max as usize;
        let closes = |late: &&Overdue| match late.action {
            TimeoutAction::Close => true,
            TimeoutAction::Cancel => is_hoarding || !can_cancel,
            TimeoutAction::Requeue => is_hoarding,
        };
        if let Some(late) = overdue.iter().find(closes) {
            let revoked = overdue.iter().map(|late| late.delivery.revoked()).collect();
            self.requeue(session, Outcome::TimedOut, revoked);
            return self.settlement_timed_out(number, late.limit, now);
        }
        let (mut deliveries, mut cancelled) = (Vec::new(), BTreeMap::<ConsumerId, Vec<&Overdue>>::new());
        for late in overdue {
            match late.delivery.consumer.filter(|id| channel.consumers.get(*id).is_some()) {
                Some(consumer) if late.action == TimeoutAction::Cancel => {
                    cancelled.entry(consumer).or_default().push(late)
                }
                _ => {
                    channel.unsettled.revoke(late.tag, true);
                    deliveries.push(late.delivery);
                }
            }
        }
        self.requeue(session, Outcome::TimedOut, deliveries);
        // Replies are matched by their order, and this one could overtake that of an earlier request.
        if !self.pending_replies.iter().any(|pending| pending.session == session)
            && let Some((consumer, overdue)) = cancelled.pop_first()
        {
            let (overdue, revoked) = overdue.iter().map(|late| (late.tag, late.delivery.revoked())).unzip();
            self.requeue(session, Outcome::TimedOut, revoked);
            self.ask(session, Request::Unsubscribe { consumer }, 0, OnReply::TimedOut { consumer, overdue });
        }
    }

    /// Requeues the messages of a consumer that was unsubscribed after a timeout, and tells the client. Only the
    /// deliveries with the `overdue` tags count as failed.
    pub(super) fn cancel_late_consumer(&mut self, number: u16, consumer: ConsumerId, overdue: &[u64]) {
        let Some(channel) = self.channels.get_mut(number) else { return };
        let held = channel.unsettled.tagged().filter(|(_, delivery, _)| delivery.consumer == Some(consumer));
        let (mut failed, mut returned) = (Vec::new(), Vec::new());
        for (tag, delivery, _) in held.collect::<Vec<_>>() {
            channel.unsettled.revoke(tag, false);
            if overdue.binary_search(&tag).is_ok() { &mut failed } else { &mut returned }.push(delivery);
        }
        self.requeue(SessionId(number), FAILED, failed);
        self.requeue(SessionId(number), Outcome::Returned, returned);
        self.consumer_cancelled(SessionId(number), consumer);
    }

    fn requeue(&mut self, session: SessionId, outcome: Outcome, deliveries: Vec<Unsettled>) {
        if !deliveries.is_empty() {
            self.request(session, Request::Settle { outcome, deliveries });
            // A settlement usually waits for the end of a read, but a late client may send nothing more.
            self.urgent += 1;
        }
    }
}
