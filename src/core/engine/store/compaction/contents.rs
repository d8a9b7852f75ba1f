//! Lists the live messages and the pages that have records in one segment.

use crate::store::live_state::LiveState;
use crate::store::message_records;
use crate::store::queue_log::QueueLog;
use fairlead_journal::StreamId;
use fairlead_kernel::queue::{Queue, StoredPage};
use fairlead_kernel::{QueueId, Sequence};
use std::collections::BTreeMap;
use std::ops::Range;

/// What holds a live message.
#[derive(Clone, Copy)]
pub(in crate::store) enum Owner {
    /// An entry of the queue.
    Entry(Sequence),
    /// A transaction that has not ended.
    Transaction(u64),
}

/// Each message and each page names its queue by an index into `queues`.
pub(in crate::store) struct SegmentContents<Q> {
    pub(in crate::store) queues: Vec<(QueueId, Q)>,
    /// The messages that are not in pages, by position.
    pub(in crate::store) messages: BTreeMap<u64, (usize, Owner)>,
    /// The pages that are in the segment or have messages there, each with its stream and its position.
    pub(in crate::store) pages: Vec<(usize, StreamId, u64)>,
}

impl<Q> SegmentContents<Q> {
    pub(in crate::store) fn collect(state: &impl LiveState<Queue = Q>, segment: &Range<u64>) -> Self {
        let (queues, mut messages, mut pages) = (state.queues(), BTreeMap::new(), Vec::new());
        for (index, (_, cell)) in queues.iter().enumerate() {
            state.with_log(cell, |queue, log| {
                let Some(QueueLog { journaled, stream, .. }) = log.journal_mut() else { return };
                let concerned = pages_within(queue, |position| segment.contains(&position));
                pages.extend(concerned.map(|page| (index, *stream, page)));
                let is_within =
                    |message: u64| message_records(message, &journaled.parts).any(|at| segment.contains(&at));
                let within = messages_outside_pages(queue).filter(|(position, _)| is_within(*position));
                messages.extend(within.map(|(position, owner)| (position, (index, owner))));
            });
        }
        SegmentContents { queues, messages, pages }
    }
}

/// The positions of a queue's pages that are in a segment, or have messages there.
pub(super) fn pages_within(queue: &Queue, is_in_segment: impl Fn(u64) -> bool) -> impl Iterator<Item = u64> {
    let is_concerned = move |page: &&StoredPage| {
        is_in_segment(page.page) || page.stored.iter().any(|(position, _)| is_in_segment(*position))
    };
    let pages = queue.contents().stored_pages().chain(queue.contents().delayed_pages());
    pages.filter(is_concerned).map(|page| page.page)
}

/// The positions of the stored messages that a queue names in memory, each with its owner.
pub(super) fn messages_outside_pages(queue: &Queue) -> impl Iterator<Item = (u64, Owner)> {
    let entries = queue.contents().stored_within(1..u64::MAX);
    let in_transactions = queue.state().open_transactions().flat_map(|(number, part)| {
        let stored = part.positions.iter().filter(|position| **position != 0);
        stored.map(move |position| (*position, Owner::Transaction(number)))
    });
    entries.map(|(sequence, position)| (position, Owner::Entry(sequence))).chain(in_transactions)
}
