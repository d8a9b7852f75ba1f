//! What the clients of the streams and the delayed exchange have seen, and what must hold for that.

use super::{NAMED, OVERTAKEN, REPLAYING};
use crate::oracle::Checked;
use crate::oracle::cluster::demand;
use fairlead_kernel::Time;
use std::collections::{BTreeMap, BTreeSet};

/// What a seed went through.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// The messages that were published.
    pub published: u64,
    /// The deliveries of delayed messages.
    pub delayed: u64,
    /// How often retention has overtaken a reader.
    pub overtaken: u64,
    /// The power cuts.
    pub power_cuts: u64,
}

impl Counts {
    /// Adds the counts of another seed.
    pub fn add(&mut self, other: &Counts) {
        self.published += other.published;
        self.delayed += other.delayed;
        self.overtaken += other.overtaken;
        self.power_cuts += other.power_cuts;
    }
}

#[derive(Default)]
pub(super) struct Ledger {
    pub(super) counts: Counts,
    due: BTreeMap<u64, Time>,
    confirmed: BTreeSet<u64>,
    /// The delayed messages that have arrived.
    received: BTreeSet<u64>,
    /// The message at each offset that a reader has ever got, for the long stream and for the short one.
    messages: [BTreeMap<u64, u64>; 2],
    /// The offset that each reader gets next in this life of the broker.
    next: [Option<u64>; 3],
    /// The offset after the highest one that the named reader has ever got.
    named_end: u64,
    /// The messages that the replaying reader has got in this life.
    replayed: BTreeSet<u64>,
}

impl Ledger {
    /// Returns the number of a new message.
    pub(super) fn publish(&mut self, due: Option<Time>) -> u64 {
        self.counts.published += 1;
        self.due.extend(due.map(|due| (self.counts.published, due)));
        self.counts.published
    }

    pub(super) fn confirm(&mut self, number: u64) {
        self.confirmed.insert(number);
    }

    pub(super) fn restart(&mut self) {
        self.counts.power_cuts += 1;
        (self.next, self.replayed) = Default::default();
    }

    pub(super) fn receive(&mut self, number: u64, now: Time) -> Checked {
        self.counts.delayed += 1;
        self.received.insert(number);
        demand(
            "due",
            self.due.get(&number).is_some_and(|due| *due <= now),
            format_args!("message {number} is early"),
        )
    }

    pub(super) fn read(&mut self, reader: usize, offset: u64, number: u64) -> Checked {
        let known = *self.messages[usize::from(reader == OVERTAKEN)].entry(offset).or_insert(number);
        demand(
            "offsets",
            known == number,
            format_args!("offset {offset} names the messages {known} and {number}"),
        )?;
        let expected = self.next[reader].replace(offset + 1);
        let follows = match (reader, expected) {
            (OVERTAKEN, _) => expected.is_none_or(|next| offset >= next),
            (NAMED, None) => offset <= self.named_end,
            _ => offset == expected.unwrap_or(0),
        };
        match reader {
            REPLAYING => drop(self.replayed.insert(number)),
            NAMED => self.named_end = self.named_end.max(offset + 1),
            _ => self.counts.overtaken += u64::from(expected.is_some_and(|next| offset > next)),
        }
        demand("offsets", follows, format_args!("reader {reader} gets offset {offset} after {expected:?}"))
    }

    /// Whether every confirmed message has arrived, and the stream still has everything that was ever read from it.
    pub(super) fn check_complete(&self) -> Checked {
        let mut wanted = self.confirmed.iter().chain(self.messages[0].values());
        let lost = wanted.find(|number| !self.received.contains(number) && !self.replayed.contains(number));
        demand("kept", lost.is_none(), format_args!("message {lost:?} is lost"))?;
        demand(
            "kept",
            Some(self.named_end) >= self.next[REPLAYING],
            format_args!("the named reader is stuck"),
        )
    }
}
