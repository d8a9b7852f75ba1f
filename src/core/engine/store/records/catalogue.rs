//! The catalogue stream: the durable exchanges, queues and bindings of all virtual hosts.
//!
//! A topology change is recorded as its effects on durable objects, including side effects. Replay therefore
//! needs no topology rules, which could depend on transient objects that no longer exist.

use crate::model::encode_compact;
use fairlead_kernel::QueueId;
use fairlead_kernel::branch::Xid;
use fairlead_kernel::queue::Backlog;
use fairlead_kernel::settings::QueueUpdate;
use fairlead_kernel::settings::{Binding, Destination, ExchangeSettings, QueueSettings};
use fairlead_kernel::topology::{BindingRecord, Topology, TopologyCommand, TopologySnapshot};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A change of one durable thing. The names of variants are part of the journal's format.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum CatalogueItem {
    /// An exchange was declared.
    Exchange(Arc<str>, Arc<ExchangeSettings>),
    /// An exchange was deleted, with its bindings.
    NoExchange(Arc<str>),
    /// A queue was declared.
    Queue(QueueId, Arc<str>, Arc<QueueSettings>),
    /// A queue was deleted, with its bindings.
    NoQueue(QueueId, Arc<str>),
    /// A binding was created.
    Binding(Binding),
    /// A binding was deleted.
    NoBinding(Binding),
    /// A queue was deleted whose messages are still leaving for its alternate exchange. Its name and bindings
    /// are free.
    #[serde(rename = "Bequest")]
    EmptyingQueue(QueueId, Arc<str>, Arc<QueueSettings>),
    /// The branch with that transaction number was prepared. `prepared_branches` keeps it, and no topology.
    /// The user who began it comes last; formats before 3 have none.
    Prepared(u64, Xid, #[serde(default)] Option<Arc<str>>),
    /// The prepared branch with that transaction number was rolled back. A commit has a record of its own.
    Undone(u64),
    /// What was in a queue before its time to live was set, or `None` if no such time to live is in force any
    /// more. The queue itself keeps it.
    Backlog(QueueId, Option<Backlog>),
    /// The journal belongs to this node of a cluster. Node 0 means that a single broker has taken it over.
    Node(fairlead_cluster_api::NodeId),
    /// A queue was paused, or with false resumed.
    Paused(QueueId, Arc<str>, bool),
    /// A queue's arguments were changed.
    Updated(QueueId, Arc<str>, Arc<QueueUpdate>),
}

/// The effects on durable things of `commands`, which changed the topology from `before` to `after`.
pub(crate) fn changes(
    before: &Topology,
    after: &Topology,
    commands: &[TopologyCommand],
) -> Vec<CatalogueItem> {
    let mut items: Vec<CatalogueItem> =
        commands.iter().filter_map(|command| change(before, after, command)).collect();
    if after.exchange_count() < before.exchange_count() {
        // Auto-delete exchanges also go with their last binding.
        let known = |name: &str| {
            items.iter().any(|item| matches!(item, CatalogueItem::NoExchange(gone) if **gone == *name))
        };
        let gone = before.exchanges().filter(|exchange| {
            exchange.settings().durable
                && after.exchange(exchange.name()).is_none()
                && !known(exchange.name())
        });
        let gone: Vec<CatalogueItem> =
            gone.map(|exchange| CatalogueItem::NoExchange(Arc::clone(exchange.name()))).collect();
        items.extend(gone);
    }
    items
}

fn change(before: &Topology, after: &Topology, command: &TopologyCommand) -> Option<CatalogueItem> {
    match command {
        TopologyCommand::DeclareExchange { name, settings } => {
            settings.durable.then(|| CatalogueItem::Exchange(Arc::clone(name), Arc::clone(settings)))
        }
        TopologyCommand::DeleteExchange { name } => {
            before.exchange(name)?.settings().durable.then(|| CatalogueItem::NoExchange(Arc::clone(name)))
        }
        TopologyCommand::DeclareQueue { id, name, settings } => outlives_restart(settings)
            .then(|| CatalogueItem::Queue(*id, Arc::clone(name), Arc::clone(settings))),
        TopologyCommand::DeleteQueue { id, name } => outlives_restart(before.queue(name)?.settings())
            .then(|| CatalogueItem::NoQueue(*id, Arc::clone(name))),
        TopologyCommand::PauseQueue { id, name, is_paused } => {
            outlives_restart(after.queue(name)?.settings())
                .then(|| CatalogueItem::Paused(*id, Arc::clone(name), *is_paused))
        }
        TopologyCommand::UpdateQueue { id, name, update } => outlives_restart(after.queue(name)?.settings())
            .then(|| CatalogueItem::Updated(*id, Arc::clone(name), Arc::clone(update))),
        TopologyCommand::Bind(binding) => {
            joins_durable(after, binding).then(|| CatalogueItem::Binding(binding.clone()))
        }
        TopologyCommand::Unbind(binding) => {
            joins_durable(before, binding).then(|| CatalogueItem::NoBinding(binding.clone()))
        }
        // Policies are in the configuration, and in the administrators' stream.
        TopologyCommand::SetPolicies(_)
        | TopologyCommand::PutPolicy(_)
        | TopologyCommand::DeletePolicy { .. } => None,
    }
}

/// All durable things of a topology.
pub(crate) fn durable_items(topology: &Topology) -> Vec<CatalogueItem> {
    let exchanges = topology.exchanges().filter(|it| it.settings().durable && !it.is_system());
    let exchanges =
        exchanges.map(|it| CatalogueItem::Exchange(Arc::clone(it.name()), Arc::clone(it.settings())));
    let queues = topology.queues().filter(|it| outlives_restart(it.settings()));
    let queues =
        queues.map(|it| CatalogueItem::Queue(it.id(), Arc::clone(it.name()), Arc::clone(it.settings())));
    let bindings = topology.bindings().map(BindingRecord::to_binding);
    let bindings = bindings.filter(|binding| joins_durable(topology, binding)).map(CatalogueItem::Binding);
    exchanges.chain(queues).chain(bindings).collect()
}

/// Whether a queue outlives a restart. An exclusive queue goes with its connection.
pub(crate) fn outlives_restart(settings: &QueueSettings) -> bool {
    settings.durable && settings.exclusive.is_none()
}

fn joins_durable(topology: &Topology, binding: &Binding) -> bool {
    let exchange = |name: &str| topology.exchange(name).is_some_and(|found| found.settings().durable);
    exchange(&binding.source)
        && match &binding.destination {
            Destination::Exchange(name) => exchange(name),
            Destination::Queue(name) => {
                topology.queue(name).is_some_and(|queue| outlives_restart(queue.settings()))
            }
        }
}

/// Durable things of a virtual host, while the catalogue is read back.
#[derive(Debug, Default)]
pub(crate) struct HostCatalogue {
    exchanges: BTreeMap<Arc<str>, Arc<ExchangeSettings>>,
    queues: BTreeMap<Arc<str>, (QueueId, Arc<QueueSettings>)>,
    /// Bindings by their encoded form, which tells them apart.
    bindings: BTreeMap<Arc<[u8]>, Binding>,
    /// Bindings of each exchange and queue, so that a start which replays many deletions need not search all
    /// bindings for each.
    by_end: BTreeMap<Destination, BTreeSet<Arc<[u8]>>>,
    /// Deleted queues whose messages are still leaving.
    pub(crate) emptying_queues: BTreeMap<QueueId, Arc<QueueSettings>>,
}

impl HostCatalogue {
    pub(crate) fn apply(&mut self, item: CatalogueItem) {
        match item {
            CatalogueItem::Exchange(name, settings) => {
                self.exchanges.insert(name, settings);
            }
            CatalogueItem::NoExchange(name) => {
                self.exchanges.remove(&name);
                self.unbind_all(&Destination::Exchange(name.to_string()));
            }
            CatalogueItem::Queue(id, name, settings) => {
                if let Some((earlier, _)) = self.queues.get(&name) {
                    // The earlier queue is gone by its own stream, and the process ended before its deletion
                    // was recorded here.
                    self.apply(CatalogueItem::NoQueue(*earlier, Arc::clone(&name)));
                }
                self.queues.insert(name, (id, settings));
            }
            CatalogueItem::NoQueue(id, name) => {
                if self.queues.get(&name).is_some_and(|(found, _)| *found == id) {
                    self.queues.remove(&name);
                    self.unbind_all(&Destination::Queue(name.to_string()));
                }
            }
            CatalogueItem::EmptyingQueue(id, name, settings) => {
                self.apply(CatalogueItem::NoQueue(id, name));
                self.emptying_queues.insert(id, settings);
            }
            CatalogueItem::Paused(id, name, is_paused) => {
                if let Some((_, settings)) = self.queues.get_mut(&name).filter(|(found, _)| *found == id) {
                    Arc::make_mut(settings).is_paused = is_paused;
                }
            }
            CatalogueItem::Updated(id, name, update) => {
                if let Some((_, settings)) = self.queues.get_mut(&name).filter(|(found, _)| *found == id) {
                    *settings = Arc::new(update.applied_to(settings));
                }
            }
            CatalogueItem::Binding(binding) => self.bind(binding),
            CatalogueItem::NoBinding(binding) => self.unbind(&key(&binding)),
            CatalogueItem::Prepared(..)
            | CatalogueItem::Undone(_)
            | CatalogueItem::Backlog(..)
            | CatalogueItem::Node(_) => {}
        }
    }

    fn bind(&mut self, binding: Binding) {
        // A change that a checkpoint has already is read again after it. If the queue is gone by then, a
        // later queue of its name must not inherit its bindings.
        if matches!(&binding.destination, Destination::Queue(name) if !self.queues.contains_key(&**name)) {
            return;
        }
        let key = key(&binding);
        for end in ends(&binding) {
            self.by_end.entry(end).or_default().insert(Arc::clone(&key));
        }
        self.bindings.insert(key, binding);
    }

    fn unbind(&mut self, key: &[u8]) {
        let Some(binding) = self.bindings.remove(key) else { return };
        for end in ends(&binding) {
            if let Some(keys) = self.by_end.get_mut(&end) {
                keys.remove(key);
                if keys.is_empty() {
                    self.by_end.remove(&end);
                }
            }
        }
    }

    fn unbind_all(&mut self, end: &Destination) {
        let keys = self.by_end.remove(end);
        keys.into_iter().flatten().for_each(|key| self.unbind(&key));
    }

    /// Drop the queues that do not satisfy `is_kept`, with their bindings.
    pub(crate) fn keep_queues(&mut self, exists: impl Fn(QueueId) -> bool) {
        let gone: Vec<_> = self
            .queues
            .iter()
            .filter(|(_, (id, _))| !exists(*id))
            .map(|(name, (id, _))| (*id, Arc::clone(name)))
            .collect();
        gone.into_iter().for_each(|(id, name)| self.apply(CatalogueItem::NoQueue(id, name)));
        self.emptying_queues.retain(|id, _| exists(*id));
    }

    /// Clear the contents of a deleted virtual host. Returns the queues that go. A checkpoint may already
    /// have a new virtual host of the same name. Its queues have later numbers and stay; the rest of it is
    /// read again.
    pub(crate) fn clear_before(&mut self, next_queue: QueueId) -> Vec<QueueId> {
        let is_gone = |id: &QueueId| *id < next_queue;
        let named = self.queues.values().map(|(id, _)| *id).filter(is_gone);
        let gone = named.chain(self.emptying_queues.keys().copied().filter(is_gone)).collect();
        self.queues.retain(|_, (id, _)| !is_gone(id));
        self.emptying_queues.retain(|id, _| !is_gone(id));
        self.exchanges.clear();
        self.bindings.clear();
        self.by_end.clear();
        gone
    }

    /// Whether there are neither queues nor exchanges.
    pub(crate) fn is_empty(&self) -> bool {
        self.queues.is_empty() && self.emptying_queues.is_empty() && self.exchanges.is_empty()
    }

    /// The snapshot from which a topology is restored.
    pub(crate) fn snapshot(self) -> TopologySnapshot {
        TopologySnapshot {
            version: 0,
            policies: Vec::new(),
            exchanges: self.exchanges.into_iter().collect(),
            queues: self.queues.into_iter().map(|(name, (id, settings))| (id, name, settings)).collect(),
            bindings: self.bindings.into_values().collect(),
        }
    }
}

/// The exchange and the destination of a binding. The binding goes with either of them.
fn ends(binding: &Binding) -> [Destination; 2] {
    [Destination::Exchange(binding.source.clone()), binding.destination.clone()]
}

/// The encoded form of a binding, which does not depend on the order of its arguments.
fn key(binding: &Binding) -> Arc<[u8]> {
    let mut binding = binding.clone();
    binding.arguments.sort_by(|left, right| left.0.cmp(&right.0));
    encode_compact(&binding).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{decode, encode_named};
    use fairlead_kernel::ConnectionId;
    use fairlead_kernel::extensions::{Extensions, Hysteresis, Marks};
    use fairlead_kernel::settings::{Argument, Limits, MatchMode, Order, Overflow, QueueKind};

    fn queue(id: u64, name: &str) -> CatalogueItem {
        CatalogueItem::Queue(QueueId(id), name.into(), Arc::new(QueueSettings::default()))
    }

    fn binding(source: &str, destination: Destination) -> Binding {
        Binding {
            source: source.to_owned(),
            destination,
            key: "k".to_owned(),
            match_mode: MatchMode::All,
            arguments: Vec::new(),
        }
    }

    #[test]
    fn a_queue_does_not_inherit_the_bindings_of_an_earlier_one_of_its_name() {
        let binding = || CatalogueItem::Binding(binding("x", Destination::Queue("q".to_owned())));
        let mut host = HostCatalogue::default();
        [queue(1, "q"), binding()].into_iter().for_each(|item| host.apply(item));
        // The first one's deletion was cut off before it came to the catalogue.
        host.apply(queue(2, "q"));
        let found = host.snapshot();
        assert_eq!((found.queues.len(), found.queues[0].0), (1, QueueId(2)));
        assert_eq!(found.bindings, [], "of the queue that went");
        // Changes that a checkpoint has already, read again behind it.
        let mut host = HostCatalogue::default();
        [binding(), CatalogueItem::NoQueue(QueueId(1), "q".into()), queue(2, "q")]
            .into_iter()
            .for_each(|item| host.apply(item));
        assert_eq!(host.snapshot().bindings, [], "of the queue that went");
    }

    /// A queue as it was recorded before there were alternate exchanges and extensions.
    #[derive(serde::Serialize)]
    struct EarlierSettings {
        kind: QueueKind,
        durable: bool,
        auto_delete: bool,
        exclusive: Option<ConnectionId>,
        order: Order,
        browse_only: bool,
        single_active_consumer: bool,
        group_header: Option<String>,
        limits: Limits,
        arguments: Vec<Argument>,
    }

    #[derive(serde::Serialize)]
    enum EarlierItem {
        Queue(QueueId, Arc<str>, Box<EarlierSettings>),
        Bequest(QueueId, Arc<str>, Arc<QueueSettings>),
    }

    #[test]
    fn an_emptying_queue_has_the_name_that_earlier_records_gave_it() {
        let settings = Arc::new(QueueSettings::default());
        let earlier = EarlierItem::Bequest(QueueId(1), "q".into(), Arc::clone(&settings));
        let now = CatalogueItem::EmptyingQueue(QueueId(1), "q".into(), settings);
        let record = encode_named(&earlier);
        assert_eq!(decode::<CatalogueItem>(&record).unwrap(), now);
        assert_eq!(encode_named(&now), record);
    }

    #[test]
    fn queues_of_earlier_records_load_and_what_was_added_since_is_kept() {
        let limits = Limits { max_messages: Some(9), ..Limits::default() };
        let order = Order::Priority { levels: 5 };
        let earlier = EarlierSettings {
            kind: QueueKind::Classic,
            durable: true,
            auto_delete: true,
            exclusive: None,
            order: order.clone(),
            browse_only: false,
            single_active_consumer: false,
            group_header: None,
            limits: limits.clone(),
            arguments: Vec::new(),
        };
        let record = encode_named(&EarlierItem::Queue(QueueId(1), "q".into(), Box::new(earlier)));
        let read: CatalogueItem = decode(&record).unwrap();
        let CatalogueItem::Queue(_, _, settings) = read else { panic!("not a queue") };
        let expected =
            QueueSettings { durable: true, auto_delete: true, order, limits, ..QueueSettings::default() };
        assert_eq!(*settings, expected);
        let flow = Hysteresis { messages: Some(Marks { up: 8, down: 7 }), bytes: None };
        let extensions = Extensions { fairshare: vec![0, 3], flow, ..Extensions::default() };
        let limits = Limits { overflow: Some(Overflow::DropLowest), ..expected.limits.clone() };
        let now = QueueSettings { extensions: Some(Arc::new(extensions)), limits, ..expected };
        let record = encode_named(&CatalogueItem::Queue(QueueId(1), "q".into(), Arc::new(now.clone())));
        let Ok(CatalogueItem::Queue(_, _, read)) = decode(&record) else { panic!("not a queue") };
        assert_eq!(*read, now);
    }

    #[test]
    fn bindings_go_with_either_of_their_ends_and_no_others() {
        let to_queue = |source, name: &str| binding(source, Destination::Queue(name.to_owned()));
        let between = |source, name: &str| binding(source, Destination::Exchange(name.to_owned()));
        // An exchange and a queue may have one name.
        let all = || [to_queue("x", "x"), to_queue("x", "q"), to_queue("y", "q"), between("x", "y")];
        let left = |gone: CatalogueItem| {
            let mut host = HostCatalogue::default();
            [queue(1, "x"), queue(2, "q")].into_iter().for_each(|item| host.apply(item));
            all().into_iter().for_each(|binding| host.apply(CatalogueItem::Binding(binding)));
            host.apply(gone);
            let left = host.snapshot().bindings;
            all().map(|binding| left.contains(&binding))
        };
        assert_eq!(left(CatalogueItem::NoQueue(QueueId(1), "x".into())), [false, true, true, true]);
        assert_eq!(
            left(CatalogueItem::NoQueue(QueueId(9), "x".into())),
            [true; 4],
            "another one of that name"
        );
        assert_eq!(left(CatalogueItem::NoQueue(QueueId(2), "q".into())), [true, false, false, true]);
        assert_eq!(left(CatalogueItem::NoExchange("x".into())), [false, false, true, false]);
        assert_eq!(left(CatalogueItem::NoExchange("y".into())), [true, true, false, false]);
        assert_eq!(left(CatalogueItem::NoBinding(to_queue("x", "q"))), [true, false, true, true]);
    }
}
