//! Finds deliveries that have waited too long to be settled.
//!
//! An adapter remembers when each delivery left. It calls [`overstepped`] once per [`look_every`] interval,
//! not per message. This compares the oldest deliveries with the limits of their queues.

use crate::ids::{QueueId, Time};
use std::time::Duration;

/// The most deliveries that one check reads. Those behind them are checked when some before them are settled.
const CHECKED_AT_ONCE: usize = 10_000;

/// The queues' own limits, as they are now.
pub trait SettlementBounds {
    /// The shortest limit of any queue, in milliseconds; `None` if no queue has one.
    fn shortest(&self) -> Option<u64>;
    /// The limit of that queue, in milliseconds; 0 is no limit. `None` if it has none of its own.
    fn of_queue(&self, queue: QueueId) -> Option<u64>;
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

/// A limit that a delivery has exceeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Overstepped {
    /// The limit.
    pub milliseconds: u64,
    /// Whether the limit is the queue's own. Otherwise it is the broker's.
    pub of_queue: bool,
}

/// How often to check if the shortest limit is this many milliseconds: after a quarter of it, but at least
/// after a second and at most after a minute. So a delivery may exceed its limit by that time.
#[must_use]
pub fn look_every(shortest: u64) -> Duration {
    Duration::from_millis((shortest / 4).clamp(1_000, 60_000))
}

/// The first limit that one of the deliveries has exceeded at `now`. Each delivery comes with the time when
/// it left, the oldest first. `default` is the broker's own limit; zero is none.
#[must_use]
pub fn overstepped(
    deliveries: impl Iterator<Item = (QueueId, Time)>,
    default: Duration,
    bounds: &dyn SettlementBounds,
    now: Time,
) -> Option<Overstepped> {
    let milliseconds = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let default =
        (!default.is_zero()).then(|| Overstepped { milliseconds: milliseconds(default), of_queue: false });
    let shortest = default.map(|bound| bound.milliseconds).into_iter().chain(bounds.shortest()).min()?;
    // Often many deliveries in a row are from one queue.
    let mut last: Option<(QueueId, Option<Overstepped>)> = None;
    for (queue, left) in deliveries.take(CHECKED_AT_ONCE) {
        let waited = milliseconds(now.since(left));
        if waited < shortest {
            return None;
        }
        let bound = match last.filter(|(of, _)| *of == queue) {
            Some((_, bound)) => bound,
            None => match bounds.of_queue(queue) {
                Some(0) => None,
                Some(milliseconds) => Some(Overstepped { milliseconds, of_queue: true }),
                None => default,
            },
        };
        if bound.is_some_and(|bound| waited >= bound.milliseconds) {
            return bound;
        }
        last = Some((queue, bound));
    }
    None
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
        let deliveries = deliveries.iter().map(|(queue, left)| (QueueId(*queue), at(*left)));
        let bound = overstepped(deliveries, Duration::from_millis(default), &Some123, at(now))?;
        Some((bound.milliseconds, bound.of_queue))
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
    fn checks_are_at_least_a_second_apart() {
        let seconds = [1, 8_000, 3_600_000].map(|shortest| look_every(shortest).as_secs());
        assert_eq!(seconds, [1, 2, 60]);
    }
}
