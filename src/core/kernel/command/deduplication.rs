//! The changes of deduplication ids. The names of the serialised variants and fields are part of the formats.

use crate::ids::{Sequence, Time};
use crate::settings::deduplication::Retention;
use serde::{Deserialize, Serialize};

/// The flags of an id are in the highest bits of its sequence, so that it takes 32 bytes.
const DURABLE: u64 = 1 << 63;
const FORGOTTEN: u64 = 1 << 62;

/// The two halves of an id's digest, and whether the message survives a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Id(pub(crate) u64, pub(crate) u64, pub(crate) bool);

impl Id {
    pub(crate) fn digest(self) -> u128 {
        u128::from(self.0) << 64 | u128::from(self.1)
    }

    pub(crate) fn is_durable(self) -> bool {
        self.2
    }
}

/// The two halves of a digest, the time of the publish, and the entry's sequence with the flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KnownId(u64, u64, Time, u64);

impl KnownId {
    pub(crate) fn new(Id(high, low, is_durable): Id, published: Time, sequence: Sequence) -> KnownId {
        KnownId(high, low, published, sequence.0 | if is_durable { DURABLE } else { 0 })
    }

    pub(crate) fn id(&self) -> Id {
        Id(self.0, self.1, self.3 & DURABLE != 0)
    }

    pub(crate) fn published(&self) -> Time {
        self.2
    }

    pub(crate) fn sequence(&self) -> Sequence {
        Sequence(self.3 & !(DURABLE | FORGOTTEN))
    }

    pub(crate) fn forget(&mut self) {
        self.3 |= FORGOTTEN;
    }

    pub(crate) fn is_forgotten(&self) -> bool {
        self.3 & FORGOTTEN != 0
    }
}

/// The ids of consecutive entries that are about to be added.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Announcement {
    pub(crate) first: Sequence,
    pub(crate) time: Time,
    pub(crate) retention: Retention,
    pub(crate) ids: Vec<Option<Id>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Change {
    /// Gives the ids of the entries that the next command adds. An id becomes known only when its entry is added.
    Announce(Announcement),
    /// Withdraws the announcement.
    Withdraw,
    /// Adds ids of a saved state.
    Restore(Retention, Vec<KnownId>),
    /// Forgets all ids.
    Clear,
}

/// The contents of a [`Command::Ids`](super::Command::Ids). A log stores it without interpreting it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct IdChange(pub(crate) Change);

impl IdChange {
    /// Whether a journal needs this change. It does not need the ids of messages that it does not store.
    #[must_use]
    pub fn is_durable(&self) -> bool {
        let Change::Announce(announcement) = &self.0 else { return true };
        announcement.ids.iter().flatten().any(|id| id.is_durable())
    }
}
