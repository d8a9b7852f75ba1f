//! Lets a backup read a running journal at its own pace. An export keeps only the segments that it contains, so
//! the segments that are written later are recycled as usual.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::backend::read_full;
use crate::error::Error;
use crate::ids::Position;
use crate::journal::{Journal, Shared, Space};
use crate::segments::Segment;

/// A file of an export.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExportedFile {
    /// The name of the file.
    pub name: String,
    /// The number of bytes that can be read.
    pub length: u64,
    /// The size that a copy of the file must have. The bytes after `length` are zeros.
    pub size: u64,
}

/// The files of a journal up to a position. A directory with copies of them can be opened as a journal.
pub struct JournalExport {
    shared: Arc<Shared>,
    /// Each ends where the export ends at the latest.
    segments: Vec<Segment>,
}

impl Journal {
    /// Exports everything that is durable now.
    #[must_use]
    pub fn export(&self) -> JournalExport {
        let _kept = self.keep_segments();
        self.export_until(self.durable())
    }

    /// Exports everything before a position that was the durable one earlier. The caller must have kept the segments
    /// since then, and may stop keeping them afterwards.
    #[must_use]
    pub fn export_until(&self, durable: Position) -> JournalExport {
        let table = self.shared.table.read();
        let included = table.iter().filter(|segment| segment.first < durable.0 && segment.file.is_some());
        let segments = Vec::from_iter(included.map(|segment| {
            segment.counts.exports.fetch_add(1, Ordering::AcqRel);
            Segment { end: segment.end.min(durable.0), ..segment.clone() }
        }));
        JournalExport { shared: Arc::clone(&self.shared), segments }
    }
}

impl JournalExport {
    /// The files, oldest first.
    pub fn files(&self) -> impl ExactSizeIterator<Item = ExportedFile> {
        self.segments.iter().map(|it| ExportedFile {
            name: it.name(),
            length: it.end - it.first,
            size: it.size,
        })
    }

    /// Reads at most `most` bytes of the file with this index. Returns `None` if the export has no such file, or if
    /// the offset is after its end.
    #[must_use]
    pub fn read(&self, index: usize, offset: u64, most: usize) -> Option<Result<Vec<u8>, Error>> {
        let segment = self.segments.get(index)?;
        let left = (segment.end - segment.first).checked_sub(offset)?;
        let mut bytes = vec![0; left.min(most as u64) as usize];
        let read = read_full(&**segment.file.as_ref()?, &mut bytes, offset).and_then(|filled| {
            if filled < bytes.len() { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(bytes) }
        });
        Some(read.map_err(Error::io("reading", &segment.name())))
    }

    /// Whether the disk is short of space, and dropping the export would free a segment.
    #[must_use]
    pub fn withholds_scarce_space(&self) -> bool {
        let durable = self.shared.durable.load(Ordering::Acquire);
        let replay_start = self.shared.replay_start.load(Ordering::Acquire);
        let table = self.shared.table.read();
        let mut current = self.segments.iter().filter_map(|segment| table.find(segment.first));
        self.shared.space() != Space::Enough && current.any(|it| it.is_obsolete(durable, replay_start))
    }
}

impl Drop for JournalExport {
    fn drop(&mut self) {
        for segment in &self.segments {
            segment.counts.exports.fetch_sub(1, Ordering::AcqRel);
        }
        self.shared.wake_keeper();
    }
}
