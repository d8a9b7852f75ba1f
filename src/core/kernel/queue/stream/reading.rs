//! Requests of readers for messages that only the store has, and the buffers in which they receive them. The messages
//! do not enter the queue, so a reader of old messages costs the same in a stream of any length.

use crate::effect::Fetch;
use crate::effect::stream_read::{ReadSource, StreamRead, Wanted};
use crate::ids::{QueueId, Sequence, SessionId, Time};
use crate::message::MessageView;
use crate::queue::delivery_batch::{DeliveryBatch, DeliveryCursor, Run};
use crate::queue::entries::contents::{Contents, EntryIndex};
use crate::queue::entries::entry::MessageLocation;
use crate::queue::entries::saved::{SavedEntry, SavedMessage, saved};
use crate::queue::read_ahead::FETCH_COST;

impl StreamRead {
    /// Chooses the messages to read among the entries of the source, and returns an empty buffer for them.
    #[must_use]
    pub fn plan(&self, entries: &[SavedEntry]) -> (Vec<Fetch>, ReadAhead) {
        let Wanted { from, until, not_before, bytes, is_early } = self.wanted;
        let (mut fetches, mut planned, mut buffer) = (Vec::new(), 0, ReadAhead::new(from));
        for entry in &entries[entries.partition_point(|entry| entry.sequence < from)..] {
            if planned >= bytes || entry.sequence >= until {
                break;
            }
            if let (true, SavedMessage::Stored { length }) = (entry.expires >= not_before, &entry.message) {
                // Each reader would keep its own copy for as long as its client works on the earlier messages.
                if *length as usize > bytes && (is_early || planned > 0) {
                    buffer.precedes_large = true;
                    break;
                }
                fetches.push(Fetch { sequence: entry.sequence, position: entry.position, length: *length });
                planned += *length as usize + FETCH_COST;
            }
            buffer.end = Sequence(entry.sequence.0 + 1);
        }
        (fetches, buffer)
    }
}

/// The messages of consecutive entries that were read for one reader.
#[derive(Debug)]
pub struct ReadAhead {
    pub(super) from: Sequence,
    /// The sequence after the last entry that the buffer covers.
    pub(super) end: Sequence,
    /// Whether the next message is too large to be read ahead. The buffer may then be empty.
    pub(super) precedes_large: bool,
    messages: DeliveryBatch,
    cursor: DeliveryCursor,
}

impl ReadAhead {
    fn new(from: Sequence) -> ReadAhead {
        let mut messages = DeliveryBatch::default();
        messages.begin(Run {
            queue: QueueId(0),
            slot: None,
            session: SessionId(0),
            consumer: None,
            acknowledge: false,
            tell_delivery_count: false,
            remaining: 0,
            count: 0,
            cost: 0,
        });
        ReadAhead { from, end: from, precedes_large: false, messages, cursor: DeliveryCursor::default() }
    }

    /// Adds a message. Messages must be added in the order of their sequences.
    pub fn push(&mut self, sequence: Sequence, message: &MessageView<'_>) {
        self.messages.push_view(sequence, message);
    }

    /// Ends the buffer before a message that cannot be read, so that the reader does not skip that message.
    pub fn end_before(&mut self, sequence: Sequence) {
        (self.end, self.precedes_large) = (self.end.min(sequence), false);
    }

    /// Passes the next message to `take`, and removes it if that returns true. Returns `None` at the end.
    pub(super) fn offer(&mut self, take: impl FnOnce(Sequence, &MessageView<'_>) -> bool) -> Option<bool> {
        let mut cursor = self.cursor;
        let next = self.messages.next(&mut cursor).filter(|next| next.sequence < self.end)?;
        let is_taken = take(next.sequence, &next.message);
        if is_taken {
            self.cursor = cursor;
        }
        Some(is_taken)
    }

    pub(super) fn memory(&self) -> usize {
        self.messages.memory()
    }
}

/// Where the first message from some sequence on is.
pub(super) enum Location {
    Entry(Sequence, EntryIndex),
    /// In the stored page with this index.
    Page(usize),
    End,
}

pub(super) fn locate(contents: &Contents, from: Sequence) -> Location {
    let (pages, entry) = (&contents.stored_pages, contents.first_from(from));
    let is_in_tail = pages.back().is_none_or(|page| page.last < from);
    let index = if is_in_tail { pages.len() } else { pages.partition_point(|page| page.last < from) };
    match (entry, pages.get(index)) {
        (Some((sequence, _)), Some(page)) if page.first < sequence => Location::Page(index),
        (Some((sequence, entry_index)), _) => Location::Entry(sequence, entry_index),
        (None, Some(_)) => Location::Page(index),
        (None, None) => Location::End,
    }
}

/// What the store has to read for a reader. `None` if the next message is in memory, or there is none.
pub(super) fn source_of(contents: &Contents, wanted: Wanted) -> Option<ReadSource> {
    let first = match locate(contents, wanted.from) {
        Location::Page(index) => {
            let page = &contents.stored_pages[index];
            return (page.first.max(wanted.from) < wanted.until).then_some(ReadSource::Page(page.page));
        }
        Location::Entry(_, first) => first,
        Location::End => return None,
    };
    let (level, mut bytes) = (&contents.levels[first.level_index], 0);
    let entries: Vec<_> = std::iter::successors(Some(first.place), |place| level.next_live(*place))
        .map(|place| level.at(place))
        .take_while(|entry| {
            let has_room = bytes < wanted.bytes;
            bytes += entry.size as usize + FETCH_COST;
            has_room && entry.sequence < wanted.until && matches!(entry.location, MessageLocation::Stored)
        })
        .map(saved)
        .collect();
    (!entries.is_empty()).then_some(ReadSource::Entries(entries))
}

/// The sequence and the arrival of the first message from some sequence on. Within a page, the arrival is interpolated.
pub(super) fn first_from(contents: &Contents, from: Sequence) -> Option<(Sequence, Time)> {
    match locate(contents, from) {
        Location::Entry(sequence, entry_index) => Some((sequence, contents.at(entry_index).expires)),
        Location::Page(index) => {
            let page = &contents.stored_pages[index];
            let (sequence, (first, last)) = (page.first.max(from), page.arrivals.unwrap_or_default());
            let step = (last.0 - first.0) / (page.last.0 - page.first.0).max(1);
            Some((sequence, Time(first.0 + step * (sequence.0 - page.first.0))))
        }
        Location::End => None,
    }
}

/// A sequence before which all messages arrived before `time`. It is at most one page too early.
pub(super) fn seek(contents: &Contents, time: Time) -> Option<Sequence> {
    let pages = &contents.stored_pages;
    let page = pages.get(pages.partition_point(|page| page.arrivals.is_some_and(|(_, last)| last < time)));
    let entries = contents.levels.iter().filter_map(|level| level.iter().find(|entry| entry.expires >= time));
    entries.map(|entry| entry.sequence).chain(page.map(|page| page.first)).min()
}
