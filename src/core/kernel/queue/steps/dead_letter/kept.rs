//! At-least-once dead letters: a letter that no target has taken stays in its queue, and is sent again.
//!
//! Its entry remains in the state *leaving*, so the log still has it. Each attempt builds the letter again, which lets a
//! corrected policy redirect it. The entry is set aside, so that the queue continues to expire and deliver other messages.

use super::BYTES_ON_THE_WAY;
use crate::command::{CommandLog, DropReason, SequenceRange, push_sequence};
use crate::effect::DeadLetter;
use crate::ids::{QueueId, Sequence, Time};
use crate::message::DeathReason;
use crate::queue::allowance::STEP_LIMIT;
use crate::queue::entries::entry::LOADED;
use crate::queue::read_ahead::FETCH_COST;
use crate::queue::{Contents, Queue, State, Turn};
use std::collections::VecDeque;

/// The pause between attempts, in milliseconds. It doubles while no letter leaves.
const MIN_PAUSE: u64 = 50;
const MAX_PAUSE: u64 = 1000;
/// One attempt reads this many times the bytes that the queue may read ahead.
const READS_PER_ATTEMPT: usize = 4;

/// A dead letter that a target has refused, or that has found no target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeptLetter {
    /// The entry in the source queue.
    pub sequence: Sequence,
    /// Why the message leaves.
    pub reason: DeathReason,
    /// The targets that have the message already, and must not get it again.
    pub taken_by: Vec<QueueId>,
}

/// The letters that wait for their next attempt.
#[derive(Debug, Default)]
pub(crate) struct KeptLetters(pub(crate) Option<Box<Waiting>>);

#[derive(Debug, Default)]
pub(crate) struct Waiting {
    letters: VecDeque<KeptLetter>,
    pub(crate) retry_at: Time,
    pause: u64,
}

impl From<DeathReason> for DropReason {
    fn from(reason: DeathReason) -> DropReason {
        match reason {
            DeathReason::Expired => DropReason::Expired,
            DeathReason::Rejected => DropReason::Rejected,
            DeathReason::Displaced => DropReason::Displaced,
            DeathReason::DeliveryLimit => DropReason::DeliveryLimit,
        }
    }
}

impl Contents {
    /// Sets a refused letter aside, unless `max_set_aside` letters are. Only about one attempt's messages stay in memory.
    fn keep_letter(&mut self, sequence: Sequence, max_set_aside: u64) {
        let Some(entry_index) = self.find(sequence) else { return };
        self.at_mut(entry_index).flags &= !LOADED;
        if self.set_aside.messages < max_set_aside {
            self.set_aside(entry_index);
        }
        if self.budget.is_some()
            && (self.set_aside.messages > STEP_LIMIT as u64 || self.set_aside.bytes > BYTES_ON_THE_WAY)
        {
            self.leave_to_store(entry_index);
        }
    }
}

impl KeptLetters {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.as_ref().is_none_or(|kept| kept.letters.is_empty())
    }

    #[inline]
    pub(crate) fn memory(&self) -> usize {
        self.0.as_ref().map_or(0, |kept| kept.letters.capacity() * size_of::<KeptLetter>())
    }

    fn pop_if(&mut self, is_wanted: impl FnOnce(&mut KeptLetter) -> bool) -> Option<KeptLetter> {
        self.0.as_mut()?.letters.pop_front_if(is_wanted)
    }

    /// Shortens the pause, because a target takes letters again.
    pub(crate) fn note_departure(&mut self) {
        if let Some(kept) = &mut self.0 {
            kept.pause = MIN_PAUSE;
        }
    }

    /// Removes all waiting letters from the list, and returns their entries.
    pub(crate) fn take_kept_letters(&mut self) -> Vec<SequenceRange> {
        let mut ids = Vec::new();
        let letters = self.0.take().into_iter().flat_map(|kept| kept.letters);
        letters.for_each(|letter| push_sequence(&mut ids, letter.sequence));
        ids
    }

    /// Lets those of these entries wait for their target again that have exceeded the delivery limit under an earlier leader.
    pub(crate) fn keep_exhausted(&mut self, state: &mut State, ids: &[SequenceRange], now: Time) {
        let has_target = state.limits.dead_letter_exchange.is_some();
        let Some(limit) = state.limits.delivery_limit.filter(|_| has_target) else { return };
        state.for_each(ids, |contents, entry_index| {
            let entry = contents.at(entry_index);
            if entry.is_ready() && u32::from(entry.delivery_count) > limit {
                let (sequence, reason) = (entry.sequence, DeathReason::DeliveryLimit);
                contents.mark_leaving(entry_index);
                let kept = self.0.get_or_insert_default();
                kept.retry_at = now;
                kept.letters.push_back(KeptLetter { sequence, reason, taken_by: Vec::new() });
            }
        });
    }
}

impl Queue {
    /// Whether dead letters stay in this queue until a target has taken them.
    #[must_use]
    pub fn keeps_dead_letters(&self) -> bool {
        self.state.limits.dead_letters_at_least_once == Some(true) && !self.state.emptying
    }

    /// Takes back dead letters that have not reached all their targets. A later [`Queue::tick`] sends them again.
    ///
    /// Their entries stay in memory, so at most `max_set_aside` are set aside. Further letters count as in flight, which
    /// eventually stops the expiry.
    pub fn keep_dead_letters<L: CommandLog, W>(
        &mut self,
        letters: Vec<KeptLetter>,
        max_set_aside: u64,
        turn: &mut Turn<'_, L, W>,
    ) {
        if self.is_gone() {
            return;
        }
        let was_full = !self.state.contents.may_send_more(1);
        for letter in &letters {
            if self.delayed_exchange().is_some() {
                // One full queue must not hold up the messages that the exchange has for other queues.
                self.set_dead_letter_aside(letter.sequence, turn);
            } else {
                self.state.contents.keep_letter(letter.sequence, max_set_aside);
            }
        }
        // Expired entries may have waited for these letters, and consumers for the entries after them.
        turn.effects.more |= was_full && self.state.contents.may_send_more(1);
        let kept = self.kept_letters.0.get_or_insert_default();
        if kept.letters.is_empty() {
            kept.retry_at = turn.now.after_milliseconds(kept.pause.max(MIN_PAUSE));
        }
        kept.letters.extend(letters);
        self.finish(turn);
    }

    /// Sends the oldest waiting letters again, if their pause is over.
    pub(crate) fn retry_kept_letters<L: CommandLog, W>(&mut self, turn: &mut Turn<'_, L, W>) {
        let Some(kept) = self.kept_letters.0.as_mut().filter(|kept| kept.retry_at <= turn.now) else {
            return;
        };
        if kept.letters.is_empty() {
            self.kept_letters.0 = None;
            return;
        }
        kept.pause = (kept.pause * 2).clamp(MIN_PAUSE, MAX_PAUSE);
        kept.retry_at = turn.now.after_milliseconds(kept.pause);
        if !self.has_letter_exchange() {
            return;
        }
        let (mut bytes, mut read, mut loading) = (0, 0, Vec::new());
        let mut lacks_memory = false;
        let max_read = turn.effects.allowance.read_ahead.saturating_mul(READS_PER_ATTEMPT);
        for _ in 0..STEP_LIMIT {
            let Some(letter) = self.kept_letters.pop_if(|_| bytes < BYTES_ON_THE_WAY && read < max_read)
            else {
                break;
            };
            let contents = &mut self.state.contents;
            let Some(entry_index) = contents.find(letter.sequence) else { continue };
            let size = contents.at(entry_index).size;
            bytes += u64::from(size);
            if contents.message(entry_index).is_some() {
                turn.effects.dead_letters.extend(self.rebuild_kept_letter(letter, turn.now));
            } else {
                lacks_memory |= !contents.fetch_one(entry_index, turn.effects) && loading.is_empty();
                read += size as usize + FETCH_COST;
                loading.push(letter);
            }
        }
        // Letters whose messages are being read come first, so that no further ones are read meanwhile.
        let kept = self.kept_letters.0.get_or_insert_default();
        if lacks_memory {
            // The queue is offered memory at some later moment, which a pause would miss.
            kept.retry_at = turn.now;
        }
        loading.into_iter().rev().for_each(|letter| kept.letters.push_front(letter));
    }

    /// Sends the letters whose messages were read for an attempt. Until then, those messages cannot leave memory.
    pub(crate) fn send_loaded_letters<L, W>(&mut self, turn: &mut Turn<'_, L, W>) {
        if self.kept_letters.is_empty() || self.state.frozen || !self.has_letter_exchange() {
            return;
        }
        while let Some(letter) = self.kept_letters.pop_if(|letter| {
            let contents = &mut self.state.contents;
            let entry_index = contents.find(letter.sequence);
            entry_index.is_some_and(|it| contents.at(it).has(LOADED) && contents.message(it).is_some())
        }) {
            turn.effects.dead_letters.extend(self.rebuild_kept_letter(letter, turn.now));
        }
    }

    /// False if the policy with the dead-letter exchange was removed. It may be about to be replaced.
    fn has_letter_exchange(&self) -> bool {
        self.state.limits.dead_letter_exchange.is_some() || self.delayed_exchange().is_some()
    }

    /// `None` if the entry is gone, or only the store has its message.
    fn rebuild_kept_letter(&mut self, letter: KeptLetter, now: Time) -> Option<DeadLetter> {
        let KeptLetter { sequence, reason, taken_by } = letter;
        let entry_index = self.state.contents.find(sequence)?;
        if self.delayed_exchange().is_some() {
            return self.release_letter(entry_index, taken_by, now);
        }
        let message = self.state.contents.message(entry_index)?;
        Some(DeadLetter {
            queue: self.state.id,
            sequence: Some(sequence),
            reason,
            alternate: None,
            message: self.settings.dead_message(&self.state.limits, &message, reason, now),
            expires: Time(0),
            taken_by: self.keeps_dead_letters().then_some(taken_by),
        })
    }
}
