//! Limits the memory of messages that have not been received completely.

use crate::session::caller::Caller;
use fairlead_kernel::session::{CloseReason, Event};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The bytes of incomplete messages that a connection's adapter holds.
#[derive(Debug, Default)]
pub(super) struct Arriving {
    bytes: u64,
    /// The sum over all connections of the user.
    user_total: Arc<AtomicU64>,
}

impl Arriving {
    pub(super) fn share_with_user(&mut self, user_total: Arc<AtomicU64>) {
        self.user_total = user_total;
    }

    /// See [`Connection::holds_incomplete`](crate::Connection::holds_incomplete).
    pub(super) fn set(&mut self, caller: &Caller, bytes: u64) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        if bytes == before {
            return;
        }
        let runtime = caller.services.runtime();
        runtime.memory_changed(bytes as i64 - before as i64);
        if !caller.role.is_unlisted() {
            caller.services.connections().note_arriving(
                &caller.entry,
                bytes,
                runtime.memory().arriving_most(),
            );
        }
        if bytes < before {
            self.user_total.fetch_sub(before - bytes, Ordering::Relaxed);
            return;
        }
        let added = bytes - before;
        let user_total = self.user_total.fetch_add(added, Ordering::Relaxed) + added;
        let limit = runtime.memory().stop_above() / 2;
        if user_total > limit && user_total > bytes {
            caller.outbox().send_urgently(Event::Close { reason: CloseReason::IncompleteMessages(limit) });
        }
    }
}
