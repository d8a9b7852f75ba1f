//! Copies a queue to another one while it serves its clients.
//!
//! The caller reads the entries in the order of their sequences, and collects the commands that change them
//! meanwhile. The other queue gets both as commands, so it ends with the same entries under the same sequences.

use super::{QueueGone, Turn};
use crate::command::{Command, CommandLog, DropReason, NewEntry, RecordedCommand};
use crate::ids::{Sequence, Time};
use crate::queue::entries::saved::saved;
use crate::queue::features::extensions::Extended;
use crate::queue::{Queue, SavedEntry, SavedMessage, State};

/// The most entries that one call reads.
const ENTRIES_PER_STEP: usize = 4096;

/// The entries of a queue from some sequence on.
#[derive(Debug)]
pub enum Uncopied {
    /// These entries, in any state.
    Entries {
        /// The entries, in the order of their sequences.
        entries: Vec<SavedEntry>,
        /// Whether the queue has no later ones.
        is_end: bool,
    },
    /// The next entries are in a stored page, which the caller reads. It may begin with earlier entries.
    Page {
        /// Where the store has the page.
        position: u64,
        /// Whether all its messages may have been delivered.
        redelivered: bool,
        /// The delayed entries that lie between those of the page.
        delayed: Vec<SavedEntry>,
        /// The last sequence to copy, up to which `delayed` is complete.
        through: Sequence,
    },
}

impl Extended {
    fn changes(&mut self) -> Option<&mut Vec<RecordedCommand>> {
        self.0.as_mut()?.changes.as_mut()
    }

    /// Call this before the command is applied.
    #[inline]
    pub(crate) fn note_change(&mut self, state: &State, command: &Command<'_>) {
        let Some(changes) = self.changes() else { return };
        let change = match *command {
            Command::Settle { .. }
            | Command::Drop { .. }
            | Command::Requeue { .. }
            | Command::Redeliver { .. }
            | Command::Annotate { .. }
            | Command::Retry { .. }
            | Command::Unschedule { .. }
            | Command::Suspect { .. } => RecordedCommand::from(command),
            // The entries are copied again under their new sequences.
            Command::Activate { ids, .. } => RecordedCommand::Unschedule { ids: ids.to_vec() },
            Command::TxCommit { transaction, .. } => match state.parts.get(transaction) {
                Some(part) if !part.accepted.is_empty() => {
                    RecordedCommand::Drop { ids: part.accepted.clone(), reason: DropReason::Moved }
                }
                Some(_) | None => return,
            },
            Command::Enqueue { .. }
            | Command::Configure { .. }
            | Command::Origins(_)
            | Command::Ids(_)
            | Command::Stream(_)
            | Command::Delete
            | Command::TxPart { .. }
            | Command::TxRollback { .. } => return,
        };
        changes.push(change);
    }
}

impl Queue {
    /// Begins or ends to collect commands for [`Queue::take_changes`].
    pub fn collect_changes(&mut self, collects: bool) {
        let extended = self.extended.extension_state();
        extended.changes = collects.then(Vec::new);
    }

    /// The commands that have changed or removed entries since the last call. Commands that add entries are left out.
    pub fn take_changes(&mut self) -> Vec<RecordedCommand> {
        self.extended.changes().map(std::mem::take).unwrap_or_default()
    }

    /// The entries from a sequence on. The last one may take their size beyond `max_bytes`.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn uncopied(&self, mut from: Sequence, max_bytes: u64) -> Result<Uncopied, QueueGone> {
        self.check_usable()?;
        let contents = &self.state.contents;
        let page = contents.stored_pages.get(contents.stored_pages.partition_point(|page| page.last < from));
        let (mut entries, mut bytes) = (Vec::new(), 0);
        loop {
            let queued = contents.first_from(from);
            let delayed = contents.delayed_in(from..).next().map(|entry| entry.sequence);
            let next = queued.map(|(sequence, _)| sequence).into_iter().chain(delayed).min();
            let page = page.filter(|page| next.is_none_or(|sequence| page.first < sequence));
            let is_full = bytes >= max_bytes || entries.len() == ENTRIES_PER_STEP;
            match (page, next) {
                (Some(page), _) if entries.is_empty() && !is_full => {
                    let mut between = contents.delayed_in(from..=page.last);
                    let delayed = between.by_ref().take(ENTRIES_PER_STEP).cloned().collect();
                    let through = between.next().map_or(page.last, |entry| Sequence(entry.sequence.0 - 1));
                    return Ok(Uncopied::Page {
                        position: page.page,
                        redelivered: page.redelivered,
                        delayed,
                        through,
                    });
                }
                (None, Some(sequence)) if !is_full => {
                    if let Some(entry) = contents.delayed(sequence) {
                        bytes += u64::from(contents.size_of_saved(entry));
                        entries.push(entry.clone());
                    } else if let Some((_, index)) = queued {
                        let mut entry = saved(contents.at(index));
                        if let Some(message) = contents.message(index) {
                            entry.message = SavedMessage::Here(message.to_shared());
                        }
                        entries.push(entry);
                        bytes += u64::from(contents.at(index).size);
                    }
                    from = Sequence(sequence.0 + 1);
                }
                _ => return Ok(Uncopied::Entries { entries, is_end: page.is_none() && next.is_none() }),
            }
        }
    }

    /// Gives a command of the copied queue to this one, which must be frozen.
    ///
    /// # Errors
    /// [`QueueGone`] if the queue is deleted.
    pub fn replay<L: CommandLog, W>(
        &mut self,
        command: &Command<'_>,
        turn: &mut Turn<'_, L, W>,
    ) -> Result<(), QueueGone> {
        self.check_usable()?;
        if let Command::Enqueue { first, entries } = command {
            self.state.proposed =
                Sequence(self.state.proposed.max(*first).0.saturating_add(entries.len() as u64));
        }
        match *command {
            // The arrival of a stream's message travels as its due time, because publishes have no absolute expiry.
            Command::Enqueue { first, entries } if !self.discipline.expires_entries() => {
                let arrived = entries.iter().map(|it| NewEntry { expires: it.due, due: Time(0), ..*it });
                self.record(&Command::Enqueue { first, entries: &arrived.collect::<Vec<_>>() }, turn);
            }
            _ => self.commit(command, turn),
        }
        Ok(())
    }
}
