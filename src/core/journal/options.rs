//! The options of a journal.

use std::time::Duration;

use crate::error::Error;
use crate::format::{BATCH_HEADER, BATCH_MOST, SEGMENT_HEADER, space};
use crate::recovery::progress::Progress;

/// The options of a journal: its layout and its limits.
#[derive(Clone, Debug)]
pub struct Options {
    /// The size of a segment file in bytes. Existing files keep theirs.
    pub segment_size: u64,
    /// The size of the first segment of a folder in bytes. It is small, so that a new broker need not wait
    /// until it is filled with zeros.
    pub first_segment_size: u64,
    /// The most bytes of payload in a record.
    pub record_most: usize,
    /// A batch is closed when it has this many bytes.
    pub batch_bytes: usize,
    /// Shared parts of at least this many bytes are not copied. They are kept by reference until they are
    /// written.
    pub share_from: usize,
    /// The number of unused segment files that are kept. Further ones are deleted after `spare_for`, or at
    /// once if space is low.
    pub spares_most: usize,
    /// How long further unused files are kept. A backlog that was emptied may soon come again, and a new file
    /// has to be written twice.
    pub spare_for: Duration,
    /// With fewer free bytes, the space is [`crate::Space::Full`]. This is the writer's reserve: without another
    /// segment, nothing can be written that frees space.
    pub keep_free: u64,
    /// With fewer free bytes, the space is [`crate::Space::Low`]. It is enough again when a sixteenth more is
    /// free.
    pub low_below: u64,
    /// The bytes per second at which the owner should [scrub](crate::Journal::scrub) the journal. 0 is never.
    pub scrub_rate: u64,
    /// The least time from the beginning of one pass of the scrub to that of the next.
    pub scrub_interval: Duration,
    /// Whether opening skips whatever is damaged or missing, and reports it to [`Replay::skipped`](crate::Replay::skipped).
    /// The journal can then only be read, so the backend must discard changes.
    pub salvages: bool,
    /// Shows how far opening has come.
    pub progress: Progress,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            segment_size: 128 << 20,
            first_segment_size: 1 << 20,
            record_most: 4 << 20,
            batch_bytes: 2 << 20,
            share_from: 4 << 10,
            spares_most: 4,
            spare_for: Duration::from_secs(30),
            keep_free: 256 << 20,
            low_below: 1 << 30,
            scrub_rate: 4 << 20,
            scrub_interval: Duration::from_secs(3600),
            salvages: false,
            progress: Progress::default(),
        }
    }
}

impl Options {
    /// Whether a journal can be opened with these options. [`crate::Journal::open`] checks this too.
    ///
    /// # Errors
    /// A record would not fit into a segment, or a batch would be longer than the format allows.
    pub fn check(&self) -> Result<(), Error> {
        let record = BATCH_HEADER as u64 + space(self.record_most);
        if SEGMENT_HEADER + record > self.segment_size {
            return Err(Error::Options(format!(
                "a segment of {} bytes is too small for a record of {}",
                self.segment_size, self.record_most
            )));
        }
        if self.batch_bytes as u64 + record > BATCH_MOST {
            return Err(Error::Options(format!(
                "a batch of {} bytes plus a record of {} exceeds {BATCH_MOST}",
                self.batch_bytes, self.record_most
            )));
        }
        if self.first_segment_size < SEGMENT_HEADER + BATCH_HEADER as u64 {
            return Err(Error::Options(format!(
                "a first segment of {} bytes is too small for a batch",
                self.first_segment_size
            )));
        }
        if !self.segment_size.is_multiple_of(8) || !self.first_segment_size.is_multiple_of(8) {
            return Err(Error::Options("the size of a segment must be a multiple of 8".to_owned()));
        }
        Ok(())
    }
}
