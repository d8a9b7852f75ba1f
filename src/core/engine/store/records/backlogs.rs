//! Records of queue backlogs: the messages that were in a queue before its time to live was set.
//!
//! They are in the catalogue stream, so that the time to live keeps running across restarts. A backlog is
//! recorded while its queue is locked, so later messages are recorded after it.

use super::catalogue::CatalogueItem;
use crate::store::Store;
use fairlead_kernel::Time;
use fairlead_kernel::queue::{Backlog, Queue};
use fairlead_kernel::settings::Limits;
use std::sync::Arc;

impl Store {
    pub(crate) fn record_backlog(&self, host: &Arc<str>, queue: &Queue, before: Option<Backlog>) {
        if queue.state().backlog() != before {
            self.record_item(host, &CatalogueItem::Backlog(queue.id(), queue.state().backlog()));
        }
    }

    /// Have a recovered queue go on with the limits in force.
    pub(crate) fn resume(
        &self,
        queue: &mut Queue,
        noted: Option<Backlog>,
        limits: &Limits,
        host: &Arc<str>,
        now: Time,
    ) {
        queue.resume(limits, noted, now);
        self.record_backlog(host, queue, noted);
    }
}
