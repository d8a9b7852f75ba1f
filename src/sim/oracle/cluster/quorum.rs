//! No change is applied before a majority has synced it, and no message is confirmed before the nodes of its
//! durable queues have synced it. The simulated disks provide the evidence.

use super::{Checked, demand};
use crate::cluster::model::Model;
use crate::disk::Seen;
use parking_lot::Mutex;
use std::sync::Arc;

pub(crate) fn applied(disks: &[Arc<Mutex<Seen>>], index: u64, mark: u64) -> Checked {
    let synced = disks.iter().filter(|disk| disk.lock().synced(mark) > 0).count();
    demand(
        "quorum",
        2 * synced > disks.len(),
        format_args!("entry {index} is applied with {synced} disks synced"),
    )
}

pub(crate) fn confirmed(model: &Model, disks: &[Arc<Mutex<Seen>>], message: u64) -> Checked {
    let published = model.published(message);
    let stores = |queue: &&usize| {
        (published.message.persistent || model.queues[**queue].quorum)
            && model.queues[**queue].outlives_its_run()
    };
    published.targets.iter().filter(stores).try_for_each(|queue| {
        let synced = model.queues[*queue].homes.iter().any(|node| disks[*node].lock().synced(message) > 0);
        demand(
            "quorum",
            synced,
            format_args!("message {message} is confirmed before queue {queue} has synced it"),
        )
    })
}
