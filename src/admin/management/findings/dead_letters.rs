//! Follows the dead-letter routes of a virtual host, to tell the purpose of its queues and to find routes that lead nowhere.

use super::queues::Purpose;
use fairlead_arguments::{DISCARDS, DISCARDS_EXPECTED};
use fairlead_engine::report::QueueReport;
use fairlead_kernel::message::HeadReaders;
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::router::Routable;
use fairlead_kernel::settings::{ExchangeKind, Limits, is_parking_queue};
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
    /// The routes of waiting queues whose targets nobody reads either. After a restart, only this reveals a work queue
    /// that has lost its consumers.
    dead_ends: HashSet<Route<'a>>,
    /// The queues that receive the dead letters of failures.
    graves: HashSet<&'a str>,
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

impl<'a> DeadLetterRoutes<'a> {
    /// `report` looks a queue up by its name.
    pub(super) fn new(
        topology: &'a Topology,
        readers: &HeadReaders,
        report: impl Fn(&str) -> Option<QueueReport>,
    ) -> DeadLetterRoutes<'a> {
        let if_unread = |name: &str| report(name).filter(|it| it.consumers == 0 && it.acknowledged == 0);
        let (mut waiting, mut routes, mut dead_ends) = (HashSet::new(), HashSet::new(), HashSet::new());
        for queue in topology.queues() {
            let Some(route) = route_of(topology, queue.effective_limits()) else { continue };
            // A work queue may have a time to live too, but it has had consumers. Expired messages reveal a time to live
            // that the publishers set.
            let has_ttl = queue.effective_limits().message_ttl.is_some();
            if if_unread(queue.name()).is_some_and(|it| has_ttl || it.expired > 0) {
                waiting.insert(&**queue.name());
                dead_ends.insert(route);
            } else {
                routes.insert(route);
            }
        }
        let names =
            LazyCell::new(|| topology.queues().map(|it| (it.id(), &**it.name())).collect::<HashMap<_, _>>());
        let targets_of = |(exchange, key): Route<'a>| match key {
            _ if exchange.is_empty() => Vec::from_iter(key),
            Some(key) => routed(topology, readers, exchange, key)
                .iter()
                .filter_map(|id| names.get(id).copied())
                .collect(),
            None => bound(topology, exchange),
        };
        // A target with messages has a finding of its own.
        let is_unused = |name: &str| {
            !waiting.contains(name) && if_unread(name).is_some_and(|it| it.ready == 0 && it.delivered == 0)
        };
        dead_ends.retain(|route| {
            let targets = targets_of(*route);
            !targets.is_empty() && targets.into_iter().all(is_unused)
        });
        let (mut graves, mut is_retry) = (HashSet::new(), HashMap::new());
        for route in routes {
            let targets = targets_of(route);
            graves.extend(targets.iter().copied());
            is_retry.insert(route, !targets.is_empty() && targets.iter().all(|it| waiting.contains(it)));
        }
        let discards = topology.policies().iter().filter_map(|policy| {
            let (_, value) = policy.other_keys.iter().find(|(key, _)| key == DISCARDS)?;
            Some((policy.name.as_str(), value))
        });
        DeadLetterRoutes { topology, waiting, dead_ends, graves, is_retry, discards: discards.collect() }
    }

    pub(super) fn purpose(&self, queue: &'a QueueRecord) -> Purpose {
        let is_waiting = self.waiting.contains(&**queue.name());
        let route = route_of(self.topology, queue.effective_limits());
        let mut delivery = queue.effective_limits().delivery.as_deref().copied().unwrap_or_default();
        delivery.max_unacked_per_key.take_if(|_| queue.settings().fair_key().is_none());
        Purpose {
            needs_no_consumers: route.is_some_and(|route| is_waiting && !self.dead_ends.contains(&route))
                || is_parking_queue(queue.name())
                || queue.settings().reservation.is_some()
                || queue.settings().delayed_exchange().is_some()
                || self.graves.contains(&**queue.name()),
            is_part_of_retry: is_waiting
                || queue.settings().delayed_exchange().is_some()
                || route.is_some_and(|route| self.is_retry.get(&route) == Some(&true)),
            has_dead_letter_exchange: route.is_some(),
            is_session: queue.name().starts_with(crate::mqtt::SESSION_PREFIX),
            expects_discards: self.discards_setting(queue) == Some(DISCARDS_EXPECTED.as_bytes()),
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
            Some(_) => None,
        }
    }
}
