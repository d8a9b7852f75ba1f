//! Syncs and bytes that the broker and the disk count.

use crate::error::Error;
use crate::http;
use crate::machine::disk;
use crate::measure::{Metric, Sample};
use crate::target::Target;
use std::time::Duration;

/// What broker and disk have counted; what they do not tell is `None`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Storage {
    /// Syncs, by the broker's own count.
    pub syncs: Option<u64>,
    /// Bytes that it has written before them, by its own count.
    pub bytes: Option<u64>,
    /// Flushes of the disk, and bytes written to it, whoever asked for them.
    pub flushes: Option<u64>,
    written: Option<u64>,
}

impl Storage {
    /// Asks now.
    pub async fn look(target: &Target) -> Result<Self, Error> {
        let text = match target.http {
            Some(port) => http::get(port, "/metrics").await?.body,
            None => String::new(),
        };
        let counter = |name: &str| http::metric(&text, name).map(|value| value as u64);
        // Of a broker that was not started here the folder is unknown: it is taken to be on the same disk.
        let folder = target.folder().map_or_else(std::env::temp_dir, std::path::Path::to_owned);
        let disk = disk::done(&folder);
        Ok(Self {
            syncs: counter("fairlead_journal_syncs_total"),
            bytes: counter("fairlead_journal_written_bytes_total"),
            flushes: disk.map(|done| done.flushes),
            written: disk.map(|done| done.written),
        })
    }

    /// What was counted from this look until `after`.
    pub fn until(self, after: Self) -> Self {
        let between = |before: Option<u64>, after: Option<u64>| Some(after?.saturating_sub(before?));
        Self {
            syncs: between(self.syncs, after.syncs),
            bytes: between(self.bytes, after.bytes),
            flushes: between(self.flushes, after.flushes),
            written: between(self.written, after.written),
        }
    }

    /// Adds what was counted in `elapsed`, by the second.
    pub fn put(self, elapsed: Duration, sample: &mut Sample) {
        let figures = [
            (Metric::SyncsPerSecond, self.syncs, 1.0),
            (Metric::DiskFlushesPerSecond, self.flushes, 1.0),
            (Metric::DiskMegabytesPerSecond, self.written, 1e6),
        ];
        for (metric, count, unit) in figures {
            if let Some(count) = count {
                sample.put(metric, count as f64 / unit / elapsed.as_secs_f64());
            }
        }
    }
}
