//! The identity of a message on its way over a bridge.

use super::Sequence;
use serde::{Deserialize, Serialize};

/// A random name for a span of a queue's sequences. A crash or a restored backup can give a sequence to a second
/// message, but never within one generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Generation(pub u64, pub u64);

/// The first half of an ordered generation. A client cannot choose it, because its generations are replaced by digests.
const ORDERED: u64 = u64::from_be_bytes(*b"in order");

impl Generation {
    /// The generation for a sender that keeps the order of the sequences. A queue drops each of its messages that does not
    /// have a higher sequence than all earlier ones, so a sender that was replaced cannot undo its successor's work.
    #[must_use]
    pub fn ordered(self) -> Generation {
        Generation(ORDERED, self.0 ^ self.1)
    }

    pub(crate) fn is_ordered(self) -> bool {
        self.0 == ORDERED
    }
}

/// The identity of a message in the queue from which a bridge has taken it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct OriginId {
    /// The generation of the sequence.
    pub generation: Generation,
    /// The message's sequence in the source queue.
    pub sequence: Sequence,
    /// The source will not deliver lower sequences again, even after a crash. This is not part of the identity.
    pub floor: Sequence,
}
