//! Drops ready messages by their sequences, without reading them. A request that is repeated after a failover
//! therefore drops no other messages.

use super::{Epoch, served_queue};
use crate::management::operations::Operated;
use crate::queue::{LockedQueue, QueueCell};
use crate::runtime::run_blocking;
use crate::services::Services;
use crate::store::with_recorded_position;
use fairlead_kernel::command::push_sequence;
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::{Refusal, Sequence};
use serde::{Deserialize, Serialize};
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
}

impl Discard {
    pub(crate) fn run(&self, services: &Services) -> Result<Operated, Refusal> {
        let closing = services.queues().closing().enter();
        if closing.contains(&self.epoch.queue) {
            return Err(Unavailable::Moving.into());
        }
        let cell = served_queue(services, self.epoch.queue)?;
        let work = || match &self.messages {
            _ if self.epoch != Epoch::current(services, cell.id()) => 0,
            Discarded::Listed(sequences) => {
                services.queues().step(&cell, services.clock().now(), |q| drop_listed(q, sequences))
            }
            Discarded::Below(until) => drop_below(services, &cell, *until),
        };
        let (count, recorded) = run_blocking(|| with_recorded_position(work));
        Ok(Operated::new(count, services.store(), recorded))
    }
}

fn drop_listed(q: &mut LockedQueue<'_>, sequences: &[Sequence]) -> u64 {
    let mut ids = Vec::new();
    sequences.iter().for_each(|sequence| push_sequence(&mut ids, *sequence));
    // The queue meets an unreadable page again when it needs the page itself.
    let _ = q.queue.load_touched_pages(&ids, false, |page| q.turn.log.read_page(page));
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
