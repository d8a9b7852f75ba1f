//! A leader's output for one source, which waits until no failover can take it back.
//!
//! Replies wait for all earlier commands, and keep their order. A delivery that will be acknowledged depends neither on
//! later messages nor on earlier acknowledgements, which the source repeats after a failover. It overtakes their confirms.

use crate::cluster::wire::group::ToSource;
use crate::cluster::wire::{FromGuest, Reader, Record};
use crate::store::group::{OpenEntry, Waiters};
use bytes::Bytes;
use std::collections::VecDeque;

/// The longest result of a call that the group keeps. Longer ones come from calls that change nothing.
const KEPT_BYTES: usize = 1024;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Delivery,
    Confirm,
    Reply,
}

/// Responses that are about to be held.
#[derive(Default)]
pub(super) struct SortedResponses {
    /// Consecutive records of the same kind.
    runs: Vec<(Kind, Bytes)>,
    /// The records that a source could not infer from the number of its last committed record.
    pub(super) to_keep: Vec<Vec<u8>>,
}

impl SortedResponses {
    pub(super) fn add(&mut self, frame: &Bytes) {
        let (mut records, mut run, mut position) = (Reader::new(frame), None, 0);
        // This process has written the frame, so it can be read.
        while position < frame.len()
            && let Ok((record, _)) = records.record()
        {
            let kind = match &record {
                Record::FromGuest(
                    _,
                    FromGuest::Deliveries(deliveries) | FromGuest::DeliveriesForReceipt(deliveries),
                ) if deliveries.acknowledge && deliveries.consumer.is_some() => Kind::Delivery,
                Record::Confirmed { .. } | Record::Duplicate(_) | Record::Shortage(..) | Record::Room(_) => {
                    Kind::Confirm
                }
                _ => Kind::Reply,
            };
            if let Some((previous, start)) = run.take_if(|(previous, _)| *previous != kind) {
                self.runs.push((previous, frame.slice(start..position)));
            }
            run.get_or_insert((kind, position));
            let bytes = &frame[position..frame.len() - records.rest.len()];
            if matches!(
                record,
                Record::Confirmed { accepted: false, .. }
                    | Record::Refused(..)
                    | Record::Shortage(..)
                    | Record::Return(..)
            ) && bytes.len() <= KEPT_BYTES
            {
                self.to_keep.push(bytes.to_vec());
            }
            position += bytes.len();
        }
        self.runs.extend(run.map(|(kind, start)| (kind, frame.slice(start..))));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }
}

#[derive(Default)]
pub(super) struct HeldOutput {
    /// Sorted by the number of the entry that each message waits for.
    messages: VecDeque<(u64, ToSource, Bytes)>,
    /// The number of the source's last record whose commit a message reports.
    reported: u64,
}

impl HeldOutput {
    /// Holds a message behind all others.
    pub(super) fn hold(&mut self, entry: &OpenEntry, message: ToSource) {
        self.messages.push_back((entry.mark(), message, Bytes::new()));
    }

    /// Holds the responses to the source's records up to `last`, and the report that these are committed.
    pub(super) fn hold_responses(&mut self, entry: &OpenEntry, responses: SortedResponses, last: u64) {
        for (kind, records) in responses.runs {
            let number = match kind {
                Kind::Delivery => entry.barrier(),
                Kind::Confirm => entry.mark_for(Waiters::Publishers),
                Kind::Reply => entry.mark(),
            };
            let place = self.messages.partition_point(|(other, ..)| *other <= number);
            self.messages.insert(place, (number, ToSource::Output(0), records));
        }
        if std::mem::replace(&mut self.reported, last) != last {
            let number = entry.mark_for(Waiters::Nobody);
            match self.messages.back_mut() {
                Some((other, ToSource::Output(committed), _)) if *other == number => *committed = last,
                _ => self.messages.push_back((number, ToSource::Output(last), Bytes::new())),
            }
        }
    }

    /// The next message whose entry is applied.
    pub(super) fn release(&mut self, applied: u64) -> Option<(ToSource, Bytes)> {
        self.messages
            .pop_front_if(|(number, ..)| *number <= applied)
            .map(|(_, message, records)| (message, records))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::group::Item;
    use fairlead_cluster_api::RunId;
    use std::task::Waker;

    #[test]
    fn a_delivery_overtakes_confirms_and_reports_of_commits_but_no_reply() {
        let (entry, mut output) = (OpenEntry::new(Waker::noop().clone()), HeldOutput::default());
        entry.add(&Item::Progress { source: RunId::NONE, last: 1, acknowledged: 0 });
        let sent = [
            (Kind::Delivery, "a"),
            (Kind::Confirm, "b"),
            (Kind::Delivery, "c"),
            (Kind::Reply, "d"),
            (Kind::Delivery, "e"),
        ];
        for (last, (kind, name)) in (1..).zip(sent) {
            let responses = SortedResponses { runs: vec![(kind, name.into())], to_keep: Vec::new() };
            output.hold_responses(&entry, responses, last);
        }
        let mut released = |applied| -> Vec<String> {
            let messages = std::iter::from_fn(|| output.release(applied));
            messages.map(|(message, name)| format!("{} {message:?}", name.escape_ascii())).collect()
        };
        assert_eq!(released(0), ["a Output(0)", "c Output(0)"]);
        assert_eq!(released(1), [" Output(1)", "b Output(3)", "d Output(4)", "e Output(5)"]);
    }
}
