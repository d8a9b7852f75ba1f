//! Decides when a connection polls for its client's next bytes before it sleeps.
//!
//! To sleep and be woken takes about as long as a quick client needs for its answer. So a connection that has
//! its thread to itself polls for a moment after it has written. Polls in vain make the next ones rarer, so
//! slow and distant clients cost almost nothing. docs/decisions/0016-polling.md has the figures.

use fairlead_engine::{Clock, Connection};
use fairlead_kernel::ConnectionId;
use fairlead_tls::Stream;
use std::cell::RefCell;
use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

/// The longest time that a connection polls.
const LIMIT: Duration = Duration::from_micros(50);
/// The most polls that are left out after one in vain.
const BACKOFF_MAX: u16 = 1023;

thread_local! {
    /// Each thread learns for itself, so that short connections gain too.
    static POLLING: RefCell<Polling> = RefCell::default();
}

/// Whether a connection that has written, and has nothing more to do, should poll.
pub fn is_worth_it(connection: ConnectionId) -> bool {
    POLLING.with_borrow_mut(|polling| polling.is_worth_it(connection))
}

/// Stays awake until the connection has something to do, or for [`LIMIT`]. Other tasks run meanwhile.
pub async fn poll(stream: &mut Stream, engine: &mut Connection, clock: &Clock) {
    let end = clock.now().after(LIMIT);
    let answered = loop {
        // The runtime looks at all sockets before it comes back.
        tokio::task::yield_now().await;
        if clock.now() >= end {
            break false;
        }
        let readable = poll_fn(|context| Poll::Ready(stream.poll_read_ready(context).is_ready())).await;
        if readable || engine.is_filled() {
            break readable;
        }
    };
    POLLING.with_borrow_mut(|polling| polling.learn(answered));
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
    fn connections_that_share_a_thread_are_not_polled() {
        assert_eq!(polls(&mut Polling::default(), 2, |_| true), 0);
    }
}
