//! Reads the figures of all queues and exchanges, and compares them with those of the previous scan.

use super::bridges;
use super::copies::Copies;
use super::dead_letters::DeadLetterRoutes;
use super::fair_keys::{BlockedKeys, Suspect};
use super::kinds::Code;
use super::policies::Ties;
use super::queues::holders::{Threshold, Thresholds};
use super::queues::workers::{DAY, HostWorkers};
use super::queues::{Figures, History, Purpose, too_old, unlimited};
use super::streams::Streams;
use super::tracker::{Object, Symptom};
use crate::AppState;
use crate::cluster::{self, full_name};
use fairlead_arguments::{DISCARDS, DISCARDS_EXPECTED};
use fairlead_engine::counters::Counter;
use fairlead_engine::report::{DiscardSite, ExchangeReport, QueueReport};
use fairlead_kernel::QueueId;
use fairlead_kernel::queue::DiscardReason;
use fairlead_kernel::topology::QueueRecord;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

/// The number of queues that a finding names.
const LARGEST: usize = 5;
/// What a delayed message or a waiting dead letter counts as among them. A queue reports only the number of those.
const WAITING_MESSAGE_BYTES: u64 = 4096;

type Key = (Arc<str>, Arc<str>);

/// Whether the policy of an exchange says that messages without a queue are normal.
fn expects_discards(state: &AppState, exchange: &ExchangeReport) -> bool {
    let Some((topology, name)) =
        state.broker.bridging().topology(&exchange.vhost).zip(exchange.policy.as_deref())
    else {
        return false;
    };
    let mut keys =
        topology.policies().iter().filter(|policy| policy.name == name).flat_map(|policy| &policy.other_keys);
    keys.any(|(key, value)| key == DISCARDS && value.as_bytes() == Some(DISCARDS_EXPECTED.as_bytes()))
}

/// The unroutable messages in the account of discards, for each exchange of these virtual hosts.
fn discarded_as_unroutable(state: &AppState, vhosts: BTreeSet<&Arc<str>>) -> HashMap<Key, u64> {
    let mut discarded = HashMap::new();
    for vhost in vhosts {
        for (name, count) in state.source.discard_counts(vhost) {
            if count.site == DiscardSite::Exchange && count.reason == DiscardReason::Unroutable {
                discarded.insert((Arc::clone(vhost), name), count.messages);
            }
        }
    }
    discarded
}

/// Whether a queue can expire although nothing else marks it as temporary.
fn is_expiring(queue: &QueueRecord) -> bool {
    let settings = queue.settings();
    let is_temporary = !settings.durable || settings.auto_delete || settings.exclusive.is_some();
    queue.effective_limits().expires.is_some() && !is_temporary && settings.reservation.is_none()
}

/// What the scans remember. It has no history of an object that has had no messages.
#[derive(Default)]
pub(super) struct Scan {
    /// The number of finished scans.
    count: u64,
    /// Each history with the number of the last scan that has seen its queue.
    queues: HashMap<QueueId, (u64, History)>,
    pub(super) streams: Streams,
    ties: HashMap<Arc<str>, Ties>,
    pub(super) suspects: Vec<Suspect>,
    /// What the suspects of the previous scan have answered.
    pub(super) blocked_keys: BlockedKeys,
    /// Whether a queue with a threshold for the age has ready messages.
    watches_ages: bool,
    pub(super) thresholds: Thresholds,
    /// The queues whose expiry would be a loss, in the last scan and in the one before it.
    expiring: [BTreeSet<Object>; 2],
    /// The unroutable messages of each exchange, by its traffic and by the account of discards.
    unroutable: HashMap<Key, [u64; 2]>,
    /// Whether a queue has consumers and messages for them, and they have not acknowledged one yet.
    pub(super) has_unproven_work: bool,
    /// Whether one consumer could be stuck while another one works.
    pub(super) has_shared_work: bool,
    /// The queues of this node with the most memory, and with the most bytes of messages.
    pub(super) largest: [Vec<(u64, Object)>; 2],
}

/// The nodes and groups that cannot serve their queues, or lack replicas.
#[derive(Hash)]
struct Outages {
    nodes: BTreeMap<String, bool>,
    leaderless_groups: Vec<u8>,
    copies: Copies,
}

impl Outages {
    fn of(state: &AppState) -> Outages {
        let groups = cluster::groups(state);
        let leaderless = groups.iter().filter(|group| group.leader.is_none());
        Outages {
            nodes: cluster::other_nodes(state),
            leaderless_groups: leaderless.map(|group| group.id).collect(),
            copies: Copies::of(state, &groups),
        }
    }

    fn is_empty(&self) -> bool {
        self.leaderless_groups.is_empty() && self.nodes.values().all(|is_up| *is_up)
    }
}

/// A digest of everything that a scan depends on. It is cheap, so that an idle broker need not be scanned.
pub(super) fn fingerprint(state: &AppState, time: u64) -> u64 {
    let mut hasher = DefaultHasher::new();
    let samples = state.samples.broker();
    let mut counters = samples.counters.newest();
    // The heartbeats of idle clients change these.
    (counters[Counter::BytesIn as usize], counters[Counter::BytesOut as usize]) = (0, 0);
    (counters, samples.consumers_checksum, Outages::of(state), time / DAY).hash(&mut hasher);
    for vhost in state.source.vhosts() {
        let version = state.broker.bridging().topology(&vhost).map(|topology| topology.version());
        (version, state.samples.host(&vhost).messages.newest()).hash(&mut hasher);
    }
    hasher.finish()
}

impl Scan {
    /// Returns the symptoms at `time`, in milliseconds. The first scan finds only the events of this node.
    pub(super) fn run(&mut self, state: &AppState, time: u64) -> Vec<Symptom> {
        let (mut symptoms, outages) = (Vec::new(), Outages::of(state));
        (self.has_unproven_work, self.has_shared_work, self.watches_ages, self.suspects, self.largest) =
            Default::default();
        self.thresholds.clear();
        self.expiring[1] = std::mem::take(&mut self.expiring[0]);
        let (vhosts, mut workers) = (state.source.vhosts(), state.findings.workers.lock());
        let mut earlier = std::mem::take(&mut *workers);
        self.ties.retain(|vhost, _| vhosts.contains(vhost));
        for vhost in vhosts {
            let mut of_host = earlier.remove(&vhost).unwrap_or_default();
            self.add_queues(state, (&vhost, &mut of_host), &outages, time, &mut symptoms);
            workers.insert(vhost, of_host);
        }
        self.queues.retain(|_, (seen, _)| *seen == self.count);
        self.streams.end_scan(self.count);
        self.add_exchanges(state, &mut symptoms);
        self.count += 1;
        symptoms
    }

    /// Whether a later scan of the same figures would find the same symptoms.
    pub(super) fn is_settled(&self) -> bool {
        !self.watches_ages && self.queues.values().all(|(_, history)| history.is_settled())
    }

    pub(super) fn could_expire(&self, queue: &Object) -> bool {
        self.expiring.iter().any(|queues| queues.contains(queue))
    }

    fn add_exchanges(&mut self, state: &AppState, symptoms: &mut Vec<Symptom>) {
        let earlier = std::mem::take(&mut self.unroutable);
        let mut exchanges = state.source.exchanges();
        // Qpid's management exchanges often have no subscribers.
        let own: HashSet<_> = ["qmf.default.direct", "qmf.default.topic", "qpid.management"].into();
        let is_delayed = |it: &ExchangeReport| it.settings.extensions.is_delayed;
        exchanges.retain(|it| {
            (it.traffic.dropped.messages > 0 || is_delayed(it))
                && !own.contains(&*it.name)
                && !expects_discards(state, it)
        });
        // A delayed message counts as routed when it is published. Only the account shows its loss when it is due.
        let vhosts = exchanges.iter().filter(|it| is_delayed(it)).map(|it| &it.vhost).collect();
        let discarded = discarded_as_unroutable(state, vhosts);
        for exchange in exchanges {
            let key = (Arc::clone(&exchange.vhost), Arc::clone(&exchange.name));
            let in_account = discarded.get(&key).copied().filter(|_| is_delayed(&exchange));
            let counts = [exchange.traffic.dropped.messages, in_account.unwrap_or(0)];
            // The account starts empty, so the first scan reports what became due during the downtime.
            let before =
                if self.count == 0 { [counts[0], 0] } else { earlier.get(&key).copied().unwrap_or_default() };
            let object = || Object::new("exchange", &key.0, &key.1);
            symptoms.extend(Symptom::event(
                Code::Unroutable,
                object,
                "Messages reach no queue.",
                // A message without a delay can be in both counts.
                counts[0].saturating_sub(before[0]).max(counts[1].saturating_sub(before[1])),
            ));
            self.unroutable.insert(key, counts);
        }
    }

    /// The symptoms that follow from the history of an available queue. With `is_old`, its first counts are not news.
    fn compare(
        &mut self,
        (id, report): (QueueId, &QueueReport),
        mut purpose: Purpose,
        time: u64,
        is_old: bool,
    ) -> Vec<Symptom> {
        let (now, object) = (Figures::of(report), || Object::new("queue", &report.vhost, &report.name));
        let new = if is_old { History::starting_with(&now) } else { History::default() };
        let (seen, history) = self.queues.entry(id).or_insert((0, new));
        *seen = self.count;
        let limit = purpose.delivery.max_unacked_per_key;
        purpose.has_blocked_keys = limit.is_some() && self.blocked_keys.contains_key(&object());
        purpose.age_threshold.take_if(|_| report.stream.is_some() || report.settings.reservation.is_some());
        let threshold = Threshold::new(purpose.age_threshold);
        if now.unacknowledged >= threshold.held && !purpose.delivery.is_paused && report.stream.is_none() {
            self.thresholds.insert(object(), threshold);
        }
        let symptoms: Vec<_> = history.observe(time, now, purpose, &object).collect();
        let is_held_up = |it: &Symptom| {
            matches!(it.key().1, Code::FallingBehind | Code::DeliveryLimited | Code::ConsumersStalled)
        };
        if let Some(limit) = limit.filter(|_| symptoms.iter().any(is_held_up)) {
            self.suspects.push(Suspect { queue: object(), ready: now.ready, limit });
        }
        self.has_unproven_work |= now.has_work() && now.counts.acknowledged == 0;
        self.has_shared_work |= now.consumers > 1 && now.unacknowledged > 0;
        symptoms
    }

    fn add_queues(
        &mut self,
        state: &AppState,
        (vhost, workers): (&Arc<str>, &mut HostWorkers),
        outages: &Outages,
        time: u64,
        symptoms: &mut Vec<Symptom>,
    ) {
        let Some(topology) = state.broker.bridging().topology(vhost) else { return };
        let report = |name: &str| state.source.queue(vhost, name);
        let routes = DeadLetterRoutes::new(&topology, state.broker.readers(), workers, report);
        let mut with_routes = Vec::new();
        // Other nodes may have counted for long. This node's counts are news, such as what has expired at startup.
        let is_old = self.count == 0 && !outages.nodes.is_empty();
        let has_alarm = state.source.not_ready().iter().any(|it| it.reason.ends_with("_alarm"));
        for record in topology.queues() {
            let Some(report) = report(record.name()) else { continue };
            let object = || Object::new("queue", vhost, record.name());
            let (now, defect) = (Figures::of(&report), routes.defect(record));
            if record.effective_limits().dead_letter_exchange.is_some() {
                with_routes.push((record.name(), now.consumers > 0));
            }
            let is_down = match (report.group, &report.node) {
                (Some(group), _) => outages.leaderless_groups.contains(&group),
                (None, node) => {
                    node.as_ref().is_some_and(|node| outages.nodes.get(&full_name(node)) != Some(&true))
                }
            };
            if is_down {
                let summary = match report.node.as_ref().filter(|_| report.group.is_none()) {
                    Some(node) => format!("The queue is unavailable, because node {node} is."),
                    None => "The queue is unavailable, because its replicas have no leader.".to_owned(),
                };
                symptoms.push(Symptom::new(Code::QueueDown, object(), summary, &[]));
                self.queues.insert(record.id(), (self.count, History::starting_with(&now)));
            } else if now != (Figures { consumers: now.consumers, ..Figures::default() }) {
                let mut purpose = routes.purpose(record);
                purpose.has_reported_obstacle |= defect.is_some() || !outages.is_empty() || has_alarm;
                symptoms.extend(self.compare(
                    (record.id(), &report),
                    purpose,
                    time,
                    is_old && !report.runs_here,
                ));
                let warnings = record.effective_limits().warnings.as_deref().filter(|_| now.ready > 0);
                if let Some(threshold) = warnings.and_then(|it| it.message_age) {
                    self.watches_ages = true;
                    symptoms.extend(too_old(&report, threshold, time, &object));
                }
            }
            if is_expiring(record) && !routes.purpose(record).expects_discards {
                self.expiring[0].insert(object());
            }
            self.streams.note(self.count, record.id(), &report, is_old);
            symptoms.extend(defect.map(|text| Symptom::new(Code::DeadLetterExchange, object(), text, &[])));
            symptoms.extend(bridges::parked(&report));
            symptoms.extend(outages.copies.symptom(&report));
            symptoms.extend(unlimited(&report, record.effective_limits(), &object));
            self.note_size(&report);
        }
        workers.observe(time, with_routes.into_iter());
        symptoms.extend(self.ties.entry(Arc::clone(vhost)).or_default().symptom(vhost, &topology));
    }

    fn note_size(&mut self, report: &QueueReport) {
        let bytes = report.bytes + (report.delayed + report.leaving) * WAITING_MESSAGE_BYTES;
        if report.runs_here && bytes > 0 {
            for (largest, size) in self.largest.iter_mut().zip([report.memory, bytes]) {
                let queue = Object::new("queue", &report.vhost, &report.name);
                largest.insert(largest.partition_point(|(other, _)| *other >= size), (size, queue));
                largest.truncate(LARGEST);
            }
        }
    }
}
