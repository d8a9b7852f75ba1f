//! How many more bytes the log can take.
//!
//! Records are written in order, so one that does not fit holds up every later one, including those that would free
//! space. An owner therefore claims room before it appends much. The room ends where half of the reserve is left.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::journal::{Journal, Shared};

pub(crate) struct Room {
    /// The position at which the room ends.
    end: AtomicU64,
    /// The bytes of all claims.
    claimed: AtomicU64,
}

impl Room {
    /// The room is unlimited until the keeper has measured it.
    pub fn new() -> Self {
        Self { end: AtomicU64::new(u64::MAX), claimed: AtomicU64::new(0) }
    }

    /// `allocated` is the position up to which files exist, and `free` the free bytes of the disk.
    pub fn measure(shared: &Shared, allocated: u64, free: u64) {
        let options = &shared.options;
        let kept = (options.keep_free / 2).saturating_add(shared.checkpoint_room.load(Ordering::Relaxed));
        let in_new_files = free.saturating_sub(kept) / options.segment_size * options.segment_size;
        shared.room.end.store(allocated.saturating_add(in_new_files), Ordering::Relaxed);
    }
}

/// Room for records that are about to be appended. Drop it when they are.
pub struct Claim {
    shared: Arc<Shared>,
    bytes: u64,
}

impl Claim {
    /// Adds bytes to the claim. Returns false if they do not fit beside all claims.
    #[must_use]
    pub fn add(&mut self, bytes: u64) -> bool {
        let room = unwritten(&self.shared);
        let fitting = |claimed: u64| claimed.checked_add(bytes).filter(|claimed| *claimed <= room);
        let fits =
            self.shared.room.claimed.fetch_update(Ordering::AcqRel, Ordering::Acquire, fitting).is_ok();
        self.bytes += if fits { bytes } else { 0 };
        fits
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.shared.room.claimed.fetch_sub(self.bytes, Ordering::AcqRel);
    }
}

fn unwritten(shared: &Shared) -> u64 {
    shared.room.end.load(Ordering::Relaxed).saturating_sub(shared.next.load(Ordering::Acquire))
}

impl Journal {
    /// The bytes that can be appended beside the pending records and all claims.
    #[must_use]
    pub fn room(&self) -> u64 {
        unwritten(&self.shared).saturating_sub(self.shared.room.claimed.load(Ordering::Acquire))
    }

    /// An empty claim.
    #[must_use]
    pub fn claim(&self) -> Claim {
        Claim { shared: Arc::clone(&self.shared), bytes: 0 }
    }
}
