//! Follows the dead-letter routes of a virtual host, to tell the purpose of its queues and to find routes that lead nowhere.

use super::kinds::Code;
use super::queues::Purpose;
use super::tracker::{Object, Symptom};
use crate::AppState;
use fairlead_arguments::{DISCARDS, DISCARDS_EXPECTED};
use fairlead_kernel::Value;
use fairlead_kernel::queue::DiscardReason;
use fairlead_kernel::refusal::Resource;
use fairlead_kernel::settings::{ExchangeKind, Limits, is_parking_queue};
use fairlead_kernel::topology::{QueueRecord, Topology};
use std::collections::{BTreeMap, HashMap, HashSet};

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
    let is_direct = exchange.is_empty()
        || topology.exchange(exchange).is_some_and(|it| it.settings().kind == ExchangeKind::Direct);
    Some((exchange, limits.dead_letter_key.as_deref().filter(|_| is_direct)))
}

/// The queues that are bound to an exchange, under their keys and under `None`.
fn targets_of<'a>(topology: &'a Topology, exchange: &str) -> HashMap<Option<&'a str>, Vec<&'a str>> {
    let mut targets = HashMap::<_, Vec<_>>::new();
    for binding in topology.exchange(exchange).into_iter().flat_map(|it| it.routes()) {
        if let (Resource::Queue, queue) = binding.destination() {
            [None, Some(binding.key())]
                .into_iter()
                .for_each(|key| targets.entry(key).or_default().push(queue));
        }
    }
    targets
}

impl<'a> DeadLetterRoutes<'a> {
    /// `waits` decides whether a queue with a dead-letter exchange is a waiting one. It is told whether the queue has a time
    /// to live.
    pub(super) fn new(topology: &'a Topology, waits: impl Fn(&str, bool) -> bool) -> DeadLetterRoutes<'a> {
        let (mut waiting, mut routes) = (HashSet::new(), HashSet::new());
        for queue in topology.queues() {
            let Some(route) = route_of(topology, queue.effective_limits()) else { continue };
            if waits(queue.name(), queue.effective_limits().message_ttl.is_some()) {
                waiting.insert(&**queue.name());
            } else {
                routes.insert(route);
            }
        }
        let (mut graves, mut is_retry, mut bound) = (HashSet::new(), HashMap::new(), HashMap::new());
        for (exchange, key) in routes {
            let bound = bound.entry(exchange).or_insert_with(|| targets_of(topology, exchange));
            let targets = if exchange.is_empty() {
                key.as_slice()
            } else {
                bound.get(&key).map_or(&[][..], Vec::as_slice)
            };
            graves.extend(targets);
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

/// The dead letters that each queue had lost on this node in the previous round.
#[derive(Default)]
pub(super) struct LostLetters {
    total: u64,
    by_queue: BTreeMap<Object, u64>,
}

/// The summary for a reason, if it means that a dead letter was lost.
fn loss(reason: DiscardReason) -> Option<&'static str> {
    match reason {
        DiscardReason::DeadLetterUnroutable => Some("Dead letters reached no queue and were lost."),
        DiscardReason::DeadLetterCycle => Some("Dead letters were lost, because their route is a cycle."),
        DiscardReason::DeadLetterRefused => {
            Some("Dead letters were lost, because their target queue is full.")
        }
        _ => None,
    }
}

impl LostLetters {
    pub(super) fn symptoms(&mut self, state: &AppState) -> Vec<Symptom> {
        let totals = state.source.discard_totals(None);
        let total = totals.iter().filter(|(reason, _)| loss(*reason).is_some()).map(|(_, count)| count).sum();
        if std::mem::replace(&mut self.total, total) == total {
            return Vec::new();
        }
        let mut losses = BTreeMap::<_, Vec<_>>::new();
        for vhost in state.source.vhosts() {
            for (name, count) in
                state.source.discard_counts(&vhost).into_iter().filter(|(_, it)| loss(it.reason).is_some())
            {
                losses.entry(Object::new("queue", &vhost, &name)).or_default().push(count);
            }
        }
        let earlier = std::mem::take(&mut self.by_queue);
        let symptoms = losses.into_iter().filter_map(|(queue, counts)| {
            let sum: u64 = counts.iter().map(|it| it.messages).sum();
            // The account forgets names when it has too many, and then counts from 0.
            let new = earlier.get(&queue).and_then(|before| sum.checked_sub(*before)).unwrap_or(sum);
            self.by_queue.insert(queue.clone(), sum);
            let summary = loss(counts.iter().max_by_key(|it| it.last_at)?.reason)?;
            Symptom::event(Code::DeadLettersLost, || queue, summary, new)
        });
        symptoms.collect()
    }
}
