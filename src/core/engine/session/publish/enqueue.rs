//! Enqueues the routed publishes of a batch in local queues.

use crate::queue::{Scratch, recycle};
use crate::runtime::counters::Counter;
use crate::session::publish::batch::Batch;
use crate::session::publish::routing::route_again;
use fairlead_kernel::Refusal;
use fairlead_kernel::queue::DiscardReason;
use fairlead_kernel::refusal::Bound;
use std::sync::Arc;

/// Passes each local queue its group. Returns whether the consumers of some queue cannot keep up. A closing
/// queue gets only what another node has routed before it closed.
pub(super) fn enqueue_groups(batch: &mut Batch<'_, '_>, scratch: &mut Scratch, routed_by_peer: bool) -> bool {
    scratch.batch.order();
    let (mut from, mut outpaces) = (0, false);
    for at in 0..scratch.batch.groups.len() {
        let cell = &scratch.batch.groups[at].cell;
        let is_empty = scratch.batch.groups[at].count == 0;
        if is_empty || !cell.is_local() || (!routed_by_peer && batch.closing.contains(&cell.id())) {
            from += scratch.batch.groups[at].count as usize;
            continue;
        }
        let (cell, to, mut entries) = batch.group_entries(&mut scratch.batch, at, from);
        let queues = batch.caller.services.queues();
        let source = batch.publishes[0].source;
        let taken = cell.enter(queues, scratch, batch.now, |q| {
            queues.admit(q, &mut entries, source).map(|()| q.queue.lacks_memory_for_delays())
        });
        let mut refused_delays = Vec::new();
        outpaces |= cell.is_behind();
        let Scratch { batch: lists, effects, .. } = scratch;
        match taken {
            Ok(lacks_memory_for_delays) => {
                if !effects.refused.is_empty() {
                    let delayed = effects
                        .refused
                        .iter()
                        .map(|at| *at as usize)
                        .filter(|at| lacks_memory_for_delays && entries[*at].due > batch.now);
                    refused_delays.extend(delayed.map(|at| lists.ordered[from + at]));
                    lists.refused.extend(effects.refused.iter().map(|at| lists.ordered[from + *at as usize]));
                    let is_silent =
                        |at: usize| batch.publishes[lists.ordered[from + at] as usize].confirm.is_none();
                    cell.count_refused(batch.caller.services.runtime(), effects, is_silent);
                }
                if let Some(first) = effects.withheld {
                    let to_delay = lists.ordered[from + first as usize..to].iter();
                    lists.over_threshold.extend(to_delay.map(|at| (*at, Arc::clone(&cell))));
                }
                batch.caller.services.counters().add(
                    Counter::Enqueued,
                    (to - from - effects.refused.len() - effects.ignored as usize) as u64,
                );
                batch.caller.services.counters().add(Counter::Refused, effects.refused.len() as u64);
            }
            Err(_gone) => lists.missed.extend_from_slice(&lists.ordered[from..to]),
        }
        scratch.batch.entries = recycle(entries);
        if !refused_delays.is_empty() {
            report_refused_delays(batch, &cell.name, &refused_delays);
        }
        for at in &scratch.effects.duplicates {
            batch.report_duplicate(scratch.batch.ordered[from + *at as usize]);
        }
        from = to;
    }
    outpaces
}

/// Reports publishes that a queue has refused because the broker has no memory for their delays. Unlike a limit of the
/// queue, the user has not chosen that, so a publisher without confirms must learn of it.
#[cold]
fn report_refused_delays(batch: &mut Batch<'_, '_>, queue: &str, publishes: &[u32]) {
    let runtime = batch.caller.services.runtime();
    let limit = runtime.memory().delay_limit();
    if let Some(withheld) = runtime.pressure().log_limit().pass(batch.now) {
        let messages = publishes.len();
        tracing::warn!(
            queue,
            messages,
            limit,
            withheld,
            "delayed messages are refused: their share of memory is used up"
        );
    }
    for index in publishes {
        batch.report_refusal(*index as usize, Refusal::TooMany { bound: Bound::DelayMemory, limit });
    }
}

/// Routes publishes again whose queues were all deleted between routing and enqueueing.
#[cold]
pub(super) fn route_missed(batch: &mut Batch<'_, '_>, scratch: &mut Scratch) {
    for (index, cells) in route_again(batch, scratch) {
        let mut reached = false;
        for cell in cells {
            if !cell.is_local() || batch.closing.contains(&cell.id()) {
                // This case is too rare to forward. The publisher gets a nack and sends the message
                // again.
                scratch.batch.refused.push(index);
                batch.count_if_silent(&batch.publishes[index as usize], DiscardReason::Unavailable);
                reached = true;
                continue;
            }
            let mut entries = [batch.entry(index)];
            let taken = cell.enter(batch.caller.services.queues(), scratch, batch.now, |q| {
                batch.caller.services.queues().admit(q, &mut entries, batch.publishes[index as usize].source)
            });
            reached |= taken.is_ok();
            if !scratch.effects.duplicates.is_empty() {
                batch.report_duplicate(index);
            }
            if taken.is_ok() && !scratch.effects.refused.is_empty() {
                let is_silent = |_| batch.publishes[index as usize].confirm.is_none();
                cell.count_refused(batch.caller.services.runtime(), &scratch.effects, is_silent);
                scratch.batch.refused.push(index);
            }
            if taken.is_ok() && scratch.effects.withheld == Some(0) {
                scratch.batch.over_threshold.push((index, cell));
            }
        }
        if !reached {
            batch.unroutable(index as usize);
        }
    }
}
