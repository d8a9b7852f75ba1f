//! Messages in memory: small ones are copied into chunks, larger ones are shared.

use super::chunk::Chunks;
use super::contents::Contents;
use super::entry::{Entry, MessageLocation, SPILLED};
use super::packed;
use crate::ids::Sequence;
use crate::message::{Annotations, Message, MessageView};
use crate::queue::entries::contents::EntryIndex;
use std::sync::Arc;

/// Lengths of bodies fit: protocol limits keep them far below 4 GiB.
#[inline]
pub(crate) fn to_u32(length: usize) -> u32 {
    u32::try_from(length).unwrap_or(u32::MAX)
}

/// Keep a message in memory, and set `location` to where it is.
///
/// A returned location would be copied by way of the stack. That copy has to wait until the message's bytes have reached
/// the cache, which stalls the CPU for every message.
#[inline(always)]
pub(crate) fn keep_message(
    chunks: &mut Chunks,
    shared_bytes: &mut usize,
    message: &MessageView<'_>,
    location: &mut MessageLocation,
) {
    if let Some(lengths) = packed::lengths(message) {
        let (chunk, offset) = chunks.store(message, lengths);
        *location = MessageLocation::Inline { chunk, offset };
    } else {
        let shared = message.to_shared();
        *shared_bytes += shared_size(&shared);
        *location = MessageLocation::Shared(shared);
    }
}

/// Free the memory of a message that the queue no longer needs.
pub(crate) fn release_message(chunks: &mut Chunks, shared_bytes: &mut usize, location: &MessageLocation) {
    match location {
        MessageLocation::Inline { chunk, .. } => chunks.release(*chunk, 1),
        MessageLocation::Shared(message) => *shared_bytes -= shared_size(message),
        MessageLocation::Stored | MessageLocation::Removed => {}
    }
}

/// The message of an entry; `None` if only the store has it.
#[inline]
pub(crate) fn view<'a>(chunks: &'a Chunks, entry: &'a Entry) -> Option<MessageView<'a>> {
    match &entry.location {
        MessageLocation::Inline { chunk, offset } => Some(chunks.view(*chunk, *offset)),
        MessageLocation::Shared(message) => Some(Message::view(message)),
        MessageLocation::Stored | MessageLocation::Removed => None,
    }
}

/// Bytes that a shared message counts.
pub(crate) fn shared_size(message: &Arc<Message>) -> usize {
    size_of::<Message>()
        + message.exchange.len()
        + message.routing_key.len()
        + message.head.len()
        + message.body.iter().map(bytes::Bytes::len).sum::<usize>()
        + message.body.len() * size_of::<bytes::Bytes>()
        + message.overlay.as_ref().map_or(0, |overlay| annotation_memory(&overlay.annotations))
}

fn annotation_memory(annotations: &Annotations) -> usize {
    annotations.iter().map(|pair| size_of_val(pair) + pair.0.len() + pair.1.len()).sum()
}

impl Contents {
    /// Gives an entry another message that counts the same. `position` is where the store has it, or 0.
    pub(crate) fn replace_message(&mut self, sequence: Sequence, message: &MessageView<'_>, position: u64) {
        let Some(entry_index) = self.find(sequence) else {
            return self.released.extend((position != 0).then_some(position));
        };
        let Contents { levels, chunks, shared_bytes, released, unstored_bytes, .. } = self;
        let entry = levels[entry_index.level_index].at_mut(entry_index.place);
        if entry.has(SPILLED) {
            // The store does not record the changes of a transient message, so its copy is out of date.
            released.push(std::mem::take(&mut entry.position));
            entry.flags &= !SPILLED;
        }
        if entry.position == 0 || !matches!(entry.location, MessageLocation::Stored) {
            let old = std::mem::replace(&mut entry.location, MessageLocation::Stored);
            keep_message(chunks, shared_bytes, message, &mut entry.location);
            release_message(chunks, shared_bytes, &old);
        }
        if position != 0 {
            match std::mem::replace(&mut entry.position, position) {
                0 => *unstored_bytes -= u64::from(entry.size),
                old => released.push(old),
            }
        }
    }

    /// Free the memory of a message that is not needed now, if the store has it and memory is short.
    pub(crate) fn unload(&mut self, entry_index: EntryIndex) {
        if self.is_over_budget() && self.at(entry_index).is_ready() {
            self.leave_to_store(entry_index);
        }
    }
}
