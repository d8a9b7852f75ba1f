//! Limits the memory of messages that have not been received completely, by pausing their senders.

use crate::runtime::Holder;
use crate::session::caller::Caller;
use fairlead_kernel::allowance::LARGE_MESSAGE;
use std::task::{Context, Poll};

/// Messages below this size may exceed the share by half, so that they do not wait behind much larger ones.
const MEDIUM_BYTES: u64 = 1 << 20;

/// The bytes of incomplete messages that a connection's adapter holds.
#[derive(Debug, Default)]
pub(super) struct Arriving {
    bytes: u64,
    /// Whether the connection has asked for a turn to finish its message.
    is_in_line: bool,
}

impl Arriving {
    /// See [`Connection::holds_incomplete`](crate::Connection::holds_incomplete).
    #[inline]
    pub(super) fn set(&mut self, caller: &Caller, bytes: u64) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        if bytes == before {
            return;
        }
        let (runtime, difference) = (caller.services.runtime(), bytes.wrapping_sub(before).cast_signed());
        if caller.role.is_unlisted() {
            return runtime.holder_changed(Holder::SessionReplay, difference);
        }
        runtime.holder_changed(Holder::Arriving, difference);
        caller.services.connections().note_arriving(&caller.entry, bytes, runtime.memory().arriving_most());
        if bytes < before {
            self.leave_line(caller);
        } else {
            caller.services.queues().free_memory_if_short();
        }
    }

    fn leave_line(&mut self, caller: &Caller) {
        if std::mem::take(&mut self.is_in_line)
            && caller.services.connections().large_senders.leave(caller.id)
        {
            caller.services.runtime().memory().paused().wake_all();
        }
    }

    /// Ready when the connection may send more of its message.
    #[inline]
    pub(super) fn poll(&mut self, caller: &Caller, context: &mut Context<'_>) -> Poll<()> {
        if self.bytes <= LARGE_MESSAGE.into() || caller.role.is_unlisted() || self.may_continue(caller) {
            return Poll::Ready(());
        }
        caller.services.runtime().pause_reader(caller.id, context.waker());
        Poll::Pending
    }

    fn may_continue(&mut self, caller: &Caller) -> bool {
        let (services, memory) = (&caller.services, caller.services.runtime().memory());
        // Earlier messages must leave memory first, or each sender's next one would be added to them.
        let is_held =
            services.store().is_some_and(|it| it.is_behind(services.runtime().pressure().pending_most()))
                || memory.account(Holder::Forwarding).bytes() > memory.limit() / 32;
        // With the largest message, a quarter of the limit, this stays below the bound at which a connection is closed.
        let share = memory.arriving_most() / 8;
        let share = if self.bytes < MEDIUM_BYTES { share / 2 * 3 } else { share };
        let excess = memory.account(Holder::Arriving).bytes().saturating_sub(share);
        if excess == 0 {
            self.leave_line(caller);
            return !is_held || self.bytes < MEDIUM_BYTES;
        }
        self.is_in_line = true;
        let senders = &services.connections().large_senders;
        senders.may_read((caller.id, self.bytes), excess, is_held, services.clock().now()) && !is_held
    }
}
