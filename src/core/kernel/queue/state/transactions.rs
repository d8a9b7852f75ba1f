//! The parts that open transactions have prepared in a queue.

use crate::command::{RecordedEntry, SequenceRange};
use crate::queue::entries::volume::Volume;
use std::collections::BTreeMap;

/// What a transaction will do to this queue when it is committed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Part {
    /// Entries to enqueue.
    pub entries: Vec<RecordedEntry>,
    /// Where the store has each of them; 0 if it has not.
    pub positions: Vec<u64>,
    /// Entries to settle as accepted.
    pub accepted: Vec<SequenceRange>,
}

impl Part {
    fn delayed(&self) -> u64 {
        self.entries.iter().filter(|entry| entry.due.0 != 0).count() as u64
    }

    /// The bytes of all heads and bodies.
    fn size(&self) -> u64 {
        self.entries.iter().map(|it| it.view().message.content_bytes() as u64).sum()
    }
}

/// The parts of all open transactions. Most queues have none.
#[derive(Debug, Default)]
pub(crate) struct OpenTransactions(Option<Box<TransactionParts>>);

/// The parts of open transactions, and how much they will enqueue together.
#[derive(Debug, Default)]
struct TransactionParts {
    parts: BTreeMap<u64, Part>,
    reserved: Volume,
    /// The number of delayed messages, which `reserved` does not include.
    delayed: u64,
    /// The bytes of all heads and bodies, including those of delayed messages.
    size: u64,
}

impl OpenTransactions {
    /// What all open transactions will enqueue.
    pub(crate) fn reserved(&self) -> Volume {
        self.0.as_ref().map_or_else(Volume::default, |open| open.reserved)
    }

    /// How many delayed messages all open transactions will add.
    pub(crate) fn delayed(&self) -> u64 {
        self.0.as_ref().map_or(0, |open| open.delayed)
    }

    #[inline]
    pub(super) fn size(&self) -> u64 {
        self.0.as_ref().map_or(0, |open| open.size)
    }

    pub(crate) fn get(&self, transaction: u64) -> Option<&Part> {
        self.0.as_ref()?.parts.get(&transaction)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// The stored position of a transaction's message, found by its current value.
    pub(crate) fn position_mut(&mut self, transaction: u64, position: u64) -> Option<&mut u64> {
        let part = self.0.as_mut()?.parts.get_mut(&transaction)?;
        part.positions.iter_mut().find(|place| **place == position)
    }

    /// Add to the part of a transaction. The transaction may be new. `bytes` is what the messages count.
    pub(crate) fn add(&mut self, transaction: u64, share: Part, bytes: u64) {
        let open = self.0.get_or_insert_default();
        let delayed = share.delayed();
        open.delayed += delayed;
        open.size += share.size();
        open.reserved += Volume { messages: share.entries.len() as u64 - delayed, bytes };
        let part = open.parts.entry(transaction).or_default();
        part.entries.extend(share.entries);
        part.positions.extend(share.positions);
        part.accepted.extend(share.accepted);
    }

    pub(super) fn remove(&mut self, transaction: u64, bytes: impl FnOnce(&Part) -> u64) -> Option<Part> {
        let open = self.0.as_mut()?;
        let part = open.parts.remove(&transaction)?;
        let delayed = part.delayed();
        open.delayed -= delayed;
        open.size -= part.size();
        open.reserved -= Volume { messages: part.entries.len() as u64 - delayed, bytes: bytes(&part) };
        if open.parts.is_empty() {
            self.0 = None;
        }
        Some(part)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&u64, &Part)> {
        self.0.iter().flat_map(|open| &open.parts)
    }
}
