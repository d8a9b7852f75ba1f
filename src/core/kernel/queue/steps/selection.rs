//! Ready messages that are picked one by one, by an operator's filter or by a session that has browsed them.

use crate::command::{Command, CommandLog, DropReason, push_sequence};
use crate::ids::{Sequence, Time};
use crate::message::{Message, MessageView};
use crate::queue::entries::entry::{LEAVING, MessageLocation};
use crate::queue::{BROWSED, DiscardReason, Queue, QueueGone, STEP_LIMIT, SharedWindows, Turn};
use std::sync::Arc;

/// A message on its way to another queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Moving {
    /// The message's sequence in this queue.
    pub sequence: Sequence,
    /// The message.
    pub message: Arc<Message>,
    /// When the message expires; `Time(0)` is never.
    pub expires: Time,
    /// The priority of its entry.
    pub priority: u8,
}

impl Queue {
    /// The ready messages that `wanted` picks, in the order of their sequences from `from` on. At most 1,024
    /// are checked. The second value says where to continue, if there are more. Messages that only the store
    /// has are skipped.
    pub fn select(
        &self,
        from: Sequence,
        mut wanted: impl FnMut(&MessageView<'_>) -> bool,
    ) -> (Vec<Sequence>, Option<Sequence>) {
        let contents = &self.state.contents;
        let mut picked = Vec::new();
        let mut next = from;
        for _ in 0..STEP_LIMIT {
            let Some((sequence, entry_index)) = contents.first_from(next) else { return (picked, None) };
            let message =
                contents.at(entry_index).is_ready().then(|| contents.message(entry_index)).flatten();
            if message.is_some_and(|message| wanted(&message)) {
                picked.push(sequence);
            }
            next = Sequence(sequence.0 + 1);
        }
        (picked, Some(next))
    }

    /// The ready entries from `from` on whose messages [`Queue::select`] would skip, up to about this many bytes, and the
    /// first such entry beyond them.
    #[must_use]
    pub fn skipped_by_select(&self, from: Sequence, max_bytes: u64) -> (Vec<Sequence>, Option<Sequence>) {
        let contents = &self.state.contents;
        let entries = std::iter::successors(contents.first_from(from), |(it, _)| {
            contents.first_from(Sequence(it.0 + 1))
        });
        let entries = entries.take(STEP_LIMIT).map(|(_, entry_index)| contents.at(entry_index));
        let (mut skipped, mut bytes) = (Vec::new(), 0);
        for entry in entries.filter(|it| it.is_ready() && matches!(it.location, MessageLocation::Stored)) {
            if bytes >= max_bytes {
                return (skipped, Some(entry.sequence));
            }
            bytes += u64::from(entry.size);
            skipped.push(entry.sequence);
        }
        (skipped, None)
    }

    /// Frees the memory of those of these messages that are ready, if memory is short.
    pub fn unload(&mut self, sequences: &[Sequence]) {
        let contents = &mut self.state.contents;
        sequences
            .iter()
            .for_each(|it| contents.find(*it).into_iter().for_each(|found| contents.unload(found)));
    }

    /// Drop those of these messages that are ready. Returns how many.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn purge_selected<L: CommandLog, W: SharedWindows>(
        &mut self,
        sequences: &[Sequence],
        turn: &mut Turn<'_, L, W>,
    ) -> Result<u64, QueueGone> {
        self.check_usable()?;
        let mut ids = Vec::new();
        let mut purged = 0;
        for &sequence in sequences {
            if let Some(entry_index) = self.state.contents.find(sequence)
                && self.state.contents.at(entry_index).is_ready()
            {
                push_sequence(&mut ids, sequence);
                self.state.contents.mark_leaving(entry_index);
                purged += u64::from(!self.page_is_purged(sequence));
            }
        }
        if !ids.is_empty() {
            self.commit(&Command::Drop { ids: &ids, reason: DropReason::Purged }, turn);
        }
        self.counters.purged += purged;
        turn.effects.discard(DiscardReason::Purged, purged);
        self.finish(turn);
        Ok(purged)
    }

    /// Take those of these messages that are ready, to put them into another queue. They stay here as leaving
    /// until [`Queue::departed`] or [`Queue::stay`] is called. A message that only the store has is fetched,
    /// and is not taken this time.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn move_out<L: CommandLog, W: SharedWindows>(
        &mut self,
        sequences: &[Sequence],
        turn: &mut Turn<'_, L, W>,
    ) -> Result<Vec<Moving>, QueueGone> {
        self.check_usable()?;
        let mut moving = Vec::new();
        for &sequence in sequences {
            let Some(entry_index) = self.state.contents.find(sequence) else { continue };
            let entry = self.state.contents.at(entry_index);
            if !entry.is_ready() {
                continue;
            }
            let (expires, priority) = (entry.expires, entry.priority);
            match self.state.contents.message(entry_index) {
                Some(message) => {
                    moving.push(Moving { sequence, message: message.to_shared(), expires, priority });
                    self.state.contents.mark_leaving(entry_index);
                }
                None => self.fetch_message(entry_index, turn.effects),
            }
        }
        self.finish(turn);
        Ok(moving)
    }

    /// Make messages ready again that were leaving. They keep their places.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn stay<L: CommandLog, W: SharedWindows>(
        &mut self,
        sequences: &[Sequence],
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(), QueueGone> {
        self.check_exists()?;
        for &sequence in sequences {
            if let Some(entry_index) = self.state.contents.find(sequence) {
                self.state.contents.return_to_ready(entry_index, LEAVING);
            }
        }
        self.retry_parked = true;
        self.dispatch(turn);
        self.finish(turn);
        Ok(())
    }

    /// Take messages that a session has browsed, as if they were delivered to it. Returns those that were
    /// still ready. The session settles them like deliveries.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn acquire(&mut self, deliveries: &[Sequence]) -> Result<Vec<Sequence>, QueueGone> {
        self.check_usable()?;
        let mut acquired = Vec::new();
        for delivery in deliveries.iter().filter(|_| self.stream.is_none()) {
            let sequence = Sequence(delivery.0 & !BROWSED);
            if let Some(entry_index) = self.state.contents.find(sequence)
                && self.state.contents.at(entry_index).is_ready()
            {
                self.state.contents.acquire(entry_index);
                acquired.push(sequence);
            }
        }
        self.seldom_counters.get_or_insert_default().acquired += acquired.len() as u64;
        Ok(acquired)
    }
}
