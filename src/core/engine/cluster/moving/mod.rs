//! Moves durable local queues into groups. docs/internals/moving-queues.md explains the protocol.
//!
//! - `requests`: asks for moves
//! - `mover`: the owner node's task, which takes a batch of queues through all phases
//! - `copy`: what the owner node reads from a queue, and what the group's leader does with it
//! - `detours`: the publishes that every node holds back while a queue is closing
//!
//! This file makes a node follow the moves in the cluster metadata (`map::moves`).

pub(super) mod copy;
pub(super) mod detours;
mod mover;
pub(super) mod requests;

use crate::cluster::context::{Cluster, Node};
use crate::cluster::link::nodes::owner_of;
use crate::cluster::map::moves::MoveChange;
use crate::cluster::map::{Change, Map};
use crate::services::Services;
use crate::store::group::QueueHead;
use detours::Detours;
use fairlead_kernel::refusal::Unavailable;
use fairlead_kernel::{QueueId, Refusal, Time};
use mover::Schedule;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::Notify;

/// This node's part in the moves of all nodes.
#[derive(Default)]
pub(crate) struct Moving {
    pub(super) detours: Detours,
    /// The copies that this node's groups know, by their ids. Rank: above a group's `Declared`.
    incoming: Mutex<BTreeMap<QueueId, QueueHead>>,
    /// The former ids of the queues that have moved while this process was running. Rank: leaf.
    moved: Mutex<BTreeSet<QueueId>>,
    /// The length of `moved`.
    moved_count: AtomicU64,
    /// Rank: leaf.
    schedule: Mutex<Schedule>,
    /// Wakes the mover, which has no timer of its own.
    tick: Notify,
}

impl Moving {
    pub(super) fn has_moved(&self, queue: QueueId) -> bool {
        self.moved_count() > 0 && self.moved.lock().contains(&queue)
    }

    #[inline]
    pub(super) fn moved_count(&self) -> u64 {
        self.moved_count.load(Ordering::Acquire)
    }

    /// Does the work that depends on time. Returns true if it should be called again soon.
    pub(super) fn run_due(self: &Arc<Self>, node: &Node, now: Time) -> bool {
        let overdue = self.detours.tend(&node.services, now);
        if !overdue.is_empty() {
            node.cluster.try_propose(Change::Move(MoveChange::Reopen(overdue)));
        }
        self.tick.notify_waiters();
        mover::start_if_due(node, self, now)
    }

    /// Takes over the copies and the closing queues of the map. Call this after the broker shows a change.
    pub(super) fn follow(&self, cluster: &Cluster, services: &Services, map: &Map) {
        let (moves, mut incoming) = (map.moves(), self.incoming.lock());
        if moves.active.is_empty() && incoming.is_empty() {
            return;
        }
        let (mut before, mut closing) = (std::mem::take(&mut *incoming), BTreeSet::new());
        for (id, active) in &moves.active {
            let Some(it) = moves.requested.get(id) else { continue };
            let Some(queue) = map.queue(&it.host, &it.name) else { continue };
            let (host, name, settings) =
                (Arc::clone(&it.host), Arc::clone(&it.name), Arc::clone(queue.settings()));
            let head = QueueHead { host, name, settings };
            if before.remove(&active.target).is_none() {
                cluster.groups.set_incoming(active.target, Some(head.clone()), true);
            }
            if active.is_closing {
                self.detours.close(*id, &head, services.clock().now());
                closing.insert(*id);
            }
            incoming.insert(active.target, head);
        }
        for (target, head) in before {
            let has_switched = map.queue(&head.host, &head.name).is_some_and(|queue| queue.id() == target);
            cluster.groups.set_incoming(target, has_switched.then_some(head), false);
        }
        services.queues().closing().set(closing);
    }

    /// Passes the users of a queue on to the replicated queue that has taken its name.
    pub(super) fn hand_over(
        &self,
        cluster: &Cluster,
        services: &Services,
        queue: QueueId,
        successor: QueueId,
    ) {
        self.moved.lock().insert(queue);
        self.moved_count.fetch_add(1, Ordering::AcqRel);
        if let (Some(old), Some(new)) = (services.queues().get(queue), services.queues().get(successor)) {
            cluster.links.departures.redirect(services, &old, &new, services.clock().now());
        }
        // Each connection looks for its consumers of the queue.
        services.connections().all().iter().for_each(|entry| entry.outbox.nudge());
    }
}

/// Succeeds if this node holds its work for a queue back, and has sent all earlier work to the queue's node.
pub(super) fn check_flushed(cluster: &Cluster, services: &Services, queue: QueueId) -> Result<(), Refusal> {
    let closing = services.queues().closing();
    let is_closing = closing.enter().contains(&queue);
    let owner = services.queues().get(queue).and_then(|cell| owner_of(&cell));
    if is_closing
        && closing.is_settled()
        && owner.is_none_or(|owner| !cluster.links.departures.wait_for(owner.place))
    {
        Ok(())
    } else {
        Err(Unavailable::Moving.into())
    }
}
