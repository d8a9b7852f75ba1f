//! Compaction: copies live records out of mostly dead segments, so that the segments can be deleted. An
//! old message then retains at most twice its size on disk. [`measurement`] finds out which segments are mostly dead.
//!
//! A message whose entry is in memory is copied under its queue's lock, with a record of its previous
//! position. Messages in pages are copied with their page. Recovery still reads the old copies, so they are
//! released only after a checkpoint refers to the new copies.

mod bodies;
pub(super) mod contents;
pub(super) mod measurement;

use super::queue_log::{Log, QueueLog};
use super::{SPILLED, Store, if_present, kind, message_records};
use crate::store::live_state::LiveState;
use crate::store::records::entries::Page;
use bodies::{Bodies, MessageToCopy};
use contents::{Owner, SegmentContents};
use fairlead_journal::{Claim, Purpose, ReadError, SegmentId, Space, StreamId, with_padding};
use fairlead_kernel::queue::{Queue, SavedEntry};
use fairlead_kernel::{Sequence, Time};
use std::collections::{BTreeMap, BTreeSet};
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
        let mut bodies = Bodies::new(store, range, claim);
        let (mut owners, mut failed) = (messages.iter(), Ok(()));
        // The messages are close together, so many are read at once.
        store.visit_records(messages.keys().copied(), |read| {
            let (Some((from, (queue, owner))), Ok(())) = (owners.next(), &failed) else { return };
            let cell = &queues[*queue].1;
            let copied = read.and_then(|message| {
                let stream =
                    || self.state.with_log(cell, |queue, log| stream_of((*owner, *from), queue, log));
                if let Some(copy) = bodies.prepare((*from, &message), stream, self.state)? {
                    self.state
                        .step(cell, now, |queue, log| relocate(*owner, copy, &mut bodies, (queue, log)));
                    self.state.keep_pace_with_disk();
                }
                Ok(())
            });
            // A message that is not there has been settled meanwhile.
            failed = if_present(copied).map(drop);
        });
        failed?;
        for (queue, stream, page) in pages {
            self.copy_page(store, (stream, &queues[queue].1), page, &mut bodies)?;
        }
        tracing::debug!(messages = messages.len(), "compaction copied a segment's messages");
        Ok(())
    }

    /// Write a page again, with copies of those of its messages that are in the segment.
    fn copy_page(
        &self,
        store: &Store,
        (stream, cell): (StreamId, &L::Queue),
        page: u64,
        bodies: &mut Bodies<'_>,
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
            match self.copy_message_of_page(store, stream, entry, bodies) {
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

    /// Copy a message of a page. The copy has the entry's sequence, by which a salvage finds it without the page.
    fn copy_message_of_page(
        &self,
        store: &Store,
        stream: StreamId,
        entry: &SavedEntry,
        bodies: &mut Bodies<'_>,
    ) -> Result<(u64, Box<[u64]>), ReadError> {
        let mut result = Ok((0, Box::default()));
        store.visit_records([entry.position], |read| {
            result = read.and_then(|message| {
                let copy = bodies.prepare((entry.position, &message), || Some(stream), self.state)?;
                Ok(copy.map_or_default(|copy| bodies.append((stream, kind::COPY), (entry.sequence, 0), copy)))
            });
        });
        result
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
        let mut claim = self.claim();
        claim.add(with_padding(self.journal.live_bytes_of(segment)), Purpose::Compaction).then_some(claim)
    }
}

/// The stream for the copy of the message at `from`. `None` if its owner has ended, or the message has moved.
fn stream_of((owner, from): (Owner, u64), queue: &mut Queue, log: &mut Log) -> Option<StreamId> {
    let stream = log.journal_mut()?.stream;
    match owner {
        Owner::Entry(sequence) => {
            let contents = queue.contents_mut();
            let is_there = contents.position_of(sequence) == Some(from);
            is_there.then(|| if contents.is_spilled(sequence) { SPILLED } else { stream })
        }
        Owner::Transaction(transaction) => (queue.state().open_transactions())
            .any(|(number, part)| number == transaction && part.positions.contains(&from))
            .then_some(stream),
    }
}

/// Appends the copy of a message and tells its queue, if the owner still has it.
fn relocate(
    owner: Owner,
    copy: MessageToCopy<'_>,
    bodies: &mut Bodies<'_>,
    (queue, log): (&mut Queue, &mut Log),
) {
    let from = copy.from;
    let (Some(stream), Some(QueueLog { journaled, .. })) =
        (stream_of((owner, from), queue, log), log.journal_mut())
    else {
        return;
    };
    journaled.changed = true;
    let (to, parts) = match owner {
        Owner::Entry(sequence) => bodies.append((stream, kind::MOVED), (sequence, from), copy),
        Owner::Transaction(number) => {
            bodies.append((stream, kind::PART_MOVED), (Sequence(from), number), copy)
        }
    };
    if to == 0 {
        return;
    }
    journaled.add(to, parts);
    match owner {
        // The entry still exists: the queue has been locked since it was found.
        Owner::Entry(sequence) => _ = queue.relocated(&[(sequence, from, to)]),
        Owner::Transaction(number) => _ = queue.state_mut().part_relocated(number, from, to),
    }
}
