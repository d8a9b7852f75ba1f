//! Asks the routers of a topology where dead letters and delayed messages would go, without reading any message.

use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::router::Routable;
use fairlead_kernel::settings::{ExchangeKind, Order};
use fairlead_kernel::topology::{BindingRecord, QueueRecord, Targets, Topology};
use fairlead_kernel::{Origin, QueueId};
use std::cell::OnceCell;
use std::collections::{BTreeSet, HashMap};

/// Keys that only a binding for every key matches together.
const PROBES: [&str; 2] = ["\0", "\0.\0.\0.\0.\0.\0.\0.\0.\0"];

/// An exchange, and the routing key if the messages do not keep their own.
pub(super) type Route<'a> = (&'a str, Option<&'a str>);

/// How many of the messages on a route reach a queue.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reach {
    Nothing,
    /// It depends on the routing key or the headers of each message.
    Unknown,
    All,
}

/// A way out of an exchange. Bindings that bring the same messages to different queues are the same hop.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Hop<'a> {
    source: &'a str,
    /// The key and the arguments of a binding, or `None` for the alternate exchange.
    filter: Option<(&'a str, String)>,
    /// The next exchange, or `None` for a queue.
    next: Option<&'a str>,
}

impl<'a> From<&'a BindingRecord> for Hop<'a> {
    fn from(binding: &'a BindingRecord) -> Hop<'a> {
        let (resource, name) = binding.destination();
        Hop {
            source: binding.source(),
            filter: Some((binding.key(), format!("{:?}", binding.arguments()))),
            next: (resource == Resource::Exchange).then_some(name),
        }
    }
}

/// The routes of one topology.
pub(super) struct Routing<'a> {
    topology: &'a Topology,
    readers: HeadReaders,
    by_id: OnceCell<HashMap<QueueId, &'a QueueRecord>>,
}

impl<'a> Routing<'a> {
    pub(super) fn new(topology: &'a Topology, readers: HeadReaders) -> Routing<'a> {
        Routing { topology, readers, by_id: OnceCell::new() }
    }

    /// Follows a route that begins at `source`. The queues are listed only for [`Reach::All`].
    pub(super) fn follow(&self, source: QueueId, route: Option<Route<'_>>) -> (Reach, Vec<&'a QueueRecord>) {
        let Some((exchange, key)) = route else { return (Reach::Nothing, Vec::new()) };
        let mut reached = Vec::new();
        for probe in if key.is_some() { key.as_slice() } else { &PROBES[..] } {
            let message =
                Routable { keys: &[*probe], reader: self.readers.of(Origin::Amqp091), head: &[], seed: 0 };
            let mut targets = Targets::default();
            let _ = self.topology.route_internally(exchange, &message, &mut targets);
            // A dead letter that returns to its own queue is dropped as a cycle.
            if targets.queues().iter().all(|id| *id == source) {
                return (self.reach_of_unrouted((exchange, key)), Vec::new());
            }
            reached.extend(targets.queues().iter().copied().filter(|id| *id != source));
        }
        reached.sort_unstable();
        reached.dedup();
        let by_id = self.by_id.get_or_init(|| self.topology.queues().map(|it| (it.id(), &**it)).collect());
        (Reach::All, reached.iter().filter_map(|id| by_id.get(id).copied()).collect())
    }

    /// Whether a message from `source` that `exchange` routes to a queue now may reach no queue `after` a change.
    pub(super) fn loses_path(&self, after: &Routing<'_>, source: QueueId, exchange: &str) -> bool {
        let needed = self.hops(exchange, |name| after.follow(source, Some((name, None))).0 != Reach::All);
        let has_queue = self.hops(exchange, |_| true).iter().any(|hop| hop.next.is_none_or(str::is_empty));
        has_queue && !needed.is_subset(&after.hops(exchange, |_| true))
    }

    /// Whether a message from `source` may arrive in one of these queues.
    pub(super) fn may_reach(&self, source: QueueId, route: Route<'_>, queues: &BTreeSet<&str>) -> bool {
        let (reach, targets) = self.follow(source, Some(route));
        if route.1.is_some() && reach != Reach::Unknown {
            return targets.iter().any(|it| queues.contains(&**it.name()));
        }
        let names: BTreeSet<_> = self.hops(route.0, |_| true).iter().map(|hop| hop.source).collect();
        let bindings =
            names.iter().filter_map(|name| self.topology.exchange(name)).flat_map(|it| it.routes());
        bindings
            .map(BindingRecord::destination)
            .any(|(kind, name)| kind == Resource::Queue && queues.contains(name))
    }

    /// The hops that messages can take from an exchange, through those exchanges for which `enters` is true.
    fn hops(&self, first: &str, enters: impl Fn(&str) -> bool) -> BTreeSet<Hop<'a>> {
        let (mut hops, mut seen, mut pending) = (BTreeSet::new(), BTreeSet::new(), vec![first]);
        while let Some(name) = pending.pop() {
            let Some(exchange) = self.topology.exchange(name).filter(|_| seen.insert(name) && enters(name))
            else {
                continue;
            };
            let alternate = exchange.alternate().map(|next| Hop {
                source: exchange.name(),
                filter: None,
                next: Some(next),
            });
            for hop in exchange.routes().map(Hop::from).chain(alternate) {
                pending.extend(hop.next);
                hops.insert(hop);
            }
        }
        hops
    }

    fn reach_of_unrouted(&self, (name, key): Route<'_>) -> Reach {
        let Some(exchange) = self.topology.exchange(name) else { return Reach::Nothing };
        let key_decides = matches!(exchange.settings().kind, ExchangeKind::Direct | ExchangeKind::Topic);
        let has_bindings = name.is_empty() || exchange.route_count() > 0 || exchange.alternate().is_some();
        if has_bindings && !(key_decides && key.is_some()) { Reach::Unknown } else { Reach::Nothing }
    }
}

/// Whether a queue may drop or replace messages although it has room. The waiting queue of a retry loop does so,
/// because a dead letter that no consumer has rejected may not return to its source.
pub(super) fn is_selective(queue: &QueueRecord) -> bool {
    let (settings, limits) = (queue.settings(), queue.effective_limits());
    matches!(settings.order, Order::LastValue { .. })
        || limits.message_ttl.is_some_and(|ttl| ttl == 0 || limits.dead_letter_exchange.is_some())
        || settings.extensions.as_ref().is_some_and(|it| it.filter.is_some() || !it.trace_exclude.is_empty())
}
