//! The acknowledging side of class basic: ack, nack, reject, recover.
//!
//! Acknowledgements that follow each other on the same channel with the same outcome become one request, so
//! that a read buffer full of them enters each queue once.

use super::super::{Batch, Connection, Phase};
use crate::channel::{Channel, Mode};
use crate::connection::incoming::receive::not_implemented;
use crate::error::Fault;
use crate::spec::{FRAME_END, FRAME_METHOD, basic};
use fairlead_adapter::has_publish_of;
use fairlead_kernel::ids::{SessionId, Time};
use fairlead_kernel::session::{Outcome, Request, Unsettled};
use std::collections::VecDeque;

/// The outcome of a requeue: the delivery counts, and the message is flagged as redelivered.
const REQUEUED: Outcome = Outcome::Released { delivered: true };
/// The size of a frame with basic.ack.
const ACK_FRAME: usize = 21;

impl Connection {
    /// The fast path for a client that acknowledges each message: takes the individual acknowledgements of one channel at
    /// the start of `bytes`, and returns their size. [`handle_frame`](Self::handle_frame) handles any other frame, and an
    /// unknown tag.
    pub(in crate::connection) fn handle_single_acks(
        &mut self,
        bytes: &[u8],
        now: Time,
        batch: &Batch<'_>,
    ) -> usize {
        let frames = bytes.as_chunks::<ACK_FRAME>().0;
        let Some((number, _)) = frames.first().and_then(single_ack) else { return 0 };
        if !matches!(self.phase, Phase::Open)
            || !self.takes_method(number, batch)
            || has_publish_of(&batch.complete, SessionId(number))
        {
            return 0;
        }
        let Some(Channel { mode: Mode::Plain | Mode::Confirm(_), unsettled, .. }) =
            self.channels.get_mut(number)
        else {
            return 0;
        };
        let Some(deliveries) = settlement(&mut self.requests, SessionId(number), Outcome::Accepted) else {
            return 0;
        };
        let before = deliveries.len();
        for (_, tag) in frames.iter().map_while(single_ack).take_while(|(channel, _)| *channel == number) {
            let Some(delivery) = unsettled.take(tag) else { break };
            deliveries.push(delivery);
        }
        let taken = deliveries.len() - before;
        if deliveries.is_empty() {
            self.requests.pop_back();
        }
        self.timers.received(now);
        taken * ACK_FRAME
    }

    pub(in crate::connection) fn ack(&mut self, number: u16, method: &basic::Ack) -> Result<(), Fault> {
        self.settle(number, method.delivery_tag, method.multiple, Outcome::Accepted)
    }

    pub(super) fn reject(&mut self, number: u16, method: &basic::Reject) -> Result<(), Fault> {
        self.settle(number, method.delivery_tag, false, refused(method.requeue, REQUEUED))
    }

    pub(super) fn nack(&mut self, number: u16, method: &basic::Nack) -> Result<(), Fault> {
        self.settle(number, method.delivery_tag, method.multiple, refused(method.requeue, Outcome::Nacked))
    }

    fn settle(&mut self, number: u16, tag: u64, multiple: bool, outcome: Outcome) -> Result<(), Fault> {
        let Some(channel) = self.channels.get_mut(number) else { return Ok(()) };
        if let Mode::Transaction(_) = channel.mode {
            return settle_in_transaction(channel, tag, multiple, outcome);
        }
        self.settle_at_once(number, tag, multiple, outcome)
    }

    fn settle_at_once(
        &mut self,
        number: u16,
        tag: u64,
        multiple: bool,
        outcome: Outcome,
    ) -> Result<(), Fault> {
        let Some(channel) = self.channels.get_mut(number) else { return Ok(()) };
        // Spec: basic.ack, field delivery-tag: zero with multiple means all deliveries, even if there are
        // none.
        let all = multiple && tag == 0;
        let up_to = if all { channel.unsettled.last_tag() } else { tag };
        let Some(deliveries) = settlement(&mut self.requests, SessionId(number), outcome) else {
            return Ok(());
        };
        let before = deliveries.len();
        if multiple {
            channel.unsettled.take_up_to(up_to, deliveries);
        } else {
            deliveries.extend(channel.unsettled.take(tag));
        }
        let found = deliveries.len() > before;
        if deliveries.is_empty() {
            self.requests.pop_back();
        }
        if found || all { Ok(()) } else { Err(unknown_tag(tag)) }
    }

    /// Returns all unacknowledged deliveries to their queues. Spec: basic.recover.
    pub(super) fn recover(&mut self, number: u16, requeue: bool) -> Result<(), Fault> {
        if !requeue {
            return Err(not_implemented("requeue=false"));
        }
        // A recover is not part of a transaction. Settlements that wait for the commit stay there.
        self.settle_at_once(number, 0, true, REQUEUED)
    }
}

/// The channel and the delivery tag, if the frame is a valid basic.ack without the flag `multiple`.
#[inline]
fn single_ack(frame: &[u8; ACK_FRAME]) -> Option<(u16, u64)> {
    let [FRAME_METHOD, c0, c1, 0, 0, 0, 13, i0, i1, i2, i3, tag @ .., 0, FRAME_END] = *frame else {
        return None;
    };
    (u32::from_be_bytes([i0, i1, i2, i3]) == basic::Ack::ID)
        .then_some((u16::from_be_bytes([c0, c1]), u64::from_be_bytes(tag)))
}

fn refused(requeue: bool, requeued: Outcome) -> Outcome {
    if requeue { requeued } else { Outcome::Rejected }
}

fn unknown_tag(tag: u64) -> Fault {
    Fault::precondition(format!("unknown delivery tag {tag}"))
}

/// The deliveries of the last request if it has the same outcome, otherwise those of a new request.
fn settlement(
    requests: &mut VecDeque<(SessionId, Request)>,
    session: SessionId,
    outcome: Outcome,
) -> Option<&mut Vec<Unsettled>> {
    let goes_on = requests.back().is_some_and(|(last, request)| {
        *last == session && matches!(request, Request::Settle { outcome: same, .. } if *same == outcome)
    });
    if !goes_on {
        requests.push_back((session, Request::Settle { outcome, deliveries: Vec::new() }));
    }
    match requests.back_mut() {
        Some((_, Request::Settle { deliveries, .. })) => Some(deliveries),
        _ => None,
    }
}

/// Settles deliveries within a transaction. They are kept with their tags, so that a rollback can restore
/// them.
fn settle_in_transaction(
    channel: &mut Channel,
    tag: u64,
    multiple: bool,
    outcome: Outcome,
) -> Result<(), Fault> {
    let all = multiple && tag == 0;
    let unsettled = &mut channel.unsettled;
    let tags: Vec<u64> = match multiple {
        true if tag > unsettled.last_tag() => Vec::new(),
        true => unsettled.tags_up_to(if all { u64::MAX } else { tag }).collect(),
        false => vec![tag],
    };
    let Mode::Transaction(transaction) = &mut channel.mode else { return Ok(()) };
    let list = transaction.settled_as(outcome);
    let before = list.len();
    list.extend(
        tags.into_iter()
            .filter_map(|tag| unsettled.take_with_time(tag).map(|(delivery, time)| (tag, delivery, time))),
    );
    if list.len() > before || all { Ok(()) } else { Err(unknown_tag(tag)) }
}
