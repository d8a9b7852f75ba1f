//! Follows the dead-letter routes of a virtual host, to tell the purpose of its queues and to find routes that lead nowhere.

use super::queues::Purpose;
use fairlead_arguments::{DISCARDS, DISCARDS_EXPECTED};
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
    /// `waits` decides whether a queue with a dead-letter exchange is a waiting one. It is told whether the queue has a time
    /// to live.
    pub(super) fn new(
        topology: &'a Topology,
        readers: &HeadReaders,
        waits: impl Fn(&str, bool) -> bool,
    ) -> DeadLetterRoutes<'a> {
        let (mut waiting, mut routes) = (HashSet::new(), HashSet::new());
        for queue in topology.queues() {
            let Some(route) = route_of(topology, queue.effective_limits()) else { continue };
            if waits(queue.name(), queue.effective_limits().message_ttl.is_some()) {
                waiting.insert(&**queue.name());
            } else {
                routes.insert(route);
            }
        }
        let (mut graves, mut is_retry) = (HashSet::new(), HashMap::new());
        let names =
            LazyCell::new(|| topology.queues().map(|it| (it.id(), &**it.name())).collect::<HashMap<_, _>>());
        for (exchange, key) in routes {
            let targets: Vec<&str> = match key {
                _ if exchange.is_empty() => Vec::from_iter(key),
                Some(key) => routed(topology, readers, exchange, key)
                    .iter()
                    .filter_map(|id| names.get(id).copied())
                    .collect(),
                None => bound(topology, exchange),
            };
            graves.extend(targets.iter().copied());
            is_retry.insert(
                (exchange, key),
                !targets.is_empty() && targets.iter().all(|it| waiting.contains(it)),
            );
        }
        let discards = topology.policies().iter().filter_map(|policy| {
            let (_, value) = policy.other_keys.iter().find(|(key, _)| key == DISCARDS)?;
            Some((policy.name.as_str(), value))
        });
        DeadLetterRoutes { topology, waiting, graves, is_retry, discards: discards.collect() }
    }

    pub(super) fn purpose(&self, queue: &'a QueueRecord) -> Purpose {
        let is_waiting = self.waiting.contains(&**queue.name());
        let route = route_of(self.topology, queue.effective_limits());
        let mut delivery = queue.effective_limits().delivery.as_deref().copied().unwrap_or_default();
        delivery.max_unacked_per_key.take_if(|_| queue.settings().fair_key().is_none());
        Purpose {
            needs_no_consumers: is_waiting
                || is_parking_queue(queue.name())
                || queue.settings().reservation.is_some()
                || queue.settings().delayed_exchange().is_some()
                || self.graves.contains(&**queue.name()),
            is_part_of_retry: is_waiting
                || queue.settings().delayed_exchange().is_some()
                || route.is_some_and(|route| self.is_retry.get(&route) == Some(&true)),
            has_dead_letter_exchange: route.is_some(),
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
