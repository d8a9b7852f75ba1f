//! Acknowledgements that may still come for deliveries that have timed out.
//!
//! A late acknowledgement names the sequence that its message had when it was delivered. A delayed retry and a requeue at
//! the tail change that sequence, so the queue follows these messages. Nothing here is logged. Without a record, as after
//! a change of leader, the acknowledgement still finds a message that has kept its sequence.

use crate::command::{SequenceRange, sequences_of};
use crate::ids::Sequence;
use crate::queue::Delivered;
use crate::queue::consumers::Consumers;
use crate::queue::delivery_batch::Slot;
use crate::queue::entries::contents::Contents;
use crate::queue::entries::entry::ACQUIRED;
use std::collections::BTreeMap;

/// The most records of a queue. A consumer may never settle, so those of the oldest messages are forgotten.
const MAX_RECORDS: usize = 2048;

/// What has happened to a message since its delivery timed out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Record {
    /// It was requeued. It has this number of failed deliveries until the log applies that command.
    Requeued { failures: u16 },
    /// It has got this higher sequence.
    Renumbered(Sequence),
    /// It was acknowledged late, while another consumer had it.
    Acknowledged,
}

/// An entry that a late acknowledgement removes.
pub(crate) enum Claimed {
    /// The entry can be settled like a delivery.
    Acquired(Sequence),
    /// The entry waits for a retry, and is reserved in the schedule.
    Delayed(Sequence),
}

/// The messages of a queue whose deliveries have timed out.
#[derive(Debug, Default)]
pub(crate) struct LateMessages(BTreeMap<Sequence, Record>);

impl LateMessages {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn is_acknowledged(&self, sequence: Sequence) -> bool {
        self.0.get(&sequence) == Some(&Record::Acknowledged)
    }

    /// Notes a timeout. Returns true, and marks the entry as leaving, if an earlier consumer has acknowledged the message
    /// in the meantime. Otherwise, two slow consumers would pass a finished job to each other for ever.
    pub(crate) fn time_out(&mut self, sequence: Sequence, contents: &mut Contents) -> bool {
        let Some(index) = contents.find(sequence).filter(|it| contents.at(*it).has(ACQUIRED)) else {
            return false;
        };
        let is_finished = self.0.remove(&sequence) == Some(Record::Acknowledged);
        if is_finished {
            contents.mark_leaving(index);
        } else {
            self.insert(sequence, Record::Requeued { failures: contents.at(index).delivery_count });
        }
        is_finished
    }

    /// Takes the entry that a late acknowledgement names. Returns `None` if it is gone, or another consumer has it.
    pub(crate) fn claim(&mut self, mut sequence: Sequence, contents: &mut Contents) -> Option<Claimed> {
        let mut record = self.0.remove(&sequence);
        while let Some(Record::Renumbered(next)) = record {
            (sequence, record) = (next, self.0.remove(&next));
        }
        if contents.schedule.as_mut().is_some_and(|schedule| schedule.reserve(sequence)) {
            return Some(Claimed::Delayed(sequence));
        }
        let index = contents.find(sequence)?;
        let entry = contents.at(index);
        let awaits_requeue =
            entry.has(ACQUIRED) && record == Some(Record::Requeued { failures: entry.delivery_count });
        if entry.is_ready() {
            contents.acquire(index);
        } else if !awaits_requeue {
            self.insert(sequence, Record::Acknowledged);
            return None;
        }
        Some(Claimed::Acquired(sequence))
    }

    pub(super) fn renumber(&mut self, ids: &[SequenceRange], first: Sequence) {
        for (old, new) in sequences_of(ids).zip((first.0..).map(Sequence)) {
            if let Some(record) = self.0.get_mut(&old) {
                let moved = std::mem::replace(record, Record::Renumbered(new));
                self.insert(new, moved);
            }
        }
    }

    fn insert(&mut self, sequence: Sequence, record: Record) {
        if self.0.len() == MAX_RECORDS {
            self.0.pop_first();
        }
        self.0.insert(sequence, record);
    }
}

impl Consumers {
    /// Stops serving a consumer until it has settled a delivery that has timed out.
    pub(crate) fn add_revoked(&mut self, slot: Slot) {
        let Some(consumer) = self.get_mut(slot) else { return };
        consumer.revoked = consumer.revoked.saturating_add(1);
        self.end_turn(slot.index);
    }

    /// Serves a consumer again if these settlements include the last of its deliveries that have timed out.
    #[inline]
    pub(crate) fn remove_revoked(&mut self, slot: Slot, settled: &[Delivered]) {
        let Some(consumer) = self.get_mut(slot).filter(|consumer| consumer.revoked > 0) else { return };
        let count = settled.iter().filter(|(sequence, _)| sequence.is_revoked()).count();
        consumer.revoked = consumer.revoked.saturating_sub(u32::try_from(count).unwrap_or(u32::MAX));
        self.join_ring(slot.index);
    }
}
