//! The exchange of queue statistics between nodes.

use super::peer::Peer;
use crate::cluster::wire::Record;
use crate::cluster::wire::statistics::Statistics;
use crate::services::Services;
use fairlead_kernel::{QueueId, Time};
use std::collections::HashMap;

/// Milliseconds after which figures that have changed are sent unasked.
const FIGURES_EVERY: u64 = 2000;
/// Milliseconds after which all statistics are sent again. The receiver may have had no proxy for them yet, or may
/// have replaced them with a former leader's.
const ALL_STATISTICS_EVERY: u64 = 20_000;

/// What a peer knows of this node's queues.
#[derive(Debug, Default)]
pub(crate) struct SentFigures {
    /// The version of each queue's figures.
    versions: HashMap<QueueId, u64>,
    next: Time,
    /// When the versions are forgotten.
    next_of_all: Time,
    /// When the queues were last examined.
    examined: Time,
}

impl Peer {
    pub(crate) fn run_due(&self, services: &Services, now: Time) {
        // The link's task gives credit that it has kept during an alarm.
        self.wake_with(|_| ());
        let mut sent = self.figures.lock();
        if sent.next <= now {
            sent.next = now.after_milliseconds(FIGURES_EVERY);
            let sends_all = sent.next_of_all <= now;
            if sends_all {
                sent.next_of_all = now.after_milliseconds(ALL_STATISTICS_EVERY);
                sent.versions.clear();
            }
            let may_have_changed = sends_all || services.queues().may_have_changed_since(sent.examined);
            drop(sent);
            if may_have_changed {
                self.send_figures(services);
            }
        }
    }

    pub(crate) fn send_figures(&self, services: &Services) {
        let mut sent = self.figures.lock();
        sent.examined = services.clock().now();
        sent.next = sent.examined.after_milliseconds(FIGURES_EVERY);
        let queues = services.queues().load();
        // Only present queues are kept, because a queue that this node leads again has a new cell with new versions.
        let (before, mut changed) = (std::mem::take(&mut sent.versions), Vec::new());
        let led = services.queues().led().load();
        for cell in queues.values().filter(|cell| cell.is_local()).chain(led.values()) {
            let version = cell.figures.version();
            sent.versions.insert(cell.id(), version);
            if before.get(&cell.id()) != Some(&version) {
                changed.push((cell.id(), Statistics::of(&cell.figures)));
            }
        }

        changed.sort_unstable_by_key(|(id, _)| *id);
        self.send(Record::Figures(
            changed,
            Box::new(services.queues().deleted_queue_traffic().deleted_traffic()),
        ));
    }
}

pub(crate) fn take_figures(services: &Services, figures: &[(QueueId, Statistics)]) {
    let queues = services.queues().load();
    for (id, values) in figures {
        queues.get(id).filter(|cell| !cell.is_local()).inspect(|cell| values.store_in(&cell.figures));
    }
}

/// Copies the statistics of the queues that this node leads to their proxies on this node.
pub(crate) fn copy_led_figures(services: &Services) {
    let proxies = services.queues().load();
    for cell in services.queues().led().load().values() {
        proxies.get(&cell.id()).inspect(|proxy| Statistics::of(&cell.figures).store_in(&proxy.figures));
    }
}
