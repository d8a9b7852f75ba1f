//! Reads through the records of a segment, and checks each.
//!
//! Reading stops at the known end, or at the first bytes that are not a record. These are either the torn
//! tail of the last write, or corruption of durable data. They are corruption if a later batch says that
//! everything before it is durable.

use std::io;
use std::sync::Arc;

use crate::backend::{File, read_full};
use crate::error::{Error, ReadError};
use crate::format::{
    ALIGNMENT, BATCH_HEADER, BATCH_MOST, BatchState, Class, Fault, RECORD_HEADER, RecordHeader,
    SEGMENT_HEADER, decode_header, decode_record, peek_length, space,
};

/// Bytes to read at a time when reading through a segment.
const READ_AHEAD: usize = 256 << 10;
/// Bytes to read at a time for records that are close together. Whatever follows the last of them is read in addition.
const READ_AHEAD_FOR_SEVERAL: usize = 64 << 10;
/// Bytes to read for one record, unless it is longer.
const READ_AHEAD_FOR_ONE: usize = 2048;

/// Reads the bytes of a segment by position, a window at a time.
pub struct Reader {
    file: Arc<dyn File>,
    name: String,
    first: u64,
    /// The position where the segment ends.
    limit: u64,
    window: Vec<u8>,
    window_at: u64,
    read_ahead: usize,
}

/// A record, borrowed from its reader.
pub type Found<'a> = (RecordHeader, &'a [u8]);

impl Reader {
    /// A reader for the positions from `first`, where the file begins, to `limit`.
    pub fn new(file: Arc<dyn File>, name: String, first: u64, limit: u64) -> Self {
        Self { file, name, first, limit, window: Vec::new(), window_at: 0, read_ahead: READ_AHEAD }
    }

    /// A reader that reads little ahead: enough for the header and a small record in one call.
    pub fn for_one_record(file: Arc<dyn File>, name: String, first: u64, limit: u64) -> Self {
        Self { read_ahead: READ_AHEAD_FOR_ONE, ..Self::new(file, name, first, limit) }
    }

    /// Reads ahead of `position` only if that reaches the record that is needed next.
    pub fn plan(&mut self, position: u64, next: Option<u64>) {
        let is_near = next.is_some_and(|next| next.wrapping_sub(position) < READ_AHEAD_FOR_SEVERAL as u64);
        self.read_ahead = if is_near { READ_AHEAD_FOR_SEVERAL } else { READ_AHEAD_FOR_ONE };
    }

    /// Whether the reader's segment has this position.
    pub fn covers(&self, position: u64) -> bool {
        (self.first..self.limit).contains(&position)
    }

    /// Up to `length` bytes from a position. There are fewer only at the limit or at the end of the file.
    #[inline]
    fn bytes(&mut self, position: u64, length: usize) -> io::Result<&[u8]> {
        let length = length.min(usize::try_from(self.limit.saturating_sub(position)).unwrap_or(usize::MAX));
        let window_end = self.window_at + self.window.len() as u64;
        if position < self.window_at || position + length as u64 > window_end {
            self.move_window(position, length)?;
        }
        let from = (position - self.window_at) as usize;
        Ok(&self.window[from..self.window.len().min(from + length)])
    }

    #[cold]
    fn move_window(&mut self, position: u64, length: usize) -> io::Result<()> {
        let ahead = usize::try_from(self.limit.saturating_sub(position)).unwrap_or(usize::MAX);
        self.window.resize(length.max(self.read_ahead.min(ahead)), 0);
        let filled = read_full(&*self.file, &mut self.window, position - self.first);
        self.window.truncate(*filled.as_ref().unwrap_or(&0));
        self.window_at = position;
        filled.map(drop)
    }

    /// The record at a position.
    ///
    /// # Errors
    /// The outer error is one of the disk. The inner one says why there is no record.
    #[inline]
    pub fn record(&mut self, position: u64) -> io::Result<Result<Found<'_>, Fault>> {
        let left = self.limit.saturating_sub(position);
        let length = match peek_length(self.bytes(position, RECORD_HEADER)?, position) {
            Ok(length) if (RECORD_HEADER + length) as u64 <= left => length,
            Ok(length) => {
                return Ok(Err(Fault::Short { needed: (RECORD_HEADER + length) as u64, left }));
            }
            Err(fault) => return Ok(Err(fault)),
        };
        Ok(decode_record(self.bytes(position, RECORD_HEADER + length)?, position))
    }

    /// The payload length in the header at a position. The checksum is not verified. `None` if there is no header.
    ///
    /// # Errors
    /// The disk fails.
    pub fn length(&mut self, position: u64) -> Result<Option<usize>, ReadError> {
        let left = self.limit.saturating_sub(position);
        match self.bytes(position, RECORD_HEADER).map(|header| peek_length(header, position)) {
            Ok(length) => Ok(length.ok().filter(|length| (RECORD_HEADER + length) as u64 <= left)),
            Err(source) => Err(self.io()(source)),
        }
    }

    /// Whether a batch within `reach` bytes after `position` says that `position` was durable.
    fn was_durable(&mut self, position: u64, epoch: u32, reach: u64) -> io::Result<bool> {
        let end = self.limit.min((position + BATCH_HEADER as u64).saturating_add(reach));
        let mut at = position;
        while at + BATCH_HEADER as u64 <= end {
            let bytes = self.bytes(at, BATCH_HEADER)?;
            if bytes.len() < BATCH_HEADER {
                break;
            }
            if peek_length(bytes, at) == Ok(BATCH_HEADER - RECORD_HEADER)
                && let Ok((header, payload)) = decode_record(bytes, at)
                && header.class == Class::Batch
                && header.epoch >= epoch
                && BatchState::decode(payload).is_some_and(|state| state.durable > position)
            {
                return Ok(true);
            }
            at += ALIGNMENT;
        }
        Ok(false)
    }

    /// Where the records continue after the damaged one at `position`, before `end`. That is where its header says, if
    /// another header is there, or else at the first valid record of this epoch or a later one.
    fn next_record(&mut self, position: u64, end: u64, epoch: u32) -> io::Result<Option<u64>> {
        // The record's own length comes first, because its payload may contain something that looks like a record.
        let stated = peek_length(self.bytes(position, RECORD_HEADER)?, position).ok();
        if let Some(next) = stated.map(|length| position + space(length)).filter(|next| *next <= end)
            && (next == end || peek_length(self.bytes(next, RECORD_HEADER)?, next).is_ok())
        {
            return Ok(Some(next));
        }
        for at in (position + ALIGNMENT..end).step_by(ALIGNMENT as usize) {
            if self.bytes(at, RECORD_HEADER)?.len() < RECORD_HEADER {
                break;
            }
            if self.record(at)?.is_ok_and(|(header, _)| header.epoch >= epoch) {
                return Ok(Some(at));
            }
        }
        Ok(None)
    }

    /// The header and the payload of a damaged record, if the header says that it ends exactly at `end`.
    fn unverified(&mut self, position: u64, end: u64) -> io::Result<Option<Found<'_>>> {
        let header = self.bytes(position, RECORD_HEADER)?.first_chunk().and_then(|it| decode_header(it).ok());
        let Some(header) = header.filter(|it| it.position == position && position + it.space() == end) else {
            return Ok(None);
        };
        let payload = self.bytes(position + RECORD_HEADER as u64, header.length as usize)?;
        Ok((payload.len() == header.length as usize).then_some((header, payload)))
    }

    fn io(&self) -> impl FnOnce(io::Error) -> ReadError + use<> {
        let file = self.name.clone();
        move |source| ReadError::Io { file, source }
    }

    fn corrupt(&self, position: u64, expected: String) -> ReadError {
        ReadError::Corrupt { file: self.name.clone(), offset: position - self.first, expected }
    }
}

/// What was found by reading through a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Walked {
    /// Where the records end.
    pub end: u64,
    /// The epoch of the last record.
    pub epoch: u32,
    /// The position of the last root record; 0 if there is none.
    pub root: u64,
}

/// How far to read.
#[derive(Clone, Copy, Debug)]
pub enum Until {
    /// Exactly to this position, because everything before it was durable.
    End(u64),
    /// To the last record that is whole.
    Torn,
    /// To the last valid record, however much damage precedes it. This reads the whole file.
    LastValid,
}

/// Give the records from a position on to `visit`, including batch headers.
///
/// # Errors
/// Something that was durable is damaged, the disk fails, or `visit` returns an error.
pub fn walk(
    reader: &mut Reader,
    from: u64,
    epoch: Option<u32>,
    until: Until,
    visit: impl FnMut(&RecordHeader, &[u8]) -> Result<(), Error>,
) -> Result<Walked, Error> {
    let (walked, damage) = walk_to_damage(reader, from, epoch, until, visit)?;
    damage.map_or(Ok(walked), |damage| Err(damage.into()))
}

/// Like [`walk`], but returns the damage at which it has stopped.
///
/// # Errors
/// The disk fails, or `visit` returns an error.
pub fn walk_to_damage(
    reader: &mut Reader,
    from: u64,
    mut epoch: Option<u32>,
    until: Until,
    mut visit: impl FnMut(&RecordHeader, &[u8]) -> Result<(), Error>,
) -> Result<(Walked, Option<ReadError>), Error> {
    let mut walked = Walked { end: from, epoch: epoch.unwrap_or_default(), root: 0 };
    loop {
        let at = walked.end;
        if let Until::End(end) = until
            && at >= end
        {
            return Ok((walked, None));
        }
        let fault = match reader.record(at) {
            Err(source) => return Err(reader.io()(source).into()),
            Ok(Ok((header, payload))) => {
                let expected = epoch.unwrap_or(header.epoch);
                let raises = header.class == Class::Batch && header.epoch > expected;
                if header.epoch == expected || raises {
                    epoch = Some(header.epoch);
                    walked.epoch = header.epoch;
                    walked.end += header.space();
                    if header.class == Class::Root {
                        walked.root = at;
                    }
                    visit(&header, payload)?;
                    continue;
                }
                Fault::Epoch { expected, found: header.epoch }
            }
            Ok(Err(fault)) => fault,
        };
        let is_damage = match until {
            Until::End(_) => Ok(true),
            Until::Torn => reader.was_durable(at, walked.epoch, BATCH_MOST),
            Until::LastValid => reader.was_durable(at, walked.epoch, u64::MAX),
        };
        let damage = is_damage.map_err(reader.io())?.then(|| reader.corrupt(at, fault.to_string()));
        return Ok((walked, damage));
    }
}

/// What [`walk_past_damage`] finds.
pub enum Met<'a> {
    /// A valid record.
    Record(&'a RecordHeader, &'a [u8]),
    /// Bytes up to the next valid record. They have a record if they look like exactly one.
    Gap { position: u64, error: ReadError, record: Option<Found<'a>> },
}

/// Like [`walk`], but continues at the next valid record after damage.
///
/// # Errors
/// The disk fails, or `visit` returns an error.
pub fn walk_past_damage(
    reader: &mut Reader,
    mut from: u64,
    mut epoch: Option<u32>,
    until: Until,
    mut visit: impl FnMut(Met<'_>) -> Result<(), Error>,
) -> Result<Walked, Error> {
    let (mut root, mut last_epoch) = (0, 0);
    let limit = if let Until::End(end) = until { end } else { reader.limit };
    loop {
        let record = |header: &RecordHeader, payload: &[u8]| visit(Met::Record(header, payload));
        let (walked, damage) = walk_to_damage(reader, from, epoch.take(), until, record)?;
        (root, last_epoch) = (root.max(walked.root), last_epoch.max(walked.epoch));
        let Some(error) = damage else { return Ok(Walked { root, epoch: last_epoch, ..walked }) };
        let position = walked.end;
        from = reader.next_record(position, limit, last_epoch).map_err(reader.io())?.unwrap_or(limit);
        let io = reader.io();
        visit(Met::Gap { position, error, record: reader.unverified(position, from).map_err(io)? })?;
    }
}

/// Whether a file without a header was a segment from `first` on, and its first batch was durable.
///
/// # Errors
/// The disk fails.
pub fn lost_its_header(file: Arc<dyn File>, name: &str, first: u64, epoch: u32) -> Result<bool, ReadError> {
    let mut reader = Reader::new(file, name.to_owned(), first, u64::MAX);
    let io = reader.io();
    reader.was_durable(first + SEGMENT_HEADER, epoch, BATCH_MOST).map_err(io)
}
