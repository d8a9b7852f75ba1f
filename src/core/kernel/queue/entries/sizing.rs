//! How many bytes a message counts in a queue that counts more than bodies.

use crate::message::{HeadReaders, MessageView};
use crate::settings::QueueSettings;

/// A rule for the size of a message. A queue keeps its rule, because its pages and checkpoints store the sizes.
#[derive(Clone, Copy, Debug)]
pub enum Sizing {
    /// The whole message, as its protocol counts it.
    Whole(HeadReaders),
    /// The disk space of the message.
    Stored,
}

impl Sizing {
    /// The rule of a queue. `None` if only bodies count.
    #[must_use]
    pub fn of(settings: &QueueSettings, readers: HeadReaders) -> Option<Sizing> {
        if settings.counts_stored {
            return Some(Sizing::Stored);
        }
        settings.extensions.as_ref()?.whole_sizes.then_some(Sizing::Whole(readers))
    }

    /// The bytes that a message counts.
    #[must_use]
    #[inline(never)]
    pub fn size(&self, message: &MessageView<'_>) -> u32 {
        let size = match self {
            Sizing::Whole(readers) => readers.of(message.origin).size(message),
            Sizing::Stored => stored_size(message),
        };
        u32::try_from(size).unwrap_or(u32::MAX)
    }
}

/// The disk space of a message, to within a few bytes.
pub(super) fn stored_size(message: &MessageView<'_>) -> u64 {
    /// The header of a record, the fixed fields of a message, its padding and its entry in a page.
    const OVERHEAD: usize = 92;
    let names = message.exchange.len() + message.routing_key.len();
    (OVERHEAD + names + message.content_bytes()) as u64
}
