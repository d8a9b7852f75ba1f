//! A virtual host: its topology as a published snapshot, and the one lock under which it changes.
//!
//! Routing and reading load the snapshot and take no lock. A change is decided on the newest snapshot under
//! the writer's lock. Its command is applied, and recorded if it is durable, and the result is published
//! before the lock is released.

use crate::model::Holder;
use crate::runtime::{Account, DiscardCount, DiscardSite, Runtime};
use crate::store::Store;
use crate::topology::exchange_history::ExchangeHistories;
use crate::topology::exchange_traffic::TrafficByExchange;
use crate::topology::skipped_policies::SkippedNames;
use crate::topology::usage::{BranchUsage, Usage};
use arc_swap::ArcSwap;
use fairlead_kernel::Refusal;
use fairlead_kernel::queue::DiscardReason;
use fairlead_kernel::topology::{Topology, TopologyCommand};
use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A topology before and after a change.
pub(crate) type TopologyPair = (Arc<Topology>, Arc<Topology>);

/// A virtual host with its topology.
#[derive(Debug)]
pub struct VirtualHost {
    name: Arc<str>,
    /// The journal for durable things; `None` for a broker in memory.
    store: Option<Arc<Store>>,
    topology: ArcSwap<Topology>,
    /// The topology for checkpoints. A change is stored here before it is recorded, and in `topology`
    /// afterwards. So a checkpoint that begins in between, and does not read the record of the change again,
    /// has it from here.
    newest: ArcSwap<Topology>,
    pub(super) traffic: TrafficByExchange,
    histories: ExchangeHistories,
    pub(crate) discards: Account,
    /// What branches of distributed transactions take of the virtual host's limits.
    branches: BranchUsage,
    /// What connections take of the virtual host's limits.
    usage: Arc<Usage>,
    /// The number of names that policies' patterns gave up on.
    pub(crate) skipped_names: SkippedNames,
    /// Whether the virtual host was deleted. Then nothing can be declared in it, and nothing of it is
    /// recorded.
    gone: AtomicBool,
    /// Rank: topology writer. Queues and leaves may be locked under this lock.
    writer: Mutex<()>,
}

impl VirtualHost {
    pub(crate) fn new(name: Arc<str>, topology: Topology, store: Option<Arc<Store>>) -> VirtualHost {
        let (topology, branches) = (Arc::new(topology), BranchUsage::default());
        VirtualHost {
            name,
            store,
            topology: ArcSwap::new(Arc::clone(&topology)),
            newest: ArcSwap::new(topology),
            traffic: TrafficByExchange::default(),
            histories: ExchangeHistories::default(),
            discards: Account::default(),
            branches,
            usage: Arc::default(),
            skipped_names: SkippedNames::default(),
            gone: AtomicBool::new(false),
            writer: Mutex::new(()),
        }
    }

    /// The virtual host's name.
    #[must_use]
    pub fn name(&self) -> &Arc<str> {
        &self.name
    }

    /// The virtual host as one that has limits.
    pub(crate) fn holder(&self) -> Holder {
        Holder::VirtualHost(Arc::clone(&self.name))
    }

    /// Enters messages that were discarded at a named object into the account.
    pub(crate) fn count_discarded(
        &self,
        runtime: &Runtime,
        (site, name): (DiscardSite, &str),
        reason: DiscardReason,
        messages: u64,
    ) {
        if messages > 0 {
            runtime.discards().add(reason, messages);
            self.discards.add(name, DiscardCount { site, reason, messages, last_at: runtime.clock().now() });
        }
    }

    pub(crate) fn histories(&self) -> &ExchangeHistories {
        &self.histories
    }

    pub(crate) fn branches(&self) -> &BranchUsage {
        &self.branches
    }

    pub(crate) fn usage(&self) -> &Arc<Usage> {
        &self.usage
    }

    /// The present topology.
    #[must_use]
    pub fn topology(&self) -> arc_swap::Guard<Arc<Topology>> {
        self.topology.load()
    }

    /// The topology that a checkpoint saves, with every change whose record has been written.
    pub(crate) fn newest_topology(&self) -> arc_swap::Guard<Arc<Topology>> {
        self.newest.load()
    }

    /// Mark the virtual host as deleted. The topology writer's lock has to be held.
    pub(crate) fn mark_gone(&self) {
        self.gone.store(true, Ordering::SeqCst);
    }

    /// Whether the virtual host was deleted.
    pub(crate) fn is_gone(&self) -> bool {
        self.gone.load(Ordering::SeqCst)
    }

    /// Begin a change, unless the virtual host was deleted.
    pub(crate) fn change_unless_deleted(&self) -> Result<Change<'_>, Refusal> {
        let change = self.change();
        if self.is_gone() { Err(Refusal::NoVirtualHost(self.name.to_string())) } else { Ok(change) }
    }

    /// Begin a change. The topology stays as it is until [`Change::publish`].
    pub(crate) fn change(&self) -> Change<'_> {
        let writer = self.writer.lock();
        Change { host: self, current: self.topology.load_full(), commands: Vec::new(), _writer: writer }
    }
}

/// The right to change a topology, until dropped.
pub(crate) struct Change<'a> {
    host: &'a VirtualHost,
    pub(crate) current: Arc<Topology>,
    commands: Vec<TopologyCommand>,
    _writer: MutexGuard<'a, ()>,
}

impl Change<'_> {
    /// Apply commands to [`Change::current`], which nobody else sees yet.
    pub(crate) fn prepare(&mut self, commands: Vec<TopologyCommand>) {
        self.current = Arc::new(self.current.apply_all(&commands));
        self.commands.extend(commands);
    }

    /// Take a topology that a cluster has agreed on. The journal gets only these commands.
    pub(crate) fn replace(&mut self, topology: Arc<Topology>, recorded: Vec<TopologyCommand>) {
        (self.current, self.commands) = (topology, recorded);
    }

    pub(crate) fn commands(&self) -> &[TopologyCommand] {
        &self.commands
    }

    /// Records the prepared commands, publishes the result, and returns the commands.
    pub(crate) fn publish(&mut self) -> Vec<TopologyCommand> {
        self.publish_after(|| ())
    }

    /// Like [`Self::publish`]. While `prepare` runs, the result is the [newest topology](VirtualHost::newest_topology),
    /// but clients do not see it yet.
    pub(crate) fn publish_after(&mut self, prepare: impl FnOnce()) -> Vec<TopologyCommand> {
        let commands = std::mem::take(&mut self.commands);
        let before = self.host.topology.load();
        self.host.newest.store(Arc::clone(&self.current));
        prepare();
        if let Some(store) = self.host.store.as_ref().filter(|_| !self.host.is_gone()) {
            store.record_topology(&self.host.name, &before, &self.current, &commands);
            store.interrupt();
        }
        self.host.topology.store(Arc::clone(&self.current));
        self.host.skipped_names.check_changes(&self.host.name, &self.current, &commands);
        if before.exchange_count() > self.current.exchange_count() {
            let gone = before.exchanges().filter(|it| self.current.exchange(it.name()).is_none());
            gone.for_each(|exchange| self.host.forget_exchange_counters(exchange.name()));
        }
        commands
    }
}
