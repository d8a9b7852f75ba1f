//! What the memory of the whole process allows one step of a queue to deliver and to read.
//!
//! The caller sets an [`Allowance`] before each step. The queue reports what it has held back, and the caller ticks it
//! when there is memory again.

/// The most entries that one step takes away, besides those it delivers.
pub(crate) const STEP_LIMIT: usize = 1024;

/// A message with more bytes than this is always large. Smaller ones are bounded by the transfer windows of their consumers.
pub const LARGE_MESSAGE: u32 = 64 << 10;
/// The bytes to ask the store for at a time: enough for one read, and little beside a queue's memory budget.
pub const READ_AHEAD: usize = 1 << 20;

/// The limits of one step. The default sets no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Allowance {
    /// A message with more bytes than this is large in this step.
    pub large_above: u32,
    /// Large messages are delivered and read until they add up to this many bytes. The last one may exceed it.
    pub large_bytes: u64,
    /// The most bytes of one large message.
    pub largest: u64,
    /// The most bytes of one message that is read or copied. Nothing extends this, because no more memory exists.
    pub largest_read: u64,
    /// Whether messages are delivered and read at all.
    pub is_open: bool,
    /// The queue delivers nothing while it has this many unsettled deliveries.
    pub max_unsettled: u64,
    /// With this many letters in its outbound list, the queue adds only those that its clients cause.
    pub max_letters: u64,
    /// The bytes to ask the store for at a time.
    pub read_ahead: usize,
    /// Whether the queue may load pages of entries for a feature that looks beyond its front.
    pub loads_index: bool,
    /// Whether the log may get the marks of dead letters. All nodes must know them, and the disk must have room.
    pub marks_letters: bool,
    /// Whether only the journal's reserve is left, so that the queue logs nothing that can wait.
    pub is_disk_full: bool,
    /// Whether the queue may remember more deduplication ids than it does now.
    pub adds_ids: bool,
    /// Whether the step may propose a change of what a stream's size limit counts.
    pub changes_size_rule: bool,
    /// Set by the queue if `large_bytes`, `largest`, `largest_read` or `is_open` has held a message back.
    pub lacks_bytes: bool,
    /// Set by the queue if `max_unsettled` or `loads_index` has held something back.
    pub lacks_entries: bool,
}

impl Default for Allowance {
    fn default() -> Self {
        Allowance {
            large_above: LARGE_MESSAGE,
            large_bytes: u64::MAX,
            largest: u64::MAX,
            largest_read: u64::MAX,
            is_open: true,
            max_unsettled: u64::MAX,
            max_letters: u64::MAX,
            read_ahead: READ_AHEAD,
            loads_index: true,
            marks_letters: true,
            is_disk_full: false,
            adds_ids: true,
            changes_size_rule: false,
            lacks_bytes: false,
            lacks_entries: false,
        }
    }
}

impl Allowance {
    /// Allows these bytes whatever the limits were, because memory is already reserved for them.
    pub fn grant(&mut self, bytes: u64) {
        self.extend(bytes, if bytes > 0 { u64::MAX } else { 0 });
    }

    /// Allows at least these bytes, in messages of up to `largest` bytes.
    pub fn extend(&mut self, bytes: u64, largest: u64) {
        self.largest = if self.large_bytes == 0 { largest } else { self.largest.max(largest) };
        self.large_bytes = self.large_bytes.max(bytes);
        self.is_open = true;
    }

    /// Whether any message may go.
    #[inline]
    pub(crate) fn admits_any(&mut self) -> bool {
        self.lacks_bytes |= !self.is_open;
        self.is_open
    }

    /// Whether a message of this size may go, provided that [`Allowance::admits_any`].
    #[inline]
    pub(crate) fn admits(&mut self, size: u32) -> bool {
        size <= self.large_above || self.admits_large(size)
    }

    #[cold]
    fn admits_large(&mut self, size: u32) -> bool {
        let is_admitted = self.large_bytes > 0 && u64::from(size) <= self.largest;
        self.lacks_bytes |= !is_admitted;
        is_admitted
    }

    /// Counts a message that is delivered or read.
    #[inline]
    pub(crate) fn spend(&mut self, size: u32) {
        if size > self.large_above {
            self.large_bytes = self.large_bytes.saturating_sub(size.into());
        }
    }

    /// Whether a message of this size may be read or copied. If so, it is counted.
    pub(crate) fn reserve(&mut self, size: u32) -> bool {
        let fits = u64::from(size) <= self.largest_read;
        self.lacks_bytes |= !fits;
        fits && self.reserve_shared(size)
    }

    /// The same for a message in memory that becomes a letter. That shares its body, and may be the only way to free it.
    pub(crate) fn reserve_shared(&mut self, size: u32) -> bool {
        let is_admitted = self.admits_any() && self.admits(size);
        if is_admitted {
            self.spend(size);
        }
        is_admitted
    }

    /// How many more deliveries a queue with this many unsettled ones may make.
    #[inline]
    pub(crate) fn deliveries(&mut self, unsettled: u64) -> u64 {
        self.lacks_entries |= unsettled >= self.max_unsettled;
        self.max_unsettled.saturating_sub(unsettled)
    }
}

/// Which further messages the broker lets a queue delay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DelayAdmission {
    /// Publishes and retries may be delayed.
    All,
    /// Delayed publishes are refused.
    RetriesOnly,
    /// Delayed publishes are refused, and failed deliveries are requeued without a delay.
    Nothing,
}
