//! How many more bytes the log can take.
//!
//! Records are written in order, so one that does not fit holds up every later one, including those that would free
//! space. An owner therefore claims room before it appends much. The [`Purpose`] says how far a claim may go.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::journal::{Journal, Shared, Space};
use crate::segments::State;

/// What claimed records do to the live bytes. All but one purpose leave the space for the next checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// They add to them. This leaves half of the reserve.
    Growth,
    /// The same, but they may use the space for the next checkpoint. A checkpoint that is being written takes that space at
    /// once, before publishers can be blocked.
    SmallGrowth,
    /// They replace other records. This leaves room for the compaction of a whole segment, so that the space of the replaced
    /// records can always be regained.
    Move,
    /// They are about to be released, together with those that they replace. They must begin where growth may. That room
    /// ends with a segment, which cannot be recycled before a record has begun the next one. While a compaction can begin,
    /// they are moves, because their consumers may reject them.
    Drain,
    /// Their owner cannot free space without them. This leaves the room for a compaction that can begin.
    Release,
    /// They are copies that free a segment. This leaves an eighth of the reserve, for settlements.
    Compaction,
}

/// The positions at which the claims of each [`Purpose`] end.
pub(crate) struct Room {
    growth_end: AtomicU64,
    small_growth_end: AtomicU64,
    move_end: AtomicU64,
    release_end: AtomicU64,
    /// The bytes of all claims.
    claimed: AtomicU64,
}

impl Room {
    /// The room is unlimited until the keeper has measured it.
    pub fn new() -> Self {
        Self {
            growth_end: AtomicU64::new(u64::MAX),
            small_growth_end: AtomicU64::new(u64::MAX),
            move_end: AtomicU64::new(u64::MAX),
            release_end: AtomicU64::new(u64::MAX),
            claimed: AtomicU64::new(0),
        }
    }

    /// `allocated` is the position up to which files exist, and `free` the free bytes of the disk.
    pub fn measure(shared: &Shared, allocated: u64, free: u64) {
        let (options, room) = (&shared.options, &shared.room);
        let kept = options.keep_free / 2;
        // A segment that was created in the kept half of the reserve adds no room.
        let in_segments = kept.saturating_sub(free).next_multiple_of(options.segment_size);
        let end = |free: u64| allocated.saturating_add(free / options.segment_size * options.segment_size);
        let end_before_kept = |free: u64| end(free.saturating_sub(kept)).saturating_sub(in_segments);
        room.small_growth_end.store(end_before_kept(free), Ordering::Relaxed);
        let free = free.saturating_sub(shared.checkpoint_room.load(Ordering::Relaxed));
        let growth_end = end_before_kept(free);
        let release_end = end(free).saturating_sub(options.keep_free / 8).max(growth_end);
        let move_end = release_end.saturating_sub(with_padding(options.segment_size)).min(growth_end);
        room.growth_end.store(growth_end, Ordering::Relaxed);
        room.move_end.store(move_end, Ordering::Relaxed);
        room.release_end.store(release_end, Ordering::Relaxed);
    }
}

/// The room that records of this size need. The end of a segment stays unused if the next record does not fit there.
#[must_use]
pub fn with_padding(bytes: u64) -> u64 {
    bytes.saturating_add(bytes / 8)
}

/// Room for records that are about to be appended. Drop it when they are.
pub struct Claim {
    shared: Arc<Shared>,
    bytes: u64,
}

impl Claim {
    /// Adds bytes to the claim. Returns false if they do not fit beside all claims.
    #[must_use]
    pub fn add(&mut self, bytes: u64, purpose: Purpose) -> bool {
        let fitting = |claimed| (bytes <= room_for(&self.shared, purpose, claimed)?).then(|| claimed + bytes);
        let fits = self.shared.room.claimed.try_update(Ordering::AcqRel, Ordering::Acquire, fitting).is_ok();
        self.bytes += if fits { bytes } else { 0 };
        fits
    }

    /// Adds as many bytes as the claim lacks of these. Returns false if they do not fit.
    #[must_use]
    pub fn cover(&mut self, bytes: u64, purpose: Purpose) -> bool {
        bytes <= self.bytes || self.add(bytes - self.bytes, purpose)
    }

    /// Gives up the room of records that have been appended.
    pub fn spend(&mut self, bytes: u64) {
        self.set(self.bytes.saturating_sub(bytes));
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

/// Returns `None` if the `claimed` bytes already exceed the room.
#[inline]
fn room_for(shared: &Shared, purpose: Purpose, claimed: u64) -> Option<u64> {
    let (room, next) = (&shared.room, shared.next.load(Ordering::Acquire));
    let before = |end: &AtomicU64| end.load(Ordering::Relaxed).saturating_sub(next).checked_sub(claimed);
    match purpose {
        Purpose::Growth => before(&room.growth_end),
        Purpose::SmallGrowth => before(&room.small_growth_end),
        Purpose::Move => before(&room.move_end),
        Purpose::Drain => {
            let left = before(&room.growth_end).filter(|it| *it > 0).and(before(&room.release_end))?;
            if next_compaction(shared, left).is_some() { before(&room.move_end) } else { Some(left) }
        }
        Purpose::Release => {
            before(&room.release_end).map(|left| left - next_compaction(shared, left).unwrap_or(0))
        }
        Purpose::Compaction => before(&room.release_end),
    }
}

/// The bytes that the smallest urgent compaction needs, if it fits into `room`.
#[cold]
fn next_compaction(shared: &Shared, room: u64) -> Option<u64> {
    let space = Some(shared.space()).filter(|it| *it != Space::Enough)?;
    let table = shared.table.read();
    let sparse =
        table.iter().filter(|it| it.state == State::Sealed && it.is_sparse(space) && !it.is_damaged());
    sparse.map(|it| with_padding(it.counts.live_bytes())).filter(|bytes| (1..=room).contains(bytes)).min()
}

impl Journal {
    /// The bytes that can be claimed for a purpose, beside the pending records and all claims.
    #[inline]
    #[must_use]
    pub fn room_for(&self, purpose: Purpose) -> u64 {
        room_for(&self.shared, purpose, self.shared.room.claimed.load(Ordering::Acquire)).unwrap_or(0)
    }

    /// The same for [`Purpose::Growth`].
    #[must_use]
    pub fn room(&self) -> u64 {
        self.room_for(Purpose::Growth)
    }

    /// An empty claim.
    #[must_use]
    pub fn claim(&self) -> Claim {
        Claim { shared: Arc::clone(&self.shared), bytes: 0 }
    }
}
