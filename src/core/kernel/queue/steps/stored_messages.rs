//! Messages that are paged out to the store. The queue asks for them with [`crate::effect::Fetch`], and gets
//! them here.
//!
//! Dispatch never assumes that a message is in memory.

use crate::command::{Command, CommandLog, DropReason, NewEntry, count_of, push_sequence};
use crate::effect::Fetch;
use crate::ids::{Sequence, Time};
use crate::message::{Message, MessageView};
use crate::queue::entries::entry::{Entry, FETCHING, MessageLocation};
use crate::queue::{DiscardReason, Queue, QueueGone, SavedEntry, SavedMessage, SharedWindows, Turn};
use std::num::NonZeroUsize;
use std::ops::Range;

impl Queue {
    /// Mark all messages as possibly delivered, because the broker has started again.
    pub fn may_have_been_delivered(&mut self) {
        self.apply(&Command::Suspect { below: Sequence(u64::MAX) }, &[]);
    }

    /// Keep messages that have come from the store, and serve the consumers that waited for them.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn loaded<L: CommandLog, W: SharedWindows>(
        &mut self,
        messages: &[(Sequence, MessageView<'_>)],
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(), QueueGone> {
        self.check_exists()?;
        self.restore_messages(messages);
        self.dispatch(turn);
        self.finish(turn);
        Ok(())
    }

    /// Keep messages that have come from the store. Nothing else happens before the next step, so that a
    /// start can complete all queues before any of them acts.
    pub fn restore_messages(&mut self, messages: &[(Sequence, MessageView<'_>)]) {
        for (sequence, message) in messages {
            if let Some(entry_index) = self.state.contents.find(*sequence)
                && matches!(self.state.contents.at(entry_index).location, MessageLocation::Stored)
            {
                self.state.contents.load_message(entry_index, message);
                self.index_keys(std::iter::once(*sequence));
            } else if self.needs_messages() {
                self.state.contents.load_delayed(*sequence, message);
            }
        }
        self.retry_parked = true;
    }

    /// Limit the bytes of messages in memory. Above the limit, new messages are left to the store if it has
    /// them. Does nothing for last-value queues, which need the heads of all messages.
    pub fn set_memory_budget(&mut self, bytes: usize) {
        if let Some(stream) = &mut self.stream {
            stream.budget = bytes;
            self.state.contents.budget =
                NonZeroUsize::new(if stream.has_readers() { bytes.max(1) } else { 1 });
        } else if !self.needs_messages() {
            self.state.contents.budget = NonZeroUsize::new(bytes.max(1));
        }
    }

    /// Drop messages that the store cannot read at these positions. A message that was moved in the meantime
    /// is asked for again.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn lost<L: CommandLog, W: SharedWindows>(
        &mut self,
        fetches: &[Fetch],
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(), QueueGone> {
        self.drop_stored(fetches, DropReason::Unreadable, turn)
    }

    /// Like [`Queue::lost`], for messages whose loss the store has already established and counted.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn lost_everywhere<L: CommandLog, W: SharedWindows>(
        &mut self,
        fetches: &[Fetch],
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(), QueueGone> {
        self.drop_stored(fetches, DropReason::Lost, turn)
    }

    fn drop_stored<L: CommandLog, W: SharedWindows>(
        &mut self,
        fetches: &[Fetch],
        reason: DropReason,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(), QueueGone> {
        self.check_exists()?;
        let mut ids = Vec::new();
        for Fetch { sequence, position, .. } in fetches {
            let Some(entry_index) = self.state.contents.find(*sequence) else { continue };
            let entry = self.state.contents.at_mut(entry_index);
            if !matches!(entry.location, MessageLocation::Stored) {
                continue;
            }
            entry.flags &= !FETCHING;
            if entry.position == *position {
                self.state.contents.mark_leaving(entry_index);
                push_sequence(&mut ids, *sequence);
            }
        }
        if !ids.is_empty() {
            if reason == DropReason::Unreadable {
                self.seldom_counters.get_or_insert_default().unreadable += count_of(&ids);
            }
            turn.effects.discard(DiscardReason::Unreadable, count_of(&ids));
            self.commit(&Command::Drop { ids: &ids, reason }, turn);
        }
        self.dispatch(turn);
        self.finish(turn);
        Ok(())
    }

    /// The stored message that a Get waits for, whether it was asked for or not.
    pub fn next_fetch(&mut self) -> Option<Fetch> {
        let entry_index = if self.is_fair() { self.next_fair() } else { self.state.contents.next_ready() }?;
        let entry = self.state.contents.at(entry_index);
        let Entry { sequence, position, size: length, .. } = *entry;
        matches!(entry.location, MessageLocation::Stored).then_some(Fetch { sequence, position, length })
    }

    /// Whether the queue works only with all its messages in memory.
    #[must_use]
    pub fn needs_messages(&self) -> bool {
        self.keys.is_some()
    }

    /// Where the store has an entry's message. `None` if it has not, or there is no such entry.
    pub fn position_of(&mut self, sequence: Sequence) -> Option<u64> {
        self.position_mut(sequence).copied().filter(|position| *position != 0)
    }

    /// An entry with its message, if that is in memory.
    pub fn in_memory(&mut self, sequence: Sequence) -> Option<NewEntry<'_>> {
        let found = self.state.contents.find(sequence);
        let contents = &self.state.contents;
        let Some(entry_index) = found else {
            let &SavedEntry { ref message, expires, due, priority, .. } = contents.delayed(sequence)?;
            let SavedMessage::Here(message) = message else { return None };
            return Some(NewEntry { message: Message::view(message), expires, due, priority });
        };
        let Entry { expires, priority, .. } = *contents.at(entry_index);
        Some(NewEntry { message: contents.message(entry_index)?, expires, due: Time(0), priority })
    }

    fn position_mut(&mut self, sequence: Sequence) -> Option<&mut u64> {
        let contents = &mut self.state.contents;
        match contents.find(sequence) {
            Some(entry_index) => Some(&mut contents.at_mut(entry_index).position),
            None => contents.delayed_mut(sequence).map(|entry| &mut entry.position),
        }
    }

    /// The entries whose messages the store has at these positions, in the order of their sequences.
    /// Delayed entries come last.
    pub fn stored_within(&self, positions: Range<u64>) -> impl Iterator<Item = (Sequence, u64)> {
        let entries = self.state.contents.in_order().into_iter();
        entries
            .map(|entry| (entry.sequence, entry.position))
            .chain(self.state.contents.delayed_in(..).map(|entry| (entry.sequence, entry.position)))
            .filter(move |(_, position)| positions.contains(position))
    }

    /// Note that the store has copied messages. Each item is a sequence, the old position and the new one.
    /// [`Queue::take_released`] then lists the position that is not needed: the old one, or the new one if
    /// the entry is gone or was moved again.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn relocated(&mut self, moves: &[(Sequence, u64, u64)]) -> Result<(), QueueGone> {
        self.check_exists()?;
        for &(sequence, from, to) in moves {
            let unneeded = match self.position_mut(sequence) {
                Some(position) if *position == from => std::mem::replace(position, to),
                _ => to,
            };
            self.state.contents.released.push(unneeded);
        }
        Ok(())
    }
}
