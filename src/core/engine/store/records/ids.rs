//! A queue's origin ids, deduplication ids and stored offsets in its checkpoint. Each part has a sequence that no queue
//! reaches, and then a change as MessagePack.

use crate::model::{decode, encode_named};
use fairlead_kernel::command::RecordedCommand;
use fairlead_kernel::queue::Queue;

/// These mark the parts. Parts with entries have the next sequence here.
const ORIGINS: [u8; 8] = (u64::MAX - 1).to_le_bytes();
const DEDUPLICATION: [u8; 8] = (u64::MAX - 2).to_le_bytes();
const STREAM: [u8; 8] = (u64::MAX - 3).to_le_bytes();

pub(crate) fn encode(queue: &Queue) -> impl Iterator<Item = Vec<u8>> {
    let origins = queue.origins().saved_origins().map(|saved| [&ORIGINS[..], &encode_named(&saved)].concat());
    origins
        .into_iter()
        .chain(queue.saved_stream().map(|saved| [&STREAM[..], &encode_named(&saved)].concat()))
        .chain(
            queue
                .deduplication()
                .saved_ids()
                .map(|saved| [&DEDUPLICATION[..], &encode_named(&saved)].concat()),
        )
}

/// Whether the part is one of these.
pub(crate) fn is_one(part: &[u8]) -> bool {
    part.starts_with(&ORIGINS) || part.starts_with(&DEDUPLICATION) || part.starts_with(&STREAM)
}

/// The command that restores a part, or `None` if it is not understood.
pub(crate) fn command_of(part: &[u8]) -> Option<RecordedCommand> {
    match part.split_first_chunk()? {
        (&ORIGINS, payload) => decode(payload).ok().map(RecordedCommand::Origins),
        (&DEDUPLICATION, payload) => decode(payload).ok().map(RecordedCommand::Ids),
        (&STREAM, payload) => decode(payload).ok().map(RecordedCommand::Stream),
        _ => None,
    }
}
