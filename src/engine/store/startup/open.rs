//! Starts a broker from its journal.
//!
//! [`Broker::open`] reads the journal, and then sets up virtual hosts, policies and the configured objects.
//! Next it restores the queues, with their effective limits and the messages that they need in memory.
//! Finally it resolves open transactions. The queues stay paused until `gate` resumes them.

use super::recovered_queue::RecoveredQueue;
use crate::administration::reload::SettingsError;
use crate::broker::Broker;
use crate::cluster::{Cluster, NodeSettings};
use crate::model::administered::AdministeredState;
use crate::model::settings::Settings;
use crate::queue::cell::QueueCell;
use crate::queue::deletion::{DeleteIf, EmptyingQueue};
use crate::queue::scratch::Scratch;
use crate::store::records::prepared_branches::BranchesByNumber;
use crate::store::startup::recovery::{Recovered, RecoveredQueues, TransactionOutcome, recover};
use crate::store::{Fatal, Store};
use crate::topology::virtual_host::VirtualHost;
use crate::topology::virtual_hosts::Hosts;
use crate::transaction::OVERHEAD;
use bytes::Bytes;
use fairlead_cluster_api::NodeId;
use fairlead_journal::{Backend, Keeper, Options, Writer};
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::queue::Queue;
use fairlead_kernel::settings::{Limits, QueueSettings};
use fairlead_kernel::topology::Topology;
use fairlead_kernel::{QueueId, Time};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Bytes that a transaction's part in a queue counts for, as when its branch was worked on.
fn part_bytes(queue: &Queue, transaction: u64) -> u64 {
    let Some((_, part)) = queue.open_transactions().find(|(number, _)| *number == transaction) else {
        return 0;
    };
    let messages = part.entries.iter().map(|entry| {
        let body: usize = entry.message.body.iter().map(Bytes::len).sum();
        OVERHEAD + (entry.message.head.len() + body) as u64
    });
    let accepted = part.accepted.iter().map(|range| OVERHEAD * (range.last.0 - range.first.0 + 1));
    messages.chain(accepted).sum()
}

/// The disk storage of a broker.
pub struct Storage {
    /// The disk.
    pub backend: Arc<dyn Backend>,
    /// The journal's options.
    pub options: Options,
    /// The broker's clock.
    pub clock: crate::Clock,
    /// Called when nothing can be written any more. The process then has to end, and say why.
    pub fatal: Fatal,
}

/// Why a broker cannot start.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The journal cannot be read.
    #[error(transparent)]
    Journal(#[from] fairlead_journal::Error),
    /// The settings contradict themselves, or what is recorded.
    #[error(transparent)]
    Settings(#[from] SettingsError),
}

/// A broker whose journal is open.
pub struct Opened {
    /// The broker.
    pub broker: Arc<Broker>,
    /// The journal's writer, to be run on a thread of its own or stepped.
    pub writer: Writer,
    /// The journal's keeper, to be run on a thread of its own or stepped.
    pub keeper: Keeper,
    /// What the journal has found on the disk.
    pub found: fairlead_journal::Recovered,
}

impl Broker {
    /// Create a broker with what its storage holds and what its settings declare. `readers` read the heads of
    /// all protocols. Nothing is confirmed until the writer runs.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn open(settings: Settings, readers: HeadReaders, storage: Storage) -> Result<Opened, OpenError> {
        let Storage { backend, options, clock, fatal } = storage;
        let Recovered {
            store,
            writer,
            keeper,
            administered,
            hosts: recorded_hosts,
            queues,
            next_queue,
            next_transaction,
            found,
        } = recover(backend, options, fatal, readers, clock.now())?;
        let mut hosts = Hosts::new();
        for (name, snapshot) in recorded_hosts {
            let topology = Topology::restore(settings.topology, snapshot);
            let host = VirtualHost::new(Arc::clone(&name), topology, Some(Arc::clone(&store)));
            hosts.insert(name, Arc::new(host));
        }
        for (name, _) in &administered.hosts {
            hosts.entry(Arc::clone(name)).or_insert_with(|| {
                let topology = Topology::new(settings.topology);
                Arc::new(VirtualHost::new(Arc::clone(name), topology, Some(Arc::clone(&store))))
            });
        }
        let broker = Broker::empty(&settings, readers, clock, Some(Arc::clone(&store)), administered, None);
        broker.user_administration().record_basis();
        broker.queues().registry().continue_at(next_queue);
        broker.queues().continue_transactions_at(next_transaction);
        broker.hosts().publish(Arc::new(hosts));
        // There are no queues yet that could act by limits without the policies.
        broker.take_first_settings(settings)?;
        broker.register_queues(queues);
        if store.node().is_some() {
            // The cluster does not know what happens here from now on, so the node must not come back with this journal.
            store.record_node(NodeId(0));
        }
        broker.startup_gate().open_if_ready(&broker, broker.clock().now());
        Ok(Opened { broker, writer, keeper, found })
    }

    /// Create a node of a cluster. Its storage has only its own queues. They are registered when its first run
    /// begins, because all else comes from the cluster.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn open_node(
        settings: Settings,
        readers: HeadReaders,
        storage: Storage,
        node: NodeSettings,
    ) -> Result<Opened, OpenError> {
        let Storage { backend, options, clock, fatal } = storage;
        let Recovered { store, writer, keeper, hosts, mut queues, found, .. } =
            recover(backend, options, fatal, readers, clock.now())?;
        for (host, snapshot) in hosts {
            queues.recorded.extend(
                snapshot.queues.into_iter().map(|(id, _, settings)| (Arc::clone(&host), id, settings)),
            );
        }
        let cluster = Some(Cluster::new(node, queues));
        let broker =
            Broker::empty(&settings, readers, clock, Some(store), AdministeredState::default(), cluster);
        broker.user_administration().record_basis();
        broker.take_first_settings(settings)?;
        Ok(Opened { broker, writer, keeper, found })
    }

    /// Registers the recovered queues in the paused state, and ends their transactions.
    pub(crate) fn register_queues(&self, recovered: RecoveredQueues) {
        let RecoveredQueues { mut queues, emptying_queues, recorded, transactions, prepared } = recovered;
        let Some(store) = self.store() else { return };
        let now = self.clock().now();
        let hosts = self.hosts().load().clone();
        let mut found_queues = Vec::new();
        for host in hosts.values() {
            for record in host.topology().queues() {
                let Some(queue) = queues.remove(&record.id()) else { continue };
                let cell = self.register_recovered(store, queue, record.effective_limits(), host, now);
                let unreadable = self.pager().load_needed_messages(store, &cell, now);
                found_queues.push((cell, Arc::clone(record.settings()), unreadable));
            }
        }
        let mut register = |host: Arc<str>, id, settings: &QueueSettings| {
            let queue = queues.remove(&id)?;
            let host = hosts.get(&host).cloned().unwrap_or_else(|| self.hosts().new_host(host));
            Some(self.register_recovered(store, queue, &settings.limits, &host, now))
        };
        let deleted: Vec<_> =
            recorded.into_iter().filter_map(|(host, id, settings)| register(host, id, &settings)).collect();
        let mut left = Vec::new();
        for (host, id, settings) in emptying_queues {
            let Some(cell) = register(host, id, &settings) else { continue };
            self.queues().emptying_queues().insert(EmptyingQueue { cell: Arc::clone(&cell), settings });
            left.push(cell);
        }
        self.startup_gate()
            .hold(found_queues.iter().map(|(cell, ..)| cell).chain(&left).chain(&deleted).cloned());
        self.end_open_transactions(transactions, prepared, now);
        for (cell, settings, unreadable) in found_queues {
            self.pager().continue_without(&cell, &unreadable, now);
            self.begin_auto_delete_delay(&settings, &cell, now);
        }
        left.iter().for_each(|cell| self.queues().resume_emptying(cell, now));
        for cell in deleted {
            tracing::info!(
                vhost = &**cell.host.name(),
                queue = &*cell.name,
                "removing a recovered queue that the cluster has deleted"
            );
            // This cannot be refused: there are no conditions.
            let _ = self.queues().delete_cell(&cell, DeleteIf::ALWAYS, None, now);
        }
    }

    /// Register a recovered queue. It takes no step yet.
    fn register_recovered(
        &self,
        store: &Arc<Store>,
        queue: RecoveredQueue,
        limits: &Limits,
        host: &Arc<VirtualHost>,
        now: Time,
    ) -> Arc<QueueCell> {
        let noted = queue.backlog;
        let (mut queue, log) = queue.into_parts(store);
        queue.set_paused(true);
        store.resume(&mut queue, noted, limits, host, now);
        self.queues().add_cell(queue, log, host, now)
    }

    /// Start the delay of an unused auto-delete queue. It begins anew with each start, because nobody knows
    /// how long the queue was unused before.
    fn begin_auto_delete_delay(&self, settings: &QueueSettings, cell: &Arc<QueueCell>, now: Time) {
        let delay = settings.extensions.as_ref().map_or(0, |extensions| extensions.auto_delete_delay);
        if settings.auto_delete && delay > 0 {
            Scratch::with(|scratch| {
                cell.enter(self.queues(), scratch, now, |q| {
                    // This cannot fail: nobody can have deleted the queue yet.
                    let _ = q.queue.disown(&mut q.turn);
                });
            });
        }
    }

    /// End transactions whose end has not reached all their queues. Prepared branches go on waiting.
    fn end_open_transactions(
        &self,
        transactions: Vec<(QueueId, u64, TransactionOutcome)>,
        prepared: BranchesByNumber,
        now: Time,
    ) {
        let mut waiting: BTreeMap<u64, Vec<(Arc<QueueCell>, u64)>> = BTreeMap::new();
        for (queue, transaction, outcome) in transactions {
            let Some(cell) = self.queues().get(queue) else { continue };
            Scratch::with(|scratch| {
                cell.enter(self.queues(), scratch, now, |q| {
                    // This cannot fail: nobody can have deleted the queue yet.
                    let _ = match outcome {
                        TransactionOutcome::Committed => q.queue.commit_transaction(transaction, &mut q.turn),
                        TransactionOutcome::RolledBack => {
                            q.queue.roll_back_transaction(transaction, &mut q.turn)
                        }
                        TransactionOutcome::Waits => {
                            let bytes = part_bytes(q.queue, transaction);
                            waiting.entry(transaction).or_default().push((Arc::clone(&cell), bytes));
                            Ok(())
                        }
                    };
                });
                self.queues().follow_up(scratch, now);
            });
        }
        for (number, (host, xid, owner)) in prepared {
            let queues = waiting.remove(&number).unwrap_or_default();
            if let Some(host) = self.hosts().host(&host) {
                tracing::info!(vhost = &**host.name(), %xid, queues = queues.len(), "prepared branch recovered");
                self.coordinator().add_prepared(&host, (xid, owner), number, queues);
            }
        }
    }
}
