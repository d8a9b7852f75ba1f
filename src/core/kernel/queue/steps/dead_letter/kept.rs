//! At-least-once dead letters: a letter that no target has taken stays in its queue, and is sent again.
//!
//! Its entry remains in the state *leaving*, so the log still has it. Each attempt builds the letter again, which lets a
//! corrected policy redirect it.

use crate::command::{CommandLog, DropReason, SequenceRange, push_sequence};
use crate::effect::DeadLetter;
use crate::ids::{QueueId, Sequence, Time};
use crate::message::DeathReason;
use crate::queue::allowance::STEP_LIMIT;
use crate::queue::entries::entry::LOADED;
use crate::queue::{Queue, State, Turn};
use std::collections::VecDeque;

/// The pause between attempts, in milliseconds. It doubles while no letter leaves.
const MIN_PAUSE: u64 = 50;
const MAX_PAUSE: u64 = 1000;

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

impl KeptLetters {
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
    pub fn keep_dead_letters<L: CommandLog, W>(
        &mut self,
        letters: Vec<KeptLetter>,
        turn: &mut Turn<'_, L, W>,
    ) {
        if self.is_gone() {
            return;
        }
        for letter in &letters {
            if self.delayed_exchange().is_some() {
                // One full queue must not hold up the messages that the exchange has for other queues.
                self.set_dead_letter_aside(letter.sequence, turn);
            } else if let Some(entry_index) = self.state.contents.find(letter.sequence) {
                self.state.contents.end_setting_aside(entry_index);
                self.state.contents.at_mut(entry_index).flags &= !LOADED;
            }
        }
        let kept = self.kept_letters.0.get_or_insert_default();
        if kept.letters.is_empty() {
            kept.retry_at = turn.now.after_milliseconds(kept.pause.max(MIN_PAUSE));
        }
        kept.letters.extend(letters);
        self.finish(turn);
    }

    /// Sends the oldest waiting letters again, if their pause is over.
    pub(crate) fn retry_kept_letters<L: CommandLog, W>(&mut self, turn: &mut Turn<'_, L, W>) {
        let is_holding = self.delayed_exchange().is_some();
        let Some(kept) = self.kept_letters.0.as_mut().filter(|kept| kept.retry_at <= turn.now) else {
            return;
        };
        if kept.letters.is_empty() {
            self.kept_letters.0 = None;
            return;
        }
        kept.pause = (kept.pause * 2).clamp(MIN_PAUSE, MAX_PAUSE);
        kept.retry_at = turn.now.after_milliseconds(kept.pause);
        // The policy with the dead-letter exchange was removed. It may be about to be replaced.
        if self.state.limits.dead_letter_exchange.is_none() && !is_holding {
            return;
        }
        let due: Vec<KeptLetter> = kept.letters.drain(..kept.letters.len().min(STEP_LIMIT)).collect();
        // Letters whose messages are being read come first next time, so that no further ones are read meanwhile.
        let loading: Vec<KeptLetter> =
            due.into_iter().filter_map(|letter| self.send_again(letter, turn)).collect();
        let kept = self.kept_letters.0.get_or_insert_default();
        loading.into_iter().rev().for_each(|letter| kept.letters.push_front(letter));
    }

    /// Returns the letter if its message has to be read first.
    fn send_again<L: CommandLog, W>(
        &mut self,
        letter: KeptLetter,
        turn: &mut Turn<'_, L, W>,
    ) -> Option<KeptLetter> {
        let entry_index = self.state.contents.find(letter.sequence)?;
        let Some(message) = self.state.contents.message(entry_index) else {
            // The letter was set aside before it was refused.
            self.state.contents.fetch_one(entry_index, turn.effects);
            return Some(letter);
        };
        let KeptLetter { sequence, reason, taken_by } = letter;
        let letter = match self.delayed_exchange() {
            Some(_) => self.release_letter(entry_index, taken_by, turn.now)?,
            None => DeadLetter {
                queue: self.state.id,
                sequence: Some(sequence),
                reason,
                alternate: None,
                message: self.settings.dead_message(&self.state.limits, &message, reason, turn.now),
                expires: Time(0),
                taken_by: self.keeps_dead_letters().then_some(taken_by),
            },
        };
        turn.effects.dead_letters.push(letter);
        None
    }
}
