//! Settlements that need their message, which has left memory since its delivery: dead letters, and requeues at the tail.
//!
//! Such an entry is *leaving* and set aside until the store has read its message. The messages are read a few at a time,
//! so that rejecting any number of deliveries at once takes little memory. Later settlements wait too, to keep the order.

use crate::command::{Command, CommandLog, DropReason, SequenceRange};
use crate::ids::Sequence;
use crate::message::DeathReason;
use crate::queue::allowance::STEP_LIMIT;
use crate::queue::entries::contents::EntryIndex;
use crate::queue::entries::entry::{FETCHING, LEAVING, MessageLocation};
use crate::queue::read_ahead::FETCH_COST;
use crate::queue::{Contents, DiscardReason, Queue, Turn};
use std::collections::VecDeque;

/// What a settlement does with its message.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Disposal {
    DeadLetter(DeathReason),
    RequeueAtTail,
}

/// The waiting settlements, oldest first.
pub(crate) type UnreadSettlements = VecDeque<(Sequence, Disposal)>;

impl Contents {
    fn fetch_unread<L, W>(&mut self, waiting: &UnreadSettlements, turn: &mut Turn<'_, L, W>) {
        let mut bytes = 0;
        for (sequence, _) in waiting.iter().take(STEP_LIMIT) {
            let Some(entry_index) = self.find(*sequence) else { continue };
            if bytes >= turn.effects.allowance.read_ahead {
                return;
            }
            bytes += self.at(entry_index).size as usize + FETCH_COST;
            if self.message(entry_index).is_none() && !self.fetch_one(entry_index, turn.effects) {
                return;
            }
        }
    }
}

impl Queue {
    /// Carries out the settlement of a delivered entry, now or when its message has been read.
    pub(crate) fn dispose<L: CommandLog, W>(
        &mut self,
        entry_index: EntryIndex,
        disposal: Disposal,
        turn: &mut Turn<'_, L, W>,
    ) {
        let entry = self.state.contents.at(entry_index);
        if !self.pending.has_unread() && !matches!(entry.location, MessageLocation::Stored) {
            return self.dispose_now(entry_index, disposal, turn);
        }
        let (sequence, failures) = (entry.sequence, entry.delivery_count);
        self.state.contents.mark_leaving(entry_index);
        self.state.contents.set_aside(entry_index);
        self.pending.change(|lists| lists.unread.push_back((sequence, disposal)));
        if turn.log.is_handed_over() {
            // A new leader would find the entry ready.
            self.commit(&Command::Redeliver { sequence, failures }, turn);
        }
    }

    fn dispose_now<L: CommandLog, W>(
        &mut self,
        entry_index: EntryIndex,
        disposal: Disposal,
        turn: &mut Turn<'_, L, W>,
    ) {
        let has_target =
            self.state.limits.dead_letter_exchange.is_some() || self.alternate_exchange().is_some();
        match disposal {
            Disposal::RequeueAtTail => self.requeue_at_tail(entry_index, turn),
            Disposal::DeadLetter(reason) if has_target => self.dead_letter(entry_index, reason, turn),
            // The policy with the dead-letter exchange was removed while the message was being read.
            Disposal::DeadLetter(reason) => {
                let ids = [SequenceRange::one(self.state.contents.at(entry_index).sequence)];
                let is_rejected = reason == DeathReason::Rejected;
                turn.effects.discard(
                    if is_rejected { DiscardReason::Rejected } else { DiscardReason::DeliveryLimit },
                    1,
                );
                self.commit(&Command::Drop { ids: &ids, reason: DropReason::from(reason) }, turn);
            }
        }
    }

    /// Carries out the oldest waiting settlements whose messages have arrived, and asks for the next ones.
    #[cold]
    pub(crate) fn continue_unread_settlements<L: CommandLog, W>(&mut self, turn: &mut Turn<'_, L, W>) {
        let mut waiting = self.pending.take_unread();
        for _ in 0..STEP_LIMIT {
            let Some(&(sequence, disposal)) = waiting.front() else { return };
            let contents = &mut self.state.contents;
            // An entry whose message was unreadable is gone.
            if let Some(entry_index) = contents.find(sequence).filter(|it| contents.at(*it).has(LEAVING)) {
                // The departure of an earlier letter, or the arrival of the message, causes the next step.
                let has_room = contents.may_send_more(1);
                if !has_room || contents.message(entry_index).is_none() {
                    if has_room && !contents.at(entry_index).has(FETCHING) {
                        self.state.contents.fetch_unread(&waiting, turn);
                    }
                    return self.pending.change(|lists| lists.unread = waiting);
                }
                contents.end_setting_aside(entry_index);
                self.dispose_now(entry_index, disposal, turn);
                turn.effects.more |= matches!(disposal, Disposal::RequeueAtTail);
            }
            waiting.pop_front();
        }
        self.pending.change(|lists| lists.unread = waiting);
        turn.effects.more = true;
    }
}
