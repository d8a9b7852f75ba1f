//! Returns credit to consumers, and takes it away.

use crate::queue::consumers::Consumers;
use crate::queue::delivery_batch::Slot;
use crate::queue::turn::{Delivered, SharedWindows, Turn};

impl Consumers {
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

    /// Tells a consumer that it is cancelled, and ends its drain. The caller detaches it.
    pub(crate) fn cancel_consumer<L, W>(&self, slot: Slot, turn: &mut Turn<'_, L, W>) {
        let Some(consumer) = self.get(slot) else { return };
        turn.effects.cancelled.push(consumer.attached(slot));
        if consumer.flushing && consumer.limit.is_set() {
            turn.effects.drained.push(consumer.attached(slot));
        } else if consumer.flushing {
            turn.effects.flushed.push(consumer.attached(slot));
        }
    }

    pub(crate) fn cancel_all<L, W>(&mut self, turn: &mut Turn<'_, L, W>) {
        self.iter().for_each(|(slot, _)| self.cancel_consumer(slot, turn));
        *self = Consumers::default();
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
