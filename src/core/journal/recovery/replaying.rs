//! Gives the checkpoint and the later records to their owners, and counts the live records.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::RwLock;

use crate::error::{Error, ReadError, Rejected};
use crate::format::{Class, RecordHeader, SEGMENT_HEADER};
use crate::ids::{Position, StreamId};
use crate::options::Options;
use crate::recovery::chain::Chain;
use crate::recovery::scan::{Found, Met, Until, walk_past_damage};
use crate::recovery::{Damage, Recovered, Replay, Stored};
use crate::segments::{LiveCounts, SegmentTable};

struct Replaying<'a> {
    chain: &'a Chain,
    table: &'a RwLock<SegmentTable>,
    replay: &'a mut dyn Replay,
    salvages: bool,
    live: LiveCounts,
    records: u64,
}

fn rejected(position: u64) -> impl Fn(Rejected) -> Error {
    move |Rejected(reason)| Error::Rejected { position: Position(position), reason }
}

/// Give back checkpoints, then records. Returns how many live records each segment has.
pub(super) fn replay_all(
    chain: &Chain,
    table: &Arc<RwLock<SegmentTable>>,
    replay: &mut dyn Replay,
    Options { salvages, progress, .. }: &Options,
) -> Result<(Recovered, LiveCounts), Error> {
    let mut live = LiveCounts::new(Arc::clone(table));
    live.is_ignored = *salvages;
    let mut replaying = Replaying { chain, table, replay, salvages: *salvages, live, records: 0 };
    replaying.checkpoint()?;
    let (start, mut bytes) = (chain.root.replay_start(), 0);
    let segments = if *salvages { chain.after_checkpoint() } else { chain.to_replay()? };
    let begin = segments.first().map_or(start, |segment| segment.header.first.max(start));
    progress.begin(chain.tail.map_or(0, |tail| tail.end.saturating_sub(begin)));
    for segment in segments {
        let (first, end) = (segment.header.first + SEGMENT_HEADER, chain.end(segment.header.sequence));
        // The owner hears of all the damage that was found in the last segment.
        let is_whole = start <= first || (chain.has_damaged_tail && end == chain.tail.map(|tail| tail.end));
        let (from, epoch) = if is_whole { (first, Some(segment.header.epoch)) } else { (start, None) };
        let until = end.map_or(if *salvages { Until::LastValid } else { Until::Torn }, Until::End);
        let walked = walk_past_damage(&mut segment.reader(), from, epoch, until, |met| match met {
            Met::Record(header, payload) if header.class == Class::Owner => replaying.record(header, payload),
            Met::Record(header, _) => {
                // Reported once for each batch, which is often enough.
                progress.reached(header.position.saturating_sub(begin));
                Ok(())
            }
            Met::Gap { position, error, record } => replaying.gap(position, error, record),
        })?;
        bytes += walked.end.saturating_sub(if start <= first { segment.header.first } else { start });
    }
    let Replaying { replay, mut live, records, .. } = replaying;
    replay.finished(&mut live);
    let epoch = chain.tail.map_or(1, |tail| tail.epoch + 1);
    Ok((Recovered { end: Position(0), epoch, records, bytes, took: Duration::ZERO }, live))
}

impl Replaying<'_> {
    /// Passes an error on, unless this is a salvage.
    fn fail(&mut self, stream: StreamId, error: Error) -> Result<(), Error> {
        if !self.salvages {
            return Err(error);
        }
        self.replay.skipped(Some(stream), error);
        Ok(())
    }

    fn checkpoint(&mut self) -> Result<(), Error> {
        let chain = self.chain;
        for (stream, checkpoint) in &chain.root.streams {
            checkpoint.live.iter().for_each(|(first, count)| self.live.add_to_segment(*first, *count));
            for part in &checkpoint.parts {
                let read = chain.read_record(*part, Class::Part);
                read.and_then(|(_, it)| self.replay.checkpoint(*stream, it).map_err(rejected(*part)))
                    .or_else(|error| self.fail(*stream, error))?;
            }
        }
        Ok(())
    }

    #[inline]
    fn record(&mut self, header: &RecordHeader, payload: &[u8]) -> Result<(), Error> {
        if !self.count(header) {
            return Ok(());
        }
        self.records += 1;
        let replayed = self.replay.record(Stored::of(header, payload), &mut self.live);
        replayed.or_else(|reason| self.fail(StreamId(header.stream), rejected(header.position)(reason)))
    }

    /// Counts a record if it is live. Returns false if the checkpoint covers it.
    #[inline]
    fn count(&mut self, header: &RecordHeader) -> bool {
        if header.live
            && header.position > self.chain.root.position
            && let Some(segment) = self.table.read().find(header.position)
        {
            segment.counts.measured.fetch_add(1, Ordering::Relaxed);
            segment.counts.measured_bytes.fetch_add(header.space(), Ordering::Relaxed);
        }
        let is_replayed = header.position >= self.chain.root.replay_from(StreamId(header.stream));
        if is_replayed && header.live {
            self.live.add(Position(header.position), 1);
        }
        is_replayed
    }

    #[cold]
    fn gap(&mut self, position: u64, error: ReadError, record: Option<Found<'_>>) -> Result<(), Error> {
        if let Some(segment) = self.table.read().find(position) {
            segment.counts.damage.get_or_init(|| error.to_string());
        }
        let start = self.chain.root.replay_start();
        let (is_needed, record) = match record {
            Some((header, payload)) if header.class == Class::Owner => {
                (self.count(&header), Some(Stored::of(&header, payload)))
            }
            // No owner's record has this kind, so one changed field cannot make it look like the journal's own.
            Some((header, _)) if header.kind == 0 && !header.live => (false, None),
            // The gap may reach beyond the start, which is then the position of no valid record.
            _ => (position >= start || !self.has_record_at(start), None),
        };
        self.replay.damaged(Damage { error: error.into(), record, is_needed }, &mut self.live)
    }

    fn has_record_at(&self, position: u64) -> bool {
        let found =
            self.chain.find(position).map(|segment| segment.reader().record(position).map(|it| it.is_ok()));
        matches!(found, Some(Ok(true)))
    }
}
