//! Lists the live messages and the pages that have records in one segment.

use crate::store::live_state::LiveState;
use crate::store::message_records;
use crate::store::queue_log::QueueLog;
use fairlead_journal::StreamId;
use fairlead_kernel::queue::StoredPage;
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
                let is_concerned = |page: &&StoredPage| {
                    segment.contains(&page.page) || page.stored.iter().any(|(at, _)| segment.contains(at))
                };
                let concerned = queue
                    .contents()
                    .stored_pages()
                    .chain(queue.contents().delayed_pages())
                    .filter(is_concerned);
                pages.extend(concerned.map(|page| (index, *stream, page.page)));
                let entries = queue
                    .contents()
                    .stored_within(1..u64::MAX)
                    .map(|(it, position)| (position, Owner::Entry(it)));
                let in_transactions = queue.state().open_transactions().flat_map(|(number, part)| {
                    part.positions.iter().map(move |position| (*position, Owner::Transaction(number)))
                });
                let is_within = |message: u64| {
                    message != 0 && message_records(message, &journaled.parts).any(|at| segment.contains(&at))
                };
                let within = entries.chain(in_transactions).filter(|(position, _)| is_within(*position));
                messages.extend(within.map(|(position, owner)| (position, (index, owner))));
            });
        }
        SegmentContents { queues, messages, pages }
    }
}
