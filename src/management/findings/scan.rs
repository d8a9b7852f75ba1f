//! Reads the figures of all queues and exchanges, and compares them with those of the previous scan.

use super::dead_letters::DeadLetterRoutes;
use super::kinds::Code;
use super::queues::{Change, Figures};
use super::tracker::{Object, Symptom};
use crate::AppState;
use crate::cluster::{self, full_name};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

/// The number of queues that an alarm names.
const LARGEST: usize = 5;

type Key = (Arc<str>, Arc<str>);

/// The result of a scan. It has no entry for an object whose figures are all 0.
#[derive(Default)]
pub(super) struct Scan {
    queues: HashMap<Key, Figures>,
    unroutable: HashMap<Key, u64>,
    pub(super) symptoms: Vec<Symptom>,
    /// The queues of this node with the most memory, and with the most bytes of messages.
    pub(super) largest: [Vec<(u64, Object)>; 2],
}

/// The nodes and groups that cannot serve their queues.
#[derive(Hash)]
struct Outages {
    nodes: BTreeMap<String, bool>,
    leaderless_groups: Vec<u8>,
}

impl Outages {
    fn of(state: &AppState) -> Outages {
        let leaderless = cluster::groups(state).into_iter().filter(|group| group.leader.is_none());
        Outages {
            nodes: cluster::other_nodes(state),
            leaderless_groups: leaderless.map(|group| group.id).collect(),
        }
    }
}

/// A digest of everything that a scan depends on. It is cheap, so that an idle broker need not be scanned.
pub(super) fn fingerprint(state: &AppState) -> u64 {
    let mut hasher = DefaultHasher::new();
    (state.samples.broker().counters.newest(), Outages::of(state)).hash(&mut hasher);
    for vhost in state.source.vhosts() {
        let version = state.broker.bridging().topology(&vhost).map(|topology| topology.version());
        (version, state.samples.host(&vhost).messages.newest()).hash(&mut hasher);
    }
    hasher.finish()
}

impl Scan {
    /// The first scan has no predecessor, so it finds no changes.
    pub(super) fn new(state: &AppState, previous: Option<&Scan>, seconds: u64) -> Scan {
        let (mut scan, outages) = (Scan::default(), Outages::of(state));
        for vhost in state.source.vhosts() {
            scan.add_queues(state, &vhost, &outages, (previous, seconds));
        }
        let mut exchanges = state.source.exchanges();
        // Qpid's management exchanges often have no subscribers.
        let own: HashSet<_> = ["qmf.default.direct", "qmf.default.topic", "qpid.management"].into();
        exchanges.retain(|it| it.traffic.dropped.messages > 0 && !own.contains(&*it.name));
        for exchange in exchanges {
            let (key, count) = ((exchange.vhost, exchange.name), exchange.traffic.dropped.messages);
            let before = previous.map_or(count, |it| it.unroutable.get(&key).copied().unwrap_or(0));
            let object = || Object::new("exchange", &key.0, &key.1);
            scan.symptoms.extend(Symptom::event(
                Code::Unroutable,
                object,
                "Messages reach no queue.",
                count.saturating_sub(before),
            ));
            scan.unroutable.insert(key, count);
        }
        scan
    }

    /// Whether one consumer could be stuck while another one works.
    pub(super) fn has_shared_work(&self) -> bool {
        self.queues.values().any(|it| it.consumers > 1 && it.unacknowledged > 0)
    }

    /// The number of acknowledgements of a queue.
    pub(super) fn acknowledged(&self, vhost: &Arc<str>, queue: &Arc<str>) -> u64 {
        self.queues.get(&(Arc::clone(vhost), Arc::clone(queue))).map_or(0, |it| it.acknowledged)
    }

    fn add_queues(
        &mut self,
        state: &AppState,
        vhost: &Arc<str>,
        outages: &Outages,
        (previous, seconds): (Option<&Scan>, u64),
    ) {
        let Some(topology) = state.broker.bridging().topology(vhost) else { return };
        // A work queue may have a time to live too, but it has had consumers. Expired messages reveal a time to live that
        // the publishers set.
        let waits = |name: &str, has_ttl: bool| {
            state
                .source
                .queue(vhost, name)
                .is_some_and(|it| it.consumers == 0 && it.acknowledged == 0 && (has_ttl || it.expired > 0))
        };
        let routes = DeadLetterRoutes::new(&topology, waits);
        for record in topology.queues() {
            let Some(report) = state.source.queue(vhost, record.name()) else { continue };
            let object = || Object::new("queue", vhost, record.name());
            let (key, now) = ((Arc::clone(vhost), Arc::clone(record.name())), Figures::of(&report));
            let is_down = match (report.group, &report.node) {
                (Some(group), _) => outages.leaderless_groups.contains(&group),
                (None, node) => {
                    node.as_ref().is_some_and(|node| outages.nodes.get(&full_name(node)) != Some(&true))
                }
            };
            if is_down {
                self.symptoms.push(Symptom::new(Code::QueueDown, object(), "The queue is unavailable.", &[]));
            } else {
                let before = previous.map_or(now, |it| it.queues.get(&key).copied().unwrap_or_default());
                self.symptoms.extend(
                    Change { before, now, seconds, purpose: routes.purpose(record) }.symptoms(&object),
                );
            }
            self.symptoms.extend(
                routes.defect(record).map(|text| Symptom::new(Code::DeadLetterExchange, object(), text, &[])),
            );
            if report.runs_here && report.bytes > 0 {
                for (largest, size) in self.largest.iter_mut().zip([report.memory, report.bytes]) {
                    largest.insert(largest.partition_point(|(other, _)| *other >= size), (size, object()));
                    largest.truncate(LARGEST);
                }
            }
            if now != Figures::default() {
                self.queues.insert(key, now);
            }
        }
    }
}
