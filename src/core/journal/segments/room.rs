//! How many more bytes the log can take.
//!
//! Records are written in order, so one that does not fit holds up every later one, including those that would free
//! space. An owner therefore claims room before it appends much. [`Reach`] says how far a claim may go.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::journal::{Journal, Shared};

/// The part of the disk that a claim may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// The room. It includes neither the second half of the reserve nor the space for the next checkpoint.
    Room,
    /// Also the space for the next checkpoint. A checkpoint that is being written takes the room at once, before
    /// publishers can be blocked.
    Checkpoint,
    /// The room and seven eighths of the reserve, for owners that cannot free space without writing. The last eighth is
    /// left for settlements, and the space for the next checkpoint is not included.
    Reserve,
    /// The same, but only for records that begin in the room. The room ends with a segment, and that segment cannot be
    /// recycled before a record has begun the next one.
    Overhang,
}

/// The positions at which the kinds of [`Reach`] end.
pub(crate) struct Room {
    end: AtomicU64,
    checkpoint_end: AtomicU64,
    reserve_end: AtomicU64,
    /// The bytes of all claims.
    claimed: AtomicU64,
}

impl Room {
    /// The room is unlimited until the keeper has measured it.
    pub fn new() -> Self {
        Self {
            end: AtomicU64::new(u64::MAX),
            checkpoint_end: AtomicU64::new(u64::MAX),
            reserve_end: AtomicU64::new(u64::MAX),
            claimed: AtomicU64::new(0),
        }
    }

    /// `allocated` is the position up to which files exist, and `free` the free bytes of the disk.
    pub fn measure(shared: &Shared, allocated: u64, free: u64) {
        let options = &shared.options;
        let kept = options.keep_free / 2;
        // A segment that was created in the kept half of the reserve adds no room.
        let in_segments = kept.saturating_sub(free).next_multiple_of(options.segment_size);
        let end = |free: u64| allocated.saturating_add(free / options.segment_size * options.segment_size);
        let end_before_kept = |free: u64| end(free.saturating_sub(kept)).saturating_sub(in_segments);
        shared.room.checkpoint_end.store(end_before_kept(free), Ordering::Relaxed);
        let free = free.saturating_sub(shared.checkpoint_room.load(Ordering::Relaxed));
        let room_end = end_before_kept(free);
        shared.room.end.store(room_end, Ordering::Relaxed);
        let reserve_end = end(free).saturating_sub(options.keep_free / 8).max(room_end);
        shared.room.reserve_end.store(reserve_end, Ordering::Relaxed);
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
    pub fn add(&mut self, bytes: u64, reach: Reach) -> bool {
        let limit = unwritten(&self.shared, reach);
        let begins_before =
            if reach == Reach::Overhang { unwritten(&self.shared, Reach::Room) } else { u64::MAX };
        let fitting = |claimed: u64| {
            claimed.checked_add(bytes).filter(|total| *total <= limit && claimed < begins_before)
        };
        let fits = self.shared.room.claimed.try_update(Ordering::AcqRel, Ordering::Acquire, fitting).is_ok();
        self.bytes += if fits { bytes } else { 0 };
        fits
    }

    /// Claims exactly these bytes, even if they do not fit. This is for records that can no longer be refused.
    pub fn set(&mut self, bytes: u64) {
        let difference = bytes.wrapping_sub(std::mem::replace(&mut self.bytes, bytes));
        if difference != 0 {
            self.shared.room.claimed.fetch_add(difference, Ordering::AcqRel);
        }
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.set(0);
    }
}

fn unwritten(shared: &Shared, reach: Reach) -> u64 {
    let end = match reach {
        Reach::Room => &shared.room.end,
        Reach::Checkpoint => &shared.room.checkpoint_end,
        Reach::Reserve | Reach::Overhang => &shared.room.reserve_end,
    };
    end.load(Ordering::Relaxed).saturating_sub(shared.next.load(Ordering::Acquire))
}

impl Journal {
    /// The bytes that can be appended beside the pending records and all claims.
    #[must_use]
    pub fn room(&self) -> u64 {
        unwritten(&self.shared, Reach::Room).saturating_sub(self.shared.room.claimed.load(Ordering::Acquire))
    }

    /// An empty claim.
    #[must_use]
    pub fn claim(&self) -> Claim {
        Claim { shared: Arc::clone(&self.shared), bytes: 0 }
    }
}
