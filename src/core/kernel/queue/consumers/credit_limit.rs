//! Credit that a client states as an absolute delivery count, as AMQP 1.0 does.
//!
//! Dispatch only decrements a consumer's credit. The delivery count is derived from that credit, so other consumers
//! pay nothing for it. All counts use serial number arithmetic.

use crate::queue::consumers::Consumers;
use crate::queue::delivery_batch::Slot;

/// The delivery counts at which a consumer has to stop.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CreditLimit {
    /// The client's limit; `None` if the client has never set one.
    pub(crate) requested: Option<u32>,
    /// The count at which too many deliveries are unsettled.
    window_end: Option<u32>,
    /// The count at which the consumer's present credit is used up.
    credit_end: u32,
}

impl CreditLimit {
    pub(crate) fn new(window: Option<u32>) -> CreditLimit {
        let window_end = window.map(|size| size.min(i32::MAX.cast_unsigned()));
        CreditLimit { requested: None, window_end, credit_end: 0 }
    }

    pub(crate) fn is_set(&self) -> bool {
        self.requested.is_some()
    }

    pub(crate) fn move_window(&mut self, distance: u32) {
        self.window_end = self.window_end.map(|end| end.wrapping_add(distance));
    }
}

impl Consumers {
    /// Changes a consumer's limit, and derives its credit again. `change` also gets the delivery count.
    pub(crate) fn change_limit(&mut self, slot: Slot, change: impl FnOnce(&mut CreditLimit, &mut u32)) {
        let Some(consumer) = self.get_mut(slot) else { return };
        let limit = &mut consumer.limit;
        let mut delivered = limit.credit_end.wrapping_sub(consumer.credit);
        change(limit, &mut delivered);
        let left = |end: u32| end.wrapping_sub(delivered).cast_signed().max(0).cast_unsigned();
        let credit = limit.requested.map_or(0, left).min(limit.window_end.map_or(u32::MAX, left));
        limit.credit_end = delivered.wrapping_add(credit);
        let leaves_ring = consumer.queued && credit == 0;
        self.change_credit(slot, |messages, bytes| (*messages, *bytes) = (credit, u64::MAX));
        if leaves_ring {
            self.end_turn(slot.index);
        } else {
            self.join_ring(slot.index);
        }
    }

    /// Adds to the window of a consumer with a credit limit. A negative number takes from it.
    pub(crate) fn adjust_window(&mut self, slot: Slot, messages: i32) {
        if self.get(slot).is_some_and(|consumer| consumer.limit.is_set()) {
            self.change_limit(slot, |limit, _| limit.move_window(messages.cast_unsigned()));
        }
    }
}
