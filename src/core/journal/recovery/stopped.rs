//! Inspects a stopped journal: verifies everything, lists the records, and counts. Only the lock file is
//! changed.

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::backend::Backend;
use crate::error::Error;
use crate::format::Class;
use crate::ids::{Position, SegmentId, StreamId};
use crate::recovery::chain::{Chain, FoundSegment};
use crate::recovery::{Replay, Stored, dry_run};

/// A folder that no broker has open.
pub struct Stopped {
    chain: Chain,
    _lock: Box<dyn Send + Sync>,
}

/// What one segment has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentReport {
    /// The segment's number.
    pub id: SegmentId,
    /// The name of its file.
    pub file: String,
    /// The position of its first byte.
    pub first: Position,
    /// Where its records end.
    pub end: Position,
    /// The number of owners' records.
    pub records: u64,
    /// How many of them were live when they were appended.
    pub live_when_appended: u64,
    /// The number of checkpoint parts and roots.
    pub checkpoint_records: u64,
    /// The number of batches.
    pub batches: u64,
    /// Bytes of payload in owners' records.
    pub payload_bytes: u64,
}

/// What a folder has.
#[derive(Debug)]
pub struct Report {
    /// Each segment that could be read to its end.
    pub segments: Vec<SegmentReport>,
    /// Everything that is damaged or missing.
    pub faults: Vec<Error>,
    /// Where the records end.
    pub end: Position,
    /// The last epoch.
    pub epoch: u32,
    /// The position of the newest checkpoint, if there is one.
    pub checkpoint: Option<Position>,
    /// The position from which a start would replay.
    pub replay_from: Position,
    /// The number of streams in the checkpoint.
    pub streams: u64,
}

impl Stopped {
    /// Lock the folder, and find the end of its log.
    ///
    /// # Errors
    /// A process uses the folder, a header or its checkpoint is damaged, or the disk fails.
    pub fn open(backend: &dyn Backend) -> Result<Self, Error> {
        let lock = backend.lock()?;
        Ok(Self { chain: Chain::read(backend)?, _lock: lock })
    }

    /// Check every checksum of every segment, and that no segment is missing that a start would replay. Only
    /// the owner knows whether another missing one is needed: see [`Stopped::missing`].
    #[must_use]
    pub fn verify(&self) -> Report {
        let mut report = Report {
            segments: Vec::new(),
            faults: self.chain.to_replay().err().into_iter().collect(),
            end: Position(self.chain.tail.map_or(0, |tail| tail.end)),
            epoch: self.chain.tail.map_or(0, |tail| tail.epoch),
            checkpoint: (self.chain.root.position > 0).then_some(Position(self.chain.root.position)),
            replay_from: Position(self.chain.root.replay_start()),
            streams: self.chain.root.streams.len() as u64,
        };
        for segment in self.chain.segments.values() {
            match self.count(segment) {
                Ok(segment) => report.segments.push(segment),
                Err(error) => report.faults.push(error),
            }
        }
        report
    }

    fn count(&self, segment: &FoundSegment) -> Result<SegmentReport, Error> {
        let mut report = SegmentReport {
            id: SegmentId(segment.header.sequence),
            file: segment.name.clone(),
            first: Position(segment.header.first),
            end: Position(segment.header.first),
            records: 0,
            live_when_appended: 0,
            checkpoint_records: 0,
            batches: 0,
            payload_bytes: 0,
        };
        let walked = self.chain.walk(segment, |header, payload| {
            match header.class {
                Class::Owner => {
                    report.records += 1;
                    report.live_when_appended += u64::from(header.live);
                    report.payload_bytes += payload.len() as u64;
                }
                Class::Part | Class::Root => report.checkpoint_records += 1,
                Class::Batch => report.batches += 1,
            }
            Ok(())
        })?;
        report.end = Position(walked.end);
        Ok(report)
    }

    /// What else a start would miss: absent segments with live records, and records that the owner rejects.
    /// Everything is given to `replay` as at a start, and nothing is written. Empty if a segment is missing
    /// that would be replayed: [`Stopped::verify`] reports that, and this cannot read past it.
    pub fn missing(&self, replay: &mut dyn Replay) -> Vec<Error> {
        if self.chain.to_replay().is_err() { Vec::new() } else { dry_run(&self.chain, replay) }
    }

    /// Give the owners' records of all segments to `visit` in order, whether a start would replay them or
    /// not, until `visit` breaks off.
    ///
    /// # Errors
    /// Something is damaged, or the disk fails.
    pub fn dump(&self, mut visit: impl FnMut(Stored<'_>) -> ControlFlow<()>) -> Result<(), Error> {
        let mut going = ControlFlow::Continue(());
        for segment in self.chain.segments.values() {
            self.chain.walk(segment, |header, payload| {
                if header.class == Class::Owner && going.is_continue() {
                    going = visit(Stored::of(header, payload));
                }
                Ok(())
            })?;
            if going.is_break() {
                break;
            }
        }
        Ok(())
    }

    /// Give the parts of the newest checkpoint to `visit`, stream by stream.
    ///
    /// # Errors
    /// Something is damaged, or the disk fails.
    pub fn checkpoint(&self, mut visit: impl FnMut(StreamId, Bytes)) -> Result<(), Error> {
        for (stream, checkpoint) in &self.chain.root.streams {
            for part in &checkpoint.parts {
                let (_, payload) = self.chain.read_record(*part, Class::Part)?;
                visit(*stream, payload);
            }
        }
        Ok(())
    }

    /// The file that has a position, and the offset in it.
    #[must_use]
    pub fn place_of(&self, position: Position) -> Option<(&str, u64)> {
        let segment = self.chain.find(position.0)?;
        Some((&segment.name, position.0 - segment.header.first))
    }
}
