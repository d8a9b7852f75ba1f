//! Messages that are paged out to the store. The queue asks for them with [`crate::effect::Fetch`], and gets
//! them here.
//!
//! Dispatch never assumes that a message is in memory.

use crate::command::{Command, CommandLog, DropReason, SequenceRange, count_of, push_sequence};
use crate::effect::Fetch;
use crate::ids::{Sequence, Time};
use crate::message::MessageView;
use crate::queue::entries::entry::{Entry, FETCHING, MessageLocation};
use crate::queue::entries::priority_level::PriorityLevel;
use crate::queue::{DiscardReason, Queue, QueueGone, RunRule, SavedEntry, SharedWindows, StoredPage, Turn};
use std::num::NonZeroUsize;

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
        self.outbound.note_read();
        self.dispatch_offered(turn);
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
                if let Some(keys) = self.discipline.keys_mut() {
                    keys.index(&mut self.state.contents, &self.settings.readers, std::iter::once(*sequence));
                }
            } else if self.discipline.needs_messages() {
                self.state.contents.load_delayed(*sequence, message);
            }
        }
        self.consumers.retry_parked = true;
    }

    /// Limit the bytes of messages in memory. Above the limit, new messages are left to the store if it has
    /// them. Does nothing for last-value queues, which need the heads of all messages.
    pub fn set_memory_budget(&mut self, bytes: usize) {
        if let Some(stream) = self.discipline.stream_mut() {
            stream.budget = bytes;
            self.state.contents.budget =
                NonZeroUsize::new(if stream.has_readers() { bytes.max(1) } else { 1 });
        } else if !self.discipline.needs_messages() {
            self.state.contents.budget = NonZeroUsize::new(bytes.max(1));
        }
    }

    /// Drop messages that the store cannot read at these positions. A message that was moved in the meantime
    /// is asked for again. The reason is [`DropReason::Unreadable`], or [`DropReason::Lost`] if the store has already
    /// established and counted the loss.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn lost<L: CommandLog, W: SharedWindows>(
        &mut self,
        fetches: &[Fetch],
        reason: DropReason,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(), QueueGone> {
        self.check_exists()?;
        self.outbound.note_read();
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
        let entry_index = self.discipline.next(&mut self.state, Time(0), PriorityLevel::next_ready)?;
        let entry = self.state.contents.at(entry_index);
        let Entry { sequence, position, size: length, .. } = *entry;
        matches!(entry.location, MessageLocation::Stored).then_some(Fetch { sequence, position, length })
    }

    /// Note that the store has copied messages. Each item is a sequence, the old position and the new one.
    /// [`Contents::take_released`] then lists the position that is not needed: the old one, or the new one if
    /// the entry is gone or was moved again.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn relocated(&mut self, moves: &[(Sequence, u64, u64)]) -> Result<(), QueueGone> {
        self.check_exists()?;
        for &(sequence, from, to) in moves {
            let unneeded = match self.state.contents.position_mut(sequence) {
                Some(position) if *position == from => std::mem::replace(position, to),
                _ => to,
            };
            self.state.contents.released.push(unneeded);
        }
        Ok(())
    }

    /// The pages of delayed entries that should leave memory now. Give them to the store, then call
    /// [`Contents::run_made`](crate::queue::Contents::run_made).
    pub fn run_to_make(&mut self, rule: RunRule) -> Option<Vec<Vec<SavedEntry>>> {
        // Deduplication asks for entries by their sequences.
        if self.ids.is_used() { None } else { self.state.contents.plan_run(rule) }
    }

    /// Put the entries of a page into memory. With `None` the page cannot be read, and its messages
    /// are lost. Does nothing if the queue cannot load that page now.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn page_loaded<L: CommandLog, W: SharedWindows>(
        &mut self,
        page: u64,
        entries: Option<&[SavedEntry]>,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(), QueueGone> {
        self.check_exists()?;
        self.state.contents.page_wanted = false;
        match (self.state.page_to_load(page), entries) {
            (None, _) => {}
            (Some(_), Some(entries)) => self.state.contents.unfold(page, entries),
            (Some(&StoredPage { first, last, messages, .. }), None) => {
                self.seldom_counters.get_or_insert_default().unreadable += messages;
                turn.effects.discard(DiscardReason::Unreadable, messages);
                let ids = &[SequenceRange { first, last }];
                self.commit(&Command::Drop { ids, reason: DropReason::Unreadable }, turn);
            }
        }
        self.dispatch(turn);
        self.finish(turn);
        Ok(())
    }

    /// Puts the entries of a requested page into memory. With `None` the page cannot be read, and its messages are lost.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn delayed_page_loaded<L: CommandLog, W: SharedWindows>(
        &mut self,
        page: u64,
        entries: Option<&[SavedEntry]>,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(), QueueGone> {
        self.check_exists()?;
        let run = self.state.contents.run_beginning_with(page);
        if run.is_some() && entries.is_none() && turn.log.is_handed_over() {
            // This removes nothing, but makes the group replace a replica that cannot read its messages.
            self.commit(&Command::Drop { ids: &[], reason: DropReason::Unreadable }, turn);
            return Ok(());
        }
        let contents = &mut self.state.contents;
        contents.schedule.iter_mut().for_each(|schedule| _ = schedule.runs.wanted.take_if(|it| *it == page));
        if let (Some(lost), None) = (run.and_then(|last| contents.take_run_page(last, entries)), entries) {
            self.seldom_counters.get_or_insert_default().unreadable += lost.messages;
            turn.effects.discard(DiscardReason::Unreadable, lost.messages);
        }

        self.dispatch(turn);
        self.finish(turn);
        Ok(())
    }
}
