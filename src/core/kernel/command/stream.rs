//! The changes of a stream's state. The names of the serialised variants and fields are part of the formats.

use crate::ids::{Sequence, Time};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The position of a named consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredOffset {
    /// The first sequence that the next consumer of this name gets.
    pub(crate) next: Sequence,
    /// The first message that the present consumer has returned. A new leader must not store a later position either.
    pub(crate) returned: Option<Sequence>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Logged {
    /// No later message gets an earlier time of arrival.
    pub(crate) clock: Time,
    pub(crate) offsets: BTreeMap<Arc<str>, StoredOffset>,
    /// For each stream that a bridge copies: the sequence that its last copied message had there.
    pub(crate) copied: BTreeMap<u64, Sequence>,
    /// `None` in stored data that has no rule yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) size_rule: Option<SizeRule>,
}

/// What a stream's new messages count towards its limit on bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum SizeRule {
    /// Their bodies, for as long as the stream has this limit.
    Bodies(u64),
    /// Their disk space.
    Stored,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Change {
    /// Advances the clock.
    Clock(Time),
    /// Stores an offset, or deletes it.
    Offset(Arc<str>, Option<StoredOffset>),
    /// Replaces the whole state.
    Restore(Logged),
    SizeRule(SizeRule),
}

/// The contents of a [`Command::Stream`](crate::command::Command::Stream). A log stores it without interpreting it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct StreamChange(pub(crate) Change);
