//! The journal's disk layout and space limits. Values that are not configured are derived from the size of
//! the disk.

use crate::config::yaml::section::Section;
use crate::config::yaml::units::show_bytes;
use crate::config::yaml::values::{automatic, duration, integer, size};
use fairlead_journal::Options;
use std::ops::RangeInclusive;
use std::time::Duration;

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
const TIB: u64 = 1 << 40;

/// The size of a segment file, in bytes: on the smallest disk, and on one that is large enough.
const SEGMENT_SIZE: (u64, u64) = (8 * MIB, 128 * MIB);
/// The defaults of the other values on a disk that is large enough.
const SPARE_SEGMENTS: u64 = 4;
const KEEP_FREE: u64 = 256 * MIB;
const STOP_BELOW: u64 = GIB;
const SCRUB_INTERVAL: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(30 * 86_400);

/// The section `journal`. `None` stands for `auto`. Sizes are in bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Journal {
    /// The size of a segment file.
    pub segment_size: Option<u64>,
    /// The number of segment files that are kept for reuse.
    pub spare_segments: Option<u32>,
    /// The free space on the disk that the journal never uses.
    pub keep_free: Option<u64>,
    /// The free space on the disk below which publishers are stopped.
    pub stop_publishers_below: Option<u64>,
    /// How much may wait for the disk while publishers are still read.
    pub pending: Option<u64>,
    /// The bytes per second that the scrub reads. 0 turns it off.
    pub scrub_rate: u64,
    /// The least time between the beginnings of two passes of the scrub.
    pub scrub_interval: Duration,
}

impl Journal {
    pub(super) fn read(section: &Section) -> Journal {
        let journal = Journal {
            segment_size: section.required("segment_size", automatic(size(8 * MIB..=16 * GIB))),
            spare_segments: section.required("spare_segments", automatic(integer(0..=1000))),
            keep_free: section.required("keep_free", automatic(size(0..=TIB))),
            stop_publishers_below: section.required("stop_publishers_below", automatic(size(0..=16 * TIB))),
            pending: section.required("pending", automatic(size(MIB..=64 * GIB))),
            scrub_rate: section.required("scrub_rate", size(0..=16 * GIB)),
            scrub_interval: section.required("scrub_interval", duration(SCRUB_INTERVAL)),
        };
        if let (Some(keep), Some(stop)) = (journal.keep_free, journal.stop_publishers_below)
            && stop < keep
        {
            let [keep, stop] = [keep, stop].map(show_bytes);
            let text = format!(
                "stop_publishers_below is {stop} and keep_free is {keep}, expected \
                     stop_publishers_below to be at least keep_free"
            );
            section.conflict(["stop_publishers_below", "keep_free"], text);
        }
        if let Some(size) = journal.segment_size
            && let Err(error) = journal.options(u64::MAX).check()
        {
            section.fault("segment_size", format!("{}: {error}", show_bytes(size)));
        }
        journal
    }

    /// Returns the journal's options, on a disk with this many bytes.
    #[must_use]
    pub fn options(&self, disk: u64) -> Options {
        let (least, most) = SEGMENT_SIZE;
        let segment_size = self.segment_size.unwrap_or_else(|| (disk / 64 / MIB * MIB).clamp(least, most));
        let spares = || (disk / 16 / segment_size).clamp(1, SPARE_SEGMENTS) as usize;
        // The writer's reserve must have room for segments. If only one of the two limits is given, it also
        // limits the other.
        let reserve = (disk / 32).max(segment_size.saturating_mul(2)).min(KEEP_FREE);
        let keep_free = self.keep_free.unwrap_or(reserve.min(self.stop_publishers_below.unwrap_or(u64::MAX)));
        let low_below = self.stop_publishers_below.unwrap_or((disk / 8).min(STOP_BELOW).max(keep_free));
        Options {
            segment_size,
            spares_most: self.spare_segments.map_or_else(spares, |count| count as usize),
            keep_free,
            low_below,
            scrub_rate: self.scrub_rate,
            scrub_interval: self.scrub_interval,
            ..Options::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AUTO: Journal = Journal {
        segment_size: None,
        spare_segments: None,
        keep_free: None,
        stop_publishers_below: None,
        pending: None,
        scrub_rate: 0,
        scrub_interval: Duration::ZERO,
    };

    #[track_caller]
    fn check(journal: &Journal, disk: u64, expect: (u64, usize, u64, u64)) {
        let options = journal.options(disk);
        let mebibytes = |bytes: u64| bytes / MIB;
        let marks = (mebibytes(options.keep_free), mebibytes(options.low_below));
        assert_eq!((mebibytes(options.segment_size), options.spares_most, marks.0, marks.1), expect);
        options.check().unwrap();
        assert!(options.keep_free <= options.low_below);
    }

    #[test]
    fn the_defaults_suit_the_disk() {
        check(&AUTO, u64::MAX, (128, 4, 256, 1024));
        check(&AUTO, 8 * GIB, (128, 4, 256, 1024));
        check(&AUTO, GIB, (16, 4, 32, 128));
        // The file system has taken its part of this disk.
        check(&AUTO, 973 * MIB, (15, 4, 30, 121));
        check(&AUTO, 256 * MIB, (8, 2, 16, 32));
        check(&AUTO, 0, (8, 1, 16, 16));
    }

    #[test]
    fn a_given_mark_limits_the_default_of_the_other() {
        check(&Journal { keep_free: Some(2 * GIB), ..AUTO }, 100 * GIB, (128, 4, 2048, 2048));
        check(&Journal { stop_publishers_below: Some(0), ..AUTO }, 100 * GIB, (128, 4, 0, 0));
        check(
            &Journal { segment_size: Some(GIB), spare_segments: Some(9), ..AUTO },
            TIB,
            (1024, 9, 256, 1024),
        );
        check(&Journal { segment_size: Some(64 * MIB), ..AUTO }, GIB, (64, 1, 128, 128));
    }
}
