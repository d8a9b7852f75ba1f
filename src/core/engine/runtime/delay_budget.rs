//! Bounds the memory of delayed messages.
//!
//! Consumers cannot free this memory, so a memory alarm that it raised could block all publishers for years.

use fairlead_kernel::queue::DelayAdmission;
use std::sync::atomic::{AtomicU64, Ordering};

/// The memory that the delayed messages of all queues and replicas on this node take.
#[derive(Debug, Default)]
pub(crate) struct DelayBudget {
    used: AtomicU64,
}

impl DelayBudget {
    pub(crate) fn used(&self) -> u64 {
        self.used.load(Ordering::Relaxed)
    }

    /// Replaces the bytes that were counted for one queue.
    pub(crate) fn replace(&self, before: u64, after: u64) {
        if before != after {
            self.used.fetch_add(after.wrapping_sub(before), Ordering::Relaxed);
        }
    }

    /// The bytes above which delayed publishes are refused.
    #[inline]
    pub(crate) fn for_publishes(memory_limit: u64) -> u64 {
        memory_limit / 4
    }

    /// Retries have a reserve, so that a publisher that uses up the budget does not disable every queue's backoff.
    #[inline]
    pub(crate) fn admission(&self, memory_limit: u64) -> DelayAdmission {
        match self.used() {
            used if used > memory_limit / 2 => DelayAdmission::Nothing,
            used if used > Self::for_publishes(memory_limit) => DelayAdmission::RetriesOnly,
            _ => DelayAdmission::All,
        }
    }
}
