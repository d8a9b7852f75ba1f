//! The credit of consumers: how it is granted, spent, returned and flushed.

use crate::effect::Attached;
use crate::queue::consumers::Consumers;
use crate::queue::delivery_batch::Slot;
use crate::queue::turn::{Delivered, SharedWindows, Turn};

impl Consumers {
    /// Whether a consumer's byte credit is enough for a message. If not, the consumer is starved.
    pub(crate) fn affords(&mut self, index: u32, size: impl FnOnce() -> u64) -> bool {
        let Some(consumer) = self.at_mut(index) else { return false };
        if consumer.byte_credit != u64::MAX && consumer.byte_credit < size() {
            consumer.starved = true;
        }
        !consumer.starved
    }

    /// Take a message's size from a consumer's byte credit.
    pub(crate) fn spend(&mut self, index: u32, size: impl FnOnce() -> u64) {
        let Some(consumer) = self.at_mut(index) else { return };
        if consumer.byte_credit == u64::MAX {
            return;
        }
        let before = u32::from(consumer.is_limited());
        consumer.byte_credit = consumer.byte_credit.saturating_sub(size());
        consumer.starved = consumer.byte_credit == 0;
        let after = u32::from(consumer.is_limited());
        self.limited = self.limited + after - before;
    }

    /// Change a consumer's credit, in messages and bytes.
    pub(crate) fn change_credit(&mut self, slot: Slot, change: impl FnOnce(&mut u32, &mut u64)) {
        let Some(consumer) = self.get_mut(slot) else { return };
        let before = u32::from(consumer.is_limited());
        change(&mut consumer.credit, &mut consumer.byte_credit);
        consumer.starved = consumer.byte_credit == 0;
        let after = u32::from(consumer.is_limited());
        self.limited = self.limited + after - before;
    }

    /// Have a consumer lose its credit once it has got everything it can get.
    pub(crate) fn flush(&mut self, slot: Slot) {
        let Some(consumer) = self.get_mut(slot) else { return };
        let new = !std::mem::replace(&mut consumer.flushing, true);
        self.flushing += u32::from(new);
    }

    /// The consumers that are being flushed.
    pub(crate) fn flushing(&self) -> Vec<Slot> {
        self.iter().filter(|(_, consumer)| consumer.flushing).map(|(slot, _)| slot).collect()
    }

    /// Note that a consumer was flushed.
    pub(crate) fn end_flush(&mut self, slot: Slot) -> Option<Attached> {
        let consumer = self.get_mut(slot)?;
        consumer.flushing = false;
        let attached = consumer.attached(slot);
        self.flushing -= 1;
        Some(attached)
    }

    pub(crate) fn void_credit(&mut self, slot: Slot) {
        self.change_credit(slot, |credit, byte_credit| (*credit, *byte_credit) = (0, 0));
        if self.get(slot).is_some() {
            self.end_turn(slot.index);
        }
    }

    pub(crate) fn end_drain<L, W>(&mut self, slot: Slot, turn: &mut Turn<'_, L, W>) {
        self.change_limit(slot, |limit, delivered| limit.requested = Some(*delivered));
        turn.effects.drained.extend(self.end_flush(slot));
    }

    /// Give window credit back for settled deliveries, in one sum for each run of the same consumer.
    pub(crate) fn return_credit(&mut self, deliveries: &[Delivered]) {
        for run in deliveries.chunk_by(|left, right| left.1 == right.1) {
            if let Some(slot) = run[0].1 {
                self.remove_revoked(slot, run);
                self.add_credit(slot, u32::try_from(run.len()).unwrap_or(u32::MAX));
            }
        }
    }

    fn add_credit(&mut self, slot: Slot, messages: u32) {
        if let Some(consumer) = self.get_mut(slot)
            && consumer.windowed
        {
            let freed = messages.saturating_sub(consumer.excess);
            consumer.excess -= messages - freed;
            consumer.credit = consumer.credit.saturating_add(freed).min(consumer.window.max(consumer.credit));
            self.join_ring(slot.index);
        } else {
            self.adjust_window(slot, i32::try_from(messages).unwrap_or(i32::MAX));
        }
    }

    /// Takes a place in the window of a consumer's session. If that is full, the consumer leaves its ring. `delivered` is
    /// how many messages the queue has delivered so far.
    #[inline]
    pub(crate) fn window_open(
        &mut self,
        index: u32,
        windows: &mut impl SharedWindows,
        delivered: u64,
    ) -> bool {
        let is_open = self.at_mut(index).is_some_and(|it| it.take_window_place(windows, delivered));
        if !is_open {
            self.end_turn(index);
        }
        is_open
    }
}
