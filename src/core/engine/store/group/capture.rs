//! The entries of a queue at one moment, which can be read while the queue goes on changing.

use crate::store::{Log, Store};
use fairlead_journal::ReadError;
use fairlead_kernel::queue::{IdChange, OriginChange, Part, Queue, SavedEntry, StoredRun, StreamChange};
use fairlead_kernel::{QueueId, Sequence};
use std::collections::{HashMap, VecDeque};

/// The positions in a capture stay valid only while the journal keeps its segments.
pub(crate) struct QueueCapture {
    pub(super) id: QueueId,
    pub(super) next: Sequence,
    pub(super) origins: Option<OriginChange>,
    pub(super) ids: VecDeque<IdChange>,
    pub(super) stream: Option<StreamChange>,
    pub(super) transactions: Vec<(u64, Part)>,
    /// The records of bodies that are stored apart from their message, by the message's position.
    pub(super) parts: HashMap<u64, Box<[u64]>>,
    in_memory: VecDeque<SavedEntry>,
    /// The runs of delayed entries. Each joins `in_memory` when its range is reached.
    runs: VecDeque<StoredRun>,
    /// The first sequence and the position of each page, and whether its entries may have been delivered.
    pages: VecDeque<(Sequence, u64, bool)>,
    /// The remaining entries of the page that is being read.
    in_page: VecDeque<SavedEntry>,
}

impl QueueCapture {
    /// Captures the applied state of a queue.
    pub(crate) fn of(queue: &Queue, log: &mut Log) -> QueueCapture {
        QueueCapture {
            id: queue.id(),
            origins: queue.origins().saved_origins(),
            stream: queue.saved_stream(),
            ids: queue.deduplication().saved_ids().collect(),
            next: queue.state().next_applied_sequence(),
            transactions: queue
                .state()
                .open_transactions()
                .map(|(number, part)| (number, part.clone()))
                .collect(),
            parts: log.journaled_mut().map(|journaled| journaled.parts.clone()).unwrap_or_default(),
            in_memory: queue.contents().stored_entries().collect(),
            pages: queue
                .contents()
                .stored_pages()
                .map(|page| (page.first, page.page, page.redelivered))
                .collect(),
            in_page: VecDeque::new(),
            runs: std::iter::successors(queue.contents().run_from(Sequence(0)), |run| {
                queue.contents().run_from(Sequence(run.last.0 + 1))
            })
            .collect(),
        }
    }

    /// Leaves out the entries of the page at this position.
    pub(super) fn forget_page(&mut self, position: u64) {
        self.pages.retain(|(_, page, _)| *page != position);
        self.runs.iter_mut().for_each(|run| run.pages.retain(|(page, _)| *page != position));
        self.runs.retain(|run| !run.pages.is_empty());
    }

    /// The entry with the next sequence. This blocks if it has to read a page.
    pub(super) fn next_entry(&mut self, store: &Store) -> Result<Option<SavedEntry>, ReadError> {
        if let Some(run) = self
            .runs
            .pop_front_if(|run| self.in_memory.front().is_none_or(|entry| run.first <= entry.sequence))
        {
            let mut read = store.read_run(&run)?;
            self.parts.extend(read.parts);
            read.entries.extend(std::iter::from_fn(|| {
                self.in_memory.pop_front_if(|entry| entry.sequence <= run.last)
            }));
            read.entries.sort_by_key(|entry| entry.sequence);
            read.entries.into_iter().rev().for_each(|entry| self.in_memory.push_front(entry));
        }
        let is_next = |(first, ..): &mut (Sequence, u64, bool)| {
            self.in_memory.front().is_none_or(|entry| *first < entry.sequence)
        };
        if self.in_page.is_empty()
            && let Some((_, position, redelivered)) = self.pages.pop_front_if(is_next)
        {
            let page = store.read_page(position)?;
            self.parts.extend(page.parts);
            self.in_page = page.entries.into();
            self.in_page.iter_mut().for_each(|entry| entry.redelivered |= redelivered);
        }
        // Delayed entries may lie between those of a page.
        let is_next =
            |entry: &mut SavedEntry| self.in_page.front().is_none_or(|paged| entry.sequence < paged.sequence);
        Ok(self.in_memory.pop_front_if(is_next).or_else(|| self.in_page.pop_front()))
    }
}
