//! Samples the broker's statistics over time.
//!
//! Every 5 s the sampler reads the statistics that queues, exchanges and connections already publish, so
//! sampling adds no cost per message. Objects of one kind share a fixed memory budget: the more of them are
//! busy, the shorter their histories are.

use super::ages;
use crate::runtime::counters::Counter;
pub use crate::runtime::{History, QueueHistory, RETENTION};
use crate::runtime::{Round, TICK_SECONDS, tick_of};
use crate::services::Services;
use fairlead_kernel::{ConnectionId, Time};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The unroutable and the routed messages of an exchange, or the received and the sent bytes of a connection.
pub type FlowHistory = History<2>;

/// The memory that the histories of all queues share.
const QUEUE_BYTES: usize = 2_500_000;
/// The memory that the histories of each other kind share.
const OTHER_BYTES: usize = 250_000;
/// Every history may have this many bytes. One that has more than half of them counts as busy.
const LEAST_BYTES: usize = 96;
/// No history has more bytes.
const MOST_BYTES: usize = 8192;

/// Divides memory among the histories that were busy in the round before.
#[derive(Debug, Default)]
struct Share {
    busy: usize,
    each: usize,
}

impl Share {
    fn divide(&mut self, bytes: usize) {
        self.each = (bytes / std::mem::take(&mut self.busy).max(1)).clamp(LEAST_BYTES, MOST_BYTES);
    }

    /// Records statistics. Returns those of the previous round.
    fn replace<const N: usize>(&mut self, history: &mut History<N>, round: Round, now: [u64; N]) -> [u64; N] {
        let before = history.record(round, now, self.each);
        self.busy += usize::from(history.bytes() > LEAST_BYTES / 2);
        before
    }

    /// Record figures. Returns by how much they have grown.
    fn record<const N: usize>(&mut self, history: &mut History<N>, round: Round, now: [u64; N]) -> [u64; N] {
        growth(self.replace(history, round, now), now)
    }
}

fn growth<const N: usize>(before: [u64; N], now: [u64; N]) -> [u64; N] {
    std::array::from_fn(|figure| now[figure].saturating_sub(before[figure]))
}

/// The histories of a virtual host. Its counts add up what each round finds new, so they do not fall when a
/// queue or connection goes.
#[derive(Clone, Debug, Default)]
pub struct HostHistories {
    /// Sums over its queues, except that published messages are those that came to its exchanges.
    pub messages: QueueHistory,
    /// Sums over its queues, including those of other nodes. The lengths cover only backlogs.
    pub queues: QueueHistory,
    /// Sums over its connections.
    pub bytes: FlowHistory,
}

#[derive(Debug, Default)]
struct Host {
    histories: HostHistories,
    queues: [u64; 7],
    /// The part of the lengths in `queues` that is a backlog.
    backlog: [u64; 2],
    /// The messages that came to its exchanges.
    published: u64,
    bytes: [u64; 2],
    /// Only exchanges that have had traffic.
    exchanges: BTreeMap<Arc<str>, FlowHistory>,
}

/// The histories of the whole broker.
#[derive(Clone, Debug, Default)]
pub struct BrokerHistories {
    /// Ready and unacknowledged messages that are a backlog.
    pub lengths: History<2>,
    /// The counters, in the order of [`Counter::ALL`].
    pub counters: History<{ Counter::ALL.len() }>,
    /// Bytes of memory for messages, connections, free bytes of the disk, and bytes and syncs of the journal.
    pub node: History<5>,
    /// A checksum of the number of consumers that each queue had in the last round.
    pub consumers_checksum: u64,
}

#[derive(Debug, Default)]
struct Kept {
    last: Option<u64>,
    broker: BrokerHistories,
    hosts: BTreeMap<Arc<str>, Host>,
    connections: BTreeMap<ConnectionId, FlowHistory>,
    of_queues: Share,
    of_exchanges: Share,
    of_connections: Share,
    of_hosts: Share,
}

/// The histories of everything but queues, which have theirs in their reports.
#[derive(Debug, Default)]
pub struct Samples {
    /// Taken with no other lock held. A round takes queues and leaves under it.
    kept: Mutex<Kept>,
}

impl Samples {
    /// The histories of the whole broker.
    #[must_use]
    pub fn broker(&self) -> BrokerHistories {
        self.kept.lock().broker.clone()
    }

    /// The histories of a virtual host.
    #[must_use]
    pub fn host(&self, name: &str) -> HostHistories {
        self.kept.lock().hosts.get(name).map(|host| host.histories.clone()).unwrap_or_default()
    }

    /// The history of an exchange.
    #[must_use]
    pub fn exchange(&self, vhost: &str, name: &str) -> FlowHistory {
        self.kept
            .lock()
            .hosts
            .get(vhost)
            .and_then(|host| host.exchanges.get(name))
            .cloned()
            .unwrap_or_default()
    }

    /// The history of a connection.
    #[must_use]
    pub fn connection(&self, id: ConnectionId) -> FlowHistory {
        self.kept.lock().connections.get(&id).cloned().unwrap_or_default()
    }

    /// Make the round of this tick, unless it was made. Returns when the next one is due.
    pub(crate) fn take(&self, services: &Services, now: Time) -> Time {
        let kept = &mut *self.kept.lock();
        let round = Round { tick: tick_of(now), previous: kept.last };
        if kept.last < Some(round.tick) {
            kept.last = Some(round.tick);
            kept.sample_exchanges(services, round);
            kept.sample_queues(services, round);
            services.connections().publishers.remove_old(now);
            kept.sample_connections(services, round);
            kept.sample_sums(services, round);
        }
        Time(0).after(Duration::from_secs((round.tick + 1) * TICK_SECONDS))
    }
}

fn add<const N: usize>(sums: &mut [u64; N], values: [u64; N]) {
    sums.iter_mut().zip(values).for_each(|(sum, value)| *sum += value);
}

impl Kept {
    /// This also finds which virtual hosts there are.
    fn sample_exchanges(&mut self, services: &Services, round: Round) {
        self.of_exchanges.divide(OTHER_BYTES);
        let hosts = services.hosts().load();
        self.hosts.retain(|name, _| hosts.contains_key(name));
        for host in hosts.values() {
            let kept = self.hosts.entry(Arc::clone(host.name())).or_default();
            for exchange in host.topology().exchanges() {
                let traffic = host.exchange_traffic(exchange.name());
                let now = [traffic.dropped.messages, traffic.routed.messages];
                if now == [0, 0] {
                    continue;
                }
                let history = kept.exchanges.entry(Arc::clone(exchange.name())).or_default();
                if now.iter().zip(history.newest()).any(|(now, before)| *now < before) {
                    // The exchange was deleted and declared again.
                    *history = History::default();
                }
                kept.published += self.of_exchanges.record(history, round, now).iter().sum::<u64>();
            }
            kept.exchanges.retain(|_, history| history.last_tick() == round.tick);
        }
    }

    fn sample_queues(&mut self, services: &Services, round: Round) {
        self.of_queues.divide(QUEUE_BYTES);
        for host in self.hosts.values_mut() {
            host.queues[..2].fill(0);
            host.backlog.fill(0);
        }
        let (queues, mut consumers) = (services.queues().load(), DefaultHasher::new());
        // With the cells in a list, the processor can fetch the statistics of several at once.
        let cells: Vec<_> = queues.values().collect();
        let counts: Vec<_> =
            cells.iter().map(|cell| cell.figures.consumers.load(Ordering::Relaxed)).collect();
        counts.hash(&mut consumers);
        self.broker.consumers_checksum = consumers.finish();
        for cell in cells {
            let it = &cell.figures;
            let now = [
                &it.ready,
                &it.unsettled,
                &it.published,
                &it.delivered,
                &it.to_acknowledge,
                &it.accepted,
                &it.redelivered,
            ]
            .map(|figure| figure.load(Ordering::Relaxed));
            let before = self.of_queues.replace(&mut it.samples.lock(), round, now);
            let has_backlog = (before != now || now[..2] != [0, 0]) && cell.has_backlog();
            if has_backlog {
                ages::sample(services, cell, before != now);
            }
            let mut part = growth(before, now);
            // Lengths count as they are.
            part[..2].copy_from_slice(&now[..2]);
            if part != [0; 7]
                && let Some(host) = self.hosts.get_mut(cell.host.name())
            {
                add(&mut host.queues, part);
                if has_backlog {
                    add(&mut host.backlog, [now[0], now[1]]);
                }
            }
        }
    }

    fn sample_connections(&mut self, services: &Services, round: Round) {
        self.of_connections.divide(OTHER_BYTES);
        for entry in services.connections().all() {
            let Some(host) = entry.vhost.get().and_then(|host| self.hosts.get_mut(host.name())) else {
                continue;
            };
            let history = self.connections.entry(entry.id).or_default();
            let was_active = history.rates()[0] > 0.0;
            let bytes = self.of_connections.record(history, round, entry.bytes().into());
            add(&mut host.bytes, bytes);
            if was_active || bytes[0] > 0 {
                entry
                    .description
                    .load()
                    .iter()
                    .flat_map(|it| &it.consumers)
                    .for_each(|it| it.counters.sample(round));
            }
        }
        self.connections.retain(|_, history| history.last_tick() == round.tick);
    }

    fn sample_sums(&mut self, services: &Services, round: Round) {
        self.of_hosts.divide(OTHER_BYTES);
        let mut lengths = [0; 2];
        for host in self.hosts.values_mut() {
            let mut messages = host.queues;
            let [_, _, published, ..] = &mut messages;
            *published = host.published;
            self.of_hosts.record(&mut host.histories.messages, round, messages);
            let mut queues = host.queues;
            queues[..2].copy_from_slice(&host.backlog);
            self.of_hosts.record(&mut host.histories.queues, round, queues);
            self.of_hosts.record(&mut host.histories.bytes, round, host.bytes);
            add(&mut lengths, host.backlog);
        }
        self.broker.lengths.record(round, lengths, MOST_BYTES);
        let counters = std::array::from_fn(|number| services.counters().get(Counter::ALL[number]));
        self.broker.counters.record(round, counters, 8 * MOST_BYTES);
        let journal = services.store().map(|store| store.report()).unwrap_or_default();
        let connections = services.connections().len() as u64;
        let node = [
            services.runtime().memory().used(),
            connections,
            journal.free_bytes,
            journal.written_bytes,
            journal.syncs,
        ];
        self.broker.node.record(round, node, MOST_BYTES);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn busy_histories_share_their_memory_and_resting_ones_leave_it_to_them() {
        let (mut share, mut histories) = (Share::default(), vec![FlowHistory::default(); 100]);
        for tick in 1000..1120 {
            share.divide(4000);
            for (number, history) in histories.iter_mut().enumerate() {
                let count = if number < 20 { tick * 100 } else { 7 };
                share.record(history, Round { tick, previous: Some(tick - 1) }, [count; 2]);
            }
        }
        let (busy, resting) = histories.split_at(20);
        assert!(busy.iter().all(|history| (190..=200).contains(&history.bytes())));
        assert!(resting.iter().all(|history| history.bytes() < 10 && history.samples(600, 5).len() == 121));
    }
}
