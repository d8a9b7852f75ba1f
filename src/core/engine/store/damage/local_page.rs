//! Rebuilds a damaged page of a local queue from the records of its messages, which name their sequences.
//!
//! The messages are copied, because a search cannot tell a live record from a copy that compaction has abandoned.

use super::RepairOutcome;
use super::examination::Examiner;
use super::exchange::{DamagedPage, NewPage};
use super::search::FoundMessages;
use crate::store::live_state::LiveState;
use crate::store::reading::WholeMessage;
use fairlead_journal::{Position, ReadError};
use fairlead_kernel::queue::SavedEntry;
use fairlead_kernel::{QueueId, Sequence, Time};
use std::collections::BTreeMap;

impl<L: LiveState> Examiner<'_, L> {
    /// Returns `None` if the page stays unreadable for now. This blocks.
    pub(super) fn rebuild_page(&self, queue: &(QueueId, L::Queue), position: u64) -> Option<()> {
        let store = self.store;
        if store.repairs.is_page_lost(position) {
            return None;
        }
        let Some(damaged) = DamagedPage::find(store, self.state, queue.0, position) else { return Some(()) };
        let _claim = store.claim_with_reserve(damaged.page.bytes)?;
        let mut entries = self.find_entries(queue, &damaged, position)?;
        if !damaged.matches(&entries) {
            // Later records may have removed entries between those of the page.
            entries = self.find_entries(queue, &damaged, u64::MAX)?;
        }
        if entries.is_empty() {
            store.repairs.lost_pages.lock().insert(position);
            return None;
        }
        let (mut new, mut repaired) = (NewPage::new(store, &damaged), Vec::new());
        self.visit_intact(entries.iter().map(|entry| entry.position), |index, (message, body)| {
            let (sequence, mut encoded) = (entries[index].sequence, Vec::new());
            message.encode_whole(&mut encoded, sequence, body);
            new.add(sequence, Some(&encoded));
            repaired.push(sequence);
            self.state.keep_pace_with_disk();
        })?;
        let entries = damaged.complete(entries.clone()).unwrap_or(entries);
        for entry in entries.iter().filter(|it| repaired.binary_search(&it.sequence).is_err()) {
            new.add(entry.sequence, None);
        }
        new.install(self.state, entries)?;
        let (first, count) = (damaged.page.first, repaired.len() as u64);
        self.state.report_repair(queue.0, first, count, RepairOutcome::FromJournal);
        if count < damaged.page.messages {
            self.state.report_repair(queue.0, first, damaged.page.messages - count, RepairOutcome::Lost);
        }
        // A start would still need the damaged page.
        store.checkpoints.bring_forward(store.journal.next());
        Some(())
    }

    /// The entries that the page can have had according to the records before `end`, in the order of their sequences.
    fn find_entries(
        &self,
        (id, cell): &(QueueId, L::Queue),
        damaged: &DamagedPage,
        end: u64,
    ) -> Option<Vec<SavedEntry>> {
        let (store, page) = (self.store, &damaged.page);
        let segments = page.stored.iter().filter_map(|(at, _)| store.journal.segment_of(Position(*at)));
        let segments = segments.filter_map(|segment| store.journal.range_of(segment));
        let found = FoundMessages::in_segments(store, *id, &Vec::from_iter(segments), end).ok()?;
        let found = Vec::from_iter(found.messages.range(page.first..=page.last));
        // A record has the due time of its publish, but neither that of a retry nor the end of the delay.
        let (mut exact, mut retries) = (BTreeMap::<Sequence, _>::new(), BTreeMap::new());
        self.visit_intact(found.iter().map(|(_, position)| **position), |index, (message, body)| {
            let (&sequence, &position) = found[index];
            let mut entry = self.state.with_log(cell, |queue, _| {
                queue.contents().saved_form(sequence, &message.entry(body), position)
            });
            let is_retry = page.delay.is_some_and(|it| entry.due < it.first_due);
            entry.due = page.delay.map_or(Time(0), |it| entry.due.max(it.first_due));
            entry.redelivered = is_retry || page.has_redelivered();
            (if is_retry { &mut retries } else { &mut exact }).insert(sequence, entry);
        })?;
        let mut entries = damaged.select(&exact);
        if (entries.len() as u64) < page.messages {
            entries.extend(damaged.select(&retries));
            entries.sort_unstable_by_key(|entry| entry.sequence);
        }
        Some(entries)
    }

    /// Skips the messages that are damaged or gone. Returns `None` after any other error, which may pass.
    fn visit_intact(
        &self,
        positions: impl Iterator<Item = u64>,
        mut visit: impl FnMut(usize, WholeMessage<'_>),
    ) -> Option<()> {
        let mut is_complete = true;
        self.store.visit_messages(positions, |index, read| match read {
            Ok(message) => visit(index, message),
            Err(error) => is_complete &= error.is_damage() || matches!(error, ReadError::NotFound(_)),
        });
        is_complete.then_some(())
    }
}
