//! Requeues at the tail whose messages have left memory since their delivery.
//!
//! Such an entry is *leaving* and set aside until the store has read its message. The messages are read a few at a time,
//! so that requeueing any number of deliveries at once takes little memory. Later requeues wait too, to keep the order.

use crate::command::{Command, CommandLog};
use crate::ids::Sequence;
use crate::queue::allowance::STEP_LIMIT;
use crate::queue::entries::contents::EntryIndex;
use crate::queue::entries::entry::{FETCHING, LEAVING, MessageLocation};
use crate::queue::read_ahead::FETCH_COST;
use crate::queue::{Contents, Queue, Turn};
use std::collections::VecDeque;

/// The waiting entries, oldest first.
pub(crate) type UnreadRequeues = VecDeque<Sequence>;

impl Contents {
    fn fetch_unread<L, W>(&mut self, waiting: &UnreadRequeues, turn: &mut Turn<'_, L, W>) {
        let mut bytes = 0;
        for sequence in waiting.iter().take(STEP_LIMIT) {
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
    /// Requeues a delivered entry at the tail, now or when its message has been read.
    pub(crate) fn requeue_at_tail_when_read<L: CommandLog, W>(
        &mut self,
        entry_index: EntryIndex,
        turn: &mut Turn<'_, L, W>,
    ) {
        let entry = self.state.contents.at(entry_index);
        if !self.pending.has_unread() && !matches!(entry.location, MessageLocation::Stored) {
            return self.requeue_at_tail(entry_index, turn);
        }
        let (sequence, failures) = (entry.sequence, entry.delivery_count);
        self.state.contents.mark_leaving(entry_index);
        self.state.contents.set_aside(entry_index);
        self.pending.change(|lists| lists.unread.push_back(sequence));
        if turn.log.is_handed_over() {
            // A new leader would find the entry ready.
            self.commit(&Command::Redeliver { sequence, failures }, turn);
        }
    }

    /// Carries out the oldest waiting requeues whose messages have arrived, and asks for the next ones.
    #[cold]
    pub(crate) fn continue_unread_requeues<L: CommandLog, W>(&mut self, turn: &mut Turn<'_, L, W>) {
        let mut waiting = self.pending.take_unread();
        for _ in 0..STEP_LIMIT {
            let Some(&sequence) = waiting.front() else { return };
            let contents = &mut self.state.contents;
            // An entry whose message was unreadable is gone.
            if let Some(entry_index) = contents.find(sequence).filter(|it| contents.at(*it).has(LEAVING)) {
                // The removal of an earlier entry, or the arrival of the message, causes the next step.
                let has_room = contents.keeps_pace(1);
                if !has_room || contents.message(entry_index).is_none() {
                    if has_room && !contents.at(entry_index).has(FETCHING) {
                        self.state.contents.fetch_unread(&waiting, turn);
                    }
                    return self.pending.change(|lists| lists.unread = waiting);
                }
                contents.end_setting_aside(entry_index);
                self.requeue_at_tail(entry_index, turn);
                turn.effects.more = true;
            }
            waiting.pop_front();
        }
        self.pending.change(|lists| lists.unread = waiting);
        turn.effects.more = true;
    }
}
