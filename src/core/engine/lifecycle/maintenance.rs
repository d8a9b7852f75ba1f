//! Runs checkpoints, compaction and repairs on the broker's state.

use crate::model::AdministeredState;
use crate::model::group_of;
use crate::queue::{QueueCell, Scratch};
use crate::runtime::counters::Counter;
use crate::services::Services;
use crate::store::ReplicaVisitor;
use crate::store::damage::RepairOutcome;
use crate::store::{CatalogueItem, LiveState, Log, Maintenance, Store, durable_items, outlives_restart};
use crate::topology::VirtualHost;
use fairlead_kernel::queue::Queue;
use fairlead_kernel::{QueueId, Sequence, Time};
use std::sync::Arc;
use std::time::Duration;

/// How often the journal is checked for work that is due.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct Running<'a>(pub(crate) &'a Services);

/// `None` without a journal, and until the recovered queues are registered.
pub(crate) fn maintenance(services: &Services) -> Option<Maintenance<'_, Running<'_>>> {
    let store = services.store().filter(|_| services.queues().has_its_queues())?;
    store.keep_room_for_ids(services.runtime().memory().ids().bytes());
    Some(Maintenance::new(store, Running(services)))
}

/// Maintains the journal until the storage is closed. This blocks its thread.
pub(crate) fn serve_upkeep(services: &Services) {
    while services.store().is_some() && !services.queues().read_requests().closed_within(CHECK_INTERVAL) {
        while let Some(maintenance) = maintenance(services) {
            match maintenance.maintain_storage(services.clock().now()) {
                Ok(true) => continue,
                // The repair of the segment reports damage.
                Err(error) if !error.is_damage() => tracing::error!(%error, "journal maintenance failed"),
                Ok(false) | Err(_) => {}
            }
            break;
        }
    }
}

impl Running<'_> {
    fn items_of(&self, host: &VirtualHost) -> Vec<CatalogueItem> {
        let queues = self.0.queues();
        // The topology is read first. A queue that is deleted meanwhile is then found among the emptying
        // queues.
        let topology = host.newest_topology();
        let mut items = durable_items(&topology);
        if !queues.remote().journal_is_complete() {
            items.retain(|item| matches!(item, CatalogueItem::Queue(id, ..) if queues.get(*id).is_some_and(|cell| cell.is_local())));
        }
        for record in topology.queues().filter(|record| outlives_restart(record.settings())) {
            let backlog =
                queues.get(record.id()).and_then(|cell| cell.with_log(|queue, _| queue.state().backlog()));
            items.extend(backlog.map(|backlog| CatalogueItem::Backlog(record.id(), Some(backlog))));
        }
        let emptying = queues
            .emptying_queues()
            .in_host(host.name())
            .into_iter()
            .filter(|it| outlives_restart(&it.settings) && group_of(it.cell.id()).is_none());
        items
            .extend(emptying.map(|it| {
                CatalogueItem::EmptyingQueue(it.cell.id(), Arc::clone(&it.cell.name), it.settings)
            }));
        items
    }
}

impl LiveState for Running<'_> {
    type Queue = Arc<QueueCell>;

    fn queues(&self) -> Vec<(QueueId, Self::Queue)> {
        let own = self.0.queues().registry().sorted_by_id().into_iter().filter(|cell| cell.is_local());
        let mut all: Vec<_> = own.map(|cell| (cell.id(), cell)).collect();
        self.visit_replicas(&mut |_, _, queues| {
            all.extend(queues.iter().map(|(id, cell)| (*id, Arc::clone(cell))))
        });
        all
    }

    fn visit_replicas(&self, visit: &mut ReplicaVisitor<'_, Self::Queue>) {
        self.0.queues().remote().visit_replicas(visit);
    }

    fn with_log<R>(&self, queue: &Self::Queue, access: impl FnOnce(&mut Queue, &mut Log) -> R) -> R {
        queue.with_log(access)
    }

    fn step(&self, queue: &Self::Queue, now: Time, step: impl FnOnce(&mut Queue, &mut Log)) {
        Scratch::with(|scratch| queue.enter(self.0.queues(), scratch, now, |q| step(q.queue, q.turn.log)));
    }

    fn keep_pace_with_disk(&self) {
        self.0.queues().keep_pace_with_disk();
    }

    fn resume_reads(&self, store: &Store) {
        self.0.queues().postponed_reads().resume(self.0.queues(), store);
    }

    fn report_repair(&self, id: QueueId, first: Sequence, messages: u64, outcome: RepairOutcome) {
        let (cell, counters, sequence) = (self.0.queues().get(id), self.0.counters(), first.0);
        let (queue, vhost) = cell.as_ref().map_or(("", ""), |cell| (&*cell.name, &**cell.host.name()));
        match outcome {
            RepairOutcome::FromMemory | RepairOutcome::FromReplica | RepairOutcome::FromJournal => {
                counters.add(Counter::MessagesRepaired, messages);
                let from = match outcome {
                    RepairOutcome::FromMemory => "memory",
                    RepairOutcome::FromJournal => "the journal",
                    _ => "another replica",
                };
                tracing::warn!(queue, vhost, sequence, messages, from, "damaged messages are repaired");
            }
            RepairOutcome::Lost => {
                counters.add(Counter::MessagesUnreadable, messages);
                tracing::error!(
                    queue,
                    vhost,
                    sequence,
                    messages,
                    "messages are lost: no copy can be read from disk"
                );
            }
            RepairOutcome::LostEverywhere => {
                tracing::warn!(
                    queue,
                    vhost,
                    sequence,
                    messages,
                    "another node has reported damaged messages as lost"
                );
            }
        }
    }

    fn next_numbers(&self) -> (u64, u64) {
        let queues = self.0.queues();
        let queue = queues.remote().last_recorded_queue().unwrap_or_else(|| queues.registry().next_id());
        (queue.0, queues.next_transaction())
    }

    fn catalogue(&self) -> Vec<(Arc<str>, Vec<CatalogueItem>)> {
        // A deleted virtual host is still listed for a moment after its deletion is recorded.
        let hosts = self.0.hosts().load();
        hosts
            .values()
            .filter(|host| !host.is_gone())
            .map(|host| (Arc::clone(host.name()), self.items_of(host)))
            .collect()
    }

    fn administered(&self) -> Arc<AdministeredState> {
        Arc::clone(&self.0.metadata().load_newest())
    }
}
