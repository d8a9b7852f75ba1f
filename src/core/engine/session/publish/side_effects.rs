//! What routing a batch leaves to do: counting unroutable messages, and copying messages to observers.
//!
//! Both wait until the publishes have taken effect, so that a transaction that fails leaves no trace.

use crate::queue::Scratch;
use crate::runtime::DiscardSite;
use crate::services::Services;
use crate::topology::VirtualHost;
use fairlead_kernel::QueueId;
use fairlead_kernel::command::{NewEntry, RecordedEntry};
use fairlead_kernel::queue::DiscardReason;
use std::sync::Arc;

/// The side effects of one batch. Most batches have none.
pub(crate) struct SideEffects {
    host: Arc<VirtualHost>,
    /// Exchanges, each with a number of consecutive unroutable messages.
    unroutable: Vec<(String, u64)>,
    copies: Vec<(Vec<QueueId>, RecordedEntry)>,
}

impl SideEffects {
    pub(super) fn new(host: &Arc<VirtualHost>) -> SideEffects {
        SideEffects { host: Arc::clone(host), unroutable: Vec::new(), copies: Vec::new() }
    }

    pub(super) fn add_unroutable(&mut self, exchange: &str) {
        match self.unroutable.last_mut() {
            Some((last, count)) if last == exchange => *count += 1,
            _ => self.unroutable.push((exchange.to_owned(), 1)),
        }
    }

    pub(super) fn add_copy(&mut self, observers: &[QueueId], entry: &NewEntry<'_>) {
        self.copies.push((observers.to_vec(), entry.into()));
    }

    /// No lock may be held.
    #[cold]
    pub(crate) fn apply(&self, services: &Services, scratch: &mut Scratch) {
        for (exchange, count) in &self.unroutable {
            self.host.count_discarded(
                services.runtime(),
                (DiscardSite::Exchange, exchange),
                DiscardReason::Unroutable,
                *count,
            );
        }
        let now = services.clock().now();
        for (observers, entry) in &self.copies {
            services.queues().copy_to_observers(observers, &entry.view(), scratch, now);
        }
        services.queues().follow_up(scratch, now);
    }
}
