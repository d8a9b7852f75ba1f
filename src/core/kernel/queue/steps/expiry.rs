//! Expiry of messages, and of unused queues.
//!
//! As in RabbitMQ, only the first message of each priority level is checked. A message that has expired behind one
//! that lives longer is dropped when it becomes the first, and is never delivered.

use crate::command::{CommandLog, push_sequence};
use crate::ids::Time;
use crate::message::DeathReason;
use crate::queue::entries::contents::EntryIndex;
use crate::queue::entries::entry::MessageLocation;
use crate::queue::{Queue, QueueGone, STEP_LIMIT, SharedWindows, Turn};

impl Queue {
    /// Continue work that had to wait for a time, or that earlier steps had to leave. The owner of the log
    /// also calls this after it has applied a command.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn tick<L: CommandLog, W: SharedWindows>(
        &mut self,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(), QueueGone> {
        self.check_exists()?;
        let offer_at = std::mem::replace(&mut self.offer_at, Time(0));
        if self.paused {
            return Ok(());
        }
        self.check_alerts_before_dispatch(turn.now, turn.effects);
        if self.keys.as_ref().is_some_and(|keys| keys.is_postponed) {
            self.drop_replaced(turn);
        }
        if offer_at.0 != 0 {
            // A time to live of 0 means "deliver now or drop", so the wait for the log must not count.
            let now = std::mem::replace(&mut turn.now, offer_at);
            self.dispatch_ready(turn);
            turn.now = now;
        }
        self.activate_due(turn);
        self.retry_kept_letters(turn);
        if self.ids_expire_at().is_some_and(|time| time <= turn.now) {
            self.clear_ids(turn);
        }
        if self.trim_at.0 != 0 && self.trim_at <= turn.now {
            self.trim_at = Time(0);
            self.state.contents.trim();
        }
        if self.idle_end().is_some_and(|end| end <= turn.now) {
            turn.effects.delete_me = true;
        }
        if self.delete_time().0 != 0 && self.delete_time() <= turn.now {
            turn.effects.delete_me = true;
            self.clear_delete_time();
        }
        self.continue_succession(turn.now);
        if let Some(extended) = &mut self.extended {
            // The dispatch sets it again if the rate still holds a message back.
            extended.bucket.continue_at = Time(0);
        }
        self.dispatch(turn);
        self.finish(turn);
        Ok(())
    }

    /// Start the queue's idle time again, because it was declared again.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn touch(&mut self, now: Time) -> Result<(), QueueGone> {
        self.check_usable()?;
        self.mark_used(now);
        Ok(())
    }

    /// When the queue expires because nobody uses it.
    pub(crate) fn idle_end(&self) -> Option<Time> {
        let expires = self.state.limits.expires?;
        // Dead letters that are set aside would be deleted with the queue.
        (self.consumers.len() == 0 && !self.emptying && self.state.contents.set_aside.messages == 0)
            .then(|| self.last_used.after_milliseconds(expires))
    }

    /// Drop or dead-letter the first entries of each level that have expired.
    pub(crate) fn expire_heads<L: CommandLog, W>(&mut self, turn: &mut Turn<'_, L, W>) {
        let expiry = self.expiry_check(turn.now);
        if self.state.contents.expiring == 0 && expiry.expired_below.0 == 0 {
            return;
        }
        if self.state.limits.dead_letter_exchange.is_none() {
            self.drop_expired_pages(expiry.expired_below, turn);
        }
        let (mut swept, mut level_index) = (0, 0);
        while level_index < self.state.contents.head_levels() {
            while let Some(place) = self.state.contents.levels[level_index].next_ready() {
                let entry_index = EntryIndex { level_index, place };
                if !self.state.contents.at(entry_index).expired_at(expiry) {
                    break;
                }
                if swept == STEP_LIMIT {
                    turn.effects.more |= self.may_expire(1);
                    return;
                }
                swept += 1;
                if !self.expire(entry_index, turn) {
                    break;
                }
            }
            level_index += 1;
        }
    }

    /// Whether expired entries can leave now. They wait if too many dead letters are leaving.
    pub(crate) fn may_expire(&self, steps: u64) -> bool {
        self.state.limits.dead_letter_exchange.is_none() || self.state.contents.may_send_more(steps)
    }

    /// Expire a ready entry. False if it has to wait for its message, for memory, or for other dead letters to leave.
    pub(crate) fn expire<L: CommandLog, W>(
        &mut self,
        entry_index: EntryIndex,
        turn: &mut Turn<'_, L, W>,
    ) -> bool {
        let entry = self.state.contents.at(entry_index);
        // A dead letter is a copy, also of a message that many queues share. Reading a message reserves its bytes.
        let is_letter = self.state.limits.dead_letter_exchange.is_some();
        let is_copied = is_letter && !matches!(entry.location, MessageLocation::Stored);
        self.may_expire(1)
            && (!is_letter || turn.effects.allowance.admits_letter())
            && (!is_copied || turn.effects.allowance.reserve(entry.size))
            && self.expire_at_once(entry_index, turn)
    }

    /// Expire a ready entry, however many dead letters are leaving. False if its message must be fetched
    /// first.
    pub(crate) fn expire_at_once<L: CommandLog, W>(
        &mut self,
        entry_index: EntryIndex,
        turn: &mut Turn<'_, L, W>,
    ) -> bool {
        if self.state.limits.dead_letter_exchange.is_some() {
            if matches!(self.state.contents.at(entry_index).location, MessageLocation::Stored) {
                self.fetch_message(entry_index, turn.effects);
                return false;
            }
            self.dead_letter(entry_index, DeathReason::Expired, turn);
        } else {
            push_sequence(&mut turn.effects.scratch.expired, self.state.contents.at(entry_index).sequence);
            self.state.contents.mark_leaving(entry_index);
        }
        self.counters.expired += 1;
        true
    }
}
