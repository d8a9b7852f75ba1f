//! The chain of segments in a directory: which are in use, their order, and where the last one ends.
//!
//! This module changes nothing. It is the first step both of opening a journal and of inspecting a stopped
//! journal.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use crate::backend::{Backend, File, read_full};
use crate::checkpoint::root::Root;
use crate::error::Error;
use crate::format::{BatchState, Class, HeaderFault, SEGMENT_HEADER, SegmentHeader, VERSION};
use crate::recovery::scan::{Met, Reader, Until, Walked, lost_its_header, walk, walk_past_damage};
use crate::segments::{file_name, parse_file_name};

/// A segment that was begun.
pub(crate) struct FoundSegment {
    pub header: SegmentHeader,
    pub name: String,
    pub file: Arc<dyn File>,
}

impl FoundSegment {
    pub fn limit(&self) -> u64 {
        self.header.first + self.header.size
    }

    pub fn reader(&self) -> Reader {
        Reader::new(Arc::clone(&self.file), self.name.clone(), self.header.first, self.limit())
    }

    /// Check that the file is as long as its header says. A file gets its full length before its header is
    /// written. So a shorter one has lost its end, and what was there cannot be told from a torn end.
    pub fn check_length(&self) -> Result<(), Error> {
        let length = self.file.length().map_err(Error::io("reading", &self.name))?;
        if length >= self.header.size {
            return Ok(());
        }
        let expected = format!("a file size of {} bytes", self.header.size);
        Err(Error::Corrupt { file: self.name.clone(), offset: length, expected })
    }
}

/// All segments of a folder.
pub(crate) struct Chain {
    /// The segments that were begun, by number.
    pub segments: BTreeMap<u64, FoundSegment>,
    /// Files that do not have the header of the segment that they are named for.
    pub not_begun: BTreeMap<u64, Arc<dyn File>>,
    /// For such files that have another header: the number in it. It is that of the segment before the file
    /// was recycled.
    pub numbers: BTreeMap<u64, u64>,
    /// What was found at the end of the last segment.
    pub tail: Option<Walked>,
    /// Whether the last segment has damage before that end.
    pub has_damaged_tail: bool,
    /// The newest checkpoint's root; an empty one if there is none.
    pub root: Root,
}

impl Chain {
    /// Read all headers, read through the last segment, and load the newest root.
    ///
    /// # Errors
    /// A header or the root is damaged, something has a newer format, or the disk fails.
    pub fn read(backend: &dyn Backend) -> Result<Self, Error> {
        let mut chain = Self::of_headers(backend)?;
        if let Some((_, last)) = chain.segments.last_key_value() {
            last.check_length()?;
        }
        let root = chain.find_tail(Until::Torn)?;
        chain.root = chain.load_root(root)?;
        chain.check_what_is_not_begun()?;
        Ok(chain)
    }

    /// The files of a folder, without the tail and the root.
    pub fn of_headers(backend: &dyn Backend) -> Result<Self, Error> {
        let (segments, not_begun, numbers, root) = Default::default();
        let mut chain = Self { segments, not_begun, numbers, tail: None, has_damaged_tail: false, root };
        for name in backend.list().map_err(Error::io("listing", "the directory"))? {
            if let Some(sequence) = parse_file_name(&name) {
                chain.add(backend, sequence, name)?;
            }
        }
        Ok(chain)
    }

    /// Reads through the last segment, and returns the position of the newest root.
    pub fn find_tail(&mut self, until: Until) -> Result<u64, Error> {
        let Some((_, last)) = self.segments.last_key_value() else { return Ok(0) };
        let (from, mut root) = (last.header.first + SEGMENT_HEADER, last.header.root);
        let tail = walk_past_damage(&mut last.reader(), from, Some(last.header.epoch), until, |met| {
            match met {
                Met::Gap { .. } => self.has_damaged_tail = true,
                // The damage may have hidden a root.
                Met::Record(header, payload) if self.has_damaged_tail && header.class == Class::Batch => {
                    root = root.max(BatchState::decode(payload).unwrap_or_default().root);
                }
                Met::Record(..) => {}
            }
            Ok(())
        })?;
        self.tail = Some(tail);
        Ok(root.max(tail.root))
    }

    fn add(&mut self, backend: &dyn Backend, sequence: u64, name: String) -> Result<(), Error> {
        let file = backend.open(&name).map_err(Error::io("opening", &name))?;
        let mut bytes = [0; SEGMENT_HEADER as usize];
        let filled = read_full(&*file, &mut bytes, 0).map_err(Error::io("reading", &name))?;
        match SegmentHeader::decode(&bytes[..filled]) {
            Ok(header) if header.sequence == sequence => {
                self.segments.insert(sequence, FoundSegment { header, name, file });
            }
            Ok(header) => {
                self.numbers.insert(sequence, header.sequence);
                self.not_begun.insert(sequence, file);
            }
            Err(HeaderFault::None) => {
                self.not_begun.insert(sequence, file);
            }
            Err(HeaderFault::Version(found)) => {
                return Err(Error::Version { file: name, found, known: VERSION });
            }
        }
        Ok(())
    }

    /// Check files that have no matching header. The one or two files after the last segment may be prepared
    /// ones, unless the first of them has durable records. Any other such file is a damaged segment.
    pub fn check_what_is_not_begun(&self) -> Result<(), Error> {
        let (after, first, epoch) = match (self.segments.last_key_value(), &self.tail) {
            (Some((sequence, last)), Some(tail)) => (sequence + 1, last.limit(), tail.epoch),
            _ => (0, 0, 0),
        };
        // The second file is prepared only when the first is begun, and is deleted before it.
        if self.not_begun.contains_key(&(after + 1)) && !self.not_begun.contains_key(&after) {
            let why = format!("the next segment, {}, exists", file_name(after + 1));
            return Err(Error::Missing { file: file_name(after), why });
        }
        for (sequence, file) in &self.not_begun {
            let needed = *sequence > after + 1 || (*sequence < after && self.is_needed(*sequence));
            let name = file_name(*sequence);
            // A file gets its name only when it is filled, and only segments before the last one are recycled.
            let cut = file.length().map_err(Error::io("reading", &name))? < SEGMENT_HEADER;
            let renamed = self.numbers.get(sequence).is_some_and(|number| *number >= after);
            let lost = *sequence == after && lost_its_header(Arc::clone(file), &name, first, epoch)?;
            if needed || cut || renamed || lost {
                return Err(without_header(*sequence));
            }
        }
        Ok(())
    }

    /// Whether an absent segment is needed: for replay, or because it has live records or a part of the
    /// checkpoint.
    fn is_needed(&self, sequence: u64) -> bool {
        let next = self.segments.range((Bound::Excluded(sequence), Bound::Unbounded)).next();
        let its_end = next.map_or(u64::MAX, |(_, segment)| segment.header.previous_end);
        let listed = self.root.segments.iter().find(|entry| entry.sequence == sequence);
        let in_it = |position: u64| {
            listed.is_some_and(|entry| (entry.first..entry.first + entry.size).contains(&position))
        };
        self.root.replay_start() < its_end
            || self.root.pins().any(in_it)
            || self.root.streams.values().flat_map(|stream| &stream.live).any(|(first, _)| in_it(*first))
    }

    pub fn load_root(&self, position: u64) -> Result<Root, Error> {
        if position == 0 {
            return Ok(Root::default());
        }
        let (_, record) = self.read_record(position, Class::Root)?;
        let damaged = || self.corrupt(position, "a checkpoint's root record");
        let parts = Root::decode_record(&record).ok_or_else(damaged)?;
        let mut bytes = Vec::new();
        for part in &parts {
            bytes.extend_from_slice(&self.read_record(*part, Class::Part)?.1);
        }
        Root::decode(position, parts, &bytes).ok_or_else(damaged)
    }

    fn corrupt(&self, position: u64, expected: &str) -> Error {
        let (file, first) = self
            .find(position)
            .map_or((String::new(), 0), |segment| (segment.name.clone(), segment.header.first));
        Error::Corrupt { file, offset: position - first, expected: expected.to_owned() }
    }

    /// The segment that has a position.
    pub fn find(&self, position: u64) -> Option<&FoundSegment> {
        self.segments.values().find(|segment| (segment.header.first..segment.limit()).contains(&position))
    }

    /// Why no segment has a position that the checkpoint needs: the header of its file is damaged, or the
    /// file is missing.
    fn lost(&self, position: u64) -> Error {
        let missing = |file: String| Error::Missing {
            file,
            why: format!("the newest checkpoint needs position {position}"),
        };
        let Some(after) = self.segments.values().find(|segment| segment.header.first > position) else {
            return missing("a segment".to_owned());
        };
        let mut first = after.header.first;
        for sequence in (0..after.header.sequence).rev() {
            let Some(file) = self.not_begun.get(&sequence) else { return missing(file_name(sequence)) };
            match file.length() {
                Ok(length) => first = first.saturating_sub(length),
                Err(source) => return Error::io("reading", &file_name(sequence))(source),
            }
            if first <= position {
                return without_header(sequence);
            }
        }
        missing("a segment".to_owned())
    }

    /// The stream and the payload of a record with that class.
    ///
    /// # Errors
    /// There is no such record.
    pub fn read_record(&self, position: u64, class: Class) -> Result<(u64, Bytes), Error> {
        let segment = self.find(position).ok_or_else(|| self.lost(position))?;
        let file = Arc::clone(&segment.file);
        let mut reader =
            Reader::for_one_record(file, segment.name.clone(), segment.header.first, segment.limit());
        let found = reader.record(position).map_err(Error::io("reading", &segment.name))?;
        match found {
            Ok((header, payload)) if header.class == class => {
                Ok((header.stream, Bytes::copy_from_slice(payload)))
            }
            Ok(_) => Err(self.corrupt(position, "a part of a checkpoint")),
            Err(fault) => Err(self.corrupt(position, &fault.to_string())),
        }
    }

    /// Where the records of a segment end, by the next segment, the last checkpoint, or what was found at the
    /// end.
    pub fn end(&self, sequence: u64) -> Option<u64> {
        // A header that a salvage has reconstructed lacks the end of the previous segment.
        if let Some(next) = self.segments.get(&(sequence + 1)).filter(|next| next.header.previous_end > 0) {
            return Some(next.header.previous_end);
        }
        if self.segments.last_key_value().is_some_and(|(last, _)| *last == sequence) {
            return self.tail.map(|tail| tail.end);
        }
        self.root
            .segments
            .iter()
            .find(|entry| entry.sequence == sequence && entry.end > 0)
            .map(|entry| entry.end)
    }

    /// The existing segments that have records from the root's replay position on, in order.
    pub fn after_checkpoint(&self) -> Vec<&FoundSegment> {
        let start = self.root.replay_start();
        self.segments.values().filter(|segment| segment.limit() > start).collect()
    }

    /// The segments to replay, in order.
    ///
    /// # Errors
    /// A segment is missing.
    pub fn to_replay(&self) -> Result<Vec<&FoundSegment>, Error> {
        let (start, segments) = (self.root.replay_start(), self.after_checkpoint());
        let missing = |sequence: u64| Error::Missing {
            file: file_name(sequence),
            why: format!("records from position {start} on must be replayed"),
        };
        if let Some(first) = segments.first()
            && first.header.first > start
            && first.header.previous_end > start
        {
            return Err(missing(first.header.sequence.saturating_sub(1)));
        }
        for pair in segments.windows(2) {
            let (before, after) = (&pair[0].header, &pair[1].header);
            if after.sequence != before.sequence + 1 {
                return Err(missing(before.sequence + 1));
            }
            if after.first != before.first + before.size || after.previous_end <= before.first {
                let expected = format!("a segment that follows {}", pair[0].name);
                return Err(Error::Corrupt { file: pair[1].name.clone(), offset: 0, expected });
            }
        }
        Ok(segments)
    }

    /// Read through a segment.
    ///
    /// # Errors
    /// Something is damaged, the disk fails, or `visit` returns an error.
    pub fn walk(
        &self,
        segment: &FoundSegment,
        visit: impl FnMut(&crate::format::RecordHeader, &[u8]) -> Result<(), Error>,
    ) -> Result<Walked, Error> {
        let until = self.end(segment.header.sequence).map_or(Until::Torn, Until::End);
        let SegmentHeader { first, epoch, .. } = segment.header;
        walk(&mut segment.reader(), first + SEGMENT_HEADER, Some(epoch), until, visit)
    }
}

/// The error for a segment whose header is damaged.
pub(crate) fn without_header(sequence: u64) -> Error {
    Error::Corrupt { file: file_name(sequence), offset: 0, expected: HeaderFault::None.to_string() }
}
