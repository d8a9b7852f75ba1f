//! Records of queue backlogs: the messages that were in a queue before its time to live was set.
//!
//! They are in the catalogue stream, so that the time to live keeps running across restarts. A backlog is
//! recorded while its queue is locked, so later messages are recorded after it.

use super::catalogue::{CatalogueItem, outlives_restart};
use crate::queue::Queues;
use crate::store::Store;
use crate::topology::virtual_host::VirtualHost;
use fairlead_kernel::queue::{Backlog, Queue};
use fairlead_kernel::settings::Limits;
use fairlead_kernel::topology::Topology;
use fairlead_kernel::{QueueId, Time};

impl Store {
    pub(crate) fn record_backlog(&self, host: &VirtualHost, queue: &Queue, before: Option<Backlog>) {
        if queue.backlog() != before {
            self.record_item(host.name(), &CatalogueItem::Backlog(queue.id(), queue.backlog()));
        }
    }

    /// Have a recovered queue go on with the limits in force.
    pub(crate) fn resume(
        &self,
        queue: &mut Queue,
        noted: Option<Backlog>,
        limits: &Limits,
        host: &VirtualHost,
        now: Time,
    ) {
        queue.resume(limits, noted, now);
        self.record_backlog(host, queue, noted);
    }
}

/// The backlogs of a virtual host's queues, for a checkpoint.
pub(crate) fn backlogs_of(queues: &Queues, topology: &Topology) -> Vec<CatalogueItem> {
    let kept = topology.queues().filter(|queue| outlives_restart(queue.settings()));
    let backlog = |id: QueueId| queues.get(id)?.with_log(|queue, _| queue.backlog());
    kept.filter_map(|queue| Some(CatalogueItem::Backlog(queue.id(), Some(backlog(queue.id())?)))).collect()
}
