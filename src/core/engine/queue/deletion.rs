//! Deletes queues: immediately, or incrementally if they have dead letters to send or an alternate exchange.
//!
//! Such a queue first stops accepting and delivering messages. It is listed here and in the catalogue as an emptying queue,
//! and its name and bindings are released. Its messages leave through its outbound list. After the last message, the queue's
//! log is closed and the queue is removed from the list. After a restart, the broker resumes the emptying queues that it
//! finds in the catalogue.

use super::Queues;
use crate::model::group_of;
use crate::queue::cell::QueueCell;
use crate::queue::scratch::Scratch;
use crate::runtime::counters::Counter;
use crate::runtime::events::{Actor, BrokerEvent};
use crate::runtime::run_blocking;
use crate::store::group::Item;
use crate::topology::VirtualHost;
use fairlead_kernel::queue::QueueError;
use fairlead_kernel::settings::QueueSettings;
use fairlead_kernel::topology::{Topology, TopologyCommand};
use fairlead_kernel::{QueueId, Refusal, Time};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The most queues that leave the topology while it is locked once. Declarations wait meanwhile.
const DELETIONS_PER_CHANGE: usize = 2048;
/// Deleting more queues than this one by one would delay the other connections of the thread by milliseconds.
const FEW_QUEUES: usize = 256;

/// The conditions of a deletion.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeleteIf {
    /// The queue has no consumers.
    pub unused: bool,
    /// The queue has no ready messages.
    pub empty: bool,
    /// The queue has no messages in any state, and no part of a transaction.
    pub drained: bool,
}

impl DeleteIf {
    /// No condition.
    pub const ALWAYS: DeleteIf = DeleteIf { unused: false, empty: false, drained: false };
}

/// A deleted queue whose messages are still leaving.
#[derive(Clone, Debug)]
pub(crate) struct EmptyingQueue {
    pub(crate) cell: Arc<QueueCell>,
    pub(crate) settings: Arc<QueueSettings>,
}

/// Deleted queues whose messages are still leaving, by id.
#[derive(Debug, Default)]
pub(crate) struct EmptyingQueues {
    /// Rank: leaf.
    open: Mutex<BTreeMap<QueueId, EmptyingQueue>>,
}

impl EmptyingQueues {
    pub(crate) fn insert(&self, emptying_queue: EmptyingQueue) {
        self.open.lock().insert(emptying_queue.cell.id(), emptying_queue);
    }

    pub(crate) fn remove(&self, id: QueueId) -> bool {
        self.open.lock().remove(&id).is_some()
    }

    pub(crate) fn contains(&self, id: QueueId) -> bool {
        self.open.lock().contains_key(&id)
    }

    /// The emptying queues of a virtual host, in the order of their ids.
    pub(crate) fn in_host(&self, host: &str) -> Vec<EmptyingQueue> {
        self.open.lock().values().filter(|it| **it.cell.host.name() == *host).cloned().collect()
    }

    /// Whether an emptying queue still sends messages to that exchange.
    pub(crate) fn have_messages_for(&self, host: &str, exchange: &str) -> bool {
        let leads = |it: &EmptyingQueue| {
            **it.cell.host.name() == *host && it.settings.alternate.as_deref() == Some(exchange)
        };
        self.open.lock().values().any(leads)
    }

    /// How many there are.
    pub(crate) fn len(&self) -> usize {
        self.open.lock().len()
    }
}

/// Whether two queues of one name are the local and the replicated side of a move.
pub(crate) fn is_other_half(queue: QueueId, other: QueueId) -> bool {
    group_of(queue).is_some() != group_of(other).is_some()
}

impl Queues {
    /// Delete a queue if it meets the conditions. Returns how many ready messages go.
    pub(crate) fn delete_cell(
        &self,
        cell: &Arc<QueueCell>,
        conditions: DeleteIf,
        actor: Option<Actor>,
        now: Time,
    ) -> Result<u64, Refusal> {
        Scratch::with(|scratch| {
            let deleted = self.try_delete(scratch, cell, conditions, u64::MAX, actor, now);
            self.follow_up(scratch, now);
            deleted
        })
    }

    /// Deletes a queue unless it has more than `at_most` messages in any state. Returns how many ready messages go.
    pub(crate) fn delete_counted(
        &self,
        cell: &Arc<QueueCell>,
        at_most: u64,
        by: Actor,
        now: Time,
    ) -> Result<u64, Refusal> {
        Scratch::with(|scratch| {
            let deleted = self.try_delete(scratch, cell, DeleteIf::ALWAYS, at_most, Some(by), now);
            self.follow_up(scratch, now);
            deleted
        })
    }

    /// Deletes the exclusive queues of a connection that has ended. Some of them may already be deleted.
    pub(crate) fn delete_exclusive(&self, cells: Vec<Arc<QueueCell>>, now: Time) {
        let delete_singly = |cell: &Arc<QueueCell>| _ = self.delete_cell(cell, DeleteIf::ALWAYS, None, now);
        if cells.len() <= FEW_QUEUES {
            return cells.iter().for_each(delete_singly);
        }
        run_blocking(move || {
            // A queue that reroutes its messages has to wait for the disk in between.
            let (plain, others): (Vec<_>, Vec<_>) = cells.into_iter().partition(|cell| {
                group_of(cell.id()).is_none()
                    && cell.with_log(|queue, _| {
                        !queue.is_gone() && queue.alternate_exchange().is_none() && queue.letters() == 0
                    })
            });
            others.iter().for_each(delete_singly);
            // They leave the topology first, so that no publish is routed to a queue that has stopped working.
            let mut by_name: Vec<_> = plain.iter().map(|cell| (Arc::clone(&cell.name), cell.id())).collect();
            // Neighbours by name share their path in the topology's tree.
            by_name.sort_unstable();
            for queues in by_name.chunks(DELETIONS_PER_CHANGE) {
                self.remove_from_topology(&plain[0].host, queues);
            }
            let mut rest = plain.into_iter();
            while rest.len() > 0 {
                self.delete_unrouted(rest.by_ref().take(DELETIONS_PER_CHANGE).collect(), now);
            }
        });
    }

    fn remove_from_topology(&self, host: &VirtualHost, queues: &[(Arc<str>, QueueId)]) {
        let commands =
            queues.iter().cloned().map(|(name, id)| TopologyCommand::DeleteQueue { id, name }).collect();
        let mut change = host.change();
        let before = Arc::clone(&change.current);
        self.remote.commit_deletions(&mut change, host, commands);
        change.publish();
        let after = Arc::clone(&change.current);
        drop(change);
        self.hosts.emit_exchanges_gone(host, &before, &after);
        self.delete_holding_queues(&before, &after);
    }

    /// Deletes the holding queues of the exchanges that a change has removed. A cluster follows its metadata instead.
    pub(super) fn delete_holding_queues(&self, before: &Topology, after: &Topology) {
        for cell in before.lost_holding_queues(after).filter_map(|queue| self.registry.get(queue.id())) {
            self.delete_outright(&cell, None, self.runtime.clock().now());
        }
    }

    /// Deletes local queues that have left the topology and have no alternate exchange.
    fn delete_unrouted(&self, mut cells: Vec<Arc<QueueCell>>, now: Time) {
        cells.retain(|cell| {
            let held = self.step(cell, now, |q| {
                let held = q.queue.depth().messages;
                q.queue.delete(false, false, &mut q.turn).map(|_| held)
            });
            // Another task may have deleted and counted the queue.
            held.map(|held| self.deleted_queue_traffic.count_abandoned(held, false)).is_ok()
        });
        // The totals lack these queues until they are released, so the old snapshot is freed only afterwards.
        let _replaced = Arc::clone(&self.registry.load());
        self.registry.change(|queues| cells.iter().for_each(|cell| _ = queues.remove_mut(&cell.id())));
        cells.iter().for_each(|cell| self.release_cell(cell));
        cells.into_iter().for_each(|cell| self.emit_deleted(&cell, None));
    }

    fn emit_deleted(&self, cell: &QueueCell, actor: Option<Actor>) {
        let (vhost, name) = (Arc::clone(cell.host.name()), Arc::clone(&cell.name));
        self.runtime.emit(|| BrokerEvent::QueueDeleted { actor, vhost, name });
    }

    fn try_delete(
        &self,
        scratch: &mut Scratch,
        cell: &Arc<QueueCell>,
        conditions: DeleteIf,
        at_most: u64,
        actor: Option<Actor>,
        now: Time,
    ) -> Result<u64, Refusal> {
        let mut change = cell.host.change();
        let record = change.current.queue(&cell.name).filter(|record| record.id() == cell.id());
        let settings = record.map(|record| Arc::clone(record.settings())).unwrap_or_default();
        let mut held = 0;
        let deleted = cell.enter(self, scratch, now, |q| {
            held = q.queue.depth().messages;
            if (conditions.drained && q.queue.state().holds_anything())
                || q.queue.state().census().total() > at_most
            {
                return Err(Refusal::NotEmpty(cell.name.to_string()).into());
            }
            let deleted = q.queue.delete(conditions.unused, conditions.empty, &mut q.turn);
            let emptying = deleted.is_ok() && q.queue.is_emptying();
            if emptying {
                // It is listed while it is locked, so that whoever removes its last message finds it in the
                // list.
                self.emptying_queues
                    .insert(EmptyingQueue { cell: Arc::clone(cell), settings: Arc::clone(&settings) });
                q.turn.log.open_entry().inspect(|entry| entry.add(&Item::Emptying(cell.id())));
            }
            deleted.map(|messages| (messages, emptying))
        });
        match deleted {
            Ok((messages, emptying)) => {
                let (id, name) = (cell.id(), Arc::clone(&cell.name));
                let before = Arc::clone(&change.current);
                // The leader of a replicated queue changes the topology when its group has committed the deletion.
                if group_of(id).is_none() {
                    if let (true, Some(store)) = (emptying, &self.store) {
                        store.record_emptying_queue(cell.host.name(), id, &name, &settings);
                    }
                    self.remote.commit_deletions(
                        &mut change,
                        &cell.host,
                        vec![TopologyCommand::DeleteQueue { id, name }],
                    );
                }
                change.publish();
                let after = Arc::clone(&change.current);
                drop(change);
                self.deleted_queue_traffic.count_abandoned(held, emptying);
                if emptying {
                    tracing::debug!(
                        queue = &*cell.name,
                        vhost = &**cell.host.name(),
                        messages,
                        "queue deleted: sending its remaining messages to other queues"
                    );
                } else {
                    self.remove_cell(cell);
                }
                self.emit_deleted(cell, actor);
                self.hosts.emit_exchanges_gone(&cell.host, &before, &after);
                self.delete_holding_queues(&before, &after);
                Ok(messages)
            }
            Err(QueueError::Refused(refusal)) => Err(refusal),
            Err(QueueError::QueueGone(_)) => Ok(0),
        }
    }

    /// Delete queues that steps have found to be unused, or at a limit that ends them whoever uses them, and
    /// remove queues that have sent all their messages away.
    pub(crate) fn delete_ended_queues(
        &self,
        cells: Vec<(Arc<QueueCell>, bool)>,
        scratch: &mut Scratch,
        now: Time,
    ) {
        for (cell, if_unused) in cells {
            if self.emptying_queues.remove(cell.id()) {
                self.remove_cell(&cell);
            } else {
                // It may be in use again, or deleted by somebody else. Both are fine.
                let if_empty = if_unused && cell.with_log(|queue, _| queue.spares_messages());
                let deleted = self.try_delete(
                    scratch,
                    &cell,
                    DeleteIf { unused: if_unused, empty: if_empty, drained: false },
                    u64::MAX,
                    None,
                    now,
                );
                if let (false, Ok(messages)) = (if_unused, deleted) {
                    tracing::info!(
                        queue = &*cell.name,
                        messages,
                        "queue deleted: it reached its limit, and its overflow policy is self-destruct"
                    );
                }
            }
        }
    }

    /// Delete a queue with its virtual host, whoever uses it, even if it is emptying: nobody is to get its
    /// messages. Returns how many ready messages go.
    pub(crate) fn delete_outright(&self, cell: &Arc<QueueCell>, actor: Option<Actor>, now: Time) -> u64 {
        if !cell.is_local() {
            self.registry.remove(cell.id());
            self.acknowledgement_timeouts.set(cell.id(), None);
            return 0;
        }
        if cell.host.topology().queue(&cell.name).is_some_and(|it| is_other_half(it.id(), cell.id())) {
            return self.discard_half(cell, now);
        }
        let mut held = 0;
        let deleted = self.step(cell, now, |q| {
            held = q.queue.depth().messages;
            q.queue.delete_outright(&mut q.turn)
        });
        // Somebody else has deleted and counted it.
        let Ok(messages) = deleted else { return 0 };
        self.emptying_queues.remove(cell.id());
        self.deleted_queue_traffic.count_abandoned(held, false);
        self.remove_cell(cell);
        self.emit_deleted(cell, actor);
        messages
    }

    /// Removes a queue that has moved, or the copy of one that has not. Clients and statistics see no deletion.
    fn discard_half(&self, cell: &Arc<QueueCell>, now: Time) -> u64 {
        let deleted = self.step(cell, now, |q| {
            let deleted = q.queue.delete_outright(&mut q.turn);
            // Their connections are closed instead, so that the client libraries subscribe again.
            q.turn.effects.cancelled.clear();
            deleted
        });
        if deleted.is_ok() {
            self.emptying_queues.remove(cell.id());
            self.remove_cell(cell);
        }
        0
    }

    fn remove_cell(&self, cell: &QueueCell) {
        if group_of(cell.id()).is_some() { &self.led } else { &self.registry }.remove(cell.id());
        self.release_cell(cell);
    }

    /// Removes the timers of a queue that has left its registry, and counts its deletion.
    fn release_cell(&self, cell: &QueueCell) {
        self.acknowledgement_timeouts.set(cell.id(), None);
        self.deleted_queue_traffic.keep_traffic(cell);
        self.runtime.janitor().remove(cell.id(), &cell.deadline);
        self.runtime.counters().add(Counter::QueuesDeleted, 1);
    }

    /// Go on with an emptying queue that a start has found. It is listed already.
    pub(crate) fn resume_emptying(&self, cell: &Arc<QueueCell>, settings: &QueueSettings, now: Time) {
        // A policy may name the exchange for its dead letters.
        let limits = cell.host.newest_topology().limits_for(&cell.name, settings);
        cell.with_log(|queue, _| queue.resume(&limits, queue.state().backlog(), now));
        // No other task knows of the queue yet, so this cannot fail.
        let _ = self.step(cell, now, |q| q.queue.resume_emptying(&mut q.turn));
    }
}
