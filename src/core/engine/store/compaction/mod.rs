//! Compaction: copies live records out of mostly dead segments, so that the segments can be deleted. An
//! old message then retains at most twice its size on disk. [`measurement`] finds out which segments are mostly dead.
//!
//! A message whose entry is in memory is copied under its queue's lock, with a record of its previous
//! position. Messages in pages are copied with their page. Recovery still reads the old copies, so they are
//! released only after a checkpoint refers to the new copies.

pub(super) mod contents;
pub(super) mod measurement;

use super::queue_log::QueueLog;
use super::shared_bodies::SHARE_FROM;
use super::{SPILLED, Store, if_present, kind, message_records};
use crate::store::live_state::LiveState;
use crate::store::records::entries::Page;
use crate::store::records::message::{BodyAt, StoredMessage, WHOLE_BODY};
use bytes::Bytes;
use contents::{Owner, SegmentContents};
use fairlead_journal::{Claim, Kind, Part, Purpose, ReadError, SegmentId, Space, StreamId, with_padding};
use fairlead_kernel::queue::{Queue, SavedEntry};
use fairlead_kernel::{Sequence, Time};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::time::Duration;

/// A segment is copied when it has lost few of its live records for this long.
const EMPTYING_FOR: Duration = Duration::from_secs(1);
/// Few are less than this part of them.
const FEW: u64 = 8;

/// Decides which segment is copied next.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    /// The live records of segments that are mostly dead, and since when there are about so many.
    emptying: BTreeMap<SegmentId, (u64, Time)>,
    /// Segments that were copied since the last checkpoint.
    pub(super) copied: BTreeSet<SegmentId>,
}

/// Bodies that are copied out of a segment. One that several messages share is copied once.
struct Bodies {
    /// The positions of the segment.
    from: Range<u64>,
    /// New positions of copied bodies, by their old ones.
    copied: HashMap<Box<[u64]>, Box<[u64]>>,
    /// The room for the others. A compaction that dead letters have left no room to finish would free nothing.
    claim: Claim,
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

    /// Compacts a segment that [`Store::segment_to_copy`] has chosen by an estimate. If space is low, the segment is measured
    /// first: the estimate is far too low after the release of many small records, and the copies would use up the reserve.
    pub(super) fn compact_if_sparse(
        &self,
        store: &Store,
        segment: SegmentId,
        now: Time,
    ) -> Result<(), ReadError> {
        if store.space() != Space::Enough {
            measurement::measure(store, self.state, segment)?;
            if !store.journal.victims().contains(&segment) || store.claim_copies(segment).is_none() {
                store.schedules.lock().compaction.copied.remove(&segment);
                return Ok(());
            }
        }
        self.compact(store, segment, now)
    }

    /// Copy what lives in a segment to the end of the journal, so that the segment can be deleted.
    pub(super) fn compact(&self, store: &Store, segment: SegmentId, now: Time) -> Result<(), ReadError> {
        let Some(range) = store.journal.range_of(segment) else { return Ok(()) };
        let SegmentContents { queues, messages, pages } = SegmentContents::collect(self.state, &range);
        let claim = store.claim_copies(segment).unwrap_or_else(|| store.claim());
        let mut bodies = Bodies { from: range, copied: HashMap::new(), claim };
        let (mut owners, mut failed) = (messages.iter(), Ok(()));
        // The messages are close together, so many are read at once.
        store.visit_messages(messages.keys().copied(), |_, read| {
            let (Some((from, (queue, owner))), Ok(())) = (owners.next(), &failed) else { return };
            // A message that is not there has been settled meanwhile.
            failed = if_present(read).map(|read| {
                let Some((message, body)) = read else { return };
                let copied = MessageToCopy { from: *from, message, body };
                self.copy_message(&queues[*queue].1, *owner, &copied, &mut bodies, now);
            });
        });
        failed?;
        for (queue, stream, page) in pages {
            self.copy_page(store, (stream, &queues[queue].1), page, &mut bodies)?;
        }
        tracing::debug!(messages = messages.len(), "compaction copied a segment's messages");
        Ok(())
    }

    /// Copy a message that was read from its old place.
    fn copy_message(
        &self,
        cell: &L::Queue,
        owner: Owner,
        copied: &MessageToCopy<'_>,
        bodies: &mut Bodies,
        now: Time,
    ) {
        self.state.step(cell, now, |queue, log| {
            let Some(log) = log.journal_mut() else { return };
            match owner {
                Owner::Entry(sequence) => log.relocate_message(queue, sequence, copied, bodies),
                Owner::Transaction(number) => log.relocate_part(queue, number, copied, bodies),
            }
        });
        self.state.keep_pace_with_disk();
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
        let Some(Page { mut entries, mut parts }) = if_present(store.read_page(page))? else { return Ok(()) };
        let (mut old, mut new) = (Vec::new(), Vec::new());
        let mut failed = None;
        for entry in &mut entries {
            let records: Vec<u64> = message_records(entry.position, &parts).collect();
            if !records.iter().any(|position| bodies.from.contains(position)) {
                continue;
            }
            let stream = if entry.is_spilled { SPILLED } else { stream };
            match store.copy_message_of_page(stream, entry, bodies) {
                // The journal has no room, or takes no more records.
                Ok((0, _)) if new.is_empty() && failed.is_none() => return Ok(()),
                Ok((0, _)) => break,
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
            self.state.keep_pace_with_disk();
        }
        if let Some(error) = failed {
            new.into_iter().for_each(|position| store.release(position));
            // The page may have been read into memory meanwhile. That is no fault.
            return if matches!(error, ReadError::NotFound(_)) { Ok(()) } else { Err(error) };
        }
        let Some(place) = store.append_page(stream, &entries, &parts) else { return Ok(()) };
        let (to, old) = (place.page, store.count_by_segment(old));
        if !self.state.with_log(cell, |queue, log| log.replace_page(queue, page, place, old)) {
            // The page was read meanwhile, or its queue is gone. The copies are not needed.
            new.into_iter().chain([to]).for_each(|position| store.release(position));
        }
        // Nothing is freed before the next checkpoint, so it is due now.
        store.checkpoints.bring_forward(store.journal.next());
        Ok(())
    }
}

impl Store {
    /// The next segment to copy from. While a backlog is consumed, its segments become empty by themselves, so
    /// they are left alone unless space is low. A segment waits until the disk has room for its copies.
    pub(super) fn segment_to_copy(&self, now: Time) -> Option<SegmentId> {
        let victims = self.journal.victims();
        let Schedule { emptying, copied } = &mut self.schedules.lock().compaction;
        emptying.retain(|segment, _| victims.contains(segment));
        let mut stays = |segment: &SegmentId| {
            let live = self.journal.live_records(*segment);
            let (before, since) = emptying.entry(*segment).or_insert((live, now));
            if live < *before - *before / FEW {
                (*before, *since) = (live, now);
            }
            now.since(*since) >= EMPTYING_FOR || self.journal.space() != Space::Enough
        };
        victims.into_iter().find(|it| stays(it) && self.claim_copies(*it).is_some() && copied.insert(*it))
    }

    fn claim_copies(&self, segment: SegmentId) -> Option<Claim> {
        self.claim_with_reserve(self.journal.live_bytes_of(segment))
    }

    /// Copy a message of a page. The copy has the entry's sequence, by which a salvage finds it without the page.
    fn copy_message_of_page(
        &self,
        stream: StreamId,
        entry: &SavedEntry,
        bodies: &mut Bodies,
    ) -> Result<(u64, Box<[u64]>), ReadError> {
        let (from, mut result) = (entry.position, Ok((0, Box::default())));
        self.visit_messages([from], |_, read| {
            result = read.map(|(message, body)| {
                let copied = MessageToCopy { from, message, body };
                self.append_copy((stream, kind::COPY), (entry.sequence, 0), &copied, bodies)
            });
        });
        result
    }

    /// Append a copy of a message. Returns its position, or 0 if the journal has no room or takes no more
    /// records, and the positions of its body if that is not in the same record.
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
        // The record at `from` may be the damaged one that this message has replaced.
        let reusable = (!message.parts.is_empty()).then(|| bodies.body_elsewhere(before)).flatten();
        if let Some(at) = bodies.copied.get(before).cloned().or(reusable).filter(|at| self.refer_to(at)) {
            let place = BodyAt::Shared { at: &at, length: length as u64 };
            let payload = message.moved(sequence, transaction, place);
            return (self.append_live(stream, kind, &[Part::Slice(&payload)]), at);
        }
        // A body in parts is copied as a whole, so it can be much larger than the segment.
        if !bodies.claim.cover(with_padding(length as u64), Purpose::Release) {
            return (0, Box::default());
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
        bodies.claim.spend(with_padding((length + payload.len()) as u64));
        if length >= SHARE_FROM && to != 0 {
            let at = if parts.is_empty() { [to].into() } else { parts.clone() };
            bodies.copied.insert(before.into(), at);
        }
        (to, parts)
    }
}

impl Bodies {
    /// Where a body is that needs no new copy, because it is in another segment.
    fn body_elsewhere(&self, before: &[u64]) -> Option<Box<[u64]>> {
        (!before.iter().any(|part| self.from.contains(part))).then(|| before.into())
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
        let mut open = queue.state().open_transactions();
        if !open.any(|(number, part)| number == transaction && part.positions.contains(&from)) {
            return;
        }
        drop(open);
        let to =
            self.append_copy((self.stream, kind::PART_MOVED), (Sequence(from), transaction), copied, bodies);
        if to != 0 {
            queue.state_mut().part_relocated(transaction, from, to);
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
        if queue.contents_mut().position_of(sequence) != Some(from) {
            return;
        }
        let stream = if queue.contents_mut().is_spilled(sequence) { SPILLED } else { self.stream };
        let to = self.append_copy((stream, kind::MOVED), (sequence, from), copied, bodies);
        if to != 0 {
            // The entry still exists: the queue has been locked since it was found.
            let _ = queue.relocated(&[(sequence, from, to)]);
        }
    }

    /// Append the copy. Returns its position, or 0 if the journal has no room or takes no more records.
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
