//! Lets connections and replicas that are ready at the same time share a sync.
//!
//! On a fast disk, each of many small publishers would otherwise get a sync almost to itself, which takes more CPU time
//! than its message. The request for the sync therefore waits until the tasks that are ready have run. It never waits for
//! new input or for a timer, and a connection that publishes alone is not delayed.

use fairlead_journal::Position;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// With this many unwritten bytes, it is faster to let the disk work while the other connections run.
pub(super) const MAX_BYTES: u64 = 16 << 10;
/// The same for replicas, each of whose entries has the messages of several connections.
pub(super) const MAX_REPLICA_BYTES: u64 = 64 << 10;
/// The most rounds of the runtime for which a request waits.
const MAX_ROUNDS: usize = 4;
/// No further round begins after this time. A round is long if other connections are streaming.
const MAX_DELAY: Duration = Duration::from_micros(500);

/// The deferred requests for a sync.
#[derive(Default)]
pub(super) struct GroupCommit {
    is_running: AtomicBool,
    last_waiter: AtomicUsize,
    /// The highest deferred position, or 0.
    awaited: AtomicU64,
    requested: Notify,
}

impl GroupCommit {
    /// Defers a request of the connection or replica `waiter`. Returns false if the caller has to ask for the sync.
    pub(super) fn defer(&self, waiter: usize, position: Position, durable: Position, max_bytes: u64) -> bool {
        let defers = self.last_waiter.swap(waiter, Ordering::Relaxed) != waiter
            && position.0.checked_sub(durable.0).is_some_and(|unwritten| unwritten < max_bytes)
            && self.is_running.load(Ordering::Relaxed);
        if defers && self.awaited.fetch_max(position.0, Ordering::Relaxed) == 0 {
            self.requested.notify_one();
        }
        defers
    }

    /// Passes the deferred requests to `sync`, and never returns. If this task stalls, the journal's writer still syncs
    /// the records within milliseconds, like those without a waiter.
    pub(super) async fn run(&self, sync: impl Fn(Position)) {
        self.is_running.store(true, Ordering::Relaxed);
        loop {
            self.requested.notified().await;
            let began = Instant::now();
            for _ in 0..MAX_ROUNDS {
                let before = self.awaited.load(Ordering::Relaxed);
                tokio::task::yield_now().await;
                if self.awaited.load(Ordering::Relaxed) == before || began.elapsed() >= MAX_DELAY {
                    break;
                }
            }
            sync(Position(self.awaited.swap(0, Ordering::Relaxed)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::RefCell;
    use std::pin::pin;
    use std::task::{Context, Waker};

    #[test]
    fn small_requests_of_different_connections_share_a_sync_within_a_few_rounds() {
        let (commit, synced) = (GroupCommit::default(), RefCell::new(Vec::new()));
        let defer = |waiter, position| commit.defer(waiter, Position(position), Position(100), MAX_BYTES);
        let mut task = pin!(commit.run(|position| synced.borrow_mut().push(position.0)));
        let mut round = || assert!(task.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        assert!(!defer(1, 100), "the task does not run yet");
        round();
        assert!(!defer(1, 100), "the connection is alone");
        assert!(!defer(2, 99), "the record is durable");
        assert!(!defer(3, 100 + MAX_BYTES));
        assert!(defer(1, 300) && defer(2, 200));
        (0..10).for_each(|_| round());
        assert_eq!(synced.take(), [300]);

        for waiter in 0..=MAX_ROUNDS {
            assert!(defer(waiter, 400 + waiter as u64));
            round();
        }
        assert!(!synced.take().is_empty(), "new requests cannot postpone the sync for ever");
    }
}
