//! One message in a queue. An entry takes 48 bytes, whatever the size of its message.

use crate::ids::{Sequence, Time};
use crate::message::{DeathReason, Message};
use std::sync::Arc;

/// Where the message of an entry is.
#[derive(Clone, Debug)]
pub(crate) enum MessageLocation {
    /// Packed in one of the queue's chunks.
    Inline {
        /// The number of the chunk.
        chunk: u32,
        /// Where the message begins in the chunk.
        offset: u32,
    },
    /// In memory on its own, perhaps shared with other queues.
    Shared(Arc<Message>),
    /// Only in the store.
    Stored,
    /// Nowhere: the entry is dead.
    Removed,
}

/// The message may have been delivered before. This flag is part of the logged state; the others are not.
pub(crate) const REDELIVERED: u8 = 1;
/// The message is delivered, and not settled.
pub(crate) const ACQUIRED: u8 = 2;
/// The entry is about to be removed: its dead letter is not stored yet, or its command is not applied yet.
pub(crate) const LEAVING: u8 = 4;
/// The store was asked for the message.
pub(crate) const FETCHING: u8 = 8;
/// The entry is leaving, but waits for a target or for the store, and does not hold up others.
pub(crate) const SET_ASIDE: u8 = 16;
/// The store has the message only to save memory, and a restart drops it.
pub(crate) const SPILLED: u8 = 64;
/// The message was read from the store for a purpose that may not be fulfilled yet.
pub(crate) const LOADED: u8 = 128;

/// Each of these flags makes an entry not ready.
const HELD: u8 = ACQUIRED | LEAVING;

/// The counts of failed deliveries from [`FIRST_MARK`] on say instead why the entry is a dead letter. They are stored.
const MARKS: [DeathReason; 4] =
    [DeathReason::Expired, DeathReason::Displaced, DeathReason::DeliveryLimit, DeathReason::Rejected];
const FIRST_MARK: u16 = 65_531;

/// The count of failed deliveries that marks a dead letter.
pub(crate) fn mark_of(reason: DeathReason) -> u16 {
    FIRST_MARK + MARKS.iter().take_while(|it| **it != reason).count() as u16
}

/// Adds to a count of failed deliveries, which ends below the marks.
#[inline]
pub(crate) fn add_failures(count: u16, more: u16) -> u16 {
    count.saturating_add(more).min(FIRST_MARK - 1).max(count)
}

/// An entry of a queue.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) location: MessageLocation,
    pub(crate) sequence: Sequence,
    /// When the message expires; `Time(0)` is never. In a stream, this is the time of its arrival.
    pub(crate) expires: Time,
    /// Where the store has the message; 0 if it has not.
    pub(crate) position: u64,
    /// Bytes that the message counts: those of its body, or of the whole message if the queue counts so.
    pub(crate) size: u32,
    /// The number of failed deliveries.
    pub(crate) delivery_count: u16,
    pub(crate) priority: u8,
    pub(crate) flags: u8,
}

/// What an entry is compared with to see whether it has expired.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ExpiryCheck {
    pub(crate) now: Time,
    /// Entries with lower sequences have expired whatever their own time says: see
    /// [`crate::queue::steps::backlog`].
    pub(crate) expired_below: Sequence,
}

impl Entry {
    #[inline]
    pub(crate) fn is_live(&self) -> bool {
        !matches!(self.location, MessageLocation::Removed)
    }

    /// Whether a consumer may get the entry: it is alive, not delivered and not leaving.
    #[inline]
    pub(crate) fn is_ready(&self) -> bool {
        self.flags & HELD == 0 && self.is_live()
    }

    #[inline]
    pub(crate) fn has(&self, flag: u8) -> bool {
        self.flags & flag != 0
    }

    /// Why the entry is a dead letter, if its log says so.
    #[inline]
    pub(crate) fn marked_reason(&self) -> Option<DeathReason> {
        MARKS.get(usize::from(self.delivery_count.checked_sub(FIRST_MARK)?)).copied()
    }

    /// Whether a restart would lose the message.
    #[inline]
    pub(crate) fn is_transient(&self) -> bool {
        self.position == 0 || self.has(SPILLED)
    }

    /// Whether the time of the entry ran out before `now`. No consumer may get it any more.
    #[inline]
    pub(crate) fn expired_before(&self, expiry: ExpiryCheck) -> bool {
        self.expires.0 != 0 && self.expires < expiry.now || self.sequence < expiry.expired_below
    }

    /// Whether the time of the entry has run out by `now`.
    #[inline]
    pub(crate) fn expired_at(&self, expiry: ExpiryCheck) -> bool {
        self.expires.0 != 0 && self.expires <= expiry.now || self.sequence < expiry.expired_below
    }
}

/// The earlier of two times, of which `Time(0)` is never.
#[inline]
pub(crate) fn earlier(left: Time, right: Time) -> Time {
    match (left.0, right.0) {
        (0, _) => right,
        (_, 0) => left,
        _ => left.min(right),
    }
}
