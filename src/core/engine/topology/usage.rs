//! Counters of the resources that are used in a virtual host or by a user, for the enforcement of limits.

use fairlead_kernel::Time;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// Nanoseconds per second. Publishers may send one second's worth of messages at once.
const SECOND: u64 = 1_000_000_000;
/// The sum of a virtual host's bytes is reused for this many nanoseconds per queue. Computing it therefore
/// takes a constant share of the time, regardless of the number of queues.
const SUM_LIFETIME_PER_QUEUE: u64 = 20_000;
/// How long a refused publish is remembered. Consumers can keep a full virtual host just below its limit, where samples of
/// its bytes would show nothing.
const REFUSAL_LIFETIME: u64 = 10 * SECOND;
/// Counting a cluster's prepared branches takes a call to each group, so a node first uses one of this many parts of what
/// was left at the last count.
const UNCOUNTED_PARTS: u64 = 8;

/// The combined usage of the connections of a user or a virtual host.
#[derive(Debug, Default)]
pub(crate) struct Usage {
    /// Used only for virtual hosts. The connection registry counts the connections of users.
    connections: AtomicU64,
    channels: AtomicU64,
    /// When the messages so far would have been sent at the allowed rate.
    sent_until: AtomicU64,
    /// The rate with which `sent_until` was computed.
    rate: AtomicU64,
    /// The bytes in a virtual host's queues, and when that sum expires.
    bytes: AtomicU64,
    bytes_until: AtomicU64,
    /// Until when the last refused publish is remembered.
    full_until: AtomicU64,
}

impl Usage {
    /// Counts a connection, unless there are `limit` already.
    pub(crate) fn add_connection(&self, limit: u64) -> bool {
        self.connections.try_update(Relaxed, Relaxed, |open| (open < limit).then_some(open + 1)).is_ok()
    }

    pub(crate) fn remove_connection(&self) {
        self.connections.fetch_sub(1, Relaxed);
    }

    pub(crate) fn connections(&self) -> u64 {
        self.connections.load(Relaxed)
    }

    pub(crate) fn channels(&self) -> u64 {
        self.channels.load(Relaxed)
    }

    /// Records that the limit on bytes has refused a publish.
    #[cold]
    pub(crate) fn note_full(&self, now: Time) {
        self.full_until.store(now.0 + REFUSAL_LIFETIME, Relaxed);
    }

    pub(crate) fn was_recently_full(&self, now: Time) -> bool {
        now.0 < self.full_until.load(Relaxed)
    }

    /// Records that the number of a connection's channels has changed. Returns the previous total.
    pub(crate) fn change_channels(&self, before: u64, after: u64) -> u64 {
        self.channels.fetch_add(after.wrapping_sub(before), Relaxed)
    }

    /// Forgets past publishes if the allowed rate has changed.
    pub(crate) fn set_rate(&self, rate: u64) {
        if self.rate.swap(rate, Relaxed) != rate {
            self.sent_until.store(0, Relaxed);
        }
    }

    /// Counts publishes. Returns when the publishers will be within `rate` again.
    #[inline]
    pub(crate) fn add_publishes(&self, messages: u64, rate: u64, now: Time) -> Time {
        let later = |until: u64| until.max(now.0.saturating_sub(SECOND)) + messages * SECOND / rate.max(1);
        Time(later(self.sent_until.update(Relaxed, Relaxed, later)))
    }

    /// Whether past publishes still count against the rate.
    pub(crate) fn has_recent_publishes(&self, now: Time) -> bool {
        self.sent_until.load(Relaxed) + SECOND > now.0
    }

    /// The bytes in a virtual host's queues. `sum` is called if the previous sum has expired.
    pub(crate) fn bytes(&self, queues: usize, now: Time, sum: impl FnOnce() -> u64) -> u64 {
        if now.0 >= self.bytes_until.load(Relaxed) {
            self.bytes_until.store(now.0 + SUM_LIFETIME_PER_QUEUE * queues as u64, Relaxed);
            self.bytes.store(sum(), Relaxed);
        }
        self.bytes.load(Relaxed)
    }
}

/// The number and size of a virtual host's distributed transaction branches.
#[derive(Debug, Default)]
pub(crate) struct BranchUsage {
    count: AtomicU64,
    bytes: AtomicU64,
    /// In a cluster: the bytes of all prepared branches at their last count, and of those that this node has added since.
    counted_bytes: AtomicU64,
    uncounted_bytes: AtomicU64,
}

impl BranchUsage {
    pub(crate) fn count(&self) -> u64 {
        self.count.load(Relaxed)
    }

    pub(crate) fn add_branch(&self) {
        self.count.fetch_add(1, Relaxed);
    }

    pub(crate) fn remove_branch(&self) {
        self.count.fetch_sub(1, Relaxed);
    }

    /// Returns the new total.
    pub(crate) fn add_bytes(&self, bytes: u64) -> u64 {
        self.bytes.fetch_add(bytes, Relaxed) + bytes
    }

    pub(crate) fn remove_bytes(&self, bytes: u64) {
        self.bytes.fetch_sub(bytes, Relaxed);
    }

    /// Notes a branch that this node prepares. Returns whether the cluster's branches have to be counted first.
    pub(crate) fn add_uncounted(&self, bytes: u64, limit: u64) -> bool {
        let left = limit.saturating_sub(self.counted_bytes.load(Relaxed));
        self.uncounted_bytes.fetch_add(bytes, Relaxed) + bytes > left / UNCOUNTED_PARTS
    }

    pub(crate) fn set_counted(&self, bytes: u64) {
        self.counted_bytes.store(bytes, Relaxed);
        self.uncounted_bytes.store(0, Relaxed);
    }
}
