//! The packet ids with which a stored session keeps messages with QoS 2 from arriving twice.
//!
//! They are stored as the only message of a queue. A transaction replaces that message together with the publishes or
//! settlements that the change is about, and the client learns of a change only after its commit.

use super::CONSUMER;
use fairlead_kernel::output::Output;
use fairlead_kernel::session::{Outcome, Unsettled};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

const FORMAT: u8 = 1;
/// The size of an encoded entry: its kind, a packet id, and a sequence.
const ENTRY: usize = 11;
/// The length of [`Ledger::received`].
const MAX_RECEIVED: usize = 1024;

/// The content of the stored message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Record {
    /// The number of commits. It shows whether another connection has changed the ledger.
    pub(crate) generation: u64,
    /// The client's publishes that were accepted, and not released.
    pub(crate) accepted: BTreeSet<u16>,
    /// The deliveries that the client may have seen, with the sequences of their messages.
    pub(crate) sent: BTreeMap<u16, u64>,
    /// The deliveries that wait for PUBCOMP, in the order of their PUBREC.
    pub(crate) released: Vec<u16>,
}

/// A step of an exchange that has to be stored before it takes effect.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Change {
    /// The client has sent PUBREL.
    Forget(u16),
    /// A PUBLISH with this id and sequence is about to be sent.
    Send(u16, u64),
    /// The client has sent PUBREC, or may still remember the id for a message that no longer exists.
    Release(u16, Option<Unsettled>),
    /// The client has sent PUBCOMP, or has refused the message.
    Finish(u16, Option<Unsettled>),
}

impl Change {
    pub(crate) fn settlement(self) -> Option<(Outcome, Unsettled)> {
        match self {
            Change::Release(_, delivery) => Some((Outcome::Accepted, delivery?)),
            Change::Finish(_, delivery) => Some((Outcome::Rejected, delivery?)),
            Change::Forget(_) | Change::Send(..) => None,
        }
    }
}

impl Record {
    pub(crate) fn apply(&mut self, change: Change) {
        match change {
            Change::Forget(id) => drop(self.accepted.remove(&id)),
            Change::Send(id, sequence) => drop(self.sent.insert(id, sequence)),
            Change::Release(id, _) => {
                self.sent.remove(&id);
                self.released.push(id);
            }
            Change::Finish(id, _) => {
                self.sent.remove(&id);
                self.released.retain(|other| *other != id);
            }
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let accepted = self.accepted.iter().map(|id| (0, *id, 0));
        let sent = self.sent.iter().map(|(id, sequence)| (1, *id, *sequence));
        let mut bytes = [&[FORMAT][..], &self.generation.to_be_bytes()].concat();
        for (kind, id, sequence) in accepted.chain(sent).chain(self.released.iter().map(|id| (2, *id, 0))) {
            bytes.push(kind);
            bytes.extend(id.to_be_bytes());
            bytes.extend(u64::to_be_bytes(sequence));
        }
        bytes
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Record> {
        let (generation, rest) = bytes.strip_prefix(&[FORMAT])?.split_first_chunk()?;
        let (entries, []) = rest.as_chunks::<ENTRY>() else { return None };
        let mut record = Record { generation: u64::from_be_bytes(*generation), ..Record::default() };
        for &[kind, high, low, ref sequence @ ..] in entries {
            let id = u16::from_be_bytes([high, low]);
            match kind {
                0 => drop(record.accepted.insert(id)),
                1 => drop(record.sent.insert(id, u64::from_be_bytes(*sequence))),
                2 => record.released.push(id),
                _ => return None,
            }
        }
        Some(record)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Ledger {
    /// What is stored.
    pub(crate) record: Record,
    /// Whether the ledger's queue exists. Most sessions never use QoS 2.
    pub(crate) is_open: bool,
    /// Whether one transaction can include the session's queue and the ledger's.
    pub(crate) is_with_session: bool,
    /// Whether a stored sequence names the same message after a crash. A local queue in another journal can lose an
    /// unconfirmed message that it has delivered, and give its sequence to the next one.
    pub(crate) has_stable_sequences: bool,
    /// The delivery of the stored message, and its content.
    pub(crate) held: Option<(Unsettled, Option<Record>)>,
    /// The changes for the next commit.
    pub(crate) changes: Vec<Change>,
    /// The PUBLISH packets that wait for the next commit.
    pub(crate) withheld: Output,
    /// Whether earlier packets wait for a commit in progress.
    pub(crate) is_committing: bool,
    /// The sequences of the last messages for which the client has sent PUBREC. A leader that has lost contact with this node
    /// ignores their settlements, and delivers them again.
    received: VecDeque<u64>,
}

impl Ledger {
    pub(crate) fn note_received(&mut self, delivery: Unsettled) {
        if self.has_stable_sequences && delivery.consumer == Some(CONSUMER) {
            self.received.truncate(MAX_RECEIVED - 1);
            self.received.push_front(delivery.sequence.split_tag().0.0);
        }
    }

    pub(crate) fn was_received(&self, delivery: Unsettled) -> bool {
        delivery.consumer == Some(CONSUMER) && self.received.contains(&delivery.sequence.split_tag().0.0)
    }

    /// Whether a PUBLISH has to wait, because it must not overtake others that do.
    #[inline]
    pub(crate) fn withholds(&self) -> bool {
        self.is_committing || self.withheld.pending() > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_does_not_change() {
        let record =
            Record { generation: 2, accepted: [0x103].into(), sent: [(4, 5)].into(), released: vec![7, 6] };
        let stored = b"\x01\0\0\0\0\0\0\0\x02\0\x01\x03\0\0\0\0\0\0\0\0\x01\0\x04\0\0\0\0\0\0\0\x05\x02\0\x07\0\0\0\0\0\0\0\0\x02\0\x06\0\0\0\0\0\0\0\0";
        assert_eq!((record.encode().as_slice(), Record::decode(stored)), (&stored[..], Some(record)));
        assert_eq!(Record::decode(&stored[..stored.len() - 1]), None);
    }
}
