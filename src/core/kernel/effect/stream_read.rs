//! The request of a stream's reader for messages that only the store has.

use crate::ids::{Sequence, Time};
use crate::queue::delivery_batch::Slot;
use crate::queue::entries::saved::SavedEntry;

/// Where the entries of a [`StreamRead`] are.
#[derive(Clone, Debug)]
pub enum ReadSource {
    /// In the page at this position of the store.
    Page(u64),
    /// In the request itself.
    Entries(Vec<SavedEntry>),
}

/// A reader's request to the store. The answer is [`Queue::stream_read`](crate::queue::Queue::stream_read).
#[derive(Clone, Debug)]
pub struct StreamRead {
    /// The reader.
    pub slot: Slot,
    /// Where its next entries are.
    pub source: ReadSource,
    pub(crate) wanted: Wanted,
}

/// The entries that a reader wants next.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wanted {
    pub(crate) from: Sequence,
    /// The first sequence that is not durable.
    pub(crate) until: Sequence,
    pub(crate) not_before: Time,
    /// The last message may exceed this. A message that is longer by itself is read alone, when the reader needs it.
    pub(crate) bytes: usize,
    /// Whether the reader still has earlier messages.
    pub(crate) is_early: bool,
}
