//! Protects a source queue from a connection that keeps failing at one message.
//!
//! Each failure counts against the delivery limit of every message in the window. The bridge therefore takes those
//! messages one at a time, and stops if it cannot get the first of them. A bad network looks the same, so the stop is
//! final only if the broker itself has reported the errors. Otherwise the bridge tries again after pauses that double.

use crate::pump::end::Failure;
use fairlead_kernel::Time;
use std::time::Duration;

/// A failure this soon after the start of a consumer may be caused by a delivery that has not arrived.
const YOUNG: Duration = Duration::from_secs(5);
/// The failures in a row at one message after which the bridge stops.
const MAX_FAILURES: u32 = 3;
/// With this first pause, RabbitMQ's default limit of 20 deliveries lasts for more than a week.
const FIRST_PAUSE: Duration = Duration::from_secs(10);

struct Stop {
    /// `None` if the stop is final.
    until: Option<Time>,
    problem: String,
}

#[derive(Default)]
pub(in crate::pump) struct Caution {
    /// The messages that are yet to be taken one at a time.
    suspects: u64,
    /// When the source has accepted this connection's consumer.
    consuming_since: Option<Time>,
    /// Whether this connection has had a delivery.
    has_delivered: bool,
    /// The last backlog that was measured without a consumer.
    backlog: Option<u64>,
    /// The failures at the first message, and those of them that the broker has reported as its own.
    failures: u32,
    internal_errors: u32,
    stop: Option<Stop>,
}

impl Caution {
    pub(super) fn is_active(&self) -> bool {
        self.suspects > 0
    }

    /// The window in place of the wanted one.
    pub(super) fn limit(&mut self, wanted: Option<u32>, now: Time) -> Option<u32> {
        self.stop.take_if(|stop| stop.until.is_some_and(|until| until <= now));
        wanted.filter(|_| self.stop.is_none()).map(|window| if self.is_active() { 1 } else { window })
    }

    /// Takes the result of an inspection while the bridge has no consumer.
    pub(super) fn note_backlog(&mut self, backlog: u64) {
        // A shorter queue has probably lost the message. It may also be about to get it back, so the failures still count.
        self.stop.take_if(|_| Some(backlog) < self.backlog);
        self.backlog = Some(backlog);
    }

    /// Notes that the consumer has nothing to take. A queue may still be requeueing when a new connection first sees it.
    pub(super) fn note_empty(&mut self, now: Time) {
        if self.consuming_since.is_some_and(|since| now.since(since) >= YOUNG || self.has_delivered) {
            (self.suspects, self.failures, self.internal_errors) = (0, 0, 0);
        }
    }

    pub(super) fn note_consumer(&mut self, now: Time) {
        self.consuming_since = Some(now);
    }

    pub(super) fn note_delivery(&mut self) {
        (self.suspects, self.has_delivered) = (self.suspects.saturating_sub(1), true);
        (self.failures, self.internal_errors) = (0, 0);
    }

    /// `window` is that of the failed connection's consumer.
    pub(super) fn note_failure(
        &mut self,
        window: u32,
        unsettled: usize,
        (failure, is_internal): (&Failure, bool),
        now: Time,
    ) {
        let (since, has_delivered) = (self.consuming_since.take(), std::mem::take(&mut self.has_delivered));
        let is_internal = is_internal && window > 0;
        let is_suspect = is_internal || since.is_some_and(|since| now.since(since) < YOUNG);
        if is_suspect && self.is_active() && !has_delivered && (is_internal || self.backlog != Some(0)) {
            self.failures += 1;
            // An error in place of the consumer can also mean that the queue has no leader.
            self.internal_errors += u32::from(is_internal && since.is_some());
            self.stop = (self.failures >= MAX_FAILURES).then(|| self.stop_at(failure, now));
        }
        if is_suspect || unsettled > 0 {
            self.suspects = (self.suspects + unsettled as u64).max(window.into());
        }
    }

    fn stop_at(&self, failure: &Failure, now: Time) -> Stop {
        let (failures, is_final) = (self.failures, self.internal_errors >= MAX_FAILURES);
        let pause = FIRST_PAUSE * (1 << (failures - MAX_FAILURES).min(20));
        let next = if is_final {
            "remove the message or choose another protocol, and restart the bridge".to_owned()
        } else {
            format!("the bridge pauses for {} s, or until it is restarted", pause.as_secs())
        };
        Stop {
            until: (!is_final).then(|| now.after(pause)),
            problem: format!(
                "source: the connection failed {failures} times at the first message, which stays there ({failure}); {next}"
            ),
        }
    }

    /// Why the bridge has stopped.
    pub(in crate::pump) fn problem(&self) -> Option<String> {
        self.stop.as_ref().map(|stop| stop.problem.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of consumers that a bridge starts in a day, if each fails at once.
    fn attempts(caution: &mut Caution, failure: &Failure) -> u32 {
        let mut count = 0;
        for now in (0..86_400).map(|second| Time(0).after_milliseconds(1000 * second)) {
            caution.note_backlog(30);
            if let Some(window) = caution.limit(Some(100), now) {
                assert_eq!(window, if count == 0 { 100 } else { 1 });
                caution.note_consumer(now);
                caution.note_failure(window, 0, (failure, failure.is_internal_error()), now);
                count += 1;
            }
        }
        count
    }

    #[test]
    fn errors_of_the_broker_stop_a_bridge_until_the_message_is_gone() {
        let mut caution = Caution::default();
        assert_eq!(attempts(&mut caution, &Failure::of_peer(541, "INTERNAL_ERROR")), 4);
        assert_eq!(caution.limit(Some(100), Time(u64::MAX)), None);
        caution.note_backlog(29);
        assert_eq!(caution.limit(Some(100), Time(u64::MAX)), Some(1));
    }

    #[test]
    fn lost_connections_only_pause_a_bridge() {
        let mut caution = Caution::default();
        assert_eq!(attempts(&mut caution, &Failure::other("the connection was lost")), 17);
        (0..100).for_each(|_| caution.note_delivery());
        assert_eq!(caution.limit(Some(100), Time(u64::MAX)), Some(100));
    }
}
