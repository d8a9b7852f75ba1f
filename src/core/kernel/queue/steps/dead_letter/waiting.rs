//! Dead letters whose targets are unavailable for a long time.
//!
//! Such an entry stays in the state *leaving*, but is *set aside*: it does not count against the limit of letters in
//! flight, so the queue continues to expire and deliver other messages. If the store has its message, the message
//! leaves memory, and the letter is built again when the target is back.

use super::to_alternate;
use crate::command::{Command, CommandLog, DropReason, count_of, push_sequence};
use crate::ids::{Sequence, Time};
use crate::message::{DeathReason, Message};
use crate::queue::entries::contents::EntryIndex;
use crate::queue::entries::entry::{LEAVING, REDELIVERED, SET_ASIDE, TO_ALTERNATE};
use crate::queue::features::holding::released;
use crate::queue::{Contents, DiscardReason, Queue, QueueGone, SharedWindows, Turn};
use std::sync::Arc;

/// The result of [`Queue::rebuild_dead_letter`].
#[derive(Debug, PartialEq)]
pub enum RebuiltLetter {
    /// The message for the targets.
    Ready(Arc<Message>),
    /// The store was asked for the message, which has this many bytes. Ask again later.
    Loading(u32),
    /// The entry is no longer leaving: its queue was deleted, or its message was unreadable.
    Gone,
}

impl Contents {
    /// Stops counting a leaving entry against the limit of letters in flight.
    pub(crate) fn set_aside(&mut self, entry_index: EntryIndex) {
        let entry = self.at_mut(entry_index);
        if !entry.has(SET_ASIDE) {
            entry.flags |= SET_ASIDE;
            let size = entry.size;
            self.set_aside.add_one(size);
        }
    }

    /// Lets a letter count against the limit of letters in flight again.
    pub(crate) fn end_setting_aside(&mut self, entry_index: EntryIndex) {
        let entry = self.at_mut(entry_index);
        if entry.has(SET_ASIDE) {
            entry.flags &= !SET_ASIDE;
            let size = entry.size;
            self.set_aside.remove_one(size);
        }
    }

    fn find_leaving(&mut self, sequence: Sequence) -> Option<EntryIndex> {
        self.find(sequence).filter(|index| self.at(*index).has(LEAVING))
    }
}

impl Queue {
    /// Sets a dead letter aside. Returns true if its message is now only in the store. The caller should then drop
    /// its copy, and call [`Queue::rebuild_dead_letter`] when it can send the letter.
    pub fn set_dead_letter_aside<L, W>(&mut self, sequence: Sequence, turn: &mut Turn<'_, L, W>) -> bool {
        let Some(entry_index) = self.state.contents.find_leaving(sequence) else { return false };
        // Expired entries may have waited for this letter, and consumers for the entries after them.
        turn.effects.more |= !self.state.contents.may_send_more(1);
        self.state.contents.set_aside(entry_index);
        self.unload_dead_letter(sequence)
    }

    /// Like [`Queue::set_dead_letter_aside`], but the letter still counts against the limit of letters in flight.
    pub fn unload_dead_letter(&mut self, sequence: Sequence) -> bool {
        let Some(entry_index) = self.state.contents.find_leaving(sequence) else { return false };
        let may_unload = !self.discipline.needs_messages() && self.can_rebuild_letters();
        let contents = &mut self.state.contents;
        let unloads = may_unload && contents.at(entry_index).position != 0;
        if unloads {
            contents.leave_to_store(entry_index);
        }
        unloads
    }

    /// Whether a letter may wait without its body. The letters of an auto-delete queue have to outlive it.
    #[must_use]
    pub fn can_rebuild_letters(&self) -> bool {
        !self.settings.auto_delete
    }

    /// Drops the entries of letters that wait, as a purge does. The caller has dropped the letters.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn purge_letters<L: CommandLog, W>(
        &mut self,
        sequences: &[Sequence],
        turn: &mut Turn<'_, L, W>,
    ) -> Result<u64, QueueGone> {
        self.check_usable()?;
        let mut ids = Vec::new();
        let leaving = sequences.iter().filter(|it| self.state.contents.find_leaving(**it).is_some());
        leaving.for_each(|sequence| push_sequence(&mut ids, *sequence));
        let purged = count_of(&ids);
        if purged > 0 {
            self.commit(&Command::Drop { ids: &ids, reason: DropReason::Purged }, turn);
        }
        self.counters.purged += purged;
        turn.effects.discard(DiscardReason::Purged, purged);
        Ok(purged)
    }

    /// Whether [`Queue::requeue_letters`] may be used. A group or a key may have moved on to a later message.
    #[must_use]
    pub fn can_requeue_letters(&self) -> bool {
        !self.discipline.has_groups() && self.discipline.keys().is_none()
    }

    /// Makes the entries of rejected messages ready again, instead of sending their letters.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn requeue_letters<L: CommandLog, W: SharedWindows>(
        &mut self,
        sequences: &[Sequence],
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(), QueueGone> {
        // A replicated log has recorded this flag when the messages were rejected.
        for &sequence in sequences {
            if let Some(entry_index) = self.state.contents.find_leaving(sequence) {
                self.state.contents.at_mut(entry_index).flags |= REDELIVERED;
            }
        }
        // Other letters may have waited for these.
        turn.effects.more |= !self.state.contents.may_send_more(1);
        self.stay(sequences, turn)
    }

    /// Builds a letter that was set aside. `died` is the time of its death.
    pub fn rebuild_dead_letter<L, W>(
        &mut self,
        sequence: Sequence,
        (reason, died): (DeathReason, Time),
        turn: &mut Turn<'_, L, W>,
    ) -> RebuiltLetter {
        let Some(entry_index) = self.state.contents.find_leaving(sequence) else {
            return RebuiltLetter::Gone;
        };
        let contents = &self.state.contents;
        match contents.message(entry_index) {
            Some(message) if self.delayed_exchange().is_some() => {
                RebuiltLetter::Ready(released(&message, self.settings.readers.of(message.origin)))
            }
            Some(message) if contents.at(entry_index).has(TO_ALTERNATE) => {
                RebuiltLetter::Ready(to_alternate(&message, &self.settings.name, reason))
            }
            Some(message) => {
                RebuiltLetter::Ready(self.settings.dead_message(&self.state.limits, &message, reason, died))
            }
            None => {
                self.state.contents.fetch_one(entry_index, turn.effects);
                RebuiltLetter::Loading(self.state.contents.at(entry_index).size)
            }
        }
    }
}
