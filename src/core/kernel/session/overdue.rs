//! Finds deliveries that have waited too long to be settled.
//!
//! An adapter remembers when each delivery left. It calls [`Timeouts::overdue`] once per [`look_every`] interval,
//! not per message. This compares the oldest deliveries with the limits of their consumers and queues.

use super::Unsettled;
use crate::ids::{ConsumerId, QueueId, Time};
use crate::settings::{EXPIRY_MAX, TimeoutAction};
use crate::value::Value;
use std::time::Duration;

/// The most deliveries that one check reads. Those behind them are checked when some before them are settled.
const CHECKED_AT_ONCE: usize = 10_000;

/// The queues' own limits, as they are now.
pub trait SettlementBounds {
    /// The shortest limit of any queue, in milliseconds; `None` if no queue has one.
    fn shortest(&self) -> Option<u64>;
    /// The limit of that queue, in milliseconds; 0 is no limit. `None` if it has none of its own.
    fn of_queue(&self, queue: QueueId) -> Option<u64>;
    /// What happens to an overdue delivery of that queue.
    fn action(&self, _queue: QueueId) -> TimeoutAction {
        TimeoutAction::Close
    }
}

/// For brokers where no queue has a limit of its own.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoBounds;

impl SettlementBounds for NoBounds {
    fn shortest(&self) -> Option<u64> {
        None
    }

    fn of_queue(&self, _queue: QueueId) -> Option<u64> {
        None
    }
}

/// The argument with which a consumer sets its own limit.
pub const CONSUMER_TIMEOUT: &str = "x-consumer-timeout";

/// Reads the value of a consumer's [`CONSUMER_TIMEOUT`], in milliseconds.
///
/// # Errors
/// What was expected instead.
pub fn consumer_timeout(value: &Value) -> Result<u64, String> {
    let milliseconds = value.as_count().filter(|it| *it <= EXPIRY_MAX.unsigned_abs());
    milliseconds.ok_or_else(|| format!("expected a number of milliseconds from 0 to {EXPIRY_MAX}"))
}

/// Who has set a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetBy {
    /// The configuration.
    Broker,
    /// The queue's argument or policy.
    Queue,
    /// The consumer's argument.
    Consumer,
}

/// A limit that a delivery has exceeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Overstepped {
    /// The limit.
    pub milliseconds: u64,
    /// Who has set it.
    pub set_by: SetBy,
}

/// A delivery that has exceeded its limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Overdue {
    /// The adapter's number of the delivery.
    pub tag: u64,
    /// The delivery.
    pub delivery: Unsettled,
    /// Its limit.
    pub limit: Overstepped,
    /// What happens to it.
    pub action: TimeoutAction,
}

/// How often to check if the shortest limit is this many milliseconds: after a tenth of it, but at least after 100 ms
/// and at most after a minute. So a delivery may exceed its limit by that time.
#[must_use]
pub fn look_every(shortest: u64) -> Duration {
    Duration::from_millis((shortest / 10).clamp(100, 60_000))
}

/// The limits that apply to a connection.
#[derive(Clone, Copy)]
pub struct Timeouts<'a> {
    /// The broker's own limit; zero is none.
    pub default: Duration,
    /// The limits of the queues.
    pub bounds: &'a dyn SettlementBounds,
    /// No queue and no consumer of the connection has a shorter limit, in milliseconds. `None` if none has a limit.
    pub shortest: Option<u64>,
}

impl Timeouts<'_> {
    /// The deliveries that have exceeded their limits at `now`. Each delivery comes with its tag and the time when it
    /// left, the oldest first. `of_consumer` gives a consumer's own limit; 0 is none.
    #[must_use]
    pub fn overdue(
        &self,
        deliveries: impl Iterator<Item = (u64, Unsettled, Time)>,
        of_consumer: impl Fn(ConsumerId) -> Option<u64>,
        now: Time,
    ) -> Vec<Overdue> {
        let milliseconds = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let default = Some(milliseconds(self.default)).filter(|limit| *limit > 0);
        let Some(shortest) = default.into_iter().chain(self.shortest).min() else { return Vec::new() };
        let limit_of = |delivery: &Unsettled| {
            let own = delivery.consumer.and_then(&of_consumer).map(|limit| (limit, SetBy::Consumer));
            let own = own.or_else(|| Some((self.bounds.of_queue(delivery.queue)?, SetBy::Queue)));
            let (milliseconds, set_by) =
                own.or(default.map(|limit| (limit, SetBy::Broker))).filter(|it| it.0 > 0)?;
            Some((Overstepped { milliseconds, set_by }, self.bounds.action(delivery.queue)))
        };
        let (mut overdue, mut last) = (Vec::new(), None);
        let waiting = deliveries.take_while(|(.., left)| milliseconds(now.since(*left)) >= shortest);
        for (tag, delivery, left) in
            waiting.filter(|(_, delivery, _)| !delivery.is_revoked()).take(CHECKED_AT_ONCE)
        {
            // Often many deliveries in a row are from one queue.
            let source = (delivery.queue, delivery.consumer);
            let found =
                last.filter(|(of, _)| *of == source).map_or_else(|| limit_of(&delivery), |(_, found)| found);
            if let Some((limit, action)) =
                found.filter(|(it, _)| milliseconds(now.since(left)) >= it.milliseconds)
            {
                overdue.push(Overdue { tag, delivery, limit, action });
            }
            last = Some((source, found));
        }
        overdue
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Queue 1 has a second, queue 2 an hour, queue 3 no end, others nothing of their own.
    struct Some123;

    impl SettlementBounds for Some123 {
        fn shortest(&self) -> Option<u64> {
            Some(1_000)
        }

        fn of_queue(&self, queue: QueueId) -> Option<u64> {
            [1_000, 3_600_000, 0].get(usize::try_from(queue.0).ok()?.checked_sub(1)?).copied()
        }
    }

    fn found(deliveries: &[(u64, u64)], default: u64, now: u64) -> Option<(u64, bool)> {
        let at = |milliseconds| Time(0).after_milliseconds(milliseconds);
        // Only the consumer of queue 5 has a limit, of two seconds.
        let delivery = |queue| Unsettled {
            queue: QueueId(queue),
            sequence: crate::Sequence(1),
            consumer: Some(ConsumerId(queue as u32)),
        };
        let deliveries = deliveries.iter().map(|(queue, left)| (1, delivery(*queue), at(*left)));
        let timeouts = Timeouts {
            default: Duration::from_millis(default),
            bounds: &Some123,
            shortest: Some123.shortest(),
        };
        let limit = timeouts.overdue(deliveries, |id| (id.0 == 5).then_some(2_000), at(now)).first()?.limit;
        Some((limit.milliseconds, limit.set_by != SetBy::Broker))
    }

    #[test]
    fn a_queues_own_limit_replaces_that_of_the_broker() {
        assert_eq!(found(&[(1, 0)], 60_000, 999), None);
        assert_eq!(found(&[(1, 0)], 60_000, 1_000), Some((1_000, true)));
        assert_eq!(found(&[(2, 0)], 60_000, 3_599_999), None, "it may be longer, too");
        assert_eq!(found(&[(2, 0)], 60_000, 3_600_000), Some((3_600_000, true)));
        assert_eq!(found(&[(3, 0)], 60_000, u64::MAX / 1_000_000), None, "or without end");
        assert_eq!(found(&[(4, 0)], 60_000, 60_000), Some((60_000, false)));
        assert_eq!(found(&[(4, 0)], 0, 3_600_000), None, "the broker has none");
        assert_eq!(found(&[(5, 0)], 500, 1_999), None);
        assert_eq!(found(&[(5, 0)], 500, 2_000), Some((2_000, true)), "a consumer's limit comes first");
    }

    #[test]
    fn a_delivery_that_may_wait_longer_does_not_hide_another() {
        assert_eq!(found(&[(2, 0), (2, 0), (3, 1), (1, 2)], 0, 1_002), Some((1_000, true)));
        assert_eq!(found(&[(2, 0), (1, 2)], 0, 1_001), None);
    }

    #[test]
    fn one_check_reads_a_limited_number_of_deliveries() {
        let mut old = vec![(2, 0); CHECKED_AT_ONCE];
        old.push((1, 0));
        assert_eq!(found(&old, 0, 5_000), None);
        assert_eq!(found(&old[1..], 0, 5_000), Some((1_000, true)));
    }

    #[test]
    fn checks_are_a_tenth_of_the_limit_apart() {
        let intervals = [1, 8_000, 3_600_000].map(|shortest| look_every(shortest).as_millis());
        assert_eq!(intervals, [100, 800, 60_000]);
    }
}
