//! The exchanges, bindings, queue declarations and policies of a virtual host.
//!
//! A [`Topology`] is an immutable snapshot. A request is first decided against the current snapshot
//! (`decide_*`). The result is a refusal, nothing to do, or one [`TopologyCommand`]. The command is written
//! to the log, and [`Topology::apply`] gives the next snapshot. This always succeeds, and gives the same
//! result everywhere.
//!
//! Publishers [`route`](Topology::route) messages with the snapshot that is current at that time. They may
//! cache a result as long as [`memo_valid`](Topology::memo_valid) allows. Everything is in persistent maps,
//! so a snapshot is cheap to clone, and a change copies only one path of a map.

mod apply;
pub(crate) mod canonical;
mod command;
mod decide;
mod delayed;
mod explain;
mod followers;
mod observers;
mod policy;
mod record;
mod route;
mod snapshot;
#[cfg(test)]
mod tests;

pub use command::TopologyCommand;
pub use decide::QueueDecision;
pub use delayed::holding_queue_name;
pub use explain::{Arrival, RouteStep};
pub use followers::{FOLLOWS_EXCHANGE, TOPICS, followed_exchange};
pub use observers::OBSERVE_ARGUMENT;
pub use policy::{
    AppliesTo, BadPattern, Policy, PolicyDefinition, PolicyKind, check_pattern, effective_limits,
    resolve_limits,
};
pub(crate) use record::Bindings;
pub use record::{BindingRecord, ExchangeRecord, QueueRecord, QueueUse};
pub use route::{RouteMemo, Routed, Targets};
pub use snapshot::TopologySnapshot;

use crate::ids::ConnectionId;
use crate::refusal::{Refusal, Resource};
use crate::router::{Router, Target};
use crate::settings::{ExchangeKind, ExchangeSettings};
use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};
use std::ops::Bound;
use std::sync::Arc;

/// The exchanges that every virtual host has, durable and never deleted.
const PREDECLARED: [(&str, ExchangeKind); 9] = [
    ("", ExchangeKind::Direct),
    ("amq.direct", ExchangeKind::Direct),
    ("amq.fanout", ExchangeKind::Fanout),
    ("amq.headers", ExchangeKind::Headers),
    ("amq.match", ExchangeKind::Headers),
    ("amq.topic", ExchangeKind::Topic),
    // For the management protocol over AMQP 0-10.
    ("qmf.default.direct", ExchangeKind::Direct),
    ("qmf.default.topic", ExchangeKind::Topic),
    ("qpid.management", ExchangeKind::Topic),
];

/// Whether every virtual host has an exchange of this name from the beginning.
#[must_use]
pub fn is_predeclared(name: &str) -> bool {
    PREDECLARED.iter().any(|(predeclared, _)| *predeclared == name)
}

/// How much a virtual host may have. Only decisions check this. A command from the log is always applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopologyBounds {
    /// Queues.
    pub queues: u64,
    /// Exchanges, without the predeclared ones.
    pub exchanges: u64,
    /// Bindings. For the memory that they take, a binding of a consistent-hash exchange counts as 16 for each
    /// unit of its weight, and one of a topic exchange as one for each word of its key.
    pub bindings: u64,
}

/// The exchanges, bindings, queues and policies of a virtual host. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct Topology {
    bounds: TopologyBounds,
    version: u64,
    exchanges: RedBlackTreeMapSync<Arc<str>, Arc<ExchangeRecord>>,
    queues: RedBlackTreeMapSync<Arc<str>, Arc<QueueRecord>>,
    /// For each target, the exchanges that lead to it, each with the number of its bindings that do.
    incoming: RedBlackTreeMapSync<(Target, Arc<str>), u32>,
    /// Pairs of an alternate exchange, which need not exist, and an exchange that has it.
    alternates: RedBlackTreeSetSync<(Arc<str>, Arc<str>)>,
    binding_count: usize,
    /// What `bounds.bindings` limits.
    binding_units: u64,
    policies: Arc<[Policy]>,
}

impl Topology {
    /// A virtual host that has only the predeclared exchanges.
    #[must_use]
    pub fn new(bounds: TopologyBounds) -> Topology {
        let mut topology = Topology {
            bounds,
            version: 0,
            exchanges: RedBlackTreeMapSync::new_sync(),
            queues: RedBlackTreeMapSync::new_sync(),
            incoming: RedBlackTreeMapSync::new_sync(),
            alternates: RedBlackTreeSetSync::new_sync(),
            binding_count: 0,
            binding_units: 0,
            policies: Arc::default(),
        };
        for (name, kind) in PREDECLARED {
            let settings = ExchangeSettings {
                kind,
                durable: true,
                auto_delete: false,
                internal: false,
                alternate: None,
                hash_header: None,
                extensions: Default::default(),
                arguments: Vec::new(),
            };
            let name: Arc<str> = name.into();
            let record = ExchangeRecord {
                name: Arc::clone(&name),
                router: Router::new(&settings),
                settings: Arc::new(settings),
                system: true,
                policy: None,
                alternate: None,
                version: 0,
                bindings: Bindings::new_sync(),
                observers: None,
            };
            topology.exchanges.insert_mut(name, Arc::new(record));
        }
        topology
    }

    /// The number of commands that were applied.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.version
    }

    /// The exchange of that name.
    #[must_use]
    pub fn exchange(&self, name: &str) -> Option<&Arc<ExchangeRecord>> {
        self.exchanges.get(name)
    }

    /// The queue of that name.
    #[must_use]
    pub fn queue(&self, name: &str) -> Option<&Arc<QueueRecord>> {
        self.queues.get(name)
    }

    /// The queue with that name, if this connection may use it.
    ///
    /// # Errors
    /// The queue does not exist, or is exclusive to another connection.
    pub fn queue_for(&self, name: &str, connection: ConnectionId) -> Result<&Arc<QueueRecord>, Refusal> {
        match self.queues.get(name) {
            None => Err(Refusal::NotFound(Resource::Queue, name.to_owned())),
            Some(queue) if queue.is_locked_for(connection) => Err(Refusal::Locked(name.to_owned())),
            Some(queue) => Ok(queue),
        }
    }

    /// All exchanges, by name.
    pub fn exchanges(&self) -> impl Iterator<Item = &Arc<ExchangeRecord>> {
        self.exchanges.values()
    }

    /// All queues, by name.
    pub fn queues(&self) -> impl Iterator<Item = &Arc<QueueRecord>> {
        self.queues.values()
    }

    /// All bindings, by source. The default exchange has a binding from each queue's name to that queue.
    /// Those are not stored, and not listed here.
    pub fn bindings(&self) -> impl Iterator<Item = &BindingRecord> {
        self.exchanges.values().flat_map(|exchange| exchange.bindings())
    }

    /// The bindings that lead to a queue, by source.
    pub fn bindings_of(&self, queue: &str) -> impl Iterator<Item = &BindingRecord> {
        let target = self.queues.get(queue).map(|queue| Target::Queue(queue.id));
        target.into_iter().flat_map(|target| self.bindings_to(&target)).map(|binding| &**binding)
    }

    /// The bindings of an exchange to a queue with this key. They differ in their arguments.
    pub fn bindings_with(
        &self,
        source: &str,
        queue: &str,
        key: &str,
    ) -> impl Iterator<Item = &BindingRecord> {
        let exchange = self.exchanges.get(source);
        let target = self.queues.get(queue).map(|queue| Target::Queue(queue.id));
        let found = exchange.zip(target).map(|(exchange, target)| {
            let first = BindingRecord { key: key.into(), ..BindingRecord::first_of(&exchange.name, &target) };
            let is_one = |it: &&Arc<BindingRecord>, first: &BindingRecord| {
                it.target == first.target && it.key == first.key
            };
            let end = first.clone();
            exchange.bindings.range(first..).take_while(move |it| is_one(it, &end))
        });
        found.into_iter().flatten().map(|binding| &**binding)
    }

    /// How many queues there are.
    #[must_use]
    pub fn queue_count(&self) -> usize {
        self.queues.size()
    }

    /// The number of exchanges, including the predeclared ones.
    #[must_use]
    pub fn exchange_count(&self) -> usize {
        self.exchanges.size()
    }

    /// How many bindings there are.
    #[must_use]
    pub fn binding_count(&self) -> usize {
        self.binding_count
    }

    /// The policies in the order of precedence.
    #[must_use]
    pub fn policies(&self) -> &[Policy] {
        &self.policies
    }

    /// The queues of `newer` whose effective limits have changed since this snapshot. Queues that only one of
    /// the snapshots has are not listed.
    #[must_use]
    pub fn changed_limits<'n>(&self, newer: &'n Topology) -> Vec<&'n Arc<QueueRecord>> {
        newer.queues.values().filter(|queue| self.has_other_limits(queue)).collect()
    }

    /// Whether this snapshot has the same queue as a newer one, with other effective limits.
    #[must_use]
    pub fn has_other_limits(&self, queue: &Arc<QueueRecord>) -> bool {
        self.queues.get(&queue.name).is_some_and(|before| {
            !Arc::ptr_eq(before, queue)
                && before.id == queue.id
                && before.effective_limits() != queue.effective_limits()
        })
    }

    /// Whether an exchange or a queue has this exchange as its alternate.
    #[must_use]
    pub fn is_alternate(&self, name: &str) -> bool {
        !self.exchanges_with_alternate(name).is_empty()
            || self.queues.values().any(|queue| queue.settings.alternate.as_deref() == Some(name))
    }

    /// The exchanges with bindings to a target.
    fn sources_of(&self, target: &Target) -> Vec<Arc<str>> {
        let from = (target.clone(), Arc::default());
        self.incoming
            .range((Bound::Included(&from), Bound::Unbounded))
            .take_while(|((other, _), _)| other == target)
            .map(|((_, source), _)| Arc::clone(source))
            .collect()
    }

    /// The bindings to a target, by source.
    fn bindings_to(&self, target: &Target) -> Vec<&Arc<BindingRecord>> {
        let mut found = Vec::new();
        for source in self.sources_of(target) {
            let Some(exchange) = self.exchanges.get(&source) else { continue };
            let from = BindingRecord::first_of(&source, target);
            let of_target =
                exchange.bindings.range::<BindingRecord, _>((Bound::Included(&from), Bound::Unbounded));
            found.extend(of_target.take_while(|binding| binding.target == *target));
        }
        found
    }

    /// The exchanges whose alternate has that name.
    fn exchanges_with_alternate(&self, name: &str) -> Vec<Arc<str>> {
        let from: (Arc<str>, Arc<str>) = (name.into(), Arc::default());
        self.alternates
            .range((Bound::Included(&from), Bound::Unbounded))
            .take_while(|(alternate, _)| **alternate == *name)
            .map(|(_, exchange)| Arc::clone(exchange))
            .collect()
    }
}
