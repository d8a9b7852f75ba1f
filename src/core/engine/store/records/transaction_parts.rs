//! A queue's part of a prepared branch, in the queue's checkpoint.
//!
//! It begins with a sequence that no queue reaches. Numbers follow, encoded as in
//! [`entries`](super::entries): the transaction, how many ranges it settles, and the first and last sequence
//! of each. Then come the entries, with their place in the part instead of a sequence. Entries that are not
//! persistent are left out.

use super::entries::{Previous, decode_entries, get, put, put_entry};
use super::fields::Fields;
use fairlead_kernel::Sequence;
use fairlead_kernel::command::SequenceRange;
use fairlead_kernel::message::{Message, MessageView};
use fairlead_kernel::queue::{Part, SavedEntry, SavedMessage};
use std::collections::HashMap;

/// Marks these parts. Other parts have the next sequence here.
const MARK: u64 = u64::MAX;

/// A transaction's part in a queue, as it was saved.
#[derive(Debug, PartialEq)]
pub(crate) struct SavedPart {
    pub(crate) transaction: u64,
    /// Deliveries that the transaction accepts.
    pub(crate) accepted: Vec<SequenceRange>,
    /// Entries, each with its place in the part as sequence, and the positions of its body's parts.
    pub(crate) entries: Vec<(SavedEntry, Vec<u64>)>,
}

/// Encode a transaction's part.
pub(crate) fn encode(
    transaction: u64,
    part: &Part,
    parts_of: &HashMap<u64, Box<[u64]>>,
    size_and_key: impl Fn(&MessageView<'_>) -> (u32, u64),
) -> Vec<u8> {
    let mut out = MARK.to_le_bytes().to_vec();
    put(&mut out, transaction);
    put(&mut out, part.accepted.len() as u64);
    for range in &part.accepted {
        put(&mut out, range.first.0);
        put(&mut out, range.last.0);
    }
    let mut before = Previous::default();
    for ((entry, position), place) in part.entries.iter().zip(&part.positions).zip(0..) {
        if *position == 0 {
            continue;
        }
        let (length, key) = size_and_key(&Message::view(&entry.message));
        let saved = SavedEntry {
            key,
            sequence: Sequence(place),
            expires: entry.expires,
            due: entry.due,
            priority: entry.priority,
            delivery_count: 0,
            redelivered: false,
            position: *position,
            is_spilled: false,
            message: SavedMessage::Stored { length },
        };
        put_entry(&mut out, &saved, &mut before, parts_of.get(position).map(|parts| &**parts));
    }
    out
}

/// Whether a part of a checkpoint is a transaction's.
pub(crate) fn is_one(part: &[u8]) -> bool {
    part.starts_with(&MARK.to_le_bytes())
}

/// Decode a transaction's part. Returns `None` if it is not one.
pub(crate) fn decode(part: &[u8]) -> Option<SavedPart> {
    let mut fields = Fields(part.get(8..)?);
    let transaction = get(&mut fields)?;
    let mut accepted = Vec::new();
    for _ in 0..get(&mut fields)? {
        accepted
            .push(SequenceRange { first: Sequence(get(&mut fields)?), last: Sequence(get(&mut fields)?) });
    }
    let mut entries = Vec::new();
    decode_entries(fields, |entry, parts| entries.push((entry, parts)))?;
    Some(SavedPart { transaction, accepted, entries })
}

#[cfg(test)]
mod tests {
    use super::*;
    use fairlead_kernel::Time;
    use fairlead_kernel::command::RecordedEntry;

    #[test]
    fn what_is_encoded_is_read_back_without_what_is_not_stored() {
        let entry = RecordedEntry {
            message: MessageView::EMPTY.to_shared(),
            expires: Time(7),
            due: Time(6),
            priority: 3,
        };
        let range = |first, last| SequenceRange { first: Sequence(first), last: Sequence(last) };
        let part = Part {
            entries: vec![entry.clone(), entry.clone(), entry],
            positions: vec![900, 0, 1 << 40],
            accepted: vec![range(1, 1), range(5, u64::MAX - 1)],
        };
        let parts_of = HashMap::from([(900, [100, 800].into())]);
        let bytes = encode(77, &part, &parts_of, |_| (5, 0));
        assert!(is_one(&bytes));
        let saved = |place, position| SavedEntry {
            key: 0,
            sequence: Sequence(place),
            expires: Time(7),
            due: Time(6),
            priority: 3,
            delivery_count: 0,
            redelivered: false,
            position,
            is_spilled: false,
            message: SavedMessage::Stored { length: 5 },
        };
        let saved = SavedPart {
            transaction: 77,
            accepted: part.accepted,
            entries: vec![(saved(0, 900), vec![100, 800]), (saved(2, 1 << 40), vec![])],
        };
        assert_eq!(decode(&bytes), Some(saved));
        assert_eq!(decode(&bytes[..bytes.len() - 1]), None);
    }
}
