//! Explains routes to operators. The routers that deliver messages also make every decision here.

use super::{BindingRecord, Bindings, ExchangeRecord, QueueRecord, Topology};
use crate::ids::QueueId;
use crate::message::HeadReader;
use crate::router::{Matches, Routable, Router, STEPS_MAX, Target};
use crate::settings::ExchangeKind;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// How a message came to an exchange.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// It was published there.
    Publish,
    /// A binding of this exchange matched.
    Binding(Arc<str>),
    /// No binding of this exchange matched.
    Alternate(Arc<str>),
}

/// What one exchange does with a message.
#[derive(Clone, Debug)]
pub struct RouteStep {
    /// The exchange.
    pub exchange: Arc<ExchangeRecord>,
    /// The first way by which the message came.
    pub arrival: Arrival,
    /// Some of the bindings, each with whether it matches. Those that match come first.
    pub bindings: Vec<(Arc<BindingRecord>, bool)>,
    /// Whether any binding matches.
    pub has_match: bool,
    /// Whether the alternate exchange is needed and does not exist.
    pub lacks_alternate: bool,
}

impl QueueRecord {
    /// The exchange that gets the queue's rejected messages, and their new routing key if they get one.
    #[must_use]
    pub fn dead_letter_route(&self) -> Option<(&str, Option<&str>)> {
        let limits = self.effective_limits();
        match &limits.dead_letter_exchange {
            Some(exchange) => Some((exchange, limits.dead_letter_key.as_deref())),
            None => Some((self.settings.alternate.as_deref()?, None)),
        }
    }
}

/// The targets that a router finds. Its work is subtracted from `budget`.
fn targets(
    (name, router, bindings): (&str, &Router, &Bindings),
    message: &Routable<'_>,
    budget: &mut u64,
) -> BTreeSet<Target> {
    let mut queues = Vec::new();
    let mut matches = Matches::new(&mut queues);
    router.route(name, bindings, message, &mut matches);
    *budget = budget.saturating_sub(1 + matches.steps());
    let exchanges = matches.exchanges.iter().map(|name| Target::Exchange((*name).into()));
    exchanges.chain(matches.queues.iter().copied().map(Target::Queue)).collect()
}

impl ExchangeRecord {
    fn targets(&self, message: &Routable<'_>, budget: &mut u64) -> BTreeSet<Target> {
        targets((&self.name, &self.router, &self.bindings), message, budget)
    }

    /// A router reports only targets. A router with a single binding tells apart the bindings of one target.
    fn matches_alone(&self, binding: &Arc<BindingRecord>, message: &Routable<'_>, budget: &mut u64) -> bool {
        if self.settings.kind == ExchangeKind::ConsistentHash {
            return true;
        }
        let mut router = Router::new(&self.settings);
        router.insert(binding);
        // Each router parses the headers again.
        *budget = budget.saturating_sub(message.head.len() as u64 / 16);
        !targets((&self.name, &router, &Bindings::new_sync().insert(Arc::clone(binding))), message, budget)
            .is_empty()
    }

    fn classify_bindings(
        &self,
        (message, reached): (&Routable<'_>, &BTreeSet<Target>),
        limit: usize,
        budget: &mut u64,
    ) -> Vec<(Arc<BindingRecord>, bool)> {
        let (mut matching, mut others) = (Vec::new(), Vec::new());
        for binding in self.bindings.iter().filter(|binding| !binding.observes) {
            if matching.len() == limit || *budget == 0 {
                break;
            }
            if reached.contains(&binding.target) && self.matches_alone(binding, message, budget) {
                matching.push((Arc::clone(binding), true));
            } else if others.len() < limit {
                others.push((Arc::clone(binding), false));
            }
        }
        matching.into_iter().chain(others).take(limit).collect()
    }
}

impl Topology {
    /// The exchanges that a message passes, nearest first and each once, with at most `max_bindings` bindings each.
    /// Bindings are also omitted once comparing them has taken [`STEPS_MAX`] steps.
    pub fn explain<'a>(
        &'a self,
        exchange: &str,
        message: &'a Routable<'a>,
        max_bindings: usize,
    ) -> impl Iterator<Item = RouteStep> + use<'a> {
        let mut pending = VecDeque::from_iter(self.exchange(exchange).map(|first| (first, Arrival::Publish)));
        let (mut seen, mut budget) = (BTreeSet::from([Arc::<str>::from(exchange)]), STEPS_MAX);
        std::iter::from_fn(move || {
            let (exchange, arrival) = pending.pop_front()?;
            let reached = exchange.targets(message, &mut budget);
            let bindings = if exchange.name.is_empty() {
                self.default_bindings(message).take(max_bindings).map(|it| (Arc::new(it), true)).collect()
            } else {
                exchange.classify_bindings((message, &reached), max_bindings, &mut budget)
            };
            let has_match =
                if exchange.name.is_empty() { !Vec::is_empty(&bindings) } else { !reached.is_empty() };
            let alternate = exchange.alternate.as_ref().filter(|_| !has_match);
            let bound = reached.iter().filter_map(|target| match target {
                Target::Exchange(name) => Some((name, Arrival::Binding(Arc::clone(&exchange.name)))),
                Target::Queue(_) => None,
            });
            for (name, arrival) in
                bound.chain(alternate.map(|it| (it, Arrival::Alternate(Arc::clone(&exchange.name)))))
            {
                if seen.insert(Arc::clone(name)) {
                    pending.extend(self.exchange(name).map(|next| (next, arrival)));
                }
            }
            let lacks_alternate = alternate.is_some_and(|name| self.exchange(name).is_none());
            Some(RouteStep { exchange: Arc::clone(exchange), arrival, bindings, has_match, lacks_alternate })
        })
    }

    /// The implicit bindings of the default exchange that match.
    fn default_bindings(&self, message: &Routable<'_>) -> impl Iterator<Item = BindingRecord> {
        BTreeSet::from_iter(message.keys).into_iter().filter_map(|key| self.queue(key)).map(|queue| {
            BindingRecord {
                destination: Arc::clone(&queue.name),
                key: Arc::clone(&queue.name),
                ..BindingRecord::first_of(&Arc::default(), &Target::Queue(queue.id))
            }
        })
    }

    /// The bindings that lead to an exchange, by source.
    pub fn bindings_to_exchange(&self, name: &str) -> impl Iterator<Item = &BindingRecord> + use<'_> {
        self.bindings_to(&Target::Exchange(name.into())).into_iter().map(|binding| &**binding)
    }

    /// For each queue that dead letters can reach, at most `limit` of the queues that they come from. The search ends after
    /// [`STEPS_MAX`] steps.
    #[must_use]
    pub fn dead_letter_sources(
        &self,
        reader: &dyn HeadReader,
        limit: usize,
    ) -> BTreeMap<QueueId, Vec<Arc<str>>> {
        let mut routes = BTreeMap::<_, Vec<_>>::new();
        for queue in self.queues() {
            if let Some(route) = queue.dead_letter_route() {
                routes.entry(route).or_default().push(&queue.name);
            }
        }
        let (mut sources, mut budget) = (BTreeMap::<_, Vec<_>>::new(), STEPS_MAX);
        for ((exchange, key), queues) in routes {
            let message = Routable { keys: key.as_slice(), reader, head: &[], seed: 0 };
            for target in self.possible_queues(exchange, &message, &mut budget) {
                let known = sources.entry(target).or_default();
                known.extend(queues.iter().take(limit - known.len()).map(|name| Arc::clone(name)));
            }
        }
        sources.values_mut().for_each(|names| names.sort_unstable());
        sources
    }

    /// The queues that a message can reach if its headers are unknown. Without keys, its key is unknown too.
    fn possible_queues(&self, first: &str, message: &Routable<'_>, budget: &mut u64) -> BTreeSet<QueueId> {
        let (mut queues, mut seen, mut pending) =
            (BTreeSet::new(), BTreeSet::new(), vec![Target::Exchange(first.into())]);
        while let Some(target) = pending.pop().filter(|_| *budget > 0) {
            *budget -= 1;
            let name = match target {
                Target::Exchange(name) => name,
                Target::Queue(id) => {
                    queues.insert(id);
                    continue;
                }
            };
            let Some(exchange) = self.exchange(&name).filter(|it| seen.insert(&it.name)) else { continue };
            let (kind, before) = (exchange.settings.kind, pending.len());
            let key_decides =
                !message.keys.is_empty() && matches!(kind, ExchangeKind::Direct | ExchangeKind::Topic);
            if name.is_empty() {
                pending.extend(self.default_bindings(message).map(|binding| binding.target));
            } else if key_decides {
                pending.extend(exchange.targets(message, budget));
            } else {
                pending.extend(exchange.routes().map(|binding| binding.target.clone()));
            }
            if pending.len() == before || !(key_decides || kind == ExchangeKind::Fanout) {
                pending.extend(exchange.alternate.clone().map(Target::Exchange));
            }
        }
        queues
    }
}
