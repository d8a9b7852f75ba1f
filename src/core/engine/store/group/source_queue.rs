//! A queue in a journal that is only read, and the other places that have its messages if that journal is damaged.

use super::capture::QueueCapture;
use crate::model::group_of;
use crate::store::damage::listing::Index;
use crate::store::damage::salvage::SkippedRecords;
use crate::store::damage::search::FoundMessages;
use crate::store::{Log, Store};
use fairlead_journal::ReadError;
use fairlead_kernel::queue::{Backlog, Queue, SavedEntry};
use fairlead_kernel::{QueueId, Sequence};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(crate) struct SourceQueue {
    pub(super) store: Arc<Store>,
    pub(super) capture: QueueCapture,
    pub(super) backlog: Option<Backlog>,
    /// Whether the queue's kind is known. In a stream, the field for a message's expiry has its arrival.
    pub(super) is_declared: bool,
    pub(super) lost_pages: Vec<LostPage>,
    /// Messages for which the queue may have no entries.
    spares: BTreeMap<Sequence, Spare>,
    /// The same queue in the journals of other nodes.
    replicas: Vec<(Arc<Store>, Queue)>,
    /// The entry that `capture` has given last, until it is taken.
    peeked: Option<SavedEntry>,
}

/// A page that cannot be read.
pub(super) struct LostPage {
    pub(super) range: (Sequence, Sequence),
    pub(super) messages: u64,
    pub(super) cause: String,
}

/// Another record of a message, with its entry if that is known.
pub(super) struct Spare {
    pub(super) store: Arc<Store>,
    pub(super) position: u64,
    pub(super) entry: Option<SavedEntry>,
}

/// One message of a queue. It has an entry of the queue itself, a spare, or both.
pub(super) struct Item {
    pub(super) sequence: Sequence,
    pub(super) own: Option<SavedEntry>,
    pub(super) spare: Option<Spare>,
}

impl SourceQueue {
    /// This reads all pages of the queue.
    pub(crate) fn new(store: &Arc<Store>, (queue, mut log): (Queue, Log), backlog: Option<Backlog>) -> Self {
        let (mut capture, mut lost_pages) = (QueueCapture::of(&queue, &mut log), Vec::new());
        for page in queue.contents().stored_pages().chain(queue.contents().delayed_pages()) {
            if let Err(error) = store.read_page(page.page) {
                capture.forget_page(page.page);
                let (range, cause) = ((page.first, page.last), error.to_string());
                lost_pages.push(LostPage { range, messages: page.messages, cause });
            }
        }
        let (store, spares, replicas) = (Arc::clone(store), BTreeMap::new(), Vec::new());
        SourceQueue { store, capture, backlog, is_declared: true, lost_pages, spares, replicas, peeked: None }
    }

    /// Marks a queue whose declaration is lost.
    pub(crate) fn undeclared(self) -> SourceQueue {
        SourceQueue { is_declared: false, ..self }
    }

    /// Lets other replicas supply what this one cannot read.
    pub(crate) fn with_replicas(mut self, replicas: Vec<(Arc<Store>, Queue)>) -> SourceQueue {
        self.replicas = replicas;
        let ranges = Vec::from_iter(BTreeSet::from_iter(self.lost_pages.iter().map(|page| page.range)));
        for (sequence, spare) in ranges.iter().flat_map(|range| list(&self.replicas, *range)) {
            self.spares.entry(sequence).or_insert(spare);
        }
        self
    }

    /// Searches their journal for the messages of local queues that have lost entries. This blocks.
    pub(crate) fn search_for_messages<'a>(
        store: &Arc<Store>,
        skipped: &SkippedRecords,
        queues: impl Iterator<Item = &'a mut SourceQueue>,
    ) -> Result<(), fairlead_journal::Error> {
        let lacks_entries =
            |it: &SourceQueue| !it.lost_pages.is_empty() || skipped.may_lack_entries(it.capture.id);
        let queues =
            Vec::from_iter(queues.filter(|it| group_of(it.capture.id).is_none() && lacks_entries(it)));
        let mut found: BTreeMap<QueueId, _> =
            queues.iter().map(|it| (it.capture.id, FoundMessages::default())).collect();
        FoundMessages::search(store, &mut found)?;
        for queue in queues {
            let id = queue.capture.id;
            let mut messages = found.remove(&id).unwrap_or_default().messages;
            messages.retain(|sequence, _| skipped.may_lack_entries(id) || queue.is_in_lost_page(*sequence));
            let spare = |position| Spare { store: Arc::clone(store), position, entry: None };
            queue.spares.extend(messages.into_iter().map(|(sequence, position)| (sequence, spare(position))));
        }
        Ok(())
    }

    pub(super) fn is_in_lost_page(&self, sequence: Sequence) -> bool {
        self.lost_pages.iter().any(|page| (page.range.0..=page.range.1).contains(&sequence))
    }

    /// The message with the next sequence.
    pub(super) fn next_item(&mut self) -> Result<Option<Item>, ReadError> {
        if self.peeked.is_none() {
            self.peeked = self.capture.next_entry(&self.store)?;
        }
        let candidates =
            [self.peeked.as_ref().map(|entry| entry.sequence), self.spares.keys().next().copied()];
        Ok(candidates.into_iter().flatten().min().map(|sequence| Item {
            sequence,
            own: self.peeked.take_if(|entry| entry.sequence == sequence),
            spare: self.spares.remove(&sequence),
        }))
    }

    /// What the other replicas have in a range, with the replica that is preferred first.
    pub(super) fn in_replicas(&self, range: (Sequence, Sequence)) -> BTreeMap<Sequence, Vec<Spare>> {
        let mut all = BTreeMap::<_, Vec<_>>::new();
        list(&self.replicas, range)
            .for_each(|(sequence, spare)| all.entry(sequence).or_default().push(spare));
        all
    }
}

fn list(
    replicas: &[(Arc<Store>, Queue)],
    range: (Sequence, Sequence),
) -> impl Iterator<Item = (Sequence, Spare)> {
    replicas.iter().flat_map(move |(store, queue)| {
        let entries = Index::of(queue, &[range]).read(store).entries.into_iter();
        entries.map(|(sequence, it)| {
            (sequence, Spare { store: Arc::clone(store), position: it.position, entry: Some(it) })
        })
    })
}
