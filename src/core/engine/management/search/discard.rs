//! Drops ready messages by their sequences, without reading them. A request that is repeated after a failover
//! therefore drops no other messages. Requests that cannot name their messages have a maximum number instead.

use super::Epoch;
use crate::management::action::{Action, Completion, change_queue};
use crate::management::fair_keys::drop_key;
use crate::queue::{LockedQueue, QueueCell};
use crate::runtime::events::Actor;
use crate::services::Services;
use fairlead_kernel::command::push_sequence;
use fairlead_kernel::queue::DelayEnd;
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::topology::QueueUse;
use fairlead_kernel::{Refusal, Sequence};
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::sync::Arc;

/// A request to drop ready messages.
#[derive(Debug, Serialize, Deserialize)]
pub struct Discard {
    /// The queue, and the epoch of the sequences. In any other epoch, nothing is dropped.
    pub epoch: Epoch,
    /// The messages.
    pub messages: Discarded,
}

/// The messages of a [`Discard`].
#[derive(Debug, Serialize, Deserialize)]
pub enum Discarded {
    /// The messages with these sequences.
    Listed(Vec<Sequence>),
    /// The messages below this sequence that can be dropped in bulk. A search must find the rest, such as those
    /// that share a stored page with later messages.
    Below(Sequence),
    /// The messages that a purge drops although they are not ready. A kind whose maximum is 0 stays. If others have
    /// joined them since the count, the request fails with [`Refusal::NotEmpty`].
    Waiting {
        /// The maximum number of delayed messages.
        delayed: u64,
        /// The maximum number of dead letters that wait for their targets.
        leaving: u64,
        /// The value of [`Census::arrivals`](super::Census::arrivals) at the count.
        arrivals: u64,
    },
    /// The queue itself. If it has too many messages, the request fails with [`Refusal::NotEmpty`]. This applies in
    /// any process.
    Queue {
        /// The maximum number of messages in any state.
        at_most: u64,
        /// The client, for the audit trail.
        by: Actor,
    },
    /// The delayed messages with these sequences, which may be made ready instead.
    Delayed(Vec<Sequence>, DelayEnd),
    /// Ready messages of one key of a fair queue.
    OfKey {
        /// The key.
        key: String,
        /// The sequences among which they are.
        ranges: Vec<Range<Sequence>>,
        /// Any further messages stay.
        at_most: u64,
    },
}

impl Action for Box<Discard> {
    type Output = u64;

    fn run(self, services: &Arc<Services>) -> Result<Completion<Self::Output>, Refusal> {
        let is_deletion = matches!(self.messages, Discarded::Queue { .. });
        let (queues, now) = (services.queues(), services.clock().now());
        change_queue(services, self.epoch.queue, |cell| {
            cell.check_use(if is_deletion { QueueUse::Ordinary } else { QueueUse::Purge })?;
            match &self.messages {
                Discarded::Queue { .. } if queues.remote().is_cut_off() => Err(Unavailable::Majority.into()),
                Discarded::Queue { .. } if cell.is_owned() => Err(Refusal::Locked(cell.name.to_string())),
                Discarded::Queue { at_most, by } => queues.delete_counted(cell, *at_most, by.clone(), now),
                _ if self.epoch != Epoch::current(services, cell.id()) => Ok(0),
                Discarded::Listed(sequences) => Ok(queues.step(cell, now, |q| drop_listed(q, sequences))),
                Discarded::Delayed(sequences, end) => Ok(end_delays(services, cell, sequences, *end)),
                Discarded::OfKey { key, ranges, at_most } => {
                    drop_key(services, cell, key, ranges.iter().cloned(), *at_most)
                }
                Discarded::Below(until) => Ok(drop_below(services, cell, *until)),
                Discarded::Waiting { delayed, leaving, arrivals } => {
                    queues.step(cell, now, |q| drop_waiting(q, *delayed, *leaving, *arrivals))
                }
            }
        })
    }
}

fn drop_waiting(q: &mut LockedQueue<'_>, delayed: u64, leaving: u64, arrivals: u64) -> Result<u64, Refusal> {
    let present = q.queue.state().census();
    let kinds = [(delayed, present.delayed), (leaving, present.leaving)];
    let has_grown = kinds.iter().any(|(counted, present)| *counted > 0 && present > counted);
    if has_grown || q.queue.waiting_arrivals() != arrivals {
        return Err(Refusal::NotEmpty(q.queue.name().to_string()));
    }
    let dropped = if delayed > 0 { q.queue.purge_delayed(&mut q.turn).unwrap_or(0) } else { 0 };
    // Both calls end the step and drop no ready message. Only the first drops the waiting dead letters.
    let letters = if leaving > 0 {
        q.queue.purge(Sequence(0), &mut q.turn)
    } else {
        q.queue.purge_selected(&[], &mut q.turn)
    };
    Ok(dropped + letters.unwrap_or(0))
}

/// Each step loads at most one run, which leaves memory again before the next step.
fn end_delays(services: &Services, cell: &Arc<QueueCell>, sequences: &[Sequence], end: DelayEnd) -> u64 {
    let (mut rest, mut total) = (sequences, 0);
    while let Some(first) = rest.first().copied() {
        total += services.queues().step(cell, services.clock().now(), |q| {
            let last = q.queue.contents().run_from(first).map_or(Sequence(u64::MAX), |run| run.last);
            let (batch, mut ids) = (
                rest.split_off(..rest.iter().take_while(|it| (first..=last).contains(it)).count())
                    .unwrap_or_default(),
                Vec::new(),
            );
            batch.iter().for_each(|sequence| push_sequence(&mut ids, *sequence));
            // The queue meets an unreadable page again when its entries are due.
            let _ = q.queue.contents_mut().load_delayed_pages(&ids, false, |page| q.turn.log.read_page(page));
            q.queue.end_delays(batch, end, &mut q.turn).unwrap_or(0)
        });
    }
    total
}

fn drop_listed(q: &mut LockedQueue<'_>, sequences: &[Sequence]) -> u64 {
    let mut ids = Vec::new();
    sequences.iter().for_each(|sequence| push_sequence(&mut ids, *sequence));
    // The queue meets an unreadable page again when it needs the page itself.
    let _ = q.queue.contents_mut().load_touched_pages(&ids, false, |page| q.turn.log.read_page(page));
    q.queue.purge_selected(sequences, &mut q.turn).unwrap_or(0)
}

fn drop_below(services: &Services, cell: &Arc<QueueCell>, until: Sequence) -> u64 {
    // A purge would also drop the dead letters that wait for their target, which a search does not show.
    if cell.with_log(|queue, _| queue.leaving().messages > 0) {
        return 0;
    }
    let mut total = 0;
    loop {
        let dropped = services
            .queues()
            .step(cell, services.clock().now(), |q| q.queue.purge(until, &mut q.turn).unwrap_or(0));
        if dropped == 0 {
            return total;
        }
        total += dropped;
    }
}
