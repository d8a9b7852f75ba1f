//! Streams: an offset names one message for ever, and a reader skips none. A reader that continues at a stored offset
//! neither skips messages nor repeats those that were acknowledged long enough ago.

use crate::model::{Consumer, Model, Outcome, Reader, TOLERANCE};
use crate::os;
use crate::plan::Start;
use crate::report::{reach, record};

/// The highest offset that the broker has certainly stored, which it does once per second.
fn least_stored(model: &Model, queue: usize) -> Option<u64> {
    let is_stored = |&&(at, connection, _): &&(u64, usize, u64)| {
        let (connection, end) = (&model.connections[connection], at + 2 * TOLERANCE);
        !connection.has_published
            && end < connection.doubted_at.unwrap_or_else(os::now)
            && model.faults.iter().all(|it| it.start >= end || it.end <= at)
    };
    model.queues[queue].acknowledged.iter().filter(is_stored).map(|(.., next)| *next).max()
}

/// The offsets between which the next delivery to a reader must lie.
fn expect(model: &Model, queue: usize, reader: Reader) -> (u64, u64) {
    let highest = model.queues[queue].stored_offset;
    let starts_at_next =
        |(_, it): (usize, &Consumer)| it.reader.is_some_and(|it| it.start == Start::StoredOrNext);
    match (reader.next, reader.start) {
        (Some(next), _) => (if model.has_failed_over { 0 } else { next }, next),
        (None, Start::First) => (0, 0),
        (None, _) if let Some(least) = least_stored(model, queue) => (least, highest),
        // The first reader of the name stores the offset at which it starts.
        (None, _) if model.all_consumers(queue).any(starts_at_next) => (0, u64::MAX),
        (None, _) => (0, highest),
    }
}

/// Judges a delivery to a reader.
pub fn check_read(
    model: &mut Model,
    (connection, consumer): (usize, usize),
    offset: u64,
    number: usize,
    outcome: Outcome,
) {
    let found = &model.connections[connection].consumers[consumer];
    let (queue, Some(reader)) = (found.queue, found.reader) else { return };
    let ((least, most), state) = (expect(model, queue, reader), &mut model.queues[queue]);
    let detail = format_args!("message {number} at offset {offset} of queue {queue}, not {least} to {most}");
    if *state.offsets.entry(offset).or_insert(number) != number {
        record("stream: an offset names two messages", detail);
    }
    if offset > most && !state.has("x-max-length-bytes") && !state.has("x-max-age") {
        record("stream: a reader skips a message", detail);
    } else if offset < least {
        record("stream: a reader gets a message twice", detail);
    } else if reader.next.is_none() && least > 0 {
        reach("stream: continued at a stored offset".to_owned());
    }
    let is_held = reader.is_held || matches!(outcome, Outcome::Held | Outcome::Requeued);
    if reader.start != Start::First && !is_held {
        state.acknowledged.push((os::now(), connection, offset + 1));
        state.stored_offset = state.stored_offset.max(offset + 1);
    }
    let reader = Reader { next: Some(offset + 1), count: reader.count + 1, is_held, ..reader };
    model.connections[connection].consumers[consumer].reader = Some(reader);
}
