//! Asks the routers of a topology where dead letters and delayed messages would go, without reading any message.

use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::router::Routable;
use fairlead_kernel::settings::{ExchangeKind, Order};
use fairlead_kernel::topology::{BindingRecord, QueueRecord, Targets, Topology};
use fairlead_kernel::{Origin, QueueId};
use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeSet, HashMap};
use std::rc::Rc;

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

/// Where the messages of one exchange can go, whatever their keys and headers are.
struct Span<'a> {
    queues: Rc<[&'a QueueRecord]>,
    /// Whether the routing key alone decides which of the queues get a message.
    is_keyed: bool,
    /// Whether a message may get lost on the way although the probes arrive.
    has_gaps: bool,
}

/// The routes of one topology.
pub(super) struct Routing<'a> {
    topology: &'a Topology,
    readers: HeadReaders,
    by_id: OnceCell<HashMap<QueueId, &'a QueueRecord>>,
    spans: RefCell<HashMap<String, Rc<Span<'a>>>>,
    dead_letter_targets: OnceCell<BTreeSet<QueueId>>,
}

impl<'a> Routing<'a> {
    pub(super) fn new(topology: &'a Topology, readers: HeadReaders) -> Routing<'a> {
        let (by_id, dead_letter_targets) = (OnceCell::new(), OnceCell::new());
        Routing { topology, readers, by_id, spans: RefCell::default(), dead_letter_targets }
    }

    /// The queues that get a message with this key and without headers.
    fn probe(&self, exchange: &str, key: &str) -> Vec<QueueId> {
        let message = Routable { keys: &[key], reader: self.readers.of(Origin::Amqp091), head: &[], seed: 0 };
        let mut targets = Targets::default();
        let _ = self.topology.route_internally(exchange, &message, &mut targets);
        targets.queues().to_vec()
    }

    /// Follows a route that begins at `source`.
    pub(super) fn follow(&self, source: QueueId, route: Option<Route<'_>>) -> Reach {
        let Some((exchange, key)) = route else { return Reach::Nothing };
        let probes = if key.is_some() { key.as_slice() } else { &PROBES[..] };
        // A dead letter that returns to its own queue is dropped as a cycle.
        let arrives = |probe: &&str| self.probe(exchange, probe).iter().any(|id| *id != source);
        if probes.iter().all(arrives) { Reach::All } else { self.reach_of_unrouted((exchange, key)) }
    }

    /// Like [`Routing::follow`], for a count that must be an upper bound.
    pub(super) fn follow_strictly(&self, source: QueueId, route: Route<'_>) -> Reach {
        let has_gaps = self.exact_key(route).is_none() && self.span(route.0).has_gaps;
        self.follow(source, Some(route)).min(if has_gaps { Reach::Unknown } else { Reach::All })
    }

    /// Every queue that a message on this route may reach.
    pub(super) fn targets(&self, route: Route<'_>) -> Rc<[&'a QueueRecord]> {
        let Some(key) = self.exact_key(route) else { return Rc::clone(&self.span(route.0).queues) };
        let by_id = self.by_id.get_or_init(|| self.topology.queues().map(|it| (it.id(), &**it)).collect());
        self.probe(route.0, key).iter().filter_map(|id| by_id.get(id).copied()).collect()
    }

    /// Whether a message in `source` may have been in `target` before, so that `target` drops it as a cycle. This
    /// requires that `target` sends dead letters, and that `source` receives some.
    pub(super) fn may_be_cycle(&self, source: QueueId, target: &QueueRecord) -> bool {
        let find_targets = || -> BTreeSet<QueueId> {
            let routes = self.topology.queues().filter_map(|it| it.dead_letter_route());
            let distinct: BTreeSet<_> = routes.map(|route| (route.0, self.exact_key(route))).collect();
            let mut ids = BTreeSet::new();
            for route in distinct {
                ids.extend(self.targets(route).iter().map(|it| it.id()));
            }
            ids
        };
        target.dead_letter_route().is_some()
            && self.dead_letter_targets.get_or_init(find_targets).contains(&source)
    }

    /// The key of a route, if it sends every message to the same queues.
    fn exact_key<'k>(&self, (exchange, key): Route<'k>) -> Option<&'k str> {
        key.filter(|_| self.span(exchange).is_keyed)
    }

    /// The result is cached, because many queues share an exchange that has a binding for each of them.
    fn span(&self, first: &str) -> Rc<Span<'a>> {
        if let Some(span) = self.spans.borrow().get(first) {
            return Rc::clone(span);
        }
        let (topology, hops) = (self.topology, self.hops(first, |_| true));
        let mut names = BTreeSet::from([first]);
        for hop in &hops {
            names.extend(hop.next);
        }
        let exchanges = || names.iter().filter_map(|name| topology.exchange(name));
        let bound = exchanges().flat_map(|it| it.routes()).map(BindingRecord::destination);
        let bound: BTreeSet<_> =
            bound.filter(|(kind, _)| *kind == Resource::Queue).map(|(_, name)| name).collect();
        // The default exchange leads to every queue.
        let queues: Rc<[&'a QueueRecord]> = if names.contains("") {
            topology.queues().map(|it| &**it).collect()
        } else {
            bound.into_iter().filter_map(|name| topology.queue(name)).map(|it| &**it).collect()
        };
        let kinds = || exchanges().map(|it| it.settings().kind);
        let is_keyed =
            kinds().all(|it| matches!(it, ExchangeKind::Direct | ExchangeKind::Topic | ExchangeKind::Fanout));
        // A binding can lead a message away from the way that the probes take, and a selector can match only them.
        let mut entered = hops.iter().filter(|hop| hop.filter.is_some()).filter_map(|hop| hop.next);
        let has_gaps = entered.any(|name| PROBES.iter().any(|probe| self.probe(name, probe).is_empty()))
            || kinds().any(|it| it == ExchangeKind::JmsTopic);
        let span = Rc::new(Span { queues, is_keyed, has_gaps });
        self.spans.borrow_mut().insert(first.to_owned(), Rc::clone(&span));
        span
    }

    /// Whether a message from `source` that `exchange` routes to a queue now may reach no queue `after` a change.
    pub(super) fn loses_path(&self, after: &Routing<'_>, source: QueueId, exchange: &str) -> bool {
        let needed = self.hops(exchange, |name| after.follow(source, Some((name, None))) != Reach::All);
        let has_queue = self.hops(exchange, |_| true).iter().any(|hop| hop.next.is_none_or(str::is_empty));
        has_queue && !needed.is_subset(&after.hops(exchange, |_| true))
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
