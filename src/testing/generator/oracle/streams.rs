//! Streams: an offset names one message for ever, and a reader skips none, also when it continues at a stored offset.

use crate::model::{Model, TOLERANCE};
use crate::os;
use crate::plan::Start;
use crate::report::{reach, record};

/// Judges a delivery to a reader, which acknowledges it.
pub fn check_read(model: &mut Model, (connection, consumer): (usize, usize), offset: u64, number: usize) {
    let is_heard =
        !model.connections[connection].has_published && !model.connections[connection].is_doubtful();
    let was_disturbed =
        |since: u64| model.faults.iter().any(|it| it.start < since + 2 * TOLERANCE && it.end > since);
    let consumer = &mut model.connections[connection].consumers[consumer];
    let (state, Some(reader)) = (&mut model.queues[consumer.queue], &mut consumer.reader) else { return };
    let detail = format_args!("message {number} at offset {offset} of queue {}", consumer.queue);
    if *state.offsets.entry(offset).or_insert(number) != number {
        record("stream: an offset names two messages", detail);
    }
    // The broker stores an offset once per second.
    let is_stored =
        state.first_stored_at.is_some_and(|at| at + 2 * TOLERANCE < os::now() && !was_disturbed(at));
    let expected = reader.next.unwrap_or(match reader.start {
        Start::First => 0,
        Start::StoredOrNext if !is_stored => offset,
        Start::StoredOrFirst | Start::StoredOrNext => state.stored_offset,
    });
    if offset > expected && !state.has("x-max-length-bytes") && !state.has("x-max-age") {
        record("stream: a reader skips a message", detail);
    } else if reader.next.is_some_and(|next| offset < next) && !model.has_failed_over {
        record("stream: a reader gets a message twice", detail);
    } else if reader.next.is_none() && reader.start == Start::StoredOrFirst && offset > 0 {
        reach("stream: continued at a stored offset".to_owned());
    }
    (reader.next, reader.count) = (Some(offset + 1), reader.count + 1);
    if reader.start != Start::First {
        state.first_stored_at = state.first_stored_at.or(is_heard.then(os::now));
        state.stored_offset = state.stored_offset.max(offset + 1);
    }
}
