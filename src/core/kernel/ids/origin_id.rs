//! The identity of a message on its way over a bridge.

use super::Sequence;
use serde::{Deserialize, Serialize};

/// A random name for a span of a queue's sequences. A crash or a restored backup can give a sequence to a second
/// message, but never within one generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Generation(pub u64, pub u64);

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
