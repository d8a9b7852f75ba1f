//! Reports the progress of journal recovery.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Shared between the opening and those who watch it. It is updated once for each batch, so that records cost
/// nothing.
#[derive(Clone, Debug, Default)]
pub struct Progress(Arc<Bytes>);

#[derive(Debug, Default)]
struct Bytes {
    read: AtomicU64,
    of: AtomicU64,
}

impl Progress {
    /// Bytes of records that were read.
    #[must_use]
    pub fn read(&self) -> u64 {
        self.0.read.load(Ordering::Relaxed)
    }

    /// Bytes of records to read in total; 0 while that is not known.
    #[must_use]
    pub fn of(&self) -> u64 {
        self.0.of.load(Ordering::Relaxed)
    }

    pub(crate) fn begin(&self, of: u64) {
        self.0.of.store(of, Ordering::Relaxed);
    }

    pub(crate) fn reached(&self, read: u64) {
        self.0.read.store(read, Ordering::Relaxed);
    }
}
