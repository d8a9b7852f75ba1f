//! The queues that a leader runs. It creates and deletes them as the cluster metadata says, and removes them
//! from the metadata when its group has deleted them.

use crate::cluster::replication::member::Scope;
use crate::cluster::replication::replica::{Cells, empty_cell, replica_cell};
use crate::queue::{EmptyingQueue, QueueCell};
use crate::runtime::counters::Counter;
use crate::runtime::run_blocking;
use crate::services::Services;
use crate::store::group::{GroupState, Item, OpenEntry, QueueHead, QueueState};
use fairlead_kernel::queue::Queue;
use fairlead_kernel::{QueueId, Sequence};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// How far the horizon is moved beyond the last delivery. Deliveries below it need no entry in the log, but a
/// failover flags all messages below it as redelivered.
const HORIZON_AHEAD: u64 = 256;

pub(super) struct LedQueues {
    entry: Arc<OpenEntry>,
    /// The queues whose creation is proposed, and whose deletion is not applied.
    cells: Cells,
    /// The horizons that are proposed.
    horizons: BTreeMap<QueueId, Sequence>,
    /// Queues to which commands were applied since their last step.
    applied: BTreeSet<QueueId>,
    /// Deleted queues whose removal from the metadata this leader has proposed.
    removing: BTreeSet<QueueId>,
    /// Copies of queues that have not moved yet. They stay paused.
    incoming: BTreeSet<QueueId>,
    is_paused: bool,
}

impl LedQueues {
    pub(super) fn new(entry: Arc<OpenEntry>) -> LedQueues {
        LedQueues {
            entry,
            cells: Cells::new(),
            horizons: BTreeMap::new(),
            applied: BTreeSet::new(),
            removing: BTreeSet::new(),
            incoming: BTreeSet::new(),
            is_paused: true,
        }
    }

    pub(super) fn cell(&self, id: QueueId) -> Option<&Arc<QueueCell>> {
        self.cells.get(&id)
    }

    pub(super) fn note_applied(&mut self, id: QueueId) {
        self.applied.insert(id);
    }

    /// Takes the replica's queues. They stay paused.
    pub(super) fn begin(&mut self, scope: Scope<'_>, state: &GroupState, cells: &mut Cells) {
        let services = &scope.node.services;
        for (cell, QueueState { head, .. }) in cells.values_mut().zip(state.queues.values()) {
            // A follower may create a queue before its node knows the virtual host.
            if services.hosts().host(&head.host).is_some_and(|host| !Arc::ptr_eq(&host, &cell.host)) {
                *cell = replica_cell(services, head, cell.surrender(services.queues()));
            }
        }
        self.cells = cells.clone();
        self.horizons = state.queues.iter().map(|(id, queue)| (*id, queue.horizon)).collect();
        cells.values().for_each(|cell| cell.with_log(|_, log| log.lead(Some(Arc::clone(&self.entry)))));
        services
            .queues()
            .led()
            .change(|led| cells.iter().for_each(|(id, cell)| led.insert_mut(*id, Arc::clone(cell))));
        let mut declared = scope.group.declared();
        self.incoming = declared.incoming.iter().copied().filter(|id| cells.contains_key(id)).collect();
        declared.changed =
            Some(declared.queues.keys().chain(cells.keys()).chain(&state.tombstones).copied().collect());
    }

    /// Prepares the queues for their consumers. Unless the claims are exact, the messages below the horizons
    /// are flagged.
    pub(super) fn take_over(&mut self, scope: Scope<'_>, state: &GroupState, is_exact: bool) {
        let (services, now) = (&scope.node.services, scope.now);
        let (queues, mut equal) = (services.queues(), crate::store::EqualMessages::default());
        for (cell, stored) in self.cells.iter().filter_map(|(id, cell)| Some((cell, state.queues.get(id)?))) {
            if let Some(pager) =
                queues.pager().filter(|_| cell.with_log(|queue, _| queue.discipline().needs_messages()))
            {
                let unread = run_blocking(|| pager.load_needed_messages(cell, &mut equal, now));
                pager.continue_without(cell, &unread, now);
            }
            if stored.is_emptying {
                queues.emptying_queues().insert(EmptyingQueue {
                    cell: Arc::clone(cell),
                    settings: Arc::clone(&stored.head.settings),
                });
                queues.resume_emptying(cell, &stored.head.settings, now);
            }
            if !self.incoming.contains(&cell.id()) {
                take_over_queue(
                    scope,
                    cell,
                    &stored.head,
                    if is_exact { Sequence(0) } else { stored.horizon },
                );
            }
        }
    }

    pub(super) fn resume(&mut self, scope: Scope<'_>) {
        self.is_paused = false;
        let serving = self.cells.values().filter(|cell| !self.incoming.contains(&cell.id()));
        serving.for_each(|cell| cell.with_log(|queue, _| queue.set_frozen(false)));
        self.applied.extend(self.cells.keys());
        scope.group.request_tick();
    }

    pub(super) fn await_consumers(&self) {
        self.cells.values().for_each(|cell| cell.with_log(|queue, _| queue.await_consumers()));
    }

    pub(super) fn know_consumers(&self, scope: Scope<'_>) {
        for cell in self.cells.values().filter(|cell| cell.with_log(|queue, _| queue.awaits_consumers())) {
            // A deleted queue has nothing to do.
            let _ =
                scope.node.services.queues().step(cell, scope.now, |q| q.queue.know_consumers(&mut q.turn));
        }
    }

    pub(super) fn pause(&mut self) {
        self.is_paused = true;
        self.cells.values().for_each(|cell| cell.with_log(|queue, _| queue.set_frozen(true)));
    }

    pub(super) fn has_departures(&self) -> bool {
        self.cells.values().any(|cell| cell.with_log(|queue, _| queue.leaving().messages > 0))
    }

    /// Lets the queues deliver what the applied commands have made ready, and follows up on deletions.
    pub(super) fn serve_applied(&mut self, scope: Scope<'_>, state: &GroupState) {
        for id in std::mem::take(&mut self.applied) {
            if let Some(cell) = self.cells.get(&id) {
                // A deleted queue has nothing to do.
                let _ = scope.node.services.queues().step(cell, scope.now, |q| q.queue.tick(&mut q.turn));
            }
            if state.queues.get(&id).is_none_or(|queue| queue.is_emptying) {
                self.reconcile(scope, state, id);
            }
        }
    }

    pub(super) fn follow_metadata(&mut self, scope: Scope<'_>, state: &GroupState) {
        let changed = scope.group.declared().changed.as_mut().map(std::mem::take);
        changed.into_iter().flatten().for_each(|id| self.reconcile(scope, state, id));
    }

    fn reconcile(&mut self, scope: Scope<'_>, state: &GroupState, id: QueueId) {
        let (head, is_tombstone) =
            (scope.group.declared().queues.get(&id).cloned(), state.tombstones.contains(&id));
        if is_tombstone {
            self.cells.remove(&id);
            self.horizons.remove(&id);
            self.incoming.remove(&id);
        }
        let is_deleted = is_tombstone || state.queues.get(&id).is_some_and(|queue| queue.is_emptying);
        match (head, self.cells.get(&id)) {
            // Only a committed deletion may change the metadata, because a former leader may not know that it
            // is one.
            (Some(head), _) if is_deleted => {
                if self.removing.insert(id) {
                    scope.node.cluster.propose_removal(&head.host, id, &head.name);
                }
            }
            (Some(head), None) => self.create(scope, id, head),
            (Some(head), Some(cell))
                if self.incoming.contains(&id) && !scope.group.declared().incoming.contains(&id) =>
            {
                self.incoming.remove(&id);
                take_over_queue(scope, cell, &head, Sequence(0));
                cell.with_log(|queue, _| queue.set_frozen(self.is_paused));
                self.applied.insert(id);
                scope.group.request_tick();
            }
            (None, Some(cell)) if !scope.node.services.queues().emptying_queues().contains(id) => {
                scope.node.services.queues().delete_outright(cell, None, scope.now);
            }
            (None, None) if is_tombstone => {
                self.removing.remove(&id);
                self.entry.add(&Item::Forget(id));
            }
            (Some(_), Some(_)) | (None, _) => {}
        }
    }

    fn create(&mut self, scope: Scope<'_>, id: QueueId, head: QueueHead) {
        let services = &scope.node.services;
        let cell = empty_cell(services, id, &head);
        let is_incoming = scope.group.declared().incoming.contains(&id);
        self.incoming.extend(is_incoming.then_some(id));
        self.entry.add(&Item::Create(id, head));
        cell.with_log(|_, log| log.lead(Some(Arc::clone(&self.entry))));
        services.queues().led().insert(Arc::clone(&cell));
        services.counters().add(Counter::QueuesCreated, 1);
        services.queues().step(&cell, scope.now, |q| {
            take_limits(services, &cell, q.queue);
            q.queue.set_frozen(self.is_paused || is_incoming);
            // This starts the queue's expiry. It cannot fail, because the queue is new.
            let _ = q.queue.tick(&mut q.turn);
        });
        self.cells.insert(id, cell);
    }

    /// Moves a queue's horizon if a delivery comes close to it.
    pub(super) fn note_delivered(&mut self, id: QueueId, sequence: Sequence) {
        if self.cells.contains_key(&id) && self.horizons.get(&id).is_none_or(|horizon| *horizon <= sequence) {
            let horizon = Sequence(sequence.0 + HORIZON_AHEAD);
            self.horizons.insert(id, horizon);
            self.entry.add(&Item::Horizon(id, horizon));
        }
    }

    /// Gives the applied queues back to the replica, in new cells. Whatever still refers to the old cells
    /// finds them deleted.
    pub(super) fn resign(self, scope: Scope<'_>, state: &GroupState, cells: &mut Cells) {
        let services = &scope.node.services;
        scope.group.declared().changed = None;
        services.queues().led().change(|led| self.cells.keys().for_each(|id| _ = led.remove_mut(id)));
        for (id, cell) in self.cells {
            let (mut queue, mut log) = cell.surrender(services.queues());
            services.queues().emptying_queues().remove(id);
            let Some(stored) = state.queues.get(&id) else { continue };
            log.lead(None);
            queue.resign();
            queue.abandon_emptying(&stored.head.settings);
            cells.insert(id, replica_cell(services, &stored.head, (queue, log)));
        }
    }
}

/// Prepares a paused queue for its consumers. Earlier leaders may have delivered the messages below `horizon`.
fn take_over_queue(scope: Scope<'_>, cell: &Arc<QueueCell>, head: &QueueHead, horizon: Sequence) {
    let services = &scope.node.services;
    let has_delay = head.settings.extensions.as_ref().is_some_and(|it| it.auto_delete_delay > 0);
    services.queues().step(cell, scope.now, |q| {
        take_limits(services, cell, q.queue);
        // These fail only if the queue was deleted meanwhile.
        let _ = q.queue.take_over(horizon, &mut q.turn);
        if head.settings.auto_delete && has_delay {
            // The log does not record how long the queue was unused, so its delay restarts.
            let _ = q.queue.disown(&mut q.turn);
        }
    });
}

/// Applies the limits of the queue's policies. The queue must be locked, so that a change of the policies
/// comes afterwards.
fn take_limits(services: &Services, cell: &QueueCell, queue: &mut Queue) {
    let topology = cell.host.newest_topology();
    if let Some(record) = topology.queue(&cell.name).filter(|record| record.id() == cell.id()) {
        queue.resume(record.effective_limits(), queue.state().backlog(), services.clock().now());
    }
}
