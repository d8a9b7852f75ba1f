//! No change is applied before a majority has synced it, and no message is confirmed before the nodes of its
//! durable queues have synced it. The simulated disks provide the evidence.
//!
//! A message of a replicated queue is neither confirmed nor delivered before a majority of the replicas has
//! synced it. A replica recovers every entry that it has reported as synced.

use super::{Checked, demand};
use crate::cluster::model::{CopyId, Model};
use crate::disk::Seen;
use fairlead_cluster_api::replication::{EntryId, ReplicaId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The majority of a group, which has two or three voters.
const GROUP_MAJORITY: usize = 2;

fn synced_disks(disks: &[Arc<Mutex<Seen>>], mark: u64) -> usize {
    disks.iter().filter(|disk| disk.lock().synced(mark) > 0).count()
}

/// Adding or removing one node never makes the majority smaller than that of the founders.
pub(crate) fn applied(disks: &[Arc<Mutex<Seen>>], founders: usize, index: u64, mark: u64) -> Checked {
    let synced = synced_disks(disks, mark);
    demand(
        "quorum",
        2 * synced > founders,
        format_args!("entry {index} is applied with {synced} disks synced"),
    )
}

pub(crate) fn confirmed(model: &Model, disks: &[Arc<Mutex<Seen>>], message: u64) -> Checked {
    let published = model.published(message);
    let stores = |queue: &&usize| {
        let queue = &model.queues[**queue];
        (published.message.persistent || queue.quorum || queue.replicated) && queue.outlives_its_run()
    };
    published.targets.iter().filter(stores).try_for_each(|queue| {
        let synced = if model.queues[*queue].replicated {
            synced_disks(disks, message) >= GROUP_MAJORITY
        } else {
            model.queues[*queue].homes.iter().any(|node| disks[*node].lock().synced(message) > 0)
        };
        demand(
            "quorum",
            synced,
            format_args!("message {message} is confirmed before queue {queue} has synced it"),
        )
    })
}

pub(crate) fn delivered(model: &Model, disks: &[Arc<Mutex<Seen>>], id: CopyId) -> Checked {
    demand(
        "quorum",
        !model.queues[id.queue].replicated || synced_disks(disks, id.message) >= GROUP_MAJORITY,
        format_args!("{id:?} is delivered before a majority has synced it"),
    )
}

/// For each replica of a group: the number of its truncations, and the last entry synced since then.
#[derive(Default)]
pub(crate) struct SyncedLogs(BTreeMap<ReplicaId, (u64, Option<EntryId>)>);

/// An append that is not synced yet.
pub(crate) struct Write {
    replica: ReplicaId,
    truncations: u64,
    last: EntryId,
}

impl SyncedLogs {
    pub fn begin(&mut self, replica: ReplicaId, last: EntryId) -> Write {
        Write { replica, truncations: self.0.entry(replica).or_default().0, last }
    }

    pub fn synced(&mut self, write: Write) {
        let (truncations, last) = self.0.entry(write.replica).or_default();
        if *truncations == write.truncations {
            *last = Some(write.last);
        }
    }

    pub fn truncated(&mut self, replica: ReplicaId) {
        let log = self.0.entry(replica).or_default();
        *log = (log.0 + 1, None);
    }

    pub fn recovered(&self, replica: ReplicaId, last: Option<EntryId>) -> Checked {
        let synced = self.0.get(&replica).and_then(|(_, synced)| *synced);
        demand(
            "quorum",
            synced <= last,
            format_args!("{replica:?} has synced {synced:?}, and recovers {last:?}"),
        )
    }
}
