//! Ready messages that are picked one by one, by an operator's filter or by a session that has browsed them.

use crate::command::{Command, CommandLog, DropReason, push_sequence};
use crate::ids::{Sequence, Time};
use crate::message::Message;
use crate::queue::allowance::STEP_LIMIT;
use crate::queue::delivery_batch::{BROWSED, Slot};
use crate::queue::entries::contents::EntryIndex;
use crate::queue::entries::entry::LEAVING;
use crate::queue::entries::key_index::hash_of_name;
use crate::queue::{DiscardReason, Queue, QueueGone, SharedWindows, Turn};
use std::sync::Arc;

/// The owner of a group while a browser holds one of its messages. No consumer has this slot.
const ACQUIRER: Slot = Slot { index: u32::MAX, generation: 0 };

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
                purged += u64::from(!self.state.page_is_purged(sequence));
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
    /// until [`Queue::moved`], [`Queue::begin_remote_move`] or [`Queue::stay`] is called. A message that only the store has is fetched,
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
                None => self.state.contents.fetch_message(entry_index, turn.effects),
            }
        }
        self.finish(turn);
        Ok(moving)
    }

    /// Remove messages from [`Queue::move_out`], because their target queues have them, or there is no target.
    ///
    /// # Errors
    /// [`QueueGone`] if nothing is left of the queue.
    pub fn moved<L: CommandLog, W: SharedWindows>(
        &mut self,
        sequences: &[Sequence],
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(), QueueGone> {
        self.check_exists()?;
        let mut ids = Vec::new();
        sequences.iter().for_each(|sequence| push_sequence(&mut ids, *sequence));
        if !ids.is_empty() {
            self.drop_departed(&ids, DropReason::Moved, turn);
        }
        self.dispatch(turn);
        self.finish(turn);
        Ok(())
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
        self.consumers.retry_parked = true;
        self.dispatch(turn);
        self.finish(turn);
        Ok(())
    }

    /// Take messages that a session has browsed, as if they were delivered to it. Returns those that were
    /// still ready. The session settles them like deliveries.
    ///
    /// A browser takes nothing from a browse-only queue, and nothing of a group that has an owner. These rules do
    /// not apply to the results of an operator's search, whose sequences are not marked as browsed.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn acquire(&mut self, deliveries: &[Sequence]) -> Result<Vec<Sequence>, QueueGone> {
        self.check_usable()?;
        let mut acquired = Vec::new();
        let is_stream = self.discipline.stream().is_some();
        for delivery in deliveries.iter().filter(|_| !is_stream) {
            let sequence = Sequence(delivery.0 & !BROWSED);
            if let Some(entry_index) = self.state.contents.find(sequence)
                && self.state.contents.at(entry_index).is_ready()
                && (delivery.0 & BROWSED == 0 || self.claim_for_browser(entry_index))
            {
                self.state.contents.acquire(entry_index);
                acquired.push(sequence);
            }
        }
        self.seldom_counters.get_or_insert_default().acquired += acquired.len() as u64;
        Ok(acquired)
    }

    /// Returns whether a browser may acquire this ready entry. If so, the entry's group is held until it is settled.
    fn claim_for_browser(&mut self, entry_index: EntryIndex) -> bool {
        if self.settings.browse_only {
            return false;
        }
        if !self.discipline.has_groups() {
            return true;
        }
        // The group of a message that only the store has is unknown, and may have an owner.
        let Some(message) = self.state.contents.message(entry_index) else { return false };
        let group = self.discipline.group_of(&self.settings.readers, &message);
        let Some((group, groups)) = group.zip(self.discipline.groups_mut()) else { return true };
        let is_free = groups.owner(&group).is_none();
        if is_free {
            groups.claim(group.into(), ACQUIRER, self.state.contents.at(entry_index).sequence);
        }
        is_free
    }

    /// Drops up to `most` ready messages of a key whose sequences are in this range, in a step of limited size. Returns
    /// their number, and the sequence at which to continue if there may be more.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn purge_key<L: CommandLog, W: SharedWindows>(
        &mut self,
        name: &[u8],
        sequences: std::ops::Range<Sequence>,
        most: u64,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(u64, Option<Sequence>), QueueGone> {
        let (hash, mut next, mut selected) = (hash_of_name(name), None, Vec::new());
        if let Some((index, number)) =
            self.state.contents.key_index.as_deref().and_then(|index| Some((index, index.number_of(hash)?)))
        {
            let mut ready = index.ready_of(number, sequences.start).take_while(|it| *it < sequences.end);
            // The shared key has the messages of other keys too.
            selected.extend(ready.by_ref().take(STEP_LIMIT).filter(|it| index.hash_of(*it) == hash));
            selected.truncate(most.try_into().unwrap_or(usize::MAX));
            next = ready.next().filter(|_| (selected.len() as u64) < most);
        }
        Ok((self.purge_selected(&selected, turn)?, next))
    }
}
