//! Compaction: copies live records out of mostly dead segments, so that the segments can be deleted. An
//! old message then retains at most twice its size on disk. [`measurement`] finds out which segments are mostly dead.
//!
//! A message whose entry is in memory is copied under its queue's lock, with a record of its previous
//! position. Messages in pages are copied with their page. Recovery still reads the old copies, so they are
//! released only after a checkpoint refers to the new copies.

pub(super) mod measurement;

use super::queue_log::QueueLog;
use super::shared_bodies::SHARE_FROM;
use super::{SPILLED, Store, if_present, kind, message_records};
use crate::store::live_state::LiveState;
use crate::store::records::entries;
use crate::store::records::entries::Page;
use crate::store::records::message::{BodyAt, StoredMessage, WHOLE_BODY};
use bytes::Bytes;
use fairlead_journal::{Kind, Part, Position, ReadError, SegmentId, Space, StreamId};
use fairlead_kernel::queue::{Queue, StoredPage};
use fairlead_kernel::{Sequence, Time};
use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// A segment is copied when it has lost few of its live records for this long.
const EMPTYING_FOR: Duration = Duration::from_secs(1);
/// Few are less than this part of them.
const FEW: u64 = 8;

/// The live records of segments that are mostly dead, and since when there are about so many.
pub(super) type EmptyingSegments = BTreeMap<SegmentId, (u64, Time)>;

/// A live message in a segment that is to be deleted.
struct LiveMessage<'q, Q> {
    cell: &'q Q,
    of: Owner,
}

/// What holds a live message.
#[derive(Clone, Copy)]
enum Owner {
    /// An entry of the queue.
    Entry(Sequence),
    /// A transaction that has not ended.
    Transaction(u64),
}

/// Bodies that are copied out of a segment. One that several messages share is copied once.
struct Bodies {
    /// The positions of the segment.
    from: Range<u64>,
    /// New positions of copied bodies, by their old ones.
    copied: HashMap<Box<[u64]>, Box<[u64]>>,
}

/// A message that is to be copied, with its body.
struct MessageToCopy<'m> {
    /// The message's present position.
    from: u64,
    message: &'m StoredMessage<'m>,
    /// The body, if it is not in the message's record.
    body: &'m [Bytes],
}

/// Copies the live records of a segment to the end of the journal.
pub(super) struct Compactor<'a, L> {
    state: &'a L,
}

impl<'a, L: LiveState> Compactor<'a, L> {
    pub(super) fn new(state: &'a L) -> Self {
        Compactor { state }
    }

    /// Copy what lives in a segment to the end of the journal, so that the segment can be deleted.
    pub(super) fn compact(&self, store: &Store, segment: SegmentId, now: Time) -> Result<(), ReadError> {
        let Some(range) = store.journal.range_of(segment) else { return Ok(()) };
        let queues = self.state.queues();
        let mut living = BTreeMap::new();
        let mut pages = Vec::new();
        for (_, cell) in &queues {
            let _ = self.state.with_log(cell, |queue, log| {
                let QueueLog { journaled, stream, .. } = log.journal_mut()?;
                let within = |position: &u64| range.contains(position);
                let has_part = |message: &u64| {
                    journaled.parts.get(message).is_some_and(|parts| parts.iter().any(within))
                };
                let touched = |stored_page: &&StoredPage| {
                    within(&stored_page.page)
                        || stored_page.stored.iter().any(|(position, _)| within(position))
                };
                pages.extend(
                    queue
                        .stored_pages()
                        .chain(queue.delayed_pages())
                        .filter(touched)
                        .map(|it| ((*stream, cell), it.page)),
                );
                for (sequence, position) in queue.stored_within(1..u64::MAX) {
                    if within(&position) || has_part(&position) {
                        let of = Owner::Entry(sequence);
                        living.insert(position, LiveMessage { cell, of });
                    }
                }
                for (number, part) in queue.open_transactions() {
                    let stored = part.positions.iter().filter(|position| **position != 0);
                    for position in stored.filter(|it| within(it) || has_part(it)) {
                        let of = Owner::Transaction(number);
                        living.insert(*position, LiveMessage { cell, of });
                    }
                }
                Some(())
            });
        }
        let messages = living.len();
        let mut bodies = Bodies { from: range.clone(), copied: HashMap::new() };
        let mut failed = Ok(());
        let mut owners = living.values();
        // The messages are close together, so many are read at once.
        store.journal.read_each(living.keys().copied().map(Position), |position, payload| {
            if let (Some(living), Ok(())) = (owners.next(), &failed) {
                failed = self.copy_message(store, (position.0, living), payload, &mut bodies, now);
            }
        });
        failed?;
        for (cell, page) in pages {
            self.copy_page(store, cell, page, &mut bodies)?;
        }
        tracing::debug!(messages, "compaction copied a segment's messages");
        Ok(())
    }

    /// Copy a message that was read from its old place.
    fn copy_message(
        &self,
        store: &Store,
        (position, living): (u64, &LiveMessage<'_, L::Queue>),
        payload: Result<Bytes, ReadError>,
        bodies: &mut Bodies,
        now: Time,
    ) -> Result<(), ReadError> {
        // A message that is not there has been settled meanwhile.
        let Some(payload) = if_present(payload)? else { return Ok(()) };
        let Some(message) = StoredMessage::decode(&payload) else { return Ok(()) };
        let Some(body) = if_present(message.read_body(|position| store.journal.read(position)))? else {
            return Ok(());
        };
        let copied = MessageToCopy { from: position, message: &message, body: &body };
        self.state.step(living.cell, now, |queue, log| {
            let Some(log) = log.journal_mut() else { return };
            match living.of {
                Owner::Entry(sequence) => log.relocate_message(queue, sequence, &copied, bodies),
                Owner::Transaction(number) => log.relocate_part(queue, number, &copied, bodies),
            }
        });
        Ok(())
    }

    /// Write a page again, with copies of those of its messages that are in the segment.
    fn copy_page(
        &self,
        store: &Store,
        (stream, cell): (StreamId, &L::Queue),
        page: u64,
        bodies: &mut Bodies,
    ) -> Result<(), ReadError> {
        // A page that is not there was read into memory, or is gone.
        let Some(payload) = if_present(store.journal.read(Position(page)))? else { return Ok(()) };
        let Some(Page { mut entries, mut parts }) = entries::decode_page(&payload, store.opened_at) else {
            return Ok(());
        };
        let (mut old, mut new) = (Vec::new(), Vec::new());
        let mut failed = None;
        for entry in &mut entries {
            let records: Vec<u64> = message_records(entry.position, &parts).collect();
            if !records.iter().any(|position| bodies.from.contains(position)) {
                continue;
            }
            let stream = if entry.is_spilled { SPILLED } else { stream };
            match store.copy_message_of_page(stream, entry.position, bodies) {
                // The journal takes no more records.
                Ok((0, _)) => return Ok(()),
                Ok((position, at)) => {
                    parts.remove(&entry.position);
                    if !at.is_empty() {
                        parts.insert(position, at);
                    }
                    entry.position = position;
                    old.extend(records);
                    new.extend(message_records(position, &parts));
                }
                Err(error) => failed = Some(error),
            }
        }
        if let Some(error) = failed {
            new.into_iter().for_each(|position| store.release(position));
            // The page may have been read into memory meanwhile. That is no fault.
            return if matches!(error, ReadError::NotFound(_)) { Ok(()) } else { Err(error) };
        }
        let Some(place) = store.append_page(stream, &entries, &parts) else { return Ok(()) };
        let to = place.page;
        let old = store.count_by_segment(old);
        let taken = self.state.with_log(cell, |queue, log| {
            let journaled = log.journaled_mut()?;
            journaled.changed = true;
            queue.page_moved(page, place).then(|| {
                journaled.old_pages.push(page);
                journaled.old_messages.extend(old);
            })?;
            log.journal_mut().map(|log| log.release(queue))
        });
        if taken.is_none() {
            // The page was read meanwhile, or its queue is gone. The copies are not needed.
            new.into_iter().chain([to]).for_each(|position| store.release(position));
        }
        // Nothing is freed before the next checkpoint, so it is due now.
        store.checkpoint_at.fetch_min(store.journal.next().0, Ordering::Relaxed);
        Ok(())
    }
}

impl Store {
    /// The next segment to copy from. While a backlog is consumed, its segments become empty by themselves, so
    /// they are left alone unless space is low.
    pub(super) fn segment_to_copy(&self, now: Time) -> Option<SegmentId> {
        let victims = self.journal.victims();
        let mut emptying = self.emptying.lock();
        emptying.retain(|segment, _| victims.contains(segment));
        let mut stays = |segment: &SegmentId| {
            let live = self.journal.live_records(*segment);
            let (before, since) = emptying.entry(*segment).or_insert((live, now));
            if live < *before - *before / FEW {
                (*before, *since) = (live, now);
            }
            now.since(*since) >= EMPTYING_FOR || self.journal.space() != Space::Enough
        };
        victims.into_iter().find(|segment| stays(segment) && self.copied.lock().insert(segment.0))
    }

    /// Copy a message of a page.
    fn copy_message_of_page(
        &self,
        stream: StreamId,
        from: u64,
        bodies: &mut Bodies,
    ) -> Result<(u64, Box<[u64]>), ReadError> {
        let payload = self.journal.read(Position(from))?;
        let message = StoredMessage::decode(&payload).ok_or(ReadError::NotFound(Position(from)))?;
        let body = message.read_body(|position| self.journal.read(position))?;
        let copied = MessageToCopy { from, message: &message, body: &body };
        Ok(self.append_copy((stream, kind::COPY), (message.sequence, message.transaction), &copied, bodies))
    }

    /// Append a copy of a message. Returns its position, or 0 if the journal takes no more records, and the
    /// positions of its body if that is not in the same record.
    fn append_copy(
        &self,
        (stream, kind): (StreamId, Kind),
        (sequence, transaction): (Sequence, u64),
        copied: &MessageToCopy<'_>,
        bodies: &mut Bodies,
    ) -> (u64, Box<[u64]>) {
        let MessageToCopy { from, message, body } = copied;
        let length = message.body().len() + body.iter().map(Bytes::len).sum::<usize>();
        let before = if message.parts.is_empty() { &[*from][..] } else { &message.parts };
        if let Some(at) = bodies.reusable_body(before).filter(|at| self.refer_to(at)) {
            let place = BodyAt::Shared { at: &at, length: length as u64 };
            let payload = message.moved(sequence, transaction, place);
            return (self.append_live(stream, kind, &[Part::Slice(&payload)]), at);
        }
        let parts: Box<[u64]> = if length > WHOLE_BODY {
            body.iter().map(|part| self.append_live(stream, kind::BODY, &[Part::Shared(part)])).collect()
        } else {
            Box::default()
        };
        let place = if parts.is_empty() { BodyAt::Here } else { BodyAt::Parts(&parts) };
        let payload = message.moved(sequence, transaction, place);
        let mut pieces = vec![Part::Slice(&payload)];
        if parts.is_empty() {
            pieces.push(Part::Slice(message.body()));
            pieces.extend(body.iter().map(Part::Shared));
        }
        let to = self.append_live(stream, kind, &pieces);
        if length >= SHARE_FROM && to != 0 {
            let at = if parts.is_empty() { [to].into() } else { parts.clone() };
            bodies.copied.insert(before.into(), at);
        }
        (to, parts)
    }
}

impl Bodies {
    /// Where a body is that needs no new copy, because it has one or is in another segment.
    fn reusable_body(&self, before: &[u64]) -> Option<Box<[u64]>> {
        let elsewhere = || (!before.iter().any(|part| self.from.contains(part))).then(|| before.into());
        self.copied.get(before).cloned().or_else(elsewhere)
    }
}

impl QueueLog {
    /// Copy a message of a transaction that has not ended, unless the message is gone.
    fn relocate_part(
        &mut self,
        queue: &mut Queue,
        transaction: u64,
        copied: &MessageToCopy<'_>,
        bodies: &mut Bodies,
    ) {
        let from = copied.from;
        let mut open = queue.open_transactions();
        if !open.any(|(number, part)| number == transaction && part.positions.contains(&from)) {
            return;
        }
        drop(open);
        let to =
            self.append_copy((self.stream, kind::PART_MOVED), (Sequence(from), transaction), copied, bodies);
        if to != 0 {
            queue.part_relocated(transaction, from, to);
        }
    }

    /// Copy a message of an entry, unless the entry is gone or its message has moved.
    fn relocate_message(
        &mut self,
        queue: &mut Queue,
        sequence: Sequence,
        copied: &MessageToCopy<'_>,
        bodies: &mut Bodies,
    ) {
        let from = copied.from;
        if queue.position_of(sequence) != Some(from) {
            return;
        }
        let stream = if queue.is_spilled(sequence) { SPILLED } else { self.stream };
        let to = self.append_copy((stream, kind::MOVED), (sequence, from), copied, bodies);
        if to != 0 {
            // The entry still exists: the queue has been locked since it was found.
            let _ = queue.relocated(&[(sequence, from, to)]);
        }
    }

    /// Append the copy. Returns its position, or 0 if the journal takes no more records.
    fn append_copy(
        &mut self,
        record: (StreamId, Kind),
        of: (Sequence, u64),
        copied: &MessageToCopy<'_>,
        bodies: &mut Bodies,
    ) -> u64 {
        self.journaled.changed = true;
        let (to, parts) = self.store.append_copy(record, of, copied, bodies);
        if to != 0 {
            self.journaled.add(to, parts);
        }
        to
    }
}
