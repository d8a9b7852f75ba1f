//! Decides when a connection polls for its client's next bytes before it sleeps.
//!
//! To sleep and be woken takes about as long as a quick client needs for its answer. So a connection that has
//! its thread to itself polls for a moment after it has written. Polls in vain make the next ones rarer, so
//! slow and distant clients cost almost nothing. docs/decisions/0016-polling.md has the figures.

use fairlead_kernel::{ConnectionId, Time};
use std::cell::RefCell;
use std::time::Duration;

/// The longest time that a connection polls.
const LIMIT: Duration = Duration::from_micros(50);
/// The most polls that are left out after one in vain.
const BACKOFF_MAX: u16 = 1023;

thread_local! {
    /// Each thread learns for itself, so that short connections gain too.
    static POLLING: RefCell<Polling> = RefCell::default();
}

/// Whether a connection polls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Poller {
    /// It sleeps when it has nothing to do.
    #[default]
    Off,
    /// It has written since its last read or wait.
    Written,
    /// It polls until this time.
    Until(Time),
}

impl Poller {
    pub fn is_polling(self) -> bool {
        matches!(self, Poller::Until(_))
    }

    /// Notes that the client has sent something.
    pub fn read(&mut self, now: Time) {
        self.change(Poller::Off, |end| now < end);
    }

    /// Notes that all output is written.
    pub fn written(&mut self) {
        self.change(Poller::Written, |_| false);
    }

    /// Whether a connection that has nothing to do should take another turn instead of sleeping.
    pub fn stays_awake(&mut self, connection: ConnectionId, now: Time) -> bool {
        match *self {
            Poller::Written if POLLING.with_borrow_mut(|polling| polling.is_worth_it(connection)) => {
                *self = Poller::Until(now.after(LIMIT))
            }
            Poller::Until(end) if now < end => {}
            Poller::Off | Poller::Written | Poller::Until(_) => self.change(Poller::Off, |_| false),
        }
        self.is_polling()
    }

    /// Changes the state. If that ends a poll, the thread learns whether it was answered before its end.
    fn change(&mut self, next: Poller, was_answered: impl FnOnce(Time) -> bool) {
        if let Poller::Until(end) = std::mem::replace(self, next) {
            POLLING.with_borrow_mut(|polling| polling.learn(was_answered(end)));
        }
    }
}

/// What a thread has learned from its last polls.
#[derive(Debug, Default)]
struct Polling {
    last_writer: Option<ConnectionId>,
    /// How many polls were left out after the last one in vain. Polls that succeed lower it.
    backoff: u16,
    /// How many are still to be left out.
    skip: u16,
}

impl Polling {
    fn is_worth_it(&mut self, connection: ConnectionId) -> bool {
        if self.last_writer.replace(connection) != Some(connection) {
            return false;
        }
        let due = self.skip == 0;
        self.skip = self.skip.saturating_sub(1);
        due
    }

    /// Notes whether the client has answered during a poll.
    fn learn(&mut self, answered: bool) {
        if answered {
            self.backoff /= 2;
        } else {
            self.skip = self.backoff;
            self.backoff = (4 * self.backoff + 1).min(BACKOFF_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of polls in 100,000 writes of so many connections in turn.
    fn polls(polling: &mut Polling, connections: u64, answers: impl Fn(u64) -> bool) -> u64 {
        let mut polls = 0;
        for write in 0..100_000 {
            if polling.is_worth_it(ConnectionId(write % connections)) {
                polls += 1;
                polling.learn(answers(polls));
            }
        }
        polls
    }

    #[test]
    fn a_slow_client_is_hardly_polled_until_it_becomes_quick() {
        let mut polling = Polling::default();
        assert!(polls(&mut polling, 1, |_| false) < 110);
        assert!(polls(&mut polling, 1, |poll| poll % 2 == 0) < 500);
        assert!(polls(&mut polling, 1, |poll| poll % 100 != 0) > 98_000);
    }

    #[test]
    fn a_poll_follows_a_write_and_ends_with_the_answer_or_the_limit() {
        let (mut poller, id, start) = (Poller::default(), ConnectionId(1), Time(1));
        POLLING.with_borrow_mut(|polling| polling.last_writer = Some(id));
        for is_answered in [true, false] {
            assert!(!poller.stays_awake(id, start));
            poller.written();
            assert!(poller.stays_awake(id, start) && poller.stays_awake(id, start.after(LIMIT / 2)));
            if is_answered {
                poller.read(start.after(LIMIT / 2));
            }
            assert!(!poller.stays_awake(id, start.after(LIMIT)));
            assert_eq!(POLLING.with_borrow(|polling| polling.backoff == 0), is_answered);
        }
    }

    #[test]
    fn connections_that_share_a_thread_are_not_polled() {
        assert_eq!(polls(&mut Polling::default(), 2, |_| true), 0);
    }
}
