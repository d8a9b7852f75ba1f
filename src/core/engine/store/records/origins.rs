//! A queue's origin ids in its checkpoint: a sequence that no queue reaches, and then MessagePack.

use crate::model::encode_named;
use fairlead_kernel::queue::OriginChange;

/// Marks this part. Parts with entries have the next sequence here.
const MARK: [u8; 8] = (u64::MAX - 1).to_le_bytes();

pub(crate) fn encode(saved: &OriginChange) -> Vec<u8> {
    [&MARK[..], &encode_named(saved)].concat()
}

/// The encoded change, if the part is one of these.
pub(crate) fn payload_of(part: &[u8]) -> Option<&[u8]> {
    part.strip_prefix(&MARK)
}
