//! Granting and revoking consumer credit.

use super::browse::NextToBrowse;
use crate::command::CommandLog;
use crate::queue::{Queue, QueueGone, SharedWindows, Slot, Turn};

impl Queue {
    /// Give more credit, in messages and bytes, to a consumer that started with none. `None` is no limit.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn give_credit<L: CommandLog, W: SharedWindows>(
        &mut self,
        slot: Slot,
        (messages, bytes): (Option<u32>, Option<u64>),
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(), QueueGone> {
        self.check_usable()?;
        self.consumers.change_credit(slot, |credit, byte_credit| {
            *credit = match messages {
                None => u32::MAX,
                Some(_) if *credit == u32::MAX => u32::MAX,
                Some(more) => credit.saturating_add(more).min(u32::MAX - 1),
            };
            *byte_credit = bytes.map_or(u64::MAX, |more| byte_credit.saturating_add(more));
        });
        self.consumers.join_ring(slot.index);
        self.consumers.retry_parked = true;
        self.dispatch(turn);
        self.finish(turn);
        Ok(())
    }

    /// Take all credit from a consumer.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn take_credit(&mut self, slot: Slot) -> Result<(), QueueGone> {
        self.check_usable()?;
        self.consumers.void_credit(slot);
        Ok(())
    }

    /// Deliver what a consumer can get with its credit, then take the rest of the credit away. Returns false
    /// if the consumer has to wait, for the store or for room in its outbox. It is then in
    /// [`crate::effect::Effects::flushed`] when all is delivered.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn flush<L: CommandLog, W: SharedWindows>(
        &mut self,
        slot: Slot,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<bool, QueueGone> {
        self.check_usable()?;
        if self.consumers.get(slot).is_none() {
            return Ok(true);
        }
        self.dispatch(turn);
        let flushed = self.is_flushed(slot, turn);
        if flushed {
            self.consumers.void_credit(slot);
        } else {
            self.consumers.flush(slot);
        }
        self.finish(turn);
        Ok(flushed)
    }

    /// Take the credit of consumers that were to be flushed and have got everything.
    pub(crate) fn finish_flushes<L, W>(&mut self, turn: &mut Turn<'_, L, W>) {
        for slot in self.consumers.flushing() {
            if !self.is_flushed(slot, turn) {
                continue;
            }
            if self.consumers.get(slot).is_some_and(|consumer| consumer.limit.is_set()) {
                self.consumers.end_drain(slot, turn);
            } else {
                self.consumers.void_credit(slot);
                turn.effects.flushed.extend(self.consumers.end_flush(slot));
            }
        }
    }

    /// Whether there is nothing that a consumer could get with its credit.
    pub(super) fn is_flushed<L, W>(&mut self, slot: Slot, turn: &mut Turn<'_, L, W>) -> bool {
        let has_credit = self.consumers.get(slot).is_some_and(|consumer| consumer.has_credit());
        if let Some(stream) = self.discipline.stream_mut() {
            let can_get_more = has_credit && self.gate.passage(&self.state, turn).admits(false);
            return stream.has_reader_drained(&self.state, slot, can_get_more).unwrap_or(true);
        }
        let Some(consumer) = self.consumers.get(slot).filter(|_| has_credit) else { return true };
        let (browse, has_room) = (consumer.browse, consumer.outbox_room > 0);
        // Any consumer of the step may have set `lacks_bytes`. A browser's own position shows whether it waits for memory.
        if !has_room || (!browse && turn.effects.allowance.lacks_bytes) {
            return false;
        }
        if !browse
            && (!self.gate.passage(&self.state, turn).admits(consumer.acknowledge)
                || turn.effects.allowance.lacks_entries)
        {
            return true;
        }
        let waits = match browse {
            true => {
                let search_budget = &mut turn.effects.scratch.search_budget;
                search_budget.begin();
                self.next_to_browse(slot.index, turn.now, search_budget) != NextToBrowse::Nothing
            }
            false => {
                self.discipline.may_have_more(&mut self.state, &self.consumers, slot.index)
                    || !self.state.may_expire(1)
            }
        };
        !waits && !turn.effects.more && self.state.contents.stored_pages().next().is_none()
    }

    /// Lets a consumer receive messages until its delivery count reaches `limit`. With `drain`, it loses its credit
    /// when no more messages are available, and is then listed in [`crate::effect::Effects::drained`].
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn set_credit<L: CommandLog, W: SharedWindows>(
        &mut self,
        slot: Slot,
        limit: u32,
        drain: bool,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(), QueueGone> {
        self.check_usable()?;
        self.consumers.change_limit(slot, |it, _| it.requested = Some(limit));
        self.consumers.retry_parked = true;
        self.dispatch(turn);
        if drain {
            self.consumers.flush(slot);
            if !self.state.frozen && !self.state.delivery_waits() && self.is_flushed(slot, turn) {
                self.consumers.end_drain(slot, turn);
            }
        }
        self.finish(turn);
        Ok(())
    }

    /// Lets a new consumer continue with the delivery count that it has reached with an earlier leader.
    pub fn resume_delivery_count(&mut self, slot: Slot, count: u32) {
        self.consumers.change_limit(slot, |limit, delivered| {
            *delivered = count;
            limit.move_window(count);
        });
    }
}
