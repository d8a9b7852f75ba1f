//! Decides when a thread polls before it sleeps: for a client's answer, for the disk, or for the next client.
//!
//! To sleep and be woken takes about as long as a quick client needs for its answer, or a quick disk for a write. So
//! a connection that has its thread to itself polls for a moment. Polls in vain make the next ones rarer, so slow
//! clients and disks cost almost nothing. docs/decisions/0016-polling.md has the figures.

use fairlead_kernel::{ConnectionId, Time};
use std::cell::RefCell;
use std::time::{Duration, Instant};

/// The most polls that are left out after one in vain.
const BACKOFF_MAX: u16 = 1023;

thread_local! {
    /// Each thread learns for itself, so that short connections gain too.
    static POLLING: RefCell<Polling> = RefCell::default();
}

/// What a poll waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Awaited {
    /// The client's answer to what was written.
    Answer,
    /// The sync that a confirm or a reply waits for.
    Disk,
    /// A new connection, after a client has closed one.
    NextClient,
}

impl Awaited {
    /// The longest time of a poll.
    fn limit(self) -> Duration {
        Duration::from_micros(match self {
            Awaited::Answer => 100,
            Awaited::Disk => 400,
            Awaited::NextClient => 200,
        })
    }
}

/// Whether a connection polls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Poller {
    /// It sleeps when it has nothing to do.
    #[default]
    Off,
    /// It has written since its last read or wait.
    Written,
    /// Its client has answered during a poll, and has got nothing since.
    Answered,
    /// It polls until this time.
    Until(Awaited, Time),
}

impl Poller {
    pub fn awaits_answer(self) -> bool {
        matches!(self, Poller::Until(Awaited::Answer, _))
    }

    /// Notes that the client has sent something.
    pub fn read(&mut self, now: Time) {
        match *self {
            Poller::Until(Awaited::Answer, end) if now < end => self.change(Poller::Answered, true),
            Poller::Until(Awaited::Disk, _) | Poller::Answered => {}
            Poller::Off | Poller::Written | Poller::Until(..) => self.change(Poller::Off, false),
        }
    }

    /// Notes that all output is written.
    pub fn written(&mut self, now: Time) {
        let is_synced = matches!(*self, Poller::Until(Awaited::Disk, end) if now < end);
        self.change(Poller::Written, is_synced);
    }

    /// Whether a connection that has nothing to do should take another turn instead of sleeping.
    ///
    /// `next` says what to poll for if the client has answered during a poll, and nothing was written since. So a
    /// slow client never makes a thread poll for the disk.
    pub fn stays_awake(
        &mut self,
        connection: ConnectionId,
        now: Time,
        next: impl FnOnce() -> Option<Awaited>,
    ) -> bool {
        let awaited = match *self {
            Poller::Until(_, end) if now < end => return true,
            Poller::Written => Some(Awaited::Answer),
            Poller::Answered => next(),
            Poller::Off | Poller::Until(..) => None,
        };
        let awaited =
            awaited.filter(|it| POLLING.with_borrow_mut(|polling| polling.is_worth_it(connection, *it)));
        self.change(awaited.map_or(Poller::Off, |it| Poller::Until(it, now.after(it.limit()))), false);
        awaited.is_some()
    }

    /// Changes the state. If that ends a poll, the thread learns whether it has succeeded.
    fn change(&mut self, next: Poller, has_succeeded: bool) {
        if let Poller::Until(awaited, _) = std::mem::replace(self, next) {
            POLLING.with_borrow_mut(|polling| polling.learn(awaited, has_succeeded));
        }
    }
}

/// Keeps the thread awake for a new connection, now that this one is closed. Many programs connect for each thing
/// that they do.
pub fn await_next_client(closed: ConnectionId) {
    if !POLLING.with_borrow_mut(|polling| polling.hand_over(closed)) {
        return;
    }
    tokio::spawn(async move {
        let end = Instant::now() + Awaited::NextClient.limit();
        let has_come = || POLLING.with_borrow(|polling| polling.last_waiter > Some(closed));
        while !has_come() && Instant::now() < end {
            tokio::task::yield_now().await;
        }
        let has_come = has_come();
        POLLING.with_borrow_mut(|polling| polling.learn(Awaited::NextClient, has_come));
    });
}

/// What a thread has learned from its last polls.
#[derive(Debug, Default)]
struct Polling {
    /// The last connection that wanted to poll, unless it has handed the thread over.
    last_waiter: Option<ConnectionId>,
    /// One for each kind of [`Awaited`].
    backoffs: [Backoff; 3],
}

#[derive(Debug, Default)]
struct Backoff {
    /// How many polls were left out after the last one in vain. Polls that succeed lower it.
    length: u16,
    /// How many are still to be left out.
    skip: u16,
}

impl Polling {
    fn is_worth_it(&mut self, connection: ConnectionId, awaited: Awaited) -> bool {
        if self.last_waiter.replace(connection).is_some_and(|last| last != connection) {
            return false;
        }
        let Backoff { skip, .. } = &mut self.backoffs[awaited as usize];
        let due = *skip == 0;
        *skip = skip.saturating_sub(1);
        due
    }

    /// Whether to poll for the connection after this one. That one then has the thread to itself from its start.
    fn hand_over(&mut self, closed: ConnectionId) -> bool {
        let polls = self.is_worth_it(closed, Awaited::NextClient);
        self.last_waiter.take_if(|_| polls);
        polls
    }

    fn learn(&mut self, awaited: Awaited, has_succeeded: bool) {
        let Backoff { length, skip } = &mut self.backoffs[awaited as usize];
        if has_succeeded {
            *length /= 2;
        } else {
            *skip = *length;
            *length = (4 * *length + 1).min(BACKOFF_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: ConnectionId = ConnectionId(1);
    const START: Time = Time(1);

    /// The number of polls in 100,000 writes of so many connections in turn.
    fn polls(polling: &mut Polling, connections: u64, answers: impl Fn(u64) -> bool) -> u64 {
        let mut polls = 0;
        for write in 0..100_000 {
            if polling.is_worth_it(ConnectionId(write % connections), Awaited::Answer) {
                polls += 1;
                polling.learn(Awaited::Answer, answers(polls));
            }
        }
        polls
    }

    fn has_failed(awaited: Awaited) -> bool {
        POLLING.with_borrow(|polling| polling.backoffs[awaited as usize].length > 0)
    }

    /// A connection whose client has sent a request during a poll.
    fn answered() -> Poller {
        let mut poller = Poller::Written;
        assert!(poller.stays_awake(ID, START, || None));
        poller.read(START);
        poller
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
        let (mut poller, limit) = (Poller::default(), Awaited::Answer.limit());
        for is_answered in [true, false] {
            assert!(!poller.stays_awake(ID, START, || None));
            poller.written(START);
            assert!(poller.stays_awake(ID, START, || None));
            assert!(poller.stays_awake(ID, START.after(limit / 2), || None));
            if is_answered {
                poller.read(START.after(limit / 2));
            }
            assert!(!poller.stays_awake(ID, START.after(limit), || None));
            assert_eq!(has_failed(Awaited::Answer), !is_answered);
        }
    }

    #[test]
    fn connections_that_share_a_thread_are_not_polled() {
        let mut polling = Polling { last_waiter: Some(ID), ..Polling::default() };
        assert_eq!(polls(&mut polling, 2, |_| true), 0);
        assert!(!polling.hand_over(ConnectionId(0)));
    }

    #[test]
    fn the_disk_is_polled_only_for_a_quick_client() {
        let mut poller = Poller::Written;
        assert!(poller.stays_awake(ID, START, || None));
        let late = START.after(Awaited::Answer.limit());
        poller.read(late);
        assert!(!poller.stays_awake(ID, late, || Some(Awaited::Disk)));
        assert!(answered().stays_awake(ID, START, || Some(Awaited::Disk)));
    }

    #[test]
    fn a_slow_disk_makes_only_polls_for_the_disk_rarer() {
        for (took, is_slow) in [(Awaited::Disk.limit() / 2, false), (Awaited::Disk.limit(), true)] {
            let mut poller = answered();
            assert!(poller.stays_awake(ID, START, || Some(Awaited::Disk)));
            poller.read(START);
            poller.written(START.after(took));
            assert_eq!((has_failed(Awaited::Disk), has_failed(Awaited::Answer)), (is_slow, false));
        }
    }

    #[tokio::test(flavor = "current_thread")]
    async fn the_next_client_is_polled_from_its_start_and_not_awaited_for_long() {
        for next in [Some(ConnectionId(2)), None] {
            POLLING.take();
            await_next_client(ID);
            assert!(next.is_none_or(|next| Poller::Written.stays_awake(next, START, || None)));
            while tokio::runtime::Handle::current().metrics().num_alive_tasks() > 0 {
                tokio::task::yield_now().await;
            }
            assert_eq!(has_failed(Awaited::NextClient), next.is_none());
        }
    }
}
