//! Reads what is live in a damaged segment, and arranges a replacement for each record that cannot be read.

use super::listing::has_page;
use super::{RepairOutcome, Wanted};
use crate::model::group_of;
use crate::store::compaction::contents::{Owner, SegmentContents};
use crate::store::live_state::LiveState;
use crate::store::records::message::encode_whole;
use crate::store::{Store, message_records};
use fairlead_journal::{ReadError, SegmentId};
use fairlead_kernel::command::NewEntry;
use fairlead_kernel::queue::Queue;
use fairlead_kernel::{QueueId, Sequence, Time};
use std::ops::Range;

pub(in crate::store) struct Examiner<'a, L> {
    pub(in crate::store) store: &'a Store,
    pub(in crate::store) state: &'a L,
    pub(in crate::store) now: Time,
}

/// A live message that cannot be read.
struct Unreadable {
    position: u64,
    owner: Owner,
    /// The page that has its entry.
    page: Option<u64>,
    error: ReadError,
}

/// What a queue still has of an unreadable message.
enum Remains {
    /// The message has moved or gone.
    NotNeeded,
    Entry(Sequence),
    /// The encoded message, which is in memory.
    Message(Sequence, Vec<u8>),
}

impl<L: LiveState> Examiner<'_, L> {
    /// Returns whether everything in the segment can be read now.
    pub(in crate::store) fn examine(&self, segment: SegmentId) -> bool {
        let Some(range) = self.store.journal.range_of(segment) else { return true };
        let SegmentContents { queues, messages, pages } = SegmentContents::collect(self.state, &range);
        let (mut owners, mut is_readable) = (messages.iter(), true);
        self.store.visit_messages(messages.keys().copied(), |_, read| {
            if let (Some((&position, &(queue, owner))), Err(error)) = (owners.next(), read) {
                is_readable &=
                    self.replace(&queues[queue], &Unreadable { position, owner, page: None, error });
            }
        });
        for (queue, _, page) in pages {
            is_readable &= self.examine_page(&queues[queue], page, &range);
        }
        is_readable
    }

    fn examine_page(&self, queue: &(QueueId, L::Queue), position: u64, segment: &Range<u64>) -> bool {
        let mut page = match self.store.read_page(position) {
            Ok(page) => page,
            Err(ReadError::NotFound(_)) => return true,
            Err(error) if !error.is_damage() => return false,
            Err(_) if group_of(queue.0).is_none() => return self.rebuild_page(queue, position).is_some(),
            Err(_) => {
                self.store.repairs.want(Wanted { queue: queue.0, position, sequence: None, since: self.now });
                return false;
            }
        };
        page.entries.retain(|it| message_records(it.position, &page.parts).any(|at| segment.contains(&at)));
        let mut is_readable = true;
        self.store.visit_messages(page.entries.iter().map(|entry| entry.position), |index, read| {
            let (entry, Err(error)) = (&page.entries[index], read) else { return };
            let (owner, page) = (Owner::Entry(entry.sequence), Some(position));
            is_readable &= self.replace(queue, &Unreadable { position: entry.position, owner, page, error });
        });
        is_readable
    }

    /// Returns false if the message stays unreadable for now.
    fn replace(&self, (id, cell): &(QueueId, L::Queue), message: &Unreadable) -> bool {
        let (store, position) = (self.store, message.position);
        let (sequence, copy) = match self.state.with_log(cell, |queue, _| message.remains_in(queue)) {
            Remains::NotNeeded => return true,
            _ if !message.error.is_damage() => return false,
            Remains::Message(sequence, copy) => (sequence, Some(copy)),
            Remains::Entry(sequence) if group_of(*id).is_some() => {
                store.repairs.want(Wanted {
                    queue: *id,
                    position,
                    sequence: Some(sequence),
                    since: self.now,
                });
                return false;
            }
            // The disk may yet read a sector that it refuses now, and there is no other copy.
            Remains::Entry(_) if matches!(message.error, ReadError::BadSector { .. }) => return false,
            Remains::Entry(sequence) => (sequence, None),
        };
        store.repairs.replace(store, position, copy.as_deref());
        let outcome = if copy.is_some() { RepairOutcome::FromMemory } else { RepairOutcome::Lost };
        self.state.report_repair(*id, sequence, 1, outcome);
        self.state.keep_pace_with_disk();
        true
    }
}

impl Unreadable {
    fn remains_in(&self, queue: &mut Queue) -> Remains {
        let encoded = |sequence, entry: NewEntry<'_>| {
            let mut out = Vec::new();
            encode_whole(&mut out, &entry);
            Remains::Message(sequence, out)
        };
        match self.owner {
            Owner::Entry(sequence) if queue.contents_mut().position_of(sequence) == Some(self.position) => {
                queue
                    .contents_mut()
                    .in_memory(sequence)
                    .map_or(Remains::Entry(sequence), |entry| encoded(sequence, entry))
            }
            Owner::Entry(sequence) if self.page.is_some_and(|page| has_page(queue, page)) => {
                Remains::Entry(sequence)
            }
            Owner::Entry(_) => Remains::NotNeeded,
            Owner::Transaction(number) => {
                let part = queue.state().open_transactions().find(|(open, _)| *open == number);
                let mut entries =
                    part.into_iter().flat_map(|(_, part)| part.positions.iter().zip(&part.entries));
                let found = entries.find(|(position, _)| **position == self.position);
                found.map_or(Remains::NotNeeded, |(_, entry)| encoded(Sequence(0), entry.view()))
            }
        }
    }
}
