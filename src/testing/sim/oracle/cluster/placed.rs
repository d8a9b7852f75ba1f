//! Once all faults have ended, each queue is on exactly one node, and all nodes can find it. No state remains
//! of incarnations and clients that have ended. A group never creates a queue again that it has deleted.

use super::{Checked, demand};
use crate::cluster::model::{CopyId, Existence, Model};
use fairlead_engine::report::QueueReport;
use fairlead_kernel::QueueId;
use std::collections::BTreeSet;

/// These are the queues that each node lists.
pub(crate) fn listed(model: &Model, lists: &[BTreeSet<usize>]) -> Checked {
    model.queues.iter().enumerate().try_for_each(|(number, queue)| {
        let nodes = lists.iter().filter(|list| list.contains(&number)).count();
        let holds = match queue.existence {
            Existence::There => nodes == lists.len(),
            Existence::Gone => nodes == 0,
            Existence::Asked | Existence::Unknown => nodes == 0 || nodes == lists.len(),
        };
        demand("placed", holds, format_args!("{nodes} nodes list queue {number}: {queue:?}"))
    })
}

/// A node lists these queues just after it has applied the end of a run of `home`.
pub(crate) fn run_ended(node: usize, home: usize, queues: &[QueueReport]) -> Checked {
    let name = (home != node).then(|| home.to_string());
    queues.iter().filter(|queue| queue.node.as_deref() == name.as_deref()).try_for_each(|queue| {
        demand(
            "placed",
            queue.settings.durable && queue.settings.exclusive.is_none(),
            format_args!("node {node} lists {} after the run of node {home} has ended", queue.name),
        )
    })
}

/// One consumer of each queue has accepted all that it got, so no node may have any message left.
pub(crate) fn emptied(node: usize, queues: &[QueueReport]) -> Checked {
    queues.iter().try_for_each(|QueueReport { name, ready, unacknowledged, .. }| {
        demand(
            "placed",
            ready + unacknowledged == 0,
            format_args!("{name} on node {node} has {ready} ready and {unacknowledged} held"),
        )
    })
}

/// Each node has to count that one consumer, and no other.
pub(crate) fn counted(node: usize, queue: usize, consumers: Option<u32>) -> Checked {
    demand(
        "placed",
        consumers == Some(1),
        format_args!("node {node} counts {consumers:?} consumers of queue {queue}"),
    )
}

/// A message comes from the queue with that id. The highest bit of the id says that the queue is replicated.
pub(crate) fn delivered(model: &Model, id: CopyId, queue: QueueId) -> Checked {
    let replicated = model.queues[id.queue].replicated;
    demand(
        "placed",
        replicated == (queue.0 >> 63 == 1),
        format_args!("queue {} has {queue:?}; expected replicated {replicated}", id.queue),
    )
}

/// The ids of the queues that a group has deleted.
#[derive(Default)]
pub(crate) struct DeletedQueues(BTreeSet<u64>);

impl DeletedQueues {
    pub fn insert(&mut self, queue: u64) {
        self.0.insert(queue);
    }

    pub fn created(&self, queue: u64) -> Checked {
        demand("placed", !self.0.contains(&queue), format_args!("the deleted queue {queue} is created again"))
    }
}
