//! Detaches consumers from a queue.
//!
//! Consumers that detach together receive no messages while the others are being detached. The next single
//! active consumer receives all messages in order.

use crate::command::CommandLog;
use crate::delivery::Outcome;
use crate::ids::Time;
use crate::queue::{Delivered, Queue, QueueGone, SharedWindows, Slot, Turn};

/// How long the next single active consumer waits for what a cancelled one still holds, in milliseconds. Many
/// clients cancel before they close the connection, and what they hold comes back a few round trips later.
const SUCCESSION: u64 = 500;

impl Queue {
    /// Deliver nothing more to these consumers, whatever credit they get, because they are about to leave.
    /// They keep their places until then, so that no other consumer becomes the single active one too early.
    pub fn serve_no_more(&mut self, slots: &[Slot]) {
        slots.iter().for_each(|slot| self.consumers.close(*slot));
    }

    /// Deliver nothing more to any consumer of this queue.
    pub fn serve_nobody_more(&mut self) {
        let slots: Vec<Slot> = self.consumers.iter().map(|(slot, _)| slot).collect();
        self.serve_no_more(&slots);
    }

    /// Detach consumers, and settle what their session held in the same step. So the next consumer gets all
    /// messages in order.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn leave<L: CommandLog, W: SharedWindows>(
        &mut self,
        slots: &[Slot],
        held: &[Delivered],
        outcome: Outcome,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(), QueueGone> {
        self.check_usable()?;
        self.remove_consumers(slots, turn);
        self.settle_without_dispatch(held, outcome, None, turn);
        self.serve_remaining(turn);
        Ok(())
    }

    /// Prepare for the end of a consumer whose session keeps what the consumer holds.
    pub(crate) fn begin_succession(&mut self, slot: Slot, now: Time) {
        let was_active = self.settings.single_active && self.is_active(slot);
        let left = self.unsettled().messages;
        if let Some(extended) = self.extended.0.as_mut().filter(|_| was_active && left > 0) {
            extended.succession = now.after_milliseconds(SUCCESSION);
        }
    }

    /// Choose the next single active consumer, if the queue waits for that.
    #[inline]
    pub(crate) fn continue_succession(&mut self, now: Time) {
        if self.extended.0.as_ref().is_some_and(|extended| extended.succession.0 != 0) {
            self.choose_active(now);
        }
    }

    /// Choose the next single active consumer if there is none now, unless what the last one held may still
    /// come back.
    pub(crate) fn choose_active(&mut self, now: Time) {
        let waits = self.unsettled().messages > 0;
        let Some(extended) = self.extended.0.as_mut().filter(|_| self.settings.single_active) else { return };
        if waits && now < extended.succession {
            return;
        }
        extended.succession = Time(0);
        self.consumers.retry_parked |= self.consumers.choose_active().is_some();
    }

    pub(crate) fn remove_consumers<L: CommandLog, W>(&mut self, slots: &[Slot], turn: &mut Turn<'_, L, W>) {
        for slot in slots {
            let Some(gone) = self.consumers.remove(*slot) else { continue };
            if let Some(stream) = self.discipline.stream_mut() {
                stream.remove_reader(&mut self.state, &mut self.consumers, *slot, !gone.suspended, turn);
            }
            if gone.observer {
                continue;
            }
            if gone.no_local || (gone.is_selecting() && self.consumers.selecting == 0) {
                // Perhaps every consumer takes any message now.
                self.discipline.wake_all(&mut self.state.contents);
            }
            self.last_used = turn.now;
            self.delete_if_unused(turn);
        }
    }

    /// Serve the remaining consumers after others have left.
    pub(crate) fn serve_remaining<L: CommandLog, W: SharedWindows>(&mut self, turn: &mut Turn<'_, L, W>) {
        self.choose_active(turn.now);
        self.consumers.retry_parked = true;
        self.dispatch(turn);
        self.finish(turn);
    }
}
