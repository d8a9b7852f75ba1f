//! Expiry of messages, and of unused queues.
//!
//! As in RabbitMQ, only the first message of each priority level is checked. A message that has expired behind one
//! that lives longer is dropped when it becomes the first, and is never delivered. A last-value queue by routing key
//! drops each message on time.

use crate::command::{Command, CommandLog, DropReason, push_sequence};
use crate::ids::{Sequence, Time};
use crate::message::DeathReason;
use crate::queue::allowance::STEP_LIMIT;
use crate::queue::entries::contents::EntryIndex;
use crate::queue::{DiscardReason, Queue, QueueGone, SharedWindows, State, Turn};

impl State {
    /// Whether expired entries can leave now. They wait if too many dead letters are leaving.
    pub(crate) fn may_expire(&self, steps: u64) -> bool {
        self.limits.dead_letter_exchange.is_none() || self.may_send_more(steps)
    }
}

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
        if self.state.frozen {
            self.state.offer_at = Time(0);
            return Ok(());
        }
        if !self.state.emptying {
            self.extended.check_alerts_before_dispatch(&self.state.contents, turn.now, turn.effects);
        }
        if let Some(keys) = self.discipline.keys_mut().filter(|keys| keys.is_postponed) {
            keys.drop_replaced(&mut self.state, &mut turn.effects.scratch.replaced);
        }
        self.dispatch_offered(turn);
        self.activate_due(turn);
        if self.ids.deadline(&self.state).is_some_and(|time| time <= turn.now) {
            self.ids.clear(&mut self.state, turn.log);
        }
        if self.trim_at.0 != 0 && self.trim_at <= turn.now {
            self.trim_at = Time(0);
            self.state.contents.trim();
        }
        if self.delete_time().0 != 0 && self.delete_time() <= turn.now {
            turn.effects.delete_me = true;
            // The queue asks only once.
            self.extended.extension_state().delete_at = Time(0);
        }
        self.continue_succession(turn.now);
        self.gate.clear_deadline();
        self.dispatch(turn);
        self.finish(turn);
        // This comes last, because the step may have added dead letters.
        if self.idle_end().is_some_and(|end| end <= turn.now) {
            turn.effects.delete_me = true;
        }
        Ok(())
    }

    /// A time to live of 0 means "deliver now or drop", so the waits for the log and for the store must not count.
    pub(crate) fn dispatch_offered<L: CommandLog, W: SharedWindows>(&mut self, turn: &mut Turn<'_, L, W>) {
        if self.state.offer_at.0 != 0 && self.state.contents.expiring > 0 && !self.state.frozen {
            let now = std::mem::replace(&mut turn.now, self.state.offer_at);
            self.dispatch_ready(turn);
            turn.now = now;
        }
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

    pub(crate) fn is_used(&self) -> bool {
        self.consumers.len() > 0 || self.awaits_consumers()
    }

    /// When the queue expires because nobody uses it.
    pub(crate) fn idle_end(&self) -> Option<Time> {
        let expires = self.state.limits.expires?;
        // The deletion would drop the dead letters that a target has refused.
        (!self.is_used() && !self.state.emptying && self.outbound.len() == 0)
            .then(|| self.last_used.after_milliseconds(expires))
    }

    /// Drop or dead-letter the first entries of each level that have expired.
    pub(crate) fn expire_heads<L: CommandLog, W>(&mut self, turn: &mut Turn<'_, L, W>) {
        let expiry = self.state.expiry_check(turn.now);
        if self.state.contents.expiring == 0 && expiry.expired_below.0 == 0 {
            return;
        }
        if self.state.limits.dead_letter_exchange.is_none() {
            self.drop_expired_pages(expiry.expired_below, turn);
        }
        for left in (0..STEP_LIMIT).rev() {
            let Some(due) = self.discipline.keys_mut().and_then(|keys| keys.expiries.pop_due(turn.now))
            else {
                break;
            };
            turn.effects.more |= left == 0 && self.state.may_expire(1);
            let contents = &mut self.state.contents;
            if let Some(entry_index) = contents.find(due).filter(|it| contents.at(*it).is_ready()) {
                self.expire(entry_index, turn);
            }
        }
        let (mut swept, mut level_index) = (0, 0);
        while level_index < self.state.contents.head_levels() {
            while let Some(place) = self.state.contents.levels[level_index].next_ready() {
                let entry_index = EntryIndex { level_index, place };
                if !self.state.contents.at(entry_index).expired_at(expiry)
                    || self.state.contents.follows_page(entry_index)
                {
                    break;
                }
                if swept == STEP_LIMIT {
                    turn.effects.more |= self.state.may_expire(1);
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

    /// Expire a ready entry. False if it has to wait for other dead letters to leave.
    pub(crate) fn expire<L: CommandLog, W>(
        &mut self,
        entry_index: EntryIndex,
        turn: &mut Turn<'_, L, W>,
    ) -> bool {
        let may_expire = self.state.may_expire(1);
        if may_expire {
            self.expire_at_once(entry_index, turn);
        }
        may_expire
    }

    /// Expire a ready entry, however many dead letters are leaving.
    pub(crate) fn expire_at_once<L: CommandLog, W>(
        &mut self,
        entry_index: EntryIndex,
        turn: &mut Turn<'_, L, W>,
    ) {
        if self.state.limits.dead_letter_exchange.is_some() {
            self.dead_letter(entry_index, DeathReason::Expired, turn);
        } else {
            push_sequence(&mut turn.effects.scratch.expired, self.state.contents.at(entry_index).sequence);
            self.state.contents.mark_leaving(entry_index);
        }
        self.counters.expired += 1;
    }

    /// Drop stored pages that have expired without reading them, because their messages are not needed.
    pub(crate) fn drop_expired_pages<L: CommandLog, W>(
        &mut self,
        before: Sequence,
        turn: &mut Turn<'_, L, W>,
    ) {
        let expired = self
            .state
            .contents
            .stored_pages()
            .take_while(|stored_page| stored_page.last < before)
            .filter(|stored_page| !self.state.page_is_purged(stored_page.last))
            .take(STEP_LIMIT);
        let expired: Vec<_> = expired.collect();
        let (ids, messages) = (
            self.state.contents.ranges_of(expired.iter().copied()),
            expired.iter().map(|it| it.messages).sum(),
        );
        if !ids.is_empty() {
            turn.effects.more |= expired.len() == STEP_LIMIT;
            self.counters.expired += messages;
            turn.effects.discard(DiscardReason::Expired, messages);
            self.commit(&Command::Drop { ids: &ids, reason: DropReason::Expired }, turn);
        }
    }
}
