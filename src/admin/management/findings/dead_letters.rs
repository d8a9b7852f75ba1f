//! Follows the dead-letter routes of a virtual host, to tell the purpose of its queues and to find routes that lead nowhere.

use super::queues::Purpose;
use super::queues::workers::HostWorkers;
use fairlead_arguments::{DISCARDS, DISCARDS_EXPECTED};
use fairlead_engine::report::QueueReport;
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::router::Routable;
use fairlead_kernel::settings::{ExchangeKind, Limits, Overflow, QueueKind, is_parking_queue};
use fairlead_kernel::topology::{QueueRecord, Targets, Topology};
use fairlead_kernel::{Origin, QueueId, Value};
use std::cell::LazyCell;
use std::collections::{HashMap, HashSet};

/// A dead-letter exchange, and the routing key if it decides which queues are reached.
type Route<'a> = (&'a str, Option<&'a str>);

/// The dead-letter routes of one virtual host.
pub(super) struct DeadLetterRoutes<'a> {
    topology: &'a Topology,
    /// The queues whose messages wait until they expire, and are then dead-lettered.
    waiting: HashSet<&'a str>,
    /// The routes of waiting queues whose targets nobody reads either. This reveals a work queue whose workers have
    /// never connected.
    dead_ends: HashSet<Route<'a>>,
    /// The queues that receive the dead letters of failures, from a queue that is in use.
    graves: HashSet<&'a str>,
    /// The targets of queues that show no sign of use. Such a source may be a retry queue that has expired nothing yet.
    possible_graves: HashSet<&'a str>,
    /// The routes that reach no queue.
    unmatched: HashSet<Route<'a>>,
    /// The routes whose dead letters wait for a queue that refuses messages.
    to_full_queues: HashSet<Route<'a>>,
    /// Whether each route leads to waiting queues only.
    is_retry: HashMap<Route<'a>, bool>,
    /// The value of the key `discards`, by the name of the policy.
    discards: HashMap<&'a str, &'a Value>,
}

fn route_of<'a>(topology: &Topology, limits: &'a Limits) -> Option<Route<'a>> {
    let exchange = limits.dead_letter_exchange.as_deref()?;
    let key_decides = exchange.is_empty()
        || topology
            .exchange(exchange)
            .is_some_and(|it| matches!(it.settings().kind, ExchangeKind::Direct | ExchangeKind::Topic));
    Some((exchange, limits.dead_letter_key.as_deref().filter(|_| key_decides)))
}

/// The queues that are bound to an exchange.
fn bound<'a>(topology: &'a Topology, exchange: &str) -> Vec<&'a str> {
    let mut queues: Vec<&str> = Vec::new();
    for binding in topology.exchange(exchange).into_iter().flat_map(|it| it.routes()) {
        if let (Resource::Queue, queue) = binding.destination() {
            queues.push(queue);
        }
    }
    queues
}

/// The queues to which an exchange routes a key.
fn routed(topology: &Topology, readers: &HeadReaders, exchange: &str, key: &str) -> Vec<QueueId> {
    let message = Routable { keys: &[key], reader: readers.of(Origin::Amqp091), head: &[], seed: 0 };
    let mut targets = Targets::default();
    let _ = topology.route_internally(exchange, &message, &mut targets);
    targets.queues().to_vec()
}

/// Whether clients read a queue. An operator's move counts as an acknowledgement too, but has no delivery.
fn is_read(queue: &QueueReport) -> bool {
    queue.consumers > 0 || (queue.delivered > 0 && queue.acknowledged > queue.traffic.moved)
}

/// Whether a limit of the queue's own can refuse a publish.
fn has_refusing_limit(limits: &Limits) -> bool {
    let has_length = limits.max_messages.is_some() || limits.max_bytes.is_some();
    (has_length && matches!(limits.overflow, Some(Overflow::Reject | Overflow::RejectDeadLetter)))
        || limits.delays.as_ref().is_some_and(|delays| delays.max_delayed.is_some())
}

/// Whether messages are meant to leave before they expire. This reveals a work queue whose workers have never connected.
///
/// Other settings for consumers prove nothing, because policies and shared arguments put them on delay queues too.
fn warns_before_expiry(limits: &Limits) -> bool {
    let threshold = limits.warnings.as_deref().and_then(|it| it.message_age);
    threshold.zip(limits.message_ttl).is_some_and(|(threshold, ttl)| threshold < ttl)
}

/// The route of each queue that has one, and the queues that each route may reach.
#[derive(Default)]
struct Graph<'a> {
    routes: HashMap<&'a str, Route<'a>>,
    targets: HashMap<Route<'a>, HashSet<&'a str>>,
}

impl<'a> Graph<'a> {
    fn new(topology: &'a Topology, readers: &HeadReaders) -> Graph<'a> {
        let names =
            LazyCell::new(|| topology.queues().map(|it| (it.id(), &**it.name())).collect::<HashMap<_, _>>());
        let mut graph = Graph::default();
        for queue in topology.queues() {
            let Some((exchange, key)) = route_of(topology, queue.effective_limits()) else { continue };
            graph.routes.insert(&**queue.name(), (exchange, key));
            graph.targets.entry((exchange, key)).or_insert_with(|| match key {
                _ if exchange.is_empty() => key.into_iter().collect(),
                Some(key) => routed(topology, readers, exchange, key)
                    .iter()
                    .filter_map(|id| names.get(id).copied())
                    .collect(),
                None => bound(topology, exchange).into_iter().collect(),
            });
        }
        graph
    }

    fn leads_to(&self, source: &str, target: &str) -> bool {
        self.routes.get(source).is_some_and(|route| self.targets[route].contains(target))
    }
}

/// The queues that have a dead-letter route, by what they have done so far.
#[derive(Default)]
struct Sources<'a> {
    waiting: HashSet<&'a str>,
    /// The routes of the waiting queues.
    expiry_routes: HashSet<Route<'a>>,
    /// The routes of all other queues, each with whether one of its queues has had consumers or dead letters.
    failure_routes: HashMap<Route<'a>, bool>,
    /// The failure routes with a queue that is not among their targets. The others only requeue messages.
    exits: HashSet<Route<'a>>,
    /// The routes with dead letters that have not left their queue.
    backed_up: HashSet<Route<'a>>,
    /// The queues on a loop with an expiring queue whose consumers have left. That may be a retry queue that an
    /// operator has drained, so its targets do not count as dead-letter queues.
    retried: HashSet<&'a str>,
}

impl<'a> Sources<'a> {
    fn classify(
        topology: &'a Topology,
        graph: &Graph<'a>,
        workers: &HostWorkers,
        report: &impl Fn(&str) -> Option<QueueReport>,
    ) -> Sources<'a> {
        // Expired messages reveal a time to live that the publishers set.
        let expires = |counts: &QueueReport| {
            counts.expired > 0
                || topology.queue(&counts.name).is_some_and(|it| it.effective_limits().message_ttl.is_some())
        };
        let mut sources = Sources::default();
        for (&name, &route) in &graph.routes {
            let Some(counts) = report(name) else { continue };
            // A retry queue remains one if an operator gets a message from it.
            let is_retry_queue = || {
                counts.consumers + counts.to_acknowledge == 0
                    && graph.targets[&route].iter().copied().any(|target| {
                        graph.leads_to(target, name)
                            && report(target).is_some_and(|it| is_read(&it) && !expires(&it))
                    })
            };
            // A work queue may have a time to live too, but it has had consumers.
            let has_had_workers = is_read(&counts) || workers.contains(name);
            if expires(&counts) && (!has_had_workers || is_retry_queue()) {
                sources.waiting.insert(name);
                sources.expiry_routes.insert(route);
            } else {
                *sources.failure_routes.entry(route).or_default() |=
                    has_had_workers || counts.dead_lettered > 0;
                sources.exits.extend((!graph.leads_to(name, name)).then_some(route));
                if expires(&counts) && counts.consumers == 0 && counts.to_acknowledge > 0 {
                    let targets = graph.targets[&route].iter().copied();
                    sources.retried.extend(targets.filter(|target| graph.leads_to(target, name)));
                }
            }
            if counts.leaving > 0 {
                sources.backed_up.insert(route);
            }
        }
        sources
    }
}

impl<'a> DeadLetterRoutes<'a> {
    /// `report` looks a queue up by its name.
    pub(super) fn new(
        topology: &'a Topology,
        readers: &HeadReaders,
        workers: &HostWorkers,
        report: impl Fn(&str) -> Option<QueueReport>,
    ) -> DeadLetterRoutes<'a> {
        let graph = Graph::new(topology, readers);
        let Sources {
            waiting,
            expiry_routes: mut dead_ends,
            failure_routes,
            exits,
            backed_up: mut to_full_queues,
            retried,
        } = Sources::classify(topology, &graph, workers, &report);
        let targets_of = |route: Route<'a>| graph.targets[&route].iter().copied().collect::<Vec<&'a str>>();
        let (mut graves, mut possible_graves) = (HashSet::new(), HashSet::new());
        let (mut is_retry, mut unmatched) = (HashMap::new(), HashSet::new());
        for (route, is_used) in failure_routes {
            let targets = targets_of(route);
            let kind = if is_used { &mut graves } else { &mut possible_graves };
            let is_work_queue =
                |name: &str| !exits.contains(&route) && report(name).is_some_and(|it| is_read(&it));
            kind.extend(targets.iter().copied().filter(|&it| !is_work_queue(it) && !retried.contains(it)));
            is_retry.insert(route, !targets.is_empty() && targets.iter().all(|it| waiting.contains(it)));
            unmatched.extend(targets.is_empty().then_some(route));
        }
        // Any other target reports its own backlog.
        let is_silent = |name: &str| {
            !waiting.contains(name)
                && report(name).is_some_and(|it| {
                    let is_unused = it.ready == 0 && it.delivered == 0 && it.acknowledged == 0;
                    it.consumers == 0 && (is_unused || graves.contains(name))
                })
        };
        dead_ends.retain(|route| {
            let targets = targets_of(*route);
            unmatched.extend(targets.is_empty().then_some(*route));
            !targets.is_empty() && targets.into_iter().all(is_silent)
        });
        // If two unread queues expire into each other, one of them is a work queue.
        for &name in &waiting {
            let route = graph.routes[name];
            let targets = &graph.targets[&route];
            if targets.len() == 1
                && targets.iter().all(|&it| waiting.contains(it) && graph.leads_to(it, name))
            {
                dead_ends.insert(route);
            }
        }
        to_full_queues.retain(|route| {
            targets_of(*route).into_iter().filter_map(&report).any(|it| it.refused > 0 && it.ready > 0)
        });
        let discards = topology.policies().iter().filter_map(|policy| {
            let (_, value) = policy.other_keys.iter().find(|(key, _)| key == DISCARDS)?;
            Some((policy.name.as_str(), value))
        });
        DeadLetterRoutes {
            topology,
            waiting,
            dead_ends,
            graves,
            possible_graves,
            is_retry,
            unmatched,
            to_full_queues,
            discards: discards.collect(),
        }
    }

    pub(super) fn purpose(&self, queue: &'a QueueRecord) -> Purpose {
        let is_waiting = self.waiting.contains(&**queue.name());
        let route = route_of(self.topology, queue.effective_limits());
        let mut delivery = queue.effective_limits().delivery.as_deref().copied().unwrap_or_default();
        delivery.max_unacked_per_key.take_if(|_| queue.settings().fair_key().is_none());
        let may_delay = is_waiting && !warns_before_expiry(queue.effective_limits());
        Purpose {
            needs_no_consumers: route.is_some_and(|route| may_delay && !self.dead_ends.contains(&route))
                || is_parking_queue(queue.name())
                || queue.settings().reservation.is_some()
                || queue.settings().delayed_exchange().is_some()
                || self.graves.contains(&**queue.name()),
            may_keep_dead_letters: self.possible_graves.contains(&**queue.name()),
            has_reported_obstacle: route.is_some_and(|route| self.to_full_queues.contains(&route)),
            is_part_of_retry: is_waiting
                || queue.settings().delayed_exchange().is_some()
                || route.is_some_and(|route| self.is_retry.get(&route) == Some(&true)),
            has_dead_letter_exchange: route.is_some(),
            is_session: queue.name().starts_with(crate::mqtt::SESSION_PREFIX),
            expects_discards: self.discards_setting(queue) == Some(DISCARDS_EXPECTED.as_bytes()),
            refuses_only_for_delays: !has_refusing_limit(queue.effective_limits())
                && queue.settings().kind != QueueKind::Stream,
            delivery,
            has_blocked_keys: false,
            age_threshold: queue.effective_limits().warnings.as_deref().and_then(|it| it.message_age),
        }
    }

    /// The queue's argument takes precedence over its policy.
    fn discards_setting(&self, queue: &'a QueueRecord) -> Option<&'a [u8]> {
        let argument =
            queue.settings().arguments.iter().find(|it| it.name.strip_prefix("x-") == Some(DISCARDS));
        argument.map(|it| &it.value).or_else(|| self.discards.get(queue.policy()?).copied())?.as_bytes()
    }

    /// Why the dead letters of a queue would reach no queue.
    pub(super) fn defect(&self, queue: &QueueRecord) -> Option<String> {
        let (name, key) = route_of(self.topology, queue.effective_limits())?;
        if name.is_empty() {
            let missing = key.filter(|key| self.topology.queue(key).is_none());
            return missing.map(|key| format!("The dead-letter queue '{key}' does not exist."));
        }
        match self.topology.exchange(name) {
            None => Some(format!("The dead-letter exchange '{name}' does not exist.")),
            Some(it) if it.route_count() == 0 && it.alternate().is_none() => {
                Some(format!("The dead-letter exchange '{name}' has no bindings."))
            }
            Some(it) => {
                let key = key.filter(|_| self.unmatched.contains(&(name, key)))?;
                // Further exchanges may route by headers, which only a real message has.
                let mut destinations = self.topology.exchange(name).into_iter().flat_map(|it| it.routes());
                let is_last = it.alternate().is_none()
                    && destinations.all(|binding| matches!(binding.destination(), (Resource::Queue, _)));
                is_last.then(|| {
                    format!("No binding of the dead-letter exchange '{name}' matches the key '{key}'.")
                })
            }
        }
    }
}
