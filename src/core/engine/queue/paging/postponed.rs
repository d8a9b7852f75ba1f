//! The reads that wait for the repair of a damaged record.

use super::ReadRequest;
use crate::model::group_of;
use crate::queue::Queues;
use crate::queue::cell::QueueCell;
use crate::store::damage::listing::has_page;
use crate::store::{Condition, Store};
use fairlead_kernel::QueueId;
use fairlead_kernel::effect::Fetch;
use fairlead_kernel::queue::{Slot, StreamRead};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The damaged record that a read waits for, by its position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::queue) enum Obstacle {
    Message(u64),
    Page(u64),
}

/// What is read again after the repair.
#[derive(Debug)]
pub(in crate::queue) enum Read {
    Message(Fetch),
    Page(ReadRequest),
    Stream(StreamRead),
}

/// Several readers of a stream can wait for one record.
type Key = (QueueId, Obstacle, Option<Slot>);

/// Rank: leaf.
#[derive(Debug, Default)]
pub(crate) struct PostponedReads(Mutex<BTreeMap<Key, (Arc<QueueCell>, Read)>>);

impl Obstacle {
    /// Whether the record is damaged, and another replica or a search of the journal can supply it. This blocks.
    pub(in crate::queue) fn awaits_repair(self, store: &Store, cell: &QueueCell) -> bool {
        let is_led = cell.with_log(|_, log| log.open_entry().is_some());
        match self {
            Obstacle::Message(position) => is_led && store.condition_of(position) == Condition::Damaged,
            Obstacle::Page(position) => {
                (is_led || (group_of(cell.id()).is_none() && !store.repairs().is_page_lost(position)))
                    && cell.with_log(|queue, _| has_page(queue, position))
                    && store.read_page(position).is_err_and(|error| error.is_damage())
            }
        }
    }
}

impl PostponedReads {
    pub(in crate::queue) fn add(&self, cell: &Arc<QueueCell>, obstacle: Obstacle, read: Read) {
        let slot = if let Read::Stream(read) = &read { Some(read.slot) } else { None };
        self.0.lock().insert((cell.id(), obstacle, slot), (Arc::clone(cell), read));
    }

    /// Whether everything that a request asks for waits for a repair already.
    pub(crate) fn contains(&self, cell: &Arc<QueueCell>, request: &ReadRequest) -> bool {
        let all = self.0.lock();
        let waits =
            |obstacle| all.get(&(cell.id(), obstacle, None)).is_some_and(|it| Arc::ptr_eq(&it.0, cell));
        match request {
            ReadRequest::Messages { fetches, .. } => {
                fetches.iter().all(|it| waits(Obstacle::Message(it.position)))
            }
            ReadRequest::Page(page) | ReadRequest::DelayedPage(page) => waits(Obstacle::Page(*page)),
        }
    }

    /// Requests those reads again whose repairs have ended. This blocks.
    pub(crate) fn resume(&self, queues: &Queues, store: &Store) {
        let waiting = Vec::from_iter(self.0.lock().iter().map(|(key, (cell, _))| (*key, Arc::clone(cell))));
        for (key, _) in waiting.iter().filter(|(key, cell)| !key.1.awaits_repair(store, cell)) {
            let removed = self.0.lock().remove(key);
            match removed {
                Some((cell, Read::Message(fetch))) => {
                    queues.read_requests.add(cell, queues.read_request_for(vec![fetch]));
                }
                Some((cell, Read::Page(request))) => queues.read_requests.add(cell, request),
                Some((cell, Read::Stream(read))) => queues.stream_reads.add(cell, read),
                None => {}
            }
        }
    }
}
