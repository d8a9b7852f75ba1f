//! Builds the management reports from snapshots and published statistics, without locking a queue.

use crate::broker::Broker;
use crate::connections::{Description, Entry};
use crate::management::operations::{Operated, Operation};
use crate::management::report::{
    BindingReport, BranchEnded, BranchReport, ChannelReport, ConnectionReport, ConsumerReport,
    ExchangeReport, JournalReport, NotReady, Overview, Purged, QueueReport, Rates, Source,
};
use crate::management::samples::Samples;
use crate::queue::cell::QueueCell;
use crate::runtime::counters::Counter;
use crate::store::snapshot::{Snapshot, SnapshotError};
use crate::topology::virtual_host::VirtualHost;
use fairlead_journal::Space;
use fairlead_kernel::branch::Xid;
use fairlead_kernel::session::{CloseReason, Event, SettlementBounds};
use fairlead_kernel::topology::QueueRecord;
use fairlead_kernel::{Refusal, Time};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

fn read(figure: &AtomicU64) -> u64 {
    figure.load(Ordering::Relaxed)
}

fn milliseconds(time: Time) -> u64 {
    time.0 / 1_000_000
}

impl Broker {
    fn all_hosts(&self) -> Vec<Arc<VirtualHost>> {
        self.hosts().load().values().cloned().collect()
    }

    fn cells(&self) -> Vec<Arc<QueueCell>> {
        self.queues().load().values().cloned().collect()
    }

    pub(crate) fn queue_report(
        &self,
        host: &VirtualHost,
        record: &QueueRecord,
        cell: &QueueCell,
    ) -> QueueReport {
        let figures = &cell.figures;
        let history = figures.samples.lock().clone();
        let [_, _, published, delivered, _, acknowledged, _] = history.rates();
        let owner = record.settings().exclusive.and_then(|id| self.connections().get(id));
        QueueReport {
            node: self.home_name(cell),
            vhost: Arc::clone(host.name()),
            name: Arc::clone(record.name()),
            settings: Arc::clone(record.settings()),
            policy: record.policy().map(Arc::from),
            operator_policy: record.operator_policy().map(Arc::from),
            owner: owner.map(|entry| entry.name()),
            ready: read(&figures.ready),
            unacknowledged: read(&figures.unsettled),
            bytes: read(&figures.ready_bytes) + read(&figures.unsettled_bytes),
            ready_bytes: read(&figures.ready_bytes),
            unstored_bytes: read(&figures.unstored_bytes),
            leaving: read(&figures.depth.messages)
                .saturating_sub(read(&figures.ready) + read(&figures.unsettled)),
            memory: read(&figures.memory),
            consumers: read(&figures.consumers),
            published: read(&figures.published),
            delivered: read(&figures.delivered),
            to_acknowledge: read(&figures.to_acknowledge),
            acknowledged: read(&figures.accepted),
            rates: Rates { published, delivered, acknowledged },
            history,
            redelivered: read(&figures.redelivered),
            refused: read(&figures.unconsumed.refused),
            expired: read(&figures.unconsumed.expired),
            displaced: read(&figures.unconsumed.displaced),
            exhausted: read(&figures.unconsumed.exhausted),
            dead_lettered: read(&figures.unconsumed.dead_lettered),
            traffic: figures.traffic(),
            exclusive: record.settings().exclusive.is_some() || cell.is_owned(),
        }
    }

    /// Why publishers are stopped for the disk, if they are.
    fn disk_trouble(&self) -> Option<String> {
        let (free, mark) = self.store()?.free_bytes_and_mark();
        match self.runtime().pressure().disk() {
            Space::Enough => None,
            Space::Low => {
                Some(format!("{free} bytes of disk space are free; publishers are blocked below {mark}"))
            }
            Space::Full => Some(format!(
                "the disk is full: {free} bytes are free, which is not enough to resume writing"
            )),
        }
    }

    /// The open connections that have described themselves.
    fn described(&self) -> Vec<(Arc<Entry>, Arc<Description>)> {
        let all = self.connections().all().into_iter();
        all.filter_map(|entry| entry.description.load_full().map(|description| (entry, description)))
            .collect()
    }

    fn overview_of(&self, cells: &[Arc<QueueCell>]) -> Overview {
        let described = self.described();
        let sum = |figure: fn(&QueueCell) -> u64| cells.iter().map(|cell| figure(cell)).sum();
        let (branches, branches_prepared) = self.coordinator().branches().counts();
        let exchanges = self.all_hosts().iter().map(|host| host.topology().exchange_count() as u64).sum();
        Overview {
            uptime_seconds: self.clock().now().since(self.clock().started()).as_secs(),
            counters: Counter::ALL.iter().map(|counter| (*counter, self.counters().get(*counter))).collect(),
            connections: self.connections().len() as u64,
            connections_limit: self.settings().connections,
            publishers: described.iter().filter(|(entry, _)| entry.messages().0 > 0).count() as u64,
            channels: described.iter().map(|(_, it)| it.sessions.len() as u64).sum(),
            consumers: sum(|cell| read(&cell.figures.consumers)),
            queues: (cells.len() - self.queues().emptying_queues().len().min(cells.len())) as u64,
            emptying_queues: self.queues().emptying_queues().len() as u64,
            exchanges,
            messages_ready: sum(|cell| read(&cell.figures.ready)),
            messages_unacknowledged: sum(|cell| read(&cell.figures.unsettled)),
            branches,
            branches_prepared,
            memory_used: self.runtime().memory().used(),
            memory_limit: self.runtime().memory().stop_above(),
            memory_alarm: self.runtime().pressure().memory(),
            disk_alarm: self.runtime().pressure().disk() != Space::Enough,
        }
    }
}

impl Source for Broker {
    fn overview(&self) -> Overview {
        self.overview_of(&self.cells())
    }

    fn own_overview(&self) -> Overview {
        let mut cells = self.cells();
        cells.retain(|cell| cell.home.is_none());
        self.overview_of(&cells)
    }

    fn journal(&self) -> Option<JournalReport> {
        self.store().map(|store| store.report())
    }

    fn vhosts(&self) -> Vec<Arc<str>> {
        self.hosts().load().keys().cloned().collect()
    }

    fn queues(&self) -> Vec<QueueReport> {
        let queues = self.queues().load();
        let mut reports = Vec::with_capacity(queues.size());
        for host in self.all_hosts() {
            for record in host.topology().queues() {
                if let Some(cell) = queues.get(&record.id()) {
                    reports.push(self.queue_report(&host, record, cell));
                }
            }
        }
        reports
    }

    fn queue(&self, vhost: &str, name: &str) -> Option<QueueReport> {
        let host = self.hosts().host(vhost)?;
        let record = Arc::clone(host.topology().queue(name)?);
        self.queues().get(record.id()).map(|cell| self.queue_report(&host, &record, &cell))
    }

    fn sample(&self, samples: &Samples) -> Duration {
        samples.take(self, self.clock().now()).since(self.clock().now())
    }

    fn exchanges(&self) -> Vec<ExchangeReport> {
        let mut reports = Vec::new();
        for host in self.all_hosts() {
            reports.extend(host.topology().exchanges().map(|record| ExchangeReport {
                traffic: host.exchange_traffic(record.name()),
                vhost: Arc::clone(host.name()),
                name: Arc::clone(record.name()),
                settings: Arc::clone(record.settings()),
                policy: record.policy().map(Arc::from),
            }));
        }
        reports
    }

    fn bindings(&self) -> Vec<BindingReport> {
        let mut reports = Vec::new();
        for host in self.all_hosts() {
            reports.extend(host.topology().bindings().map(|record| BindingReport {
                vhost: Arc::clone(host.name()),
                binding: record.to_binding(),
            }));
        }
        reports
    }

    fn connections(&self) -> Vec<ConnectionReport> {
        let report = |(entry, it): (Arc<Entry>, Arc<Description>)| {
            let (bytes_in, bytes_out) = entry.bytes();
            let (messages_in, messages_out) = entry.messages();
            ConnectionReport {
                id: entry.id,
                name: entry.name(),
                peer: entry.endpoints.peer,
                local: entry.endpoints.local,
                vhost: it.vhost.clone(),
                user: it.user.clone(),
                encrypted: entry.transport.encrypted,
                mechanism: entry.mechanism.get().copied().unwrap_or_default(),
                protocol: it.protocol,
                state: it.state,
                connected_at: milliseconds(entry.connected_at),
                frame_max: it.frame_max,
                heartbeat: it.heartbeat,
                client_properties: it.client_properties.clone(),
                channels: it.sessions.len() as u64,
                bytes_in,
                bytes_out,
                messages_in,
                messages_out,
            }
        };
        self.described().into_iter().map(report).collect()
    }

    fn channels(&self) -> Vec<ChannelReport> {
        let mut reports = Vec::new();
        for (entry, it) in self.described() {
            let name = entry.name();
            reports.extend(it.sessions.iter().map(|session| ChannelReport {
                peer: entry.endpoints.peer,
                connection: name.clone(),
                number: session.number,
                name: session.name.clone(),
                vhost: it.vhost.clone(),
                user: it.user.clone(),
                consumers: it.consumers.iter().filter(|consumer| consumer.session == session.number).count()
                    as u64,
                unacknowledged: session.unsettled,
                unconfirmed: session.unconfirmed,
                prefetch: session.prefetch,
                global_prefetch: session.global_prefetch,
                confirm: session.confirm,
                transactional: session.transactional,
                transactions: session.transactions,
            }));
        }
        reports
    }

    fn consumers(&self) -> Vec<ConsumerReport> {
        let mut reports = Vec::new();
        for (entry, it) in self.described() {
            let name = entry.name();
            reports.extend(it.consumers.iter().map(|consumer| ConsumerReport {
                vhost: Arc::clone(&consumer.vhost),
                queue: Arc::clone(&consumer.queue),
                connection: name.clone(),
                peer: entry.endpoints.peer,
                user: it.user.clone(),
                timeout: self.of_queue(consumer.cell.id()),
                channel: consumer.session,
                settings: Arc::clone(&consumer.settings),
                active: consumer.is_active(),
                delivered: read(&consumer.delivered),
            }));
        }
        reports
    }

    fn branches(&self) -> Vec<BranchReport> {
        self.coordinator().branch_reports()
    }

    fn end_branch(&self, vhost: &str, xid: &Xid, commit: bool) -> Result<BranchEnded, Refusal> {
        self.coordinator().end_branch_by_hand(vhost, xid, commit, self.clock().now())
    }

    fn not_ready(&self) -> Vec<NotReady> {
        let mut reasons = Vec::new();
        if self.is_draining() {
            let detail = "the broker is shutting down".to_owned();
            reasons.push(NotReady { keep_away: true, reason: "draining", detail });
        }
        if self.runtime().pressure().memory() {
            let (used, mark) = (self.runtime().memory().used(), self.runtime().memory().stop_above());
            let detail = format!("messages use {used} bytes; publishers are blocked above {mark}");
            reasons.push(NotReady { keep_away: false, reason: "memory_alarm", detail });
        }
        for detail in self.logins().tokens().map(|tokens| tokens.problems()).unwrap_or_default() {
            reasons.push(NotReady { keep_away: false, reason: "token_keys", detail });
        }
        if let Some(detail) = self.disk_trouble() {
            reasons.push(NotReady { keep_away: false, reason: "disk_alarm", detail });
        }
        reasons
    }

    fn purge(&self, vhost: &str, queue: &str) -> Result<Purged, Refusal> {
        let Operated { messages, recorded } = self.operate(vhost, queue, &Operation::default())?;
        let waits = recorded.zip(self.store());
        Ok(Purged { messages, on_disk: waits.map(|(position, store)| store.when_durable(position)) })
    }

    fn snapshot(&self, folder: &Path) -> Result<Snapshot, SnapshotError> {
        self.snapshot_to(folder)
    }

    fn close_connections_of(&self, user: &str, reason: &str) -> Vec<String> {
        let mut names = Vec::new();
        for (entry, _) in self.described().iter().filter(|(_, it)| it.user == user) {
            entry.outbox.send_urgently(Event::Close { reason: CloseReason::Operator(reason.to_owned()) });
            names.push(entry.name());
        }
        names
    }

    fn close_connection(&self, name: &str, reason: &str) -> bool {
        let found = self.connections().all().into_iter().find(|entry| entry.name() == name);
        let Some(entry) = found else { return false };
        let reason = CloseReason::Operator(reason.to_owned());
        entry.outbox.send_urgently(Event::Close { reason });
        true
    }
}
