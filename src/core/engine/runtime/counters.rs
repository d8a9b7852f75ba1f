//! Broker-wide counters. Each thread increments its own cache lines, and readers sum them.

use fairlead_kernel::session::Outcome;
use std::cell::Cell;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

macro_rules! counters {
    ($($(#[doc = $doc:expr])* $name:ident),* $(,)?) => {
        /// What is counted, over the life of the process.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[repr(usize)]
        pub enum Counter { $($(#[doc = $doc])* $name),* }

        impl Counter {
            /// All counters, in order.
            pub const ALL: &'static [Counter] = &[$(Counter::$name),*];
        }
    };
}

counters! {
    /// Messages that came in.
    Published,
    /// Bytes of published bodies.
    PublishedBytes,
    /// Messages put into queues, one for each queue.
    Enqueued,
    /// Messages that reached no queue and were dropped.
    UnroutableDropped,
    /// Messages that reached no queue and were returned.
    UnroutableReturned,
    /// Publishes confirmed.
    Confirmed,
    /// Confirms that had to wait for room in a queue.
    ConfirmsDelayed,
    /// Publishes refused by a queue's limit.
    Refused,
    /// Deliveries that wait to be settled.
    Delivered,
    /// Deliveries settled as they left.
    DeliveredSettled,
    /// Bytes of delivered bodies.
    DeliveredBytes,
    /// Deliveries that may have been made before.
    Redelivered,
    /// Messages fetched one by one.
    Got,
    /// Fetches that found nothing.
    GotEmpty,
    /// Deliveries settled as done.
    Acknowledged,
    /// Deliveries settled as not wanted.
    Rejected,
    /// Deliveries given back.
    Released,
    /// Dead letters sent on.
    DeadLettered,
    /// Dead letters that went nowhere: no exchange, no queue, or a cycle.
    DeadLettersDropped,
    /// Dead letters that a full queue refused: lost there.
    DeadLettersRefused,
    /// Direct replies handed over.
    Replies,
    /// Branches of distributed transactions prepared.
    BranchesPrepared,
    /// Branches that came into force, in one phase or in two.
    BranchesCommitted,
    /// Branches rolled back, whoever did it.
    BranchesRolledBack,
    /// Branches among them that took too long.
    BranchesTimedOut,
    /// Messages lost because the disk did not give them back.
    MessagesUnreadable,
    /// Damaged messages that were restored from another replica or from memory.
    MessagesRepaired,
    /// Queues declared anew.
    QueuesCreated,
    /// Queues deleted.
    QueuesDeleted,
    /// Connections that came.
    ConnectionsOpened,
    /// Connections that went.
    ConnectionsClosed,
    /// Connections turned away, because there were too many or the broker was stopping.
    ConnectionsRefused,
    /// Logins refused.
    LoginsRefused,
    /// Sessions begun.
    SessionsOpened,
    /// Sessions ended.
    SessionsClosed,
    /// Sessions that were kept when they were detached.
    SessionsDetached,
    /// Detached sessions that a client attached again.
    SessionsResumed,
    /// Detached sessions whose time was over.
    SessionsExpired,
    /// Errors that closed a session.
    SessionErrors,
    /// Errors that closed a connection.
    ConnectionErrors,
    /// Bytes read from sockets.
    BytesIn,
    /// Bytes written to sockets.
    BytesOut,
    /// Times that memory ran so low that publishers were stopped.
    MemoryAlarms,
    /// Times that the disk had so little room that publishers were stopped.
    DiskAlarms,
    /// Times that a connection was not read because too much waited for the disk.
    JournalWaits,
    /// Copies of the data folder that were made.
    SnapshotsMade,
    /// Copies of the data folder that failed.
    SnapshotsFailed,
    /// Requests that the agent of AMQP 0-10's management has answered.
    ManagementRequests,
    /// Requests that this agent has refused.
    ManagementRefused,
    /// Events that this agent has published, since somebody was bound for them.
    ManagementEvents,
    /// Objects that this agent has published, since somebody was bound for them.
    ManagementObjects,
    /// Delayed messages and retries that have become due.
    DelayedDue,
    /// The sum of the microseconds by which those messages were overdue when they joined their queues.
    DelayedLateness,
    /// This node's proposals to change the cluster metadata that have been decided.
    MetadataProposals,
    /// Those among them that changed nothing, usually because another change came first.
    MetadataProposalsSkipped,
}

impl Counter {
    /// The counter of deliveries that were settled with this outcome.
    pub(crate) fn for_outcome(outcome: Outcome) -> Counter {
        match outcome {
            Outcome::Accepted => Counter::Acknowledged,
            Outcome::Rejected => Counter::Rejected,
            Outcome::Released { .. }
            | Outcome::Returned
            | Outcome::Nacked
            | Outcome::Requeued
            | Outcome::TimedOut => Counter::Released,
        }
    }
}

/// The number of shards. More shards than threads would waste memory; with fewer, threads share cache lines.
const SHARDS: usize = 16;

#[derive(Debug)]
#[repr(align(128))]
struct Shard([AtomicU64; Counter::ALL.len()]);

/// All counters of a broker.
#[derive(Debug)]
pub struct Counters(Box<[Shard; SHARDS]>);

impl Default for Counters {
    fn default() -> Self {
        Counters(Box::new(std::array::from_fn(|_| Shard(std::array::from_fn(|_| AtomicU64::new(0))))))
    }
}

thread_local! {
    static SHARD: Cell<usize> = const { Cell::new(usize::MAX) };
}

fn shard() -> usize {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    SHARD.with(|shard| {
        if shard.get() == usize::MAX {
            shard.set(NEXT.fetch_add(1, Ordering::Relaxed) % SHARDS);
        }
        shard.get()
    })
}

impl Counters {
    /// Add to a counter. Call this once a batch, not once a message.
    #[inline]
    pub fn add(&self, counter: Counter, count: u64) {
        if count > 0 {
            self.0[shard()].0[counter as usize].fetch_add(count, Ordering::Relaxed);
        }
    }

    /// The sum of a counter over all threads.
    #[must_use]
    pub fn get(&self, counter: Counter) -> u64 {
        self.0.iter().map(|shard| shard.0[counter as usize].load(Ordering::Relaxed)).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_count_together() {
        let counters = Counters::default();
        std::thread::scope(|scope| {
            for _ in 0..20 {
                scope.spawn(|| counters.add(Counter::Published, 5));
            }
        });
        assert_eq!(counters.get(Counter::Published), 100);
        assert_eq!(counters.get(Counter::Confirmed), 0);
    }
}
