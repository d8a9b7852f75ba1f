//! Passes the requests of a queue's step on to the timer task, the readers and the counters. The queue is not locked.

use super::Queues;
use crate::queue::cell::QueueCell;
use crate::queue::paging::ReadRequest;
use crate::queue::scratch::Scratch;
use crate::runtime::counters::Counter;
use fairlead_journal::Position;
use fairlead_kernel::Time;
use fairlead_kernel::effect::{Effects, Flow};
use std::sync::Arc;

/// Milliseconds after which a queue that was held back by the bound for entries tries again.
const ENTRIES_RETRY: u64 = 100;
/// Milliseconds between the ticks of a queue whose deadline stays in the past.
const STALE_RETRY: u64 = 100;

/// Call this after a tick. A tick does what is due, or sets [`Effects::more`]. A deadline that is still in the past
/// therefore waits for something else, and another tick at once would only spin.
pub(super) fn postpone_stale_deadline(effects: &mut Effects, now: Time) {
    if effects.deadline.is_some_and(|deadline| deadline < now) {
        effects.deadline = Some(now.after_milliseconds(STALE_RETRY));
    }
}

fn log_flow(cell: &QueueCell, flow: Flow) {
    let (queue, vhost) = (&*cell.name, &**cell.host.name());
    match flow {
        Flow::Stopped => {
            tracing::debug!(queue, vhost, "flow control started: the queue is above its flow stop threshold")
        }
        Flow::Resumed => {
            tracing::debug!(queue, vhost, "flow control ended: the queue is below its flow resume threshold")
        }
    }
}

/// Passes the reads of a stream on, and has it ticked when its newest messages are durable.
#[cold]
fn serve_stream(cell: &Arc<QueueCell>, queues: &Queues, effects: &mut Effects) {
    effects.stream_reads.drain(..).for_each(|read| queues.stream_reads.add(Arc::clone(cell), read));
    let (Some(store), Some(end)) = (&queues.store, effects.synced_to) else { return };
    // The cell refers to the store, which must not keep it alive.
    let (cell, runtime) = (Arc::downgrade(cell), Arc::clone(&queues.runtime));
    let tick = move || {
        cell.upgrade().iter().for_each(|it| runtime.janitor().schedule(it.id(), &it.deadline, Time(0)))
    };
    store.call_when_durable(Position(end - 1), Box::new(tick));
}

/// Passes on what a step has asked for.
pub(super) fn note_effects(cell: &Arc<QueueCell>, queues: &Queues, scratch: &mut Scratch, now: Time) {
    let effects = &mut scratch.effects;
    if effects.allowance.lacks_bytes && queues.delivery_budget.add_waiting(cell.id()) {
        queues.runtime.janitor().wake();
    }
    if effects.allowance.lacks_entries {
        queues.runtime.janitor().schedule(cell.id(), &cell.deadline, now.after_milliseconds(ENTRIES_RETRY));
    }
    // No deadline is earlier than `now`, so that a queue with endless work cannot stay ahead of the others that are due.
    if effects.more {
        queues.runtime.janitor().schedule(cell.id(), &cell.deadline, now);
    } else if let Some(deadline) = effects.deadline {
        // An expired message that waits for memory would make the queue due again at once.
        let is_held = effects.allowance.lacks_bytes && deadline <= now;
        let deadline = if is_held { now.after_milliseconds(ENTRIES_RETRY) } else { deadline.max(now) };
        queues.runtime.janitor().schedule(cell.id(), &cell.deadline, deadline);
    }
    if !effects.discarded.is_empty() {
        cell.count_discards_of_step(&queues.runtime, effects);
    }
    if effects.activated > 0 {
        queues.runtime.counters().add(Counter::DelayedDue, effects.activated);
        queues.runtime.counters().add(Counter::DelayedLateness, effects.lateness.as_micros() as u64);
    }
    if let Some(flow) = effects.flow {
        log_flow(cell, flow);
    }
    if !effects.crossings.is_empty() {
        let crossings = std::mem::take(&mut effects.crossings);
        scratch.crossings.extend(crossings.into_iter().map(|crossing| (Arc::clone(cell), crossing)));
    }
    let effects = &mut scratch.effects;
    if queues.store.is_some() {
        if !effects.fetches.is_empty() {
            let read_request = queues.read_request_for(std::mem::take(&mut effects.fetches));
            queues.read_requests.add(Arc::clone(cell), read_request);
        }
        if let Some(page) = effects.page {
            queues.read_requests.add(Arc::clone(cell), ReadRequest::Page(page));
        }
        if let Some(page) = effects.delayed_page {
            queues.read_requests.add(Arc::clone(cell), ReadRequest::DelayedPage(page));
        }
        if effects.synced_to.is_some() || !effects.stream_reads.is_empty() {
            serve_stream(cell, queues, effects);
        }
    }
    // A queue that a session owns is deleted only after the session's end.
    if effects.emptied || effects.destroy || (effects.delete_me && !cell.is_owned()) {
        scratch.deletions.push((Arc::clone(cell), !effects.destroy));
    }
}
