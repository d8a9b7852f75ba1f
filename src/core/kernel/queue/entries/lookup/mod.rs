//! Finds entries and their messages for the store and for operators. Nothing here changes the logged state.
//!
//! - `cursor.rs`: a walk in the order of delivery.
//! - `positions.rs`: where the store has the messages.

pub(crate) mod cursor;
mod positions;

use crate::command::{NewEntry, SequenceRange, push_sequence};
use crate::ids::Sequence;
use crate::message::MessageView;
use crate::queue::allowance::STEP_LIMIT;
use crate::queue::entries::contents::Contents;
use crate::queue::entries::entry::{Entry, MessageLocation};
use crate::queue::entries::key_index::KeyVolumes;
use crate::queue::entries::priority_level::PriorityLevel;
use crate::queue::entries::volume::Volume;

impl Contents {
    #[inline]
    pub(crate) fn delayed_volume(&self) -> Volume {
        self.schedule.as_ref().map_or_else(Volume::default, |schedule| schedule.volume)
    }

    pub(crate) fn depth(&self) -> Volume {
        self.ready + self.unsettled + self.leaving + self.delayed_volume()
    }

    /// The lowest sequence of any entry, including those that consumers hold. `None` if the queue is empty.
    #[must_use]
    pub fn oldest_sequence(&self) -> Option<Sequence> {
        let loaded = self.levels.iter().filter_map(|level| Some(level.iter().next()?.sequence));
        loaded.chain(self.stored_pages.front().map(|page| page.first)).min()
    }

    /// The lowest sequence of a ready entry of any priority. No stored page is read.
    pub fn oldest_ready_sequence(&mut self) -> Option<Sequence> {
        let stored = self.stored_pages.front().map(|page| page.first);
        // The level after the stored pages has only newer entries.
        let open = self.open_levels();
        let levels = self.levels.iter_mut().take(open);
        levels
            .filter_map(|level| level.next_ready().map(|place| level.at(place).sequence))
            .chain(stored)
            .min()
    }

    /// The ready messages that `wanted` picks, in the order of their sequences from `from` on. At most 1,024
    /// are checked. The second value says where to continue, if there are more. Messages that only the store
    /// has are skipped.
    pub fn select(
        &self,
        from: Sequence,
        mut wanted: impl FnMut(&MessageView<'_>) -> bool,
    ) -> (Vec<Sequence>, Option<Sequence>) {
        let mut picked = Vec::new();
        let mut next = from;
        for _ in 0..STEP_LIMIT {
            let Some((sequence, entry_index)) = self.first_from(next) else { return (picked, None) };
            let message = self.at(entry_index).is_ready().then(|| self.message(entry_index)).flatten();
            if message.is_some_and(|message| wanted(&message)) {
                picked.push(sequence);
            }
            next = Sequence(sequence.0 + 1);
        }
        (picked, Some(next))
    }

    /// The ready entries from `from` on whose messages [`Contents::select`] would skip, up to about this many bytes, and the
    /// first such entry beyond them.
    #[must_use]
    pub fn skipped_by_select(&self, from: Sequence, max_bytes: u64) -> (Vec<Sequence>, Option<Sequence>) {
        let entries =
            std::iter::successors(self.first_from(from), |(it, _)| self.first_from(Sequence(it.0 + 1)));
        let entries = entries.take(STEP_LIMIT).map(|(_, entry_index)| self.at(entry_index));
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
    pub fn unload_all(&mut self, sequences: &[Sequence]) {
        sequences.iter().for_each(|it| self.find(*it).into_iter().for_each(|found| self.unload(found)));
    }

    /// The entries that consumers hold, and those that are leaving.
    #[must_use]
    pub fn busy_entries(&self) -> Vec<SequenceRange> {
        let count = usize::try_from(self.unsettled.messages + self.leaving.messages).unwrap_or(usize::MAX);
        let entries = self.levels.iter().flat_map(PriorityLevel::iter);
        let mut ranges = Vec::new();
        for Entry { sequence, .. } in entries.filter(|entry| !entry.is_ready()).take(count) {
            push_sequence(&mut ranges, *sequence);
        }
        ranges
    }

    /// All messages that are ready or held by consumers.
    pub(crate) fn ready_and_unsettled(&self) -> Volume {
        self.ready + self.unsettled
    }

    /// Bytes of all messages that the queue has let in since it was created, or since the broker started.
    #[must_use]
    pub fn entered_bytes(&self) -> u64 {
        self.entered_bytes
    }

    /// The number of entries with an expiry, not counting those in pages.
    #[must_use]
    #[inline]
    pub fn expiring(&self) -> u64 {
        self.expiring
    }

    /// Bytes of the messages that a restart would lose.
    #[must_use]
    pub fn unstored_bytes(&self) -> u64 {
        self.unstored_bytes
    }

    /// The volumes of these entries by key, without delayed ones.
    pub(crate) fn key_volumes(&self, entries: &[NewEntry<'_>]) -> KeyVolumes {
        let mut volumes = KeyVolumes::new();
        for entry in entries.iter().filter(|entry| !entry.is_delayed()) {
            *volumes.entry(self.key_of(&entry.message)).or_default() +=
                Volume { messages: 1, bytes: self.size_of(&entry.message) };
        }
        volumes
    }
}
