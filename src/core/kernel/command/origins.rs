//! The changes of origin ids. The names of the serialised variants and fields are part of the formats.

use super::stored_ids::StoredIds;
use crate::ids::{Generation, OriginId, Sequence};
use serde::{Deserialize, Serialize};

/// The first sequence of each span in ascending order, with its generation if a bridge has needed one.
pub(crate) type Spans = Vec<(Sequence, Option<Generation>)>;

/// Consecutive entries that have consecutive origin ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Announced {
    pub(crate) first: Sequence,
    pub(crate) count: u64,
    /// The id of the first entry.
    pub(crate) id: OriginId,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Change {
    /// Replaces the spans, and withdraws the announcement.
    Spans(Spans),
    /// Gives the ids of the entries that the next command adds. An id becomes known only when its entry is added.
    Announce(Vec<Announced>),
    /// Replaces the whole state.
    Restore(Spans, StoredIds),
}

/// The contents of a [`Command::Origins`](super::Command::Origins). A log stores it without interpreting it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct OriginChange(pub(crate) Change);
