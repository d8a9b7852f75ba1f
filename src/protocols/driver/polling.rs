//! Decides when a connection busy-polls for its client's reply before it sleeps.
//!
//! Sleeping and waking up take about as long as a fast client needs to reply. A connection that has its thread to itself
//! therefore polls briefly after a write. Unsuccessful polls make the next ones rarer, so slow clients cost almost
//! nothing. See docs/decisions/0016-polling.md.

use fairlead_kernel::{ConnectionId, Time};
use std::cell::RefCell;
use std::time::Duration;

/// The longest duration of a poll.
const POLL_TIME: Duration = Duration::from_micros(100);
/// The maximum number of polls that are skipped after an unsuccessful one.
const MAX_BACKOFF: u16 = 1023;

thread_local! {
    /// The backoff is kept per thread, so that short connections benefit too.
    static BACKOFF: RefCell<Backoff> = RefCell::default();
}

/// The polling state of one connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Poller {
    /// The connection sleeps when it is idle.
    Off,
    /// The connection has written since its last read or wait.
    Written,
    /// The client has replied during a poll, and nothing was written since.
    Answered,
    /// The connection polls until this time.
    Until(Time),
}

impl Poller {
    pub fn awaits_answer(self) -> bool {
        matches!(self, Poller::Until(_))
    }

    /// Records that the client has sent something.
    pub fn read(&mut self, now: Time) {
        match *self {
            Poller::Until(end) if now < end => self.change(Poller::Answered),
            Poller::Answered => {}
            Poller::Off | Poller::Written | Poller::Until(_) => self.change(Poller::Off),
        }
    }

    /// Records that all output is written.
    pub fn written(&mut self) {
        self.change(Poller::Written);
    }

    /// Whether an idle connection should poll again instead of sleeping. With `expects_more`, a reply that came during a
    /// poll starts another poll.
    pub fn stays_awake(&mut self, connection: ConnectionId, now: Time, expects_more: bool) -> bool {
        let is_wanted = match *self {
            Poller::Until(end) if now < end => return true,
            Poller::Written => true,
            Poller::Answered => expects_more,
            Poller::Off | Poller::Until(_) => false,
        };
        let polls = is_wanted && BACKOFF.with_borrow_mut(|backoff| backoff.allows_poll(connection));
        self.change(if polls { Poller::Until(now.after(POLL_TIME)) } else { Poller::Off });
        polls
    }

    fn change(&mut self, next: Poller) {
        if let Poller::Until(_) = std::mem::replace(self, next) {
            BACKOFF.with_borrow_mut(|backoff| backoff.record(next == Poller::Answered));
        }
    }
}

/// The results of a thread's recent polls.
#[derive(Debug, Default)]
struct Backoff {
    /// The last connection that wanted to poll. Connections that share a thread do not poll.
    last_connection: Option<ConnectionId>,
    /// The number of polls to skip after the next unsuccessful one.
    length: u16,
    /// The number of polls that are still to be skipped.
    skip: u16,
}

impl Backoff {
    fn allows_poll(&mut self, connection: ConnectionId) -> bool {
        if self.last_connection.replace(connection).is_some_and(|last| last != connection) {
            return false;
        }
        let is_due = self.skip == 0;
        self.skip = self.skip.saturating_sub(1);
        is_due
    }

    fn record(&mut self, has_succeeded: bool) {
        if has_succeeded {
            self.length /= 2;
        } else {
            self.skip = self.length;
            self.length = (4 * self.length + 1).min(MAX_BACKOFF);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: ConnectionId = ConnectionId(1);
    const START: Time = Time(1);

    /// The number of polls in 100,000 writes, which so many connections make in turn.
    fn polls(backoff: &mut Backoff, connections: u64, answers: impl Fn(u64) -> bool) -> u64 {
        let mut polls = 0;
        for write in 0..100_000 {
            if backoff.allows_poll(ConnectionId(write % connections)) {
                polls += 1;
                backoff.record(answers(polls));
            }
        }
        polls
    }

    #[test]
    fn a_slow_client_is_hardly_polled_until_it_becomes_quick() {
        let mut backoff = Backoff::default();
        assert!(polls(&mut backoff, 1, |_| false) < 110);
        assert!(polls(&mut backoff, 1, |poll| poll % 2 == 0) < 500);
        assert!(polls(&mut backoff, 1, |poll| poll % 100 != 0) > 98_000);
    }

    #[test]
    fn a_poll_follows_a_write_and_ends_with_the_answer_or_the_limit() {
        let mut poller = Poller::Off;
        for is_answered in [true, false] {
            assert!(!poller.stays_awake(ID, START, false));
            poller.written();
            assert!(poller.stays_awake(ID, START, false));
            assert!(poller.stays_awake(ID, START.after(POLL_TIME / 2), false));
            if is_answered {
                poller.read(START.after(POLL_TIME / 2));
            }
            assert!(!poller.stays_awake(ID, START.after(POLL_TIME), false));
            assert_eq!(BACKOFF.with_borrow(|backoff| backoff.length > 0), !is_answered);
        }
    }

    #[test]
    fn connections_that_share_a_thread_are_not_polled() {
        let mut backoff = Backoff { last_connection: Some(ID), ..Backoff::default() };
        assert_eq!(polls(&mut backoff, 2, |_| true), 0);
    }
}
