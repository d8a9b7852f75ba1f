//! Identifiers and time.

mod origin;
mod origin_id;

pub use origin::{Origin, ProtocolTraits};
pub use origin_id::{Generation, OriginId};
use std::time::Duration;

/// A point in time, in nanoseconds since the Unix epoch, always given by the caller.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize,
)]
/// A point in time, in nanoseconds since the Unix epoch. The caller always gives the time.
pub struct Time(pub u64);

impl Time {
    /// This time plus `duration`, or the last representable time.
    #[must_use]
    pub fn after(self, duration: Duration) -> Time {
        Time(self.0.saturating_add(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)))
    }

    /// This time plus `milliseconds`, or the last representable time.
    #[must_use]
    pub fn after_milliseconds(self, milliseconds: u64) -> Time {
        Time(self.0.saturating_add(milliseconds.saturating_mul(1_000_000)))
    }

    /// The time from `earlier` until this; zero if this is not later.
    #[must_use]
    pub fn since(self, earlier: Time) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }

    /// Whole seconds since the Unix epoch.
    #[must_use]
    pub fn seconds(self) -> u64 {
        self.0 / 1_000_000_000
    }
}

macro_rules! id {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
        pub struct $name(pub $inner);
    };
}

id!(
    /// A connection, unique in the life of a broker process.
    ConnectionId(u64)
);
id!(
    /// A session of a connection: a 0-9-1 channel, a 0-10 or 1.0 session.
    SessionId(u16)
);
id!(
    /// A consumer of a connection. Its adapter gives the number, and never gives it again in this connection.
    ConsumerId(u32)
);
id!(
    /// A queue. Ids are never used again, so that a late command cannot reach a new queue with the same name.
    QueueId(u64)
);
id!(
    /// The number of an entry in its queue. Numbers rise by one, and none is given twice.
    Sequence(u64)
);

impl Sequence {
    /// The largest tag. A cluster node tags the sequences of deliveries from other nodes, in bits that a queue would
    /// reach only after decades. The highest bit stays free for browsers.
    pub const MAX_TAG: u16 = 0x3ff;
    const TAG_SHIFT: u32 = 53;
    /// The bit that marks the sequence of a delivery from a stream.
    pub(crate) const STREAMED: u64 = 1 << 52;
    /// The bit that marks the sequence of a delivery to a browser. Settling such a delivery only returns credit.
    pub(crate) const BROWSED: u64 = 1 << 63;
    /// The bits that mark a revoked delivery whose entry is known.
    const REVOKED: u64 = Sequence::BROWSED | 1 << 51;
    /// A revoked delivery that names no entry, such as that of a browser.
    const REVOKED_WITHOUT_ENTRY: Sequence = Sequence(Sequence::BROWSED);

    /// The sequence of this delivery after the broker has taken its message back because of a timeout. It keeps its tag.
    #[must_use]
    pub fn revoked(self) -> Sequence {
        let holds_entry = self.0 & Sequence::BROWSED == 0 || self.revoked_entry().is_some();
        if holds_entry { Sequence(self.0 | Sequence::REVOKED) } else { Sequence::REVOKED_WITHOUT_ENTRY }
    }

    /// Whether this is a result of [`Sequence::revoked`].
    #[must_use]
    pub fn is_revoked(self) -> bool {
        self == Sequence::REVOKED_WITHOUT_ENTRY || self.revoked_entry().is_some()
    }

    /// The entry that a revoked delivery has held. `None` for other deliveries, and for those of browsers and streams.
    #[must_use]
    pub fn revoked_entry(self) -> Option<Sequence> {
        let marks = self.0 & (Sequence::REVOKED | Sequence::STREAMED);
        (marks == Sequence::REVOKED).then_some(Sequence(self.0 ^ marks))
    }

    /// The offset of a delivery from a stream, and `None` for any other delivery.
    #[must_use]
    #[inline]
    pub fn stream_offset(self) -> Option<u64> {
        (self.0 & Sequence::STREAMED != 0).then(|| (self.0 & (Sequence::STREAMED - 1)).saturating_sub(1))
    }

    /// This untagged sequence with a tag of at most [`Sequence::MAX_TAG`]. The tag 0 changes nothing.
    #[must_use]
    pub fn with_tag(self, tag: u16) -> Sequence {
        Sequence(self.0 | u64::from(tag & Sequence::MAX_TAG) << Sequence::TAG_SHIFT)
    }

    /// The sequence without its tag, and the tag.
    #[must_use]
    pub fn split_tag(self) -> (Sequence, u16) {
        let tag = (self.0 >> Sequence::TAG_SHIFT) as u16 & Sequence::MAX_TAG;
        (Sequence(self.0 ^ u64::from(tag) << Sequence::TAG_SHIFT), tag)
    }
}
