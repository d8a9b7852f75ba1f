//! Paces a bridge with `when: consumers`, so that it takes only what the consumers of its target queue keep up with.
//!
//! A message is never given back to the source, because that could count against its delivery limit. The bridge
//! instead limits what it takes. It withholds settlements while the target queue has a backlog, narrows its window to
//! one message if the backlog lasts, and otherwise sizes it by the consumers' speed. It keeps its consumer for as long as
//! the target queue has one, because the source may be an auto-delete queue.

use fairlead_engine::QueueDemand;
use fairlead_kernel::Time;
use std::time::Duration;

/// How often the window is adjusted.
const REVIEW_EVERY: Duration = Duration::from_millis(250);
/// A backlog that lasts this long narrows the window to one message.
const MAX_BACKLOG: Duration = Duration::from_millis(100);
/// The factor by which the window changes.
const STEP: u32 = 4;

/// What the source should do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Pace {
    /// The window of the consumer. `None` means no consumer.
    pub(super) window: Option<u32>,
    /// Whether settlements wait, so that no further messages arrive.
    pub(super) holds_settlements: bool,
}

impl Pace {
    /// The most messages that may be in flight after the next delivery.
    pub(super) fn allowed(self) -> usize {
        self.window.filter(|_| !self.holds_settlements).unwrap_or(0) as usize
    }
}

#[derive(Debug)]
pub(super) struct Demand {
    window: u32,
    max_window: u32,
    has_consumers: bool,
    backlog_since: Option<Time>,
    is_overloaded: bool,
    updated: Time,
    reviewed: Time,
    /// The time with a backlog, and the messages taken, since the last review.
    backlog_time: Duration,
    taken: u32,
}

impl Demand {
    pub(super) fn new(max_window: u32) -> Demand {
        Demand {
            window: 1,
            max_window,
            has_consumers: false,
            backlog_since: None,
            is_overloaded: false,
            updated: Time(0),
            reviewed: Time(0),
            backlog_time: Duration::ZERO,
            taken: 0,
        }
    }

    pub(super) fn note_delivery(&mut self) {
        self.taken = self.taken.saturating_add(1);
    }

    pub(super) fn has_consumers(&self) -> bool {
        self.has_consumers
    }

    pub(super) fn update(&mut self, queue: QueueDemand, now: Time) -> Pace {
        if self.backlog_since.is_some() {
            self.backlog_time += now.since(self.updated);
        }
        (self.updated, self.has_consumers) = (now, queue.consumers > 0);
        self.backlog_since = (queue.ready > 0).then(|| self.backlog_since.unwrap_or(now));
        let is_overloaded = self.backlog_since.is_some_and(|since| now.since(since) >= MAX_BACKLOG);
        if is_overloaded && !self.is_overloaded {
            self.window = (self.window / STEP).max(1);
        }
        self.is_overloaded = is_overloaded;
        if now.since(self.reviewed) >= REVIEW_EVERY {
            self.review(now);
        }
        let window = self.has_consumers.then_some(if is_overloaded { 1 } else { self.window });
        Pace { window, holds_settlements: window.is_some() && self.backlog_since.is_some() }
    }

    fn review(&mut self, now: Time) {
        if self.taken >= self.window && self.backlog_time < REVIEW_EVERY / STEP {
            self.window = (self.window * STEP).min(self.max_window);
        } else if self.taken <= self.window / (STEP * STEP) {
            self.window = (self.window / STEP).max(1);
        }
        (self.reviewed, self.backlog_time, self.taken) = (now, Duration::ZERO, 0);
    }

    /// A queue does not signal that it has become empty, so a backlog is checked less often the longer it lasts.
    pub(super) fn next_check(&self) -> Time {
        let pause = self.backlog_since.map_or(REVIEW_EVERY, |since| self.updated.since(since) / 4);
        self.updated.after(pause.clamp(Duration::from_millis(1), REVIEW_EVERY))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn update(demand: &mut Demand, milliseconds: u64, ready: u64, consumers: u64) -> Pace {
        demand.update(QueueDemand { ready, consumers }, Time(0).after_milliseconds(milliseconds))
    }

    #[test]
    fn a_backlog_first_holds_settlements_and_then_narrows_the_window() {
        let mut demand = Demand { window: 16, ..Demand::new(1000) };
        assert_eq!(update(&mut demand, 0, 0, 0), Pace::default());
        assert_eq!(update(&mut demand, 10, 0, 1), Pace { window: Some(16), holds_settlements: false });
        assert_eq!(update(&mut demand, 20, 1, 1), Pace { window: Some(16), holds_settlements: true });
        assert_eq!(update(&mut demand, 120, 1, 1), Pace { window: Some(1), holds_settlements: true });
        assert_eq!(update(&mut demand, 130, 0, 1).window, Some(4));
    }

    #[test]
    fn the_window_follows_the_rate() {
        let mut demand = Demand::new(100);
        let mut windows = Vec::new();
        for (review, taken) in (1..).zip([500, 500, 500, 500, 20, 0, 0, 0]) {
            (0..taken).for_each(|_| demand.note_delivery());
            windows.extend(update(&mut demand, review * 250, 0, 1).window);
        }
        assert_eq!(windows, [4, 16, 64, 100, 100, 25, 6, 1]);
    }
}
