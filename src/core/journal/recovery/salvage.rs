//! Finds what is left of a damaged directory: segments whose headers are gone, and the newest readable checkpoint.

use std::ops::Range;
use std::sync::Arc;

use crate::backend::{Backend, File, read_full};
use crate::checkpoint::root::Root;
use crate::error::Error;
use crate::format::{ALIGNMENT, Class, RECORD_HEADER, SEGMENT_HEADER, SegmentHeader, VERSION, decode_header};
use crate::journal::Journal;
use crate::recovery::Stored;
use crate::recovery::chain::{Chain, FoundSegment, without_header};
use crate::recovery::scan::{Met, Reader, Until, walk_past_damage};
use crate::segments::file_name;

/// The bytes that are searched for a record at a time.
const CHUNK: usize = 1 << 20;

/// Like [`Chain::read`], but returns the faults instead of failing.
///
/// # Errors
/// Something has a newer format, or a file cannot be opened.
pub(crate) fn read_chain(backend: &dyn Backend) -> Result<(Chain, Vec<Error>), Error> {
    let (mut chain, mut faults) = (Chain::of_headers(backend)?, Vec::new());
    for (sequence, file) in chain.not_begun.clone() {
        // A spare file has the valid header of an earlier segment.
        let is_spare = chain.numbers.contains_key(&sequence);
        let header = if is_spare { None } else { infer_header(sequence, &file)? };
        if let Some(header) = header.filter(|header| fits_in(&chain, header)) {
            chain.not_begun.remove(&sequence);
            chain.segments.insert(sequence, FoundSegment { header, name: file_name(sequence), file });
        }
    }
    faults.extend(chain.segments.values().filter_map(|segment| segment.check_length().err()));
    let newest = chain.find_tail(Until::LastValid)?;
    let has_lost_header = chain
        .segments
        .values()
        .next_back()
        .is_some_and(|last| last.header.previous_end == 0 && last.header.sequence > 0);
    chain.root = match chain.load_root(newest) {
        Ok(root) if newest > 0 || !has_lost_header => root,
        Ok(_) => newest_readable_root(&chain)?,
        Err(error) => {
            faults.push(error);
            newest_readable_root(&chain)?
        }
    };
    faults.extend(chain.check_what_is_not_begun().err());
    faults.extend(chain.to_replay().err().filter(|error| matches!(error, Error::Missing { .. })));
    if chain.segments.is_empty() {
        return Err(faults.pop().unwrap_or_else(|| without_header(0)));
    }
    Ok((chain, faults))
}

/// Whether a segment lies between its neighbours. The old records of a spare file do not.
fn fits_in(chain: &Chain, header: &SegmentHeader) -> bool {
    let before = chain.segments.range(..header.sequence).next_back();
    let after = chain.segments.range(header.sequence..).next();
    before.is_none_or(|(_, it)| it.limit() <= header.first)
        && after.is_none_or(|(_, it)| header.first + header.size <= it.header.first)
}

/// Reconstructs a header from the first valid record of its file, because each record has its own position.
fn infer_header(sequence: u64, file: &Arc<dyn File>) -> Result<Option<SegmentHeader>, Error> {
    let name = file_name(sequence);
    let size = file.length().map_err(Error::io("reading", &name))?;
    let mut chunk = vec![0; CHUNK + RECORD_HEADER];
    for start in (SEGMENT_HEADER..size).step_by(CHUNK) {
        let filled = read_full(&**file, &mut chunk, start).map_err(Error::io("reading", &name))?;
        let offsets = (start..).step_by(ALIGNMENT as usize);
        for (bytes, offset) in chunk[..filled].array_windows().step_by(ALIGNMENT as usize).zip(offsets) {
            let Some(found) = decode_header(bytes).ok().filter(|it| it.position < u64::MAX / 2) else {
                continue;
            };
            let Some(first) = found.position.checked_sub(offset).filter(|it| it % ALIGNMENT == 0) else {
                continue;
            };
            let mut reader = Reader::for_one_record(Arc::clone(file), name.clone(), first, first + size);
            if reader.record(found.position).map_err(Error::io("reading", &name))?.is_ok() {
                let (epoch, format) = (found.epoch, VERSION);
                return Ok(Some(SegmentHeader {
                    sequence,
                    first,
                    size,
                    previous_end: 0,
                    root: 0,
                    epoch,
                    format,
                }));
            }
        }
    }
    Ok(None)
}

/// The newest root that can be loaded, or an empty one.
fn newest_readable_root(chain: &Chain) -> Result<Root, Error> {
    for segment in chain.segments.values().rev() {
        let (from, mut roots) = (segment.header.first + SEGMENT_HEADER, Vec::new());
        walk_past_damage(&mut segment.reader(), from, None, Until::LastValid, |met| {
            if let Met::Record(header, _) = met {
                roots.extend((header.class == Class::Root).then_some(header.position));
            }
            Ok(())
        })?;
        if let Some(root) = roots.into_iter().rev().find_map(|position| chain.load_root(position).ok()) {
            return Ok(root);
        }
    }
    Ok(Root::default())
}

impl Journal {
    /// Gives every readable record of the owners to `visit` in order, whether it is still needed or not. Only the segments
    /// that overlap `within` are read. This blocks.
    ///
    /// # Errors
    /// The disk fails.
    pub fn visit_readable(&self, within: Range<u64>, mut visit: impl FnMut(Stored<'_>)) -> Result<(), Error> {
        let mut segments = Vec::from_iter(self.shared.table.read().iter().cloned());
        segments.retain(|it| it.first < within.end && within.start < it.first + it.size);
        for (mut reader, segment) in segments.iter().filter_map(|it| Some((it.reader()?, it))) {
            let (from, until) = (segment.first + SEGMENT_HEADER, Until::End(segment.end));
            walk_past_damage(&mut reader, from, None, until, |met| {
                match met {
                    Met::Record(header, payload) if header.class == Class::Owner => {
                        visit(Stored::of(header, payload));
                    }
                    Met::Record(..) | Met::Gap { .. } => {}
                }
                Ok(())
            })?;
        }
        Ok(())
    }
}
