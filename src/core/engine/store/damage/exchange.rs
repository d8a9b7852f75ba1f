//! The two ends of a repair between replicas, without the network. One replica supplies entries and messages, and the
//! other stores them.
//!
//! The data of an answer is the length of a page of entries, the page, and a message for each entry if that was asked for.

use super::append_message;
use super::listing::{Index, Listing, Ranges, find_page};
use crate::model::group_of;
use crate::store::group::{put_with_length, take_message};
use crate::store::live_state::LiveState;
use crate::store::records::entries::{decode_page, encode_page};
use crate::store::records::message::{StoredMessage, encode_whole};
use crate::store::{Log, Store, message_records};
use fairlead_journal::StreamId;
use fairlead_kernel::queue::{Queue, SavedEntry, SavedMessage, StoredPage};
use fairlead_kernel::{QueueId, Sequence, Time};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};

/// An answer ends with the message that makes it this long.
const ANSWER_BYTES: usize = 1 << 20;

/// Asks another replica for entries of a queue.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RepairRequest {
    pub(crate) queue: QueueId,
    /// See [`Ranges`].
    pub(crate) ranges: Vec<(Sequence, Sequence)>,
    pub(crate) with_messages: bool,
}

/// What a replica says about the data that it supplies.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct RepairAnswer {
    /// The answer covers the sequences up to this one.
    pub(crate) through: Sequence,
    /// The entries that are left out, because their messages are damaged here too.
    pub(crate) damaged: Vec<Sequence>,
    /// Whether a damaged page may have further entries.
    pub(crate) has_damaged_page: bool,
}

/// What another replica has of a message.
pub(crate) enum Supplied<'a> {
    /// The message, encoded with its body.
    Message(&'a [u8]),
    /// A group's leader has declared the message lost.
    Lost,
}

/// Uses a local queue, or a queue of one of this node's replicas.
fn with_queue<R>(
    state: &impl LiveState,
    id: QueueId,
    work: impl FnOnce(&mut Queue, &mut Log) -> R,
) -> Option<R> {
    if group_of(id).is_none() {
        return state.queues().iter().find(|(it, _)| *it == id).map(|(_, cell)| state.with_log(cell, work));
    }
    let (mut work, mut result) = (Some(work), None);
    state.visit_replicas(&mut |_, _, queues| {
        if let Some((cell, work)) = queues.get(&id).and_then(|cell| Some((cell, work.take()?))) {
            result = Some(state.with_log(cell, work));
        }
    });
    result
}

/// The entries that this node's replica has in these ranges. This blocks.
pub(crate) fn list(store: &Store, state: &impl LiveState, queue: QueueId, ranges: &Ranges) -> Listing {
    let index = with_queue(state, queue, |queue, _| Index::of(queue, ranges));
    index.map(|index| index.read(store)).unwrap_or_default()
}

/// Answers another replica. Returns `None` if this one cannot tell now what it has. This blocks.
pub(crate) fn supply(
    store: &Store,
    state: &impl LiveState,
    request: &RepairRequest,
) -> Option<(RepairAnswer, Vec<u8>)> {
    let Listing { entries, errors } = list(store, state, request.queue, &request.ranges);
    errors.iter().all(|error| error.is_damage()).then_some(())?;
    let has_damaged_page = !errors.is_empty();
    let mut answer = RepairAnswer { through: Sequence(u64::MAX), damaged: Vec::new(), has_damaged_page };
    let (mut supplied, mut messages) = (Vec::new(), Vec::new());
    for (sequence, entry) in entries {
        if messages.len() >= ANSWER_BYTES {
            answer.through = Sequence(sequence.0 - 1);
            break;
        }
        if request.with_messages && !put_message(store, state, (request.queue, &entry), &mut messages)? {
            answer.damaged.push(sequence);
        } else {
            supplied.push(SavedEntry { position: 0, ..entry });
        }
    }
    let mut data = Vec::new();
    put_with_length(&mut data, |out| out.extend(encode_page(&supplied, &HashMap::new())));
    data.append(&mut messages);
    Some((answer, data))
}

/// Appends the message of an entry. Returns false if it is damaged, and `None` if it cannot be read for another reason.
fn put_message(
    store: &Store,
    state: &impl LiveState,
    (queue, entry): (QueueId, &SavedEntry),
    out: &mut Vec<u8>,
) -> Option<bool> {
    let mut result = Ok(());
    store.visit_messages([entry.position], |_, read| {
        result = read
            .map(|(message, body)| put_with_length(out, |out| message.encode_whole(out, Sequence(0), body)));
    });
    let Err(error) = result else { return Some(true) };
    let from_memory = with_queue(state, queue, |queue, _| {
        queue
            .contents_mut()
            .in_memory(entry.sequence)
            .map(|entry| put_with_length(out, |out| encode_whole(out, &entry)))
    });
    from_memory.flatten().map(|()| true).or(error.is_damage().then_some(false))
}

/// The entries in the data of an answer, each with its message if the data has that. `None` if it is malformed.
pub(crate) fn decode(mut data: &[u8]) -> Option<Vec<(SavedEntry, Option<Supplied<'_>>)>> {
    let entries = decode_page(take_message(&mut data)?, 0)?.entries.into_iter();
    let with_message = |entry| {
        let Some(encoded) = take_message(&mut data) else { return Some((entry, None)) };
        let is_lost = StoredMessage::decode(encoded)?.is_lost;
        Some((entry, Some(if is_lost { Supplied::Lost } else { Supplied::Message(encoded) })))
    };
    entries.map(with_message).collect()
}

/// A damaged page of a local queue, or of this node's replica.
pub(crate) struct DamagedPage {
    queue: QueueId,
    pub(crate) page: StoredPage,
    /// The entries in the page's range that the replica has elsewhere.
    others: Listing,
}

impl DamagedPage {
    /// `None` if the replica no longer has the page. This blocks.
    pub(crate) fn find(
        store: &Store,
        state: &impl LiveState,
        queue: QueueId,
        position: u64,
    ) -> Option<DamagedPage> {
        let page = with_queue(state, queue, |queue, _| find_page(queue, position).cloned())??;
        Some(DamagedPage { queue, others: list(store, state, queue, &[(page.first, page.last)]), page })
    }

    /// Those of another replica's entries that the page can have had, in order.
    pub(crate) fn select(&self, offered: &BTreeMap<Sequence, SavedEntry>) -> Vec<SavedEntry> {
        let belongs = |entry: &&SavedEntry| {
            let is_of_kind = self.page.delay.map_or(entry.due.0 == 0, |delay| entry.due >= delay.first_due);
            is_of_kind && !self.others.entries.contains_key(&entry.sequence)
        };
        let mut entries = Vec::from_iter(offered.values().filter(belongs).cloned());
        if self.page.delay.is_some() {
            // Later pages of the run may be damaged too.
            entries.sort_by_key(|entry| entry.due);
            entries.truncate(self.page.messages as usize);
            entries.sort_unstable_by_key(|entry| entry.sequence);
        }
        entries
    }

    /// Whether these are the page's entries. Those of a replica that is ahead or behind can differ.
    pub(crate) fn matches(&self, entries: &[SavedEntry]) -> bool {
        let bytes: u64 = entries.iter().map(|entry| u64::from(entry.stored_length())).sum();
        (entries.len() as u64, bytes) == (self.page.messages, self.page.bytes)
    }

    /// Adds empty entries for those that no replica can list. `None` if their sequences cannot be guessed.
    pub(crate) fn complete(&self, mut entries: Vec<SavedEntry>) -> Option<Vec<SavedEntry>> {
        let StoredPage { first, last, messages, arrivals, delay: None, .. } = self.page else { return None };
        let is_free = |sequence: &Sequence| {
            entries.binary_search_by_key(sequence, |entry| entry.sequence).is_err()
                && !self.others.entries.contains_key(sequence)
        };
        let missing = (messages as usize).checked_sub(entries.len())?;
        let free = Vec::from_iter(
            [last.0].into_iter().chain(first.0..last.0).map(Sequence).filter(is_free).take(missing),
        );
        entries.extend(free.into_iter().map(|sequence| SavedEntry {
            sequence,
            expires: arrivals.unwrap_or_default().0,
            due: Time(0),
            priority: 0,
            delivery_count: 0,
            redelivered: false,
            position: 0,
            is_spilled: false,
            key: 0,
            message: SavedMessage::Stored { length: 0 },
        }));
        entries.sort_unstable_by_key(|entry| entry.sequence);
        (entries.len() as u64 == messages).then_some(entries)
    }
}

/// The messages for a page that replaces a damaged one. They are released unless the page is installed.
pub(crate) struct NewPage<'a> {
    store: &'a Store,
    damaged: &'a DamagedPage,
    positions: BTreeMap<Sequence, u64>,
    parts: HashMap<u64, Box<[u64]>>,
}

impl<'a> NewPage<'a> {
    pub(crate) fn new(store: &'a Store, damaged: &'a DamagedPage) -> NewPage<'a> {
        NewPage { store, damaged, positions: BTreeMap::new(), parts: HashMap::new() }
    }

    /// Stores the message of an entry. `None` declares it lost.
    pub(crate) fn add(&mut self, sequence: Sequence, message: Option<&[u8]>) {
        if let Some((position, parts)) = append_message(self.store, StreamId(self.damaged.queue.0), message) {
            self.positions.insert(sequence, position);
            self.parts.extend((!parts.is_empty()).then_some((position, parts)));
        }
    }

    /// Replaces the damaged page, if each entry has its message and the queue still has that page.
    pub(crate) fn install(mut self, state: &impl LiveState, mut entries: Vec<SavedEntry>) -> Option<()> {
        for entry in &mut entries {
            entry.position = *self.positions.get(&entry.sequence)?;
        }
        let DamagedPage { queue, page, .. } = self.damaged;
        let place = self.store.append_page(StreamId(queue.0), &entries, &self.parts)?;
        let to = place.page;
        let replace =
            |queue: &mut Queue, log: &mut Log| log.replace_page(queue, page.page, place, page.stored.clone());
        if with_queue(state, *queue, replace) != Some(true) {
            self.store.release(to);
            return None;
        }
        self.positions.clear();
        Some(())
    }
}

impl Drop for NewPage<'_> {
    fn drop(&mut self) {
        let records = self.positions.values().flat_map(|message| message_records(*message, &self.parts));
        records.for_each(|record| self.store.release(record));
    }
}
